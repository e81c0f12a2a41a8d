//go:build !clientonly && !windows && cgo && !nopkcs11

package main

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestRunbooks runs the routine procedures of docs/operations. TestRecoveryRunbooks runs the rest.
func TestRunbooks(t *testing.T) {
	t.Parallel()
	hosts := startHosts(t)
	runScenario(t, "routine.txt", hosts)
	admin := hosts("admin")
	noSecretsInBackups(t, admin.dir, admin.getenv("DEV"))
	foreignBundleIsNoticed(t, admin)
}

// installedScenarios run on the Debian package, in make drill and make package-test.
var installedScenarios = []string{"defaults.txt", "drill.txt", "guides.txt", "kit.txt", "migration.txt", "package.txt"}

// TestRunbooksAreCovered fails if no scenario runs a command of docs/operations. The installation
// and the disasters must be run on the installed package.
func TestRunbooksAreCovered(t *testing.T) {
	needsPackage := regexp.MustCompile(`^(install|disaster-recovery|lost-kit|compromised-node)\.md#`)
	type place struct {
		link string
		line int
	}
	covered := map[place]bool{}
	for _, name := range append([]string{"routine.txt", "recovery.txt", "custodians.txt"}, installedScenarios...) {
		for _, s := range readScenario(t, name) {
			if slices.Contains(installedScenarios, name) || !needsPackage.MatchString(s.source) {
				covered[place{s.source, s.line}] = true
			}
		}
	}
	for link, steps := range readRunbooks(t) {
		for _, s := range steps {
			if !covered[place{link, s.line}] {
				t.Errorf("no suitable scenario in testdata/runbooks follows %s to line %d: %s", link, s.line, s.command)
			}
		}
	}
}

// TestRunbooksAreShort counts the commands that the drill takes from the manual, for three nodes
// and ten shared keys. File copies and package installation do not count.
func TestRunbooksAreShort(t *testing.T) {
	free := regexp.MustCompile(`^(cp [^&;|]*|scp [^&;|]*( && rm [^&;|]*)?|sudo apt install [^&;|]*)$`)
	separator := regexp.MustCompile(`&&|;|\|`)
	counts := map[string]int{}
	for _, s := range readScenario(t, "drill.txt") {
		if !s.hidden && !free.MatchString(s.command) {
			counts[s.phase] += len(separator.Split(s.command, -1))
		}
	}
	for phase, limit := range map[string]int{"installation": 11, "destroyed node": 7, "compromised node": 11, "total loss": 20} {
		t.Logf("%s: %d commands", phase, counts[phase])
		if counts[phase] == 0 || counts[phase] > limit {
			t.Errorf("%s takes %d commands, want 1 to %d", phase, counts[phase], limit)
		}
	}
}

// runbook is the commands of one section of a page.
type runbook []step

// readRunbooks returns the runbooks by link, such as "backups.md#test-a-restore".
func readRunbooks(t *testing.T) map[string]runbook { return readSections(t, "operations") }

// readSections is readRunbooks for any directory of docs.
func readSections(t *testing.T, dir string) map[string]runbook {
	t.Helper()
	pages, err := filepath.Glob("../../docs/" + dir + "/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("no pages in docs/%s: %v", dir, err)
	}
	runbooks := map[string]runbook{}
	for _, page := range pages {
		offset := 0
		for section := range strings.SplitSeq(strings.TrimPrefix(readPage(t, page), "# "), "\n## ") {
			steps, err := parseSteps(strings.Repeat("\n", offset) + section) // keeps the line numbers
			if err != nil {
				t.Fatalf("%s: %v", page, err)
			}
			offset += strings.Count(section, "\n") + 1
			if len(steps) > 0 {
				title, _, _ := strings.Cut(section, "\n")
				anchor := strings.ReplaceAll(notInAnchors.ReplaceAllString(strings.ToLower(title), ""), " ", "-")
				runbooks[filepath.Base(page)+"#"+anchor] = steps
			}
		}
	}
	return runbooks
}

// scenarioStep is a command of a scenario.
type scenarioStep struct {
	step
	source string // the scenario's name, or the link of a runbook
	phase  string
}

