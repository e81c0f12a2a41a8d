//go:build !clientonly && !windows

package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/fsmtest/testport"
)

// TestReadme runs the README on a cluster like that of make dev, whose only CA is the default.
func TestReadme(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../" + readmePage)
	if err != nil {
		t.Fatal(err)
	}
	steps, err := parseSteps(string(text))
	if err != nil || len(steps) == 0 {
		t.Fatalf("%d steps: %v", len(steps), err)
	}
	runPage(t, readmePage, steps, startSignedCluster(t, "--demo"))
}

// TestPages runs the commands of the manual (see parseSteps), except for the pages
// that need an ACME client, Python or a JDK. To run one page: go test -run TestPages/pki.md.
func TestPages(t *testing.T) {
	runPages(t, func(page string) bool { return !needsClients(page) })
}

func needsClients(page string) bool {
	return page == "acme.md" || page == "code-signing.md" || page == "reports.md"
}

var (
	htmlComment = regexp.MustCompile(`(?s)<!--.*?-->`)
	codeSpan    = regexp.MustCompile("(?s)```.*?```|`[^`]+`|\n\n(    [^\n]*\n)+")
	scaffolding = regexp.MustCompile(`\b(until|while) .*(;|\n)\s*do\b|\bsleep [\d$]|\benv (-u )?CHANCERY_|CHANCERY_CERT= |# exit \d|CHANCERY_DEV_DIR[/"}]`)
)

// findScaffolding returns the polling loops and test plumbing in the code that a reader sees.
func findScaffolding(page string) []string {
	code := codeSpan.FindAllString(htmlComment.ReplaceAllString(page, ""), -1)
	return scaffolding.FindAllString(strings.Join(code, "\n"), -1)
}

func TestManualHasNoScaffolding(t *testing.T) {
	for _, code := range []string{"until a; do b; done", "while ! a\ndo b; done", "sleep 1", "env CHANCERY_CERT= a", "a # exit 5"} {
		if findScaffolding("```sh\n"+code+"\n```") == nil {
			t.Errorf("%q is not detected", code)
		}
	}
	for _, path := range manualPages(t) {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, found := range findScaffolding(string(text)) {
			t.Errorf("%s shows %q: make the command wait, or move test setup to testdata", path, found)
		}
	}
}

// manualPages returns the paths of the README and of all pages in docs.
func manualPages(t *testing.T) []string {
	t.Helper()
	pages := []string{"../../README.md"}
	for _, pattern := range []string{"../../docs/*.md", "../../docs/*/*.md"} {
		found, err := filepath.Glob(pattern)
		if err != nil || len(found) == 0 {
			t.Fatalf("no pages match %s: %v", pattern, err)
		}
		pages = append(pages, found...)
	}
	return pages
}

// runPages runs each page in its own directory and shell, on a cluster with the CA of make dev.
// A cluster is slow to start, so pages share one, and must use distinct names for what they create.
func runPages(t *testing.T, include func(page string) bool) {
	t.Parallel()
	cluster := startSignedCluster(t, "--demo")
	for _, path := range manualPages(t) {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		steps, err := parseSteps(withoutSection(string(text), publishingSection))
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		name := filepath.Base(path)
		runbook := filepath.Base(filepath.Dir(path)) == "operations" // see TestRunbooks
		hasOwnTest := name == readmePage || name == caMigrationPage || name == estPage || name == keylessPage || name == independentSitePage
		if len(steps) == 0 || runbook || hasOwnTest || !include(name) {
			continue
		}
		t.Run(name, func(t *testing.T) {
			env := cluster
			if name == "approvals.md" || name == "notifications.md" { // their rules would block the other pages
				env = startSignedCluster(t, "--nodes", "1", "--demo")
			}
			if name == "tutorial.md" || name == "first-certificate.md" { // their reader has a new cluster
				env = startCluster(t, "--nodes", "1", "--demo")
			}
			if name == "monitoring.md" { // it shows the status of a healthy cluster
				env = startCluster(t, "--demo")
			}
			if name == verifiersPage { // the other pages' revocations would wait for its consumer of the CA
				env = startSignedCluster(t, "--demo")
			}
			runPage(t, name, steps, env)
		})
	}
}

