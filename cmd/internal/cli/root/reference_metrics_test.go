//go:build !clientonly && !windows

package root

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// metricMakers are the functions in whose calls a metric has its name and its meaning, and
// what they put in front of the name.
var metricMakers = map[string]string{"gauge": "chancery_", "counter": "chancery_", "clusterDesc": "chancery_cluster_", "pkiDesc": "chancery_pki_", "NewDesc": ""}

type metric struct{ name, help, labels string }

// metricsIn reads the metrics out of a file.
func metricsIn(t *testing.T, path string) (out []metric) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.CallExpr:
			maker := ""
			switch f := n.Fun.(type) {
			case *ast.Ident:
				maker = f.Name
			case *ast.SelectorExpr:
				maker = f.Sel.Name
			}
			words := stringsIn(n.Args)
			if prefix, known := metricMakers[maker]; known && len(words) > 1 {
				out = append(out, metric{prefix + words[0], words[1], strings.Join(words[2:], ", ")})
			}
			if i := len(n.Args) - 1; i == 1 && strings.HasSuffix(maker, "Vec") { // its options are read below
				if opts, ok := n.Args[0].(*ast.CompositeLit); ok {
					m := optionsOf(opts)
					m.labels = strings.Join(stringsIn(n.Args[1:]), ", ")
					out = append(out, m)
					return false
				}
			}
		case *ast.CompositeLit:
			if m := optionsOf(n); m.name != "" && m.help != "" {
				out = append(out, m)
			}
		}
		return true
	})
	return out
}

// optionsOf reads prometheus' options.
func optionsOf(c *ast.CompositeLit) (m metric) {
	for _, e := range c.Elts {
		if kv, ok := e.(*ast.KeyValueExpr); ok {
			if words := stringsIn([]ast.Expr{kv.Value}); len(words) == 1 {
				switch key, _ := kv.Key.(*ast.Ident); {
				case key == nil:
				case key.Name == "Name":
					m.name = words[0]
				case key.Name == "Help":
					m.help = words[0]
				}
			}
		}
	}
	return m
}

func stringsIn(list []ast.Expr) (out []string) {
	for _, e := range list {
		switch e := e.(type) {
		case *ast.BasicLit:
			if s, err := strconv.Unquote(e.Value); err == nil && e.Kind == token.STRING {
				out = append(out, s)
			}
		case *ast.CompositeLit:
			out = append(out, stringsIn(e.Elts)...)
		}
	}
	return out
}

// alertRules is what the page says of scripts/prometheus.
type alertRules struct {
	Groups []struct {
		Rules []struct {
			Record, Alert, Expr, For string
			Labels, Annotations      map[string]string
		}
	}
}

func metricsPage(t *testing.T) string {
	var all []metric
	for _, path := range []string{"../../../daemon/metrics.go", "../../../daemon/findings.go", "../../../daemon/metrics_pki.go", "../../../daemon/metrics_health.go", "../../../daemon/metrics_evidence.go", "../../../daemon/backup.go", "../../../../transport/metrics.go", "../../../../transport/api/problemmetric.go", "../../../../cluster/metrics.go"} {
		all = append(all, metricsIn(t, path)...)
	}
	slices.SortFunc(all, func(a, b metric) int { return strings.Compare(a.name, b.name) })
	var rows [][]string
	known := map[string]bool{}
	for _, m := range all {
		known[m.name] = true
		rows = append(rows, []string{inCode(m.name), m.labels, m.help})
	}
	var b strings.Builder
	writeParagraph(&b, "# Metrics and alerts")
	writeParagraph(&b, "Each node serves Prometheus metrics at `http://127.0.0.1:7604/metrics`, including the "+
		"standard Go and process metrics. Change the address with `listen.metrics`.")
	markdownTable(&b, []string{"Metric", "Labels", "Description"}, rows)
	writeParagraph(&b, "## Alerts")
	writeParagraph(&b, "Add `scripts/prometheus/chancery.rules.yml` to Prometheus's `rule_files` to enable these "+
		"alerts.")
	text, err := os.ReadFile("../../../../scripts/prometheus/chancery.rules.yml")
	if err != nil {
		t.Fatal(err)
	}
	var rules alertRules
	if err := yaml.Unmarshal(text, &rules); err != nil {
		t.Fatal(err)
	}
	rows = nil
	for _, g := range rules.Groups {
		for _, r := range g.Rules {
			for _, name := range regexp.MustCompile(`\bchancery_[a-z_]+`).FindAllString(r.Expr, -1) {
				if base := strings.TrimSuffix(strings.TrimSuffix(strings.TrimSuffix(name, "_bucket"), "_sum"), "_count"); !known[name] && !known[base] {
					t.Errorf("%s%s asks for %s, which the page does not have", r.Alert, r.Record, name)
				}
			}
			if r.Alert != "" {
				summary := withPlaceholders(r.Annotations["summary"])
				rows = append(rows, []string{r.Alert, r.Labels["severity"], summary, inCode(withPlaceholders(r.Annotations["command"]))})
			}
		}
	}
	markdownTable(&b, []string{"Alert", "Severity", "Summary", "Next step"}, rows)
	return b.String()
}

var templateAction = regexp.MustCompile(`\{\{[^}]*\}\}`)

// withPlaceholders replaces the template actions in an alert with words such as ISSUER.
func withPlaceholders(text string) string {
	return templateAction.ReplaceAllStringFunc(text, func(action string) string {
		label, isLabel := strings.CutPrefix(strings.Trim(action, "{} "), "$labels.")
		switch {
		case label == "instance":
			return "NODE"
		case isLabel:
			return strings.ToUpper(label)
		case strings.Contains(action, "humanizeDuration"):
			return "DURATION"
		case strings.Contains(action, "humanizePercentage"):
			return "N%"
		}
		return "N"
	})
}
