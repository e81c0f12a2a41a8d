//go:build !clientonly && !windows && cgo && !nopkcs11

package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestRunbooks runs the routine procedures of docs/operations. TestRecoveryRunbooks runs the rest.
func TestRunbooks(t *testing.T) {
	if testing.Short() {
		t.Log("-short: no cluster is started")
		return
	}
	t.Parallel()
	admin := runScenario(t, "routine.txt", startHosts(t))
	noSecretsInBackups(t, admin.dir, admin.getenv("DEV"))
	foreignBundleIsNoticed(t, admin)
}

// TestRunbooksAreCovered fails if no test runs the commands of a section. Disaster recovery must
// be run on the installed package.
func TestRunbooksAreCovered(t *testing.T) {
	scenarios := readPage(t, "testdata/runbooks/routine.txt") + readPage(t, "testdata/runbooks/recovery.txt")
	installed := readPage(t, "testdata/runbooks/package.txt")
	for link := range readRunbooks(t) {
		switch line := "\nfollow " + link + "\n"; {
		case strings.Contains(installed, line), strings.Contains(installed, "\nfollow "+link+" with "):
		case strings.HasPrefix(link, "disaster-recovery.md#"):
			t.Errorf("testdata/runbooks/package.txt lacks the line %q", "follow "+link)
		case !strings.Contains(scenarios, line):
			t.Errorf("no scenario in testdata/runbooks has the line %q", "follow "+link)
		}
	}
}

// runbook is the commands of one section of a page.
type runbook []step

// readRunbooks returns the runbooks by link, such as "backups.md#enable-backups".
func readRunbooks(t *testing.T) map[string]runbook {
	t.Helper()
	pages, err := filepath.Glob("../../docs/operations/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("no pages in docs/operations: %v", err)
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

func readPage(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// runScenario runs a file from testdata/runbooks on the hosts and returns the admin's shell.
// Apart from comments, a scenario has three kinds of lines:
//
//	HOST$ COMMAND            causes a failure, performs a manual step, or checks a result
//	follow LINK before TEXT  runs a runbook up to the next command that contains TEXT
//	follow LINK              runs the rest of a runbook
//
// A follow line may end in "with OLD NEW ...", to run the commands for another node or key.
func runScenario(t *testing.T, name string, hosts map[string]*pageRun) *pageRun {
	t.Helper()
	runbooks := readRunbooks(t)
	for _, host := range hosts {
		host.run(t, step{command: readPage(t, "testdata/runbooks/checks.sh"), hidden: true})
	}
	run := func(file string, s step) {
		host := hosts[s.host]
		if host == nil {
			t.Fatalf("%s:%d: unknown host %q in the prompt", file, s.line, s.host)
		}
		host.name = file
		host.run(t, s)
	}
	done := map[string]int{}
	for i, line := range strings.Split(readPage(t, filepath.Join("testdata/runbooks", name)), "\n") {
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		target, follow := strings.CutPrefix(line, "follow ")
		if !follow {
			host, command, _ := strings.Cut(line, "$ ")
			run(name, step{line: i + 1, host: host, command: command, hidden: true})
			continue
		}
		target, names, _ := strings.Cut(target, " with ")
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
		for _, s := range steps[:n] {
			s.host, s.command = rename.Replace(s.host), rename.Replace(s.command)
			run(link, s)
		}
		done[link] = (done[link] + n) % len(runbooks[link])
	}
	return hosts["admin"]
}

var hostNames = []string{"admin", "app", "n1", "n2", "n3"}

// readerInput replaces what the reader types, or copies from an earlier command's output.
var readerInput = []string{
	"/dev/stdin", "typed",
	"*_amd64.deb", "*.deb",
	"RECIPIENT", `'"$recipient"'`,
	"--confirm CODE", `--confirm "$code"`,
	// These commands wait for commands on other hosts.
	"--peers n1.example.com,n2.example.com,n3.example.com", "--peers n1.example.com,n2.example.com,n3.example.com 2>bootstrap.log &",
	"rescue --out rescued", "rescue --out rescued 2>rescue.log &",
}

// startHosts starts a SoftHSM cluster and a shell for each prompt. A node's directory stands in for
// the paths of the Debian package, and testdata/docs/hosts.sh for sudo, systemctl and scp.
func startHosts(t *testing.T) map[string]*pageRun {
	t.Helper()
	cluster := startCluster(t, "--keystore", "pkcs11")
	hosts := map[string]*pageRun{}
	for _, name := range hostNames {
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
		hosts[name] = p
	}
	return hosts
}