// startSignedCluster starts a cluster with signed_changes=required, as the installation guide does.
func startSignedCluster(t *testing.T, flags ...string) []string {
	t.Helper()
	env := startCluster(t, flags...)
	runPage(t, "setup", []step{{command: "chancery cluster set signed_changes=required"}}, env)
	return append(env, "CHANCERY_TIMEOUT=3m") // some pages generate RSA keys, which takes a random time
}

// readmePage is run by TestReadme.
const readmePage = "README.md"

// caMigrationPage is run by TestCAMigration.
const caMigrationPage = "ca-migration.md"

// estPage is run by TestESTWithStrongSwan.
const estPage = "est.md"

// keylessPage is run by TestCosignKeyless.
const keylessPage = "keyless-signing.md"

// The publishingSection of verifiersPage is run by TestToolsPublishToS3 and TestKubernetesPublishToConfigMap.
const (
	verifiersPage     = "verifiers.md"
	publishingSection = "Publish to S3 or a ConfigMap"
)

// withoutSection blanks a top-level section of a page, so that the other lines keep their numbers.
func withoutSection(page, heading string) string {
	_, section, _ := strings.Cut(page, "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	return strings.Replace(page, section, strings.Repeat("\n", strings.Count(section, "\n")), 1)
}

func runPage(t *testing.T, name string, steps []step, cluster []string) {
	p := &pageRun{name: name, dir: t.TempDir(), env: os.Environ()}
	p.useCluster(cluster)
	if name == "tutorial.md" || name == verifiersPage {
		p.replace = append(p.replace, ":8443", strings.TrimPrefix(testport.Reserve(t), "127.0.0.1"))
	}
	if name == "notifications.md" {
		p.replace = append(p.replace, "8099", strings.TrimPrefix(testport.Reserve(t), "127.0.0.1:"))
	}
	p.startShell(t)
	for _, s := range steps {
		p.run(t, s)
	}
}

// pageRun is the environment in which one page's commands run.
type pageRun struct {
	name    string
	dir     string   // working directory
	env     []string // later entries take precedence
	replace []string // pairs of placeholder and value, applied to commands and expected output
	shell   []string // command that starts bash; nil means bash itself

	scratch string // holds the commands and their output
	stdin   io.Writer
	codes   *os.File // the shell writes each command's exit code here
}

func (p *pageRun) getenv(name string) string {
	for _, entry := range slices.Backward(p.env) {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value
		}
	}
	return ""
}

// useCluster points the page and its example host names at a cluster from startCluster.
func (p *pageRun) useCluster(env []string) {
	p.env = append(p.env, env...)
	p.env = append(p.env, "PATH="+filepath.Dir(p.getenv("DEV"))+":"+p.getenv("PATH"),
		"CHANCERY_CONFIG_DIR="+filepath.Join(p.dir, ".config"))
	public := strings.Split(p.getenv("CHANCERY_PUBLIC"), ",")
	p.replace = append(p.replace, "pki.example.com:7601", strings.TrimPrefix(public[0], "http://"))
	apis := strings.Split(p.getenv("CHANCERY_ADDRS"), ",")
	p.replace = append(p.replace, "pki.example.com:7600", strings.TrimPrefix(apis[0], "https://"))
	for i, api := range apis {
		p.replace = append(p.replace,
			fmt.Sprintf("n%d.example.com:7600", i+1), strings.TrimPrefix(api, "https://"),
			fmt.Sprintf("n%d.example.com:7601", i+1), strings.TrimPrefix(public[i], "http://"))
	}
}

