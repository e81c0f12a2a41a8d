package scripts

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
)

// outsideGate explains why neither release-check nor periodic runs these targets of `make help`.
var outsideGate = map[string]string{
	"help":          "checks nothing",
	"clean":         "checks nothing",
	"dev":           "runs until it is stopped; TestMainJob starts the same cluster",
	"release-check": "is the gate",
	"periodic":      "runs the periodic checks",
	"kills":         "integration runs the same tests",
	"reference":     "rewrites files; test fails if they are outdated",
	"pictures":      "rewrites files; extended runs the same test",
	"vuln":          "needs the network, and its result changes without a commit",
	"bench":         "measures speed",
	"bench-growth":  "measures speed",
	"bench-peers":   "measures speed",
	"bench-regions": "measures speed",
	"bench-scan":    "measures speed",

	"aws-kms-account": "needs an AWS account; aws-kms runs the same test on a fake",
	"microbench":      "measures speed",
}

var (
	makeRule      = regexp.MustCompile(`(?m)^([a-z -]+):([^#\n]*)(##)?.*\n((?:\t.*\n)*)`)
	makeRecursion = regexp.MustCompile(`(?:\$\(MAKE\)(?: -k)?|_CHECKS :=) ([a-z -]+)`)
)

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// readMakefile returns the targets that each target runs, and the targets of `make help`.
func readMakefile(t *testing.T) (runs map[string][]string, listed map[string]bool) {
	t.Helper()
	text := strings.ReplaceAll(readText(t, "../Makefile"), "\\\n", "")
	for _, list := range []string{"RELEASE_CHECKS", "PERIODIC_CHECKS"} {
		text = strings.ReplaceAll(text, "$("+list+")", regexp.MustCompile(list+` :=.*`).FindString(text))
	}
	runs, listed = map[string][]string{}, map[string]bool{}
	for _, rule := range makeRule.FindAllStringSubmatch(text, -1) {
		targets, prerequisites, help, recipe := rule[1], rule[2], rule[3], rule[4]
		if strings.Contains(prerequisites, "=") {
			continue // a target-specific variable
		}
		for _, call := range makeRecursion.FindAllStringSubmatch(recipe, -1) {
			prerequisites += " " + call[1]
		}
		for target := range strings.FieldsSeq(targets) {
			runs[target], listed[target] = strings.Fields(prerequisites), help != ""
		}
	}
	return runs, listed
}

func TestGateReachesEveryTarget(t *testing.T) {
	runs, listed := readMakefile(t)
	reached := map[string]bool{}
	for queue := slices.Concat(runs["release-check"], runs["periodic"]); len(queue) > 0; queue = queue[1:] {
		next, defined := runs[queue[0]]
		if !defined {
			t.Errorf("the gate runs %s, which is not a target", queue[0])
		}
		reached[queue[0]] = true
		queue = append(queue, next...)
	}
	for target := range runs {
		if listed[target] && !reached[target] && outsideGate[target] == "" {
			t.Errorf("add %s to RELEASE_CHECKS or PERIODIC_CHECKS, or to outsideGate with the reason", target)
		}
	}
	for target := range outsideGate {
		if !listed[target] || reached[target] {
			t.Errorf("remove %s from outsideGate", target)
		}
	}
}

func TestLongTargetsAreInOneList(t *testing.T) {
	const (
		gate     = "test-all compat upgrade nemesis cross issuer-test install-test package package-test"
		periodic = "race-daemon fuzz zlint simulation integration seeded-faults recovery-model ca-model apply-test " +
			"verifier-model ageing survival hsm hsm-mldsa hsm-clusters aws-kms clients drill deploy-test"
	)
	runs, _ := readMakefile(t)
	for list, targets := range map[string]string{"release-check": gate, "periodic": periodic} {
		for target := range strings.FieldsSeq(targets) {
			if !slices.Contains(runs[list], target) {
				t.Errorf("%s does not run %s", list, target)
			}
		}
	}
	for _, target := range runs["periodic"] {
		if slices.Contains(runs["release-check"], target) {
			t.Errorf("%s is in both lists", target)
		}
	}
}