// readScenario returns the commands of a file in testdata/runbooks. Apart from comments, it has
// these lines:
//
//	== PHASE                 names the lines that follow
//	HOST$ COMMAND            causes a failure, performs a manual step, or checks a result
//	follow LINK before TEXT  runs a runbook up to the next command that contains TEXT
//	follow LINK              runs the rest of a runbook
//	skip LINK [before TEXT]  passes over the same commands, where the page tells the reader to
//
// A follow line may end in "with OLD NEW ...", to run the commands for another node or key.
func readScenario(t *testing.T, name string) (scenario []scenarioStep) {
	t.Helper()
	runbooks := readRunbooks(t)
	maps.Copy(runbooks, readSections(t, "guides"))
	done := map[string]int{}
	phase := ""
	for i, line := range strings.Split(readPage(t, filepath.Join("testdata/runbooks", name)), "\n") {
		switch verb, rest, _ := strings.Cut(line, " "); verb {
		case "", "#":
		case "==":
			phase = rest
		case "follow", "skip":
			target, names, _ := strings.Cut(rest, " with ")
			rename := strings.NewReplacer(strings.Fields(names)...)
			link, stop, partial := strings.Cut(target, " before ")
			steps := runbooks[link][done[link]:]
			n := len(steps)
			if partial {
				n = slices.IndexFunc(steps, func(s step) bool { return strings.Contains(s.command, stop) })
			}
			if n <= 0 {
				t.Fatalf("%s:%d: no commands match %q", name, i+1, target)
			}
			done[link] = (done[link] + n) % len(runbooks[link])
			if verb == "skip" {
				continue
			}
			for _, s := range steps[:n] {
				s.host, s.command = rename.Replace(s.host), rename.Replace(s.command)
				scenario = append(scenario, scenarioStep{s, link, phase})
			}
		default:
			s := step{line: i + 1, host: strings.TrimSuffix(verb, "$"), command: rest, hidden: true}
			scenario = append(scenario, scenarioStep{s, name, phase})
		}
	}
	return scenario
}

// runScenario runs a scenario in the shells that shell returns for the prompts. If there is a host
// named monitor, it checks the alert rules after each step, and logs changes of the firing alerts.
func runScenario(t *testing.T, name string, shell func(host string) *pageRun) {
	t.Helper()
	var phase, logged string
	for _, s := range readScenario(t, name) {
		if s.phase != phase {
			phase = s.phase
			t.Log("==", phase)
		}
		host := shell(s.host)
		if host == nil {
			t.Fatalf("%s:%d: unknown host %q in the prompt", s.source, s.line, s.host)
		}
		host.name = s.source
		host.run(t, s.step)
		if monitor := shell("monitor"); monitor != nil {
			code, firing, err := monitor.exec("alerts", false)
			if err != nil || code != 0 {
				t.Fatalf("%s:%d: evaluate the alert rules: exit code %d, %v\n%s", s.source, s.line, code, err, firing)
			}
			if firing != logged {
				t.Logf("alerts after %s:%d:\n%s", s.source, s.line, firing)
				logged = firing
			}
		}
	}
}

// source defines the functions of a file in testdata/runbooks.
func (p *pageRun) source(t *testing.T, name string) {
	t.Helper()
	p.run(t, step{command: readPage(t, filepath.Join("testdata/runbooks", name)), hidden: true})
}

// readerInput replaces what the reader types, or copies from an earlier command's output.
var readerInput = []string{
	"/dev/stdin", "typed",
	`"KIT"`, `"'"$kit_recipient"'"`,
	"RECIPIENT", `'"$recipient"'`,
	"--confirm CODE", `--confirm "$code"`,
	"--out rescued", "--out rescued 2>rescue.log &", // waits for a command on another host
}

// startHosts starts a SoftHSM cluster and a shell for each prompt. A node's directory stands in for
// the paths of the Debian package, and testdata/docs/hosts.sh for sudo, systemctl and scp.
func startHosts(t *testing.T) func(host string) *pageRun {
	t.Helper()
	cluster := startCluster(t, "--keystore", "pkcs11")
	hosts := map[string]*pageRun{}
	for _, name := range []string{"admin", "app", "n1", "n2", "n3"} {
		p := &pageRun{name: "hosts", dir: t.TempDir(), env: os.Environ()}
		p.useCluster(cluster)
		root := filepath.Join(p.getenv("DEV"), name)
		if err := os.MkdirAll(root, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(p.dir, filepath.Join(root, "home")); err != nil {
			t.Fatal(err)
		}
		p.env = append(p.env, "HOST="+name, "HOME="+p.dir)
		p.replace = append(p.replace,
			" /etc/chancery", " "+root,
			" /var/lib/chancery", " "+root,
			" /var/backups/chancery", " "+root+"/backups",
			" /run/", " "+root+"/run/",
			" /srv/", " "+root+"/srv/",
			"http://pki.eu.example.com:7601", "${CHANCERY_PUBLIC%%,*}")
		p.replace = append(p.replace, readerInput...)
		p.startShell(t)
		p.source(t, "checks.sh")
		hosts[name] = p
	}
	return func(host string) *pageRun { return hosts[host] }
}