// startShell starts the page's shell, and sources common.sh and PAGE.sh from testdata/docs.
func (p *pageRun) startShell(t *testing.T) {
	t.Helper()
	testdata, err := filepath.Abs("testdata/docs")
	if err != nil {
		t.Fatal(err)
	}
	codes, stdout, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = stdout.Close() }() // the shell has its own copy
	shell := exec.Command("bash")
	if p.shell != nil {
		shell = exec.Command(p.shell[0], p.shell[1:]...)
	}
	shell.Dir, shell.Env, shell.Stdout = p.dir, append(p.env, "TESTDATA="+testdata), stdout
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	stdin, err := shell.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := shell.Start(); err != nil {
		t.Fatal(err)
	}
	p.scratch, p.stdin, p.codes = cmp.Or(p.scratch, t.TempDir()), stdin, codes
	t.Cleanup(func() {
		// Stops background jobs too. The shell runs its EXIT trap, or has exited already.
		_ = syscall.Kill(-shell.Process.Pid, syscall.SIGTERM)
		_ = shell.Wait()
		_ = codes.Close()
	})
	for _, name := range []string{"common.sh", strings.TrimSuffix(p.name, ".md") + ".sh"} {
		script, err := os.ReadFile(filepath.Join(testdata, name))
		if err != nil && !os.IsNotExist(err) {
			t.Fatal(err)
		}
		p.run(t, step{command: string(script), hidden: true})
	}
}

// run runs a command once and compares its exit code and output with the page. It never retries,
// because a reader would not.
func (p *pageRun) run(t *testing.T, s step) {
	t.Helper()
	replacer := strings.NewReplacer(p.replace...)
	command := replacer.Replace(s.command)
	if len(s.shown) > 0 && strings.HasPrefix(s.shown[0], "✓ ") {
		command = "CHANCERY_OUTPUT=text LC_ALL=C.UTF-8 " + command
	}
	code, out, err := p.exec(command, s.hidden)
	var shown []string
	for _, line := range s.shown {
		shown = append(shown, replacer.Replace(line))
	}
	where := fmt.Sprintf("%s:%d\n$ %s\n%s", p.name, s.line, s.command, out)
	switch {
	case err != nil:
		t.Fatalf("%s\nthe shell exited (a hidden command failed) or timed out: %v", where, err)
	case code != s.exit:
		t.Fatalf("%s\nexit code %d, want %d", where, code, s.exit)
	case !prints(out, shown):
		t.Errorf("%s\nthe page shows:\n%s", where, strings.Join(shown, "\n"))
	case testing.Verbose() && !s.hidden:
		t.Log(time.Now().Format(time.StampMilli), where)
	}
}

// exec sources a script in the page's shell. With errexit, any failing line exits the shell.
func (p *pageRun) exec(script string, errexit bool) (code int, output string, err error) {
	dir, err := os.MkdirTemp(p.scratch, "")
	if err != nil {
		return 0, "", err
	}
	if errexit {
		script = "set -e; " + script
	}
	in, out := filepath.Join(dir, "command"), filepath.Join(dir, "output")
	if err := os.WriteFile(in, []byte(script+"\n"), 0o600); err != nil {
		return 0, "", err
	}
	// The shell may belong to another user.
	if err := errors.Join(os.Chmod(dir, 0o777), os.Chmod(in, 0o644)); err != nil {
		return 0, "", err
	}
	if _, err := fmt.Fprintf(p.stdin, ". %q >%q 2>&1 </dev/null; echo $?; set +e\n", in, out); err != nil {
		return 0, "", err
	}
	if err := p.codes.SetReadDeadline(time.Now().Add(5 * patience)); err != nil {
		return 0, "", err
	}
	_, scanErr := fmt.Fscanln(p.codes, &code)
	text, err := os.ReadFile(out)
	return code, string(text), errors.Join(scanErr, err)
}