func TestPeriodicTargetsHaveAreas(t *testing.T) {
	runs, _ := readMakefile(t)
	_, section, _ := strings.Cut(readText(t, "../CONTRIBUTING.md"), "\n## Periodic checks\n")
	section, _, _ = strings.Cut(section, "\n## ")
	got := joinMatches(regexp.MustCompile("(?m)^\\| `([a-z-]+)` "), section)
	if want := strings.Join(runs["periodic"], ","); got != want {
		t.Errorf("CONTRIBUTING.md lists the areas of %s, want %s", got, want)
	}
}

func TestHelpListsEachTargetOnce(t *testing.T) {
	r := command(t, []string{"MAKEFLAGS="}, testenv.Tool(t, "make"), "-C", "..", "help")
	inOrder(t, r.stdout, "Everyday:", "  test ", "Release gate:", "  compat ", "Periodic checks:", "  fuzz ", "Benchmarks:", "  bench ")
	_, listed := readMakefile(t)
	for target, hasHelp := range listed {
		if n := strings.Count(r.stdout, "\n  "+target+" "); hasHelp && n != 1 {
			t.Errorf("make help lists %s %d times", target, n)
		}
	}
}

func TestCIRunsTestAll(t *testing.T) {
	runs, _ := readMakefile(t)
	if want := "for target in " + strings.Join(runs["test-all"], " ") + ";"; !strings.Contains(readText(t, "../.ci/run"), want) {
		t.Errorf(".ci/run lacks %q", want)
	}
}

func TestReleaseCheck(t *testing.T) {
	testenv.Tool(t, "git")
	testenv.Tool(t, "make")
	gate := filepath.Join(enterTree(t, map[string]string{".gitignore": "bin\n", "Makefile": `
SEEDS ?= 2000
good:
	test "$(SEEDS)$$RAPID_SEED$$CHANCERY_TEST_NO_SSH" = 2000
	test "$(OPTIMIZED)" = 1
	test "$(GOTOOLCHAIN)" = ` + strings.TrimSpace(readText(t, "package/toolchain")) + `
bad:
	test -e bin/fixed || { mkdir -p testdata/fuzz; touch testdata/fuzz/input; false; }
unsupported:
	exit 77
interrupted:
	test -e bin/fixed || kill $$GATE_PID
editing:
	echo >>Makefile
`}), "test", "release-check")
	const commit = "git add . && git -c user.name=a -c user.email=a@example.com -c commit.gpgsign=false commit -qm a"
	started, attempt := regexp.MustCompile(`\+ make (\w+)`), regexp.MustCompile(`(?m)^\w+  +(\w+(?: run)?)`)
	for _, step := range []struct {
		before, targets  string
		code             int
		started, summary string
	}{
		{"git init -q && " + commit, "bad good interrupted unsupported", 130, "bad,good,interrupted", ""},
		{"true", "bad good", 1, "bad", "failed,passed,interrupted,failed"},
		{"touch bin/fixed", "bad good interrupted", 0, "bad,interrupted", "failed,passed,interrupted,failed,passed,passed"},
		{"export GOFLAGS=-short", "good", 1, "", ""},
		{"touch new", "good", 1, "", ""},
		{commit, "unsupported good", 1, "unsupported,good", "not run,passed"},
		{"true", "editing", 1, "editing", ""},
		{"git checkout -q .", "editing", 1, "editing", ""},
	} {
		r := command(t, []string{"SEEDS=1", "RAPID_SEED=1", "CHANCERY_TEST_NO_SSH=1"},
			"bash", "-c", step.before+` && GATE_PID=$$ exec "$0" `+step.targets, gate)
		if r.code != step.code || joinMatches(started, r.stdout) != step.started || joinMatches(attempt, r.stdout) != step.summary {
			t.Fatalf("got %+v, want %+v", r, step)
		}
	}
}

// joinMatches joins the first group of each match with commas.
func joinMatches(pattern *regexp.Regexp, text string) string {
	var groups []string
	for _, match := range pattern.FindAllStringSubmatch(text, -1) {
		groups = append(groups, match[1])
	}
	return strings.Join(groups, ",")
}
