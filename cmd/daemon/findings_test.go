package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.yaml.in/yaml/v3"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	reports "github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// rules is the part of Prometheus' format that is used here; anything else is a mistake.
type rules struct {
	Groups []struct {
		Name     string
		Interval string
		Rules    []struct {
			Record      string
			Alert       string
			Expr        string
			For         string
			Labels      map[string]string
			Annotations map[string]string
		}
	}
}

func readRules(t *testing.T) (r rules) {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("..", "..", "scripts", "prometheus", "chancery.rules.yml"))
	if err != nil {
		t.Fatal(err)
	}
	d := yaml.NewDecoder(bytes.NewReader(b))
	d.KnownFields(true)
	if err := d.Decode(&r); err != nil {
		t.Fatal(err)
	}
	return r
}

// scrape starts a node and returns the names of the metrics it serves.
func scrape(t *testing.T) map[string]bool {
	t.Helper()
	testenv.NeedServers(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c := configure(t, "n1")
	if _, err := Init(ctx, c, filepath.Join(t.TempDir(), "admin"), "test", slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	n := start(t, c)
	for { // some metrics exist only once the node has caught up with the leader
		if names := metricNames(t, c); names["chancery_cluster_staleness_seconds"] {
			described := make(chan *prometheus.Desc, 64) // a single node has no peers to report
			n.daemon.node.Collector().Describe(described)
			close(described)
			for d := range described {
				names[metricName.FindString(d.String())] = true
			}
			return names
		}
		select {
		case <-ctx.Done():
			t.Fatal("the node did not catch up")
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func metricNames(t *testing.T, c Config) map[string]bool {
	t.Helper()
	resp, err := http.Get("http://" + c.Listen.Metrics + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%d, %v", resp.StatusCode, err)
	}
	names := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^# TYPE (\S+) (\S+)`).FindAllSubmatch(b, -1) {
		names[string(m[1])] = true
		if string(m[2]) == "histogram" {
			names[string(m[1])+"_bucket"] = true
		}
	}
	return names
}

var (
	metricName = regexp.MustCompile(`\bchancery[a-z_]*(?::[a-z_]+)*\b`)
	codeLabel  = regexp.MustCompile(`(\w+)\{code="([^"]*)"`)
	duration   = regexp.MustCompile(`^[0-9]+[smhd]$`)
)

// TestPrometheusRules: every rule asks for metrics that a node serves, and for findings
// that exist, and says what to do.
func TestPrometheusRules(t *testing.T) {
	served := scrape(t)
	described := make(chan *prometheus.Desc, 64) // a fresh node has no issuers and no backups, and shows nothing of them
	new(pkiCollector).Describe(described)
	new(healthCollector).Describe(described)
	evidenceCollector{}.Describe(described)
	backupMetrics{}.Describe(described)
	close(described)
	for d := range described {
		served[metricName.FindString(d.String())] = true
	}
	codes := map[string]bool{}
	for _, k := range reports.Kinds {
		codes[string(k.Code)] = k.About != reports.AboutDependent // those are not counted
	}
	for _, code := range slices.Concat(health.Codes, health.EvidenceCodes) {
		codes[string(code)] = true
	}
	problemCodes, err := os.ReadFile("../../docs/reference/problems.md")
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for _, g := range readRules(t).Groups {
		for _, r := range g.Rules {
			name := r.Alert + r.Record
			if r.Record != "" {
				served[r.Record] = true
			} else if !duration.MatchString(r.For) || r.Annotations["summary"] == "" || !strings.HasPrefix(r.Annotations["command"], "chancery ") ||
				!strings.Contains("critical warning info", r.Labels["severity"]) || r.Labels["severity"] == "" {
				t.Errorf("%s/%s: %+v", g.Name, name, r)
			}
			if seen[name] || name == "" {
				t.Errorf("%s/%s stands twice or has no name", g.Name, name)
			}
			seen[name] = true
			metrics := metricName.FindAllString(r.Expr, -1)
			if len(metrics) == 0 || strings.Count(r.Expr, "(") != strings.Count(r.Expr, ")") {
				t.Errorf("%s: %s", name, r.Expr)
			}
			for _, m := range metrics {
				if !served[m] {
					t.Errorf("%s asks for %s, which no node serves", name, m)
				}
			}
			for _, c := range codeLabel.FindAllStringSubmatch(r.Expr, -1) {
				counted := codes[c[2]]
				if c[1] == "chancery_problems" {
					counted = bytes.Contains(problemCodes, []byte("`"+c[2]+"`"))
				}
				if !counted {
					t.Errorf("%s asks for findings %q, which are not counted", name, c[2])
				}
			}
		}
	}
	for _, query := range dashboardQueries(t) {
		for _, m := range metricName.FindAllString(query, -1) {
			if !served[m] {
				t.Errorf("the dashboard queries %s, which no node serves", m)
			}
		}
	}
}

func dashboardQueries(t *testing.T) (queries []string) {
	t.Helper()
	b, err := os.ReadFile("../../scripts/prometheus/chancery.dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal(b, &dashboard); err != nil {
		t.Fatal(err)
	}
	for _, p := range dashboard.Panels {
		for _, target := range p.Targets {
			queries = append(queries, target.Expr)
		}
	}
	if len(queries) == 0 {
		t.Fatal("the dashboard has no queries")
	}
	return queries
}

// TestRemovedNodesHaveNoFindings guards against an alert that no command clears.
func TestRemovedNodesHaveNoFindings(t *testing.T) {
	l := pkitest.NewPKI(t, 3).Ledger
	gone := l.View().NodeByName("node3").ID
	l.Must(t, &command.SetNodeStatus{ID: gone, Status: lifecycle.Quarantined, Reason: "test"})
	l.Must(t, &command.SetNodeStatus{ID: gone, Status: lifecycle.Removed, Reason: "test", Lost: true})
	if n, ok := values(t, &findings{view: l.View, clock: l.Clock().Now})["chancery_report_findings instance_lost warning"]; !ok || n != 0 {
		t.Errorf("instance_lost = %v (present: %t), want 0", n, ok)
	}
}

// TestFindingsAreCounted, once a minute however often they are asked for.
func TestFindingsAreCounted(t *testing.T) {
	l := ledgertest.New(t)
	now := l.Clock().Now
	f := &findings{view: l.View, clock: now}
	reg := prometheus.NewRegistry()
	reg.MustRegister(f)
	gather := func() map[string]float64 {
		t.Helper()
		families, err := reg.Gather()
		if err != nil {
			t.Fatal(err)
		}
		out := map[string]float64{}
		for _, m := range families {
			for _, v := range m.GetMetric() {
				var labels []string
				for _, l := range v.GetLabel() {
					labels = append(labels, l.GetValue())
				}
				out[strings.TrimSuffix(m.GetName()+"{"+strings.Join(labels, ",")+"}", "{}")] = v.GetGauge().GetValue()
			}
		}
		return out
	}
	if got := gather(); len(got) != 0 {
		t.Errorf("before genesis: %v", got)
	}
	nodes := ledgertest.Genesis(t, l, "alpha")
	make := func(name lifecycle.KeyID, owner string) {
		t.Helper()
		in := command.Intent{Node: nodes[0], CKAID: ledgertest.CKAID(string(name))}
		l.Must(t, &command.CreateKey{Name: name, Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: owner, Reason: "tests",
			Policy: lifecycle.DefaultPolicy(lifecycle.ForArtifact, lifecycle.ES256), Instances: []command.Intent{in}})
		l.Must(t, &command.BindInstance{Key: name, Version: 1, Node: nodes[0], CKAID: in.CKAID, SPKI: []byte{0x30, 0}, KID: strings.Repeat("0", 42-len(name)) + string(name) + "A",
			Driver: "soft", Attributes: []string{"CKA_EXTRACTABLE=true"}})
		l.Must(t, &command.ActivateVersion{Key: name, Version: 1})
	}
	make("ci", "platform")
	l.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "gone", Kind: lifecycle.Service}})
	l.Must(t, &command.RevokePrincipal{Name: "gone"})
	want := func(when string, keys, within, ownerless, extractable float64) {
		t.Helper()
		got := gather()
		for name, n := range map[string]float64{"chancery_report_keys": keys, "chancery_report_keys_within_policy": within,
			"chancery_report_findings{no_owner,warning}": ownerless, "chancery_report_findings{extractable,warning}": extractable} {
			if v, ok := got[name]; !ok || v != n {
				t.Errorf("%s: %s is %v (%t), want %v", when, name, v, ok, n)
			}
		}
		if _, ok := got["chancery_report_findings{human_caller,notice}"]; ok {
			t.Error("what is not looked for is said to be none")
		}
	}
	want("one key", 1, 1, 0, 1)
	make("old", "gone")
	want("within the minute", 1, 1, 0, 1)
	l.Clock().Advance(findingsFor)
	want("after it", 2, 1, 1, 2)
}
