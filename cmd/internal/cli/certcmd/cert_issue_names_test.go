package certcmd_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/root"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// catalog is a node with CAs and profiles, on which the caller is web. It records what it issues.
type catalog struct {
	roles    []string
	idp      wire.Text
	issuers  []wire.Issuer
	sshKeys  []wire.KeySummary
	profiles []wire.Profile // besides server, which permits web only own.test
	denied   string         // a CA whose policy excludes the caller

	issued []string // "CA PROFILE", or "CA LOGIN" for SSH
}

func issuingCA(name string) wire.Issuer {
	return wire.Issuer{Name: name, Kind: lifecycle.IssuingIssuer}
}

func issuerInState(name string, state lifecycle.State) wire.Issuer {
	return wire.Issuer{Name: name, Kind: lifecycle.IssuingIssuer, Instances: []wire.IssuerInstance{{State: state.String(), Condition: lifecycle.Ready}}}
}

func storedProfile(name, purposes, requester string, dns ...string) wire.Profile {
	return wire.Profile{Name: name, Terms: lifecycle.ProfileTerms{ExtendedUsage: strings.Fields(purposes),
		Names: []lifecycle.NameRule{{Requester: requester, DNS: dns, IPs: []string{"2001:db8::/32"}, Variables: true}}}}
}

func (c *catalog) handle(w http.ResponseWriter, r *http.Request) {
	var in struct {
		Key, Profile string
		Logins       []string
	}
	_ = json.NewDecoder(r.Body).Decode(&in) // a read has no body
	ca := filepath.Base(filepath.Dir(r.URL.Path))
	switch r.URL.Path {
	case wire.PathWhoAmI:
		clitest.Respond(w, wire.WhoAmI{Principal: "web", Roles: c.roles, IDP: c.idp, Kind: lifecycle.Service})
	case wire.PathCanI:
		clitest.Respond(w, wire.Decision{Allowed: in.Key != c.denied})
	case wire.PathIssuers:
		clitest.Pages(c.issuers)(w, r)
	case wire.PathKeys:
		clitest.Pages(c.sshKeys)(w, r)
	case wire.PathProfiles:
		clitest.Pages(c.profiles)(w, r)
	case wire.Path(wire.PathProfile, "server"):
		clitest.Respond(w, storedProfile("server", "serverAuth", "web", "own.test"))
	case wire.Path(wire.PathIssueCertificate, ca):
		c.issued = append(c.issued, ca+" "+in.Profile)
		certify(w)
	default:
		ca, _, _ = strings.Cut(strings.TrimPrefix(r.URL.Path, wire.PathKeys+"/"), "/")
		c.issued = append(c.issued, ca+" "+strings.Join(in.Logins, ","))
		clitest.Respond(w, wire.SSHCertificate{Certificate: "CERTIFICATE\n"})
	}
}

func filesIn(t *testing.T, dir string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

func TestIssueChoosesIssuerAndProfile(t *testing.T) {
	corp := []wire.Issuer{{Name: "corp-root", Kind: lifecycle.RootIssuer}, issuingCA("corp")}
	two := []wire.Issuer{issuingCA("corp"), issuingCA("lab")}
	own := storedProfile("principal-web", "serverAuth clientAuth", "web", "a.test")
	team := storedProfile("team", "serverAuth", "role:signer", "a.test", "b.test")
	claims := storedProfile("claims", "serverAuth", "web", "{claim:host}.test")
	builtin := storedProfile("workload", "serverAuth clientAuth", "web", "a.test")
	builtin.Builtin = true
	var fleet []wire.Profile
	for i := range 1000 {
		fleet = append(fleet, storedProfile(fmt.Sprint("p", i), "serverAuth", fmt.Sprint("service", i), "a.test"))
	}
	for _, tc := range []struct {
		name, args string
		node       catalog
		issued     string
		code       int
		stderr     string
	}{
		{name: "server comes first", args: "own.test", node: catalog{issuers: corp, profiles: []wire.Profile{storedProfile("all", "serverAuth", "*", "**")}}, issued: "corp server"},
		{name: "last of many profiles", args: "a.test", node: catalog{issuers: corp, profiles: append(fleet, own)}, issued: "corp principal-web"},
		{name: "rule for a role", args: "b.test", node: catalog{issuers: corp, profiles: []wire.Profile{own, team}}, issued: "corp team"},
		{name: "explicit profile", args: "a.test --profile x", node: catalog{issuers: corp}, issued: "corp x"},
		{name: "explicit root", args: "own.test --issuer corp-root", node: catalog{issuers: corp}, issued: "corp-root server"},
		{name: "role on one issuer", args: "own.test", node: catalog{issuers: two, roles: []string{"signer:lab"}}, issued: "lab server"},
		{name: "policy excludes one issuer", args: "own.test", node: catalog{issuers: two, denied: "corp"}, issued: "lab server"},
		{name: "destroyed issuer", args: "own.test", node: catalog{issuers: []wire.Issuer{issuerInState("old", lifecycle.Destroyed), issuingCA("corp")}}, issued: "corp server"},
		{name: "claims are left to the cluster", args: "a.test", node: catalog{issuers: corp, idp: "ci", profiles: []wire.Profile{claims}}, issued: "corp claims"},

		{name: "two issuers", args: "own.test", node: catalog{issuers: two}, code: cmdutil.ExitUsage, stderr: "several issuers: corp and lab"},
		{name: "suspended issuer", args: "own.test", node: catalog{issuers: []wire.Issuer{issuerInState("corp", lifecycle.Suspended), issuingCA("lab")}},
			code: cmdutil.ExitUsage, stderr: "several issuers: corp and lab"},
		{name: "two profiles", args: "a.test", node: catalog{issuers: corp, profiles: []wire.Profile{own, team}}, code: cmdutil.ExitUsage, stderr: "principal-web and team"},
		{name: "own profile is suggested", args: "a.test", node: catalog{issuers: corp, profiles: []wire.Profile{team, own}}, code: cmdutil.ExitUsage, stderr: "such as --profile principal-web\n"},
		{name: "only a root", args: "own.test", node: catalog{issuers: corp[:1]}, code: cmdutil.ExitRefused, stderr: "a root is never the default"},
		{name: "no role", args: "own.test", node: catalog{issuers: corp, roles: []string{"signer:other"}}, code: cmdutil.ExitRefused, stderr: "principal grant web --role signer:corp\n"},
		{name: "other purposes", args: "a.test", code: cmdutil.ExitRefused, stderr: "may not request a certificate for a.test", node: catalog{issuers: corp, profiles: []wire.Profile{
			storedProfile("client", "clientAuth", "web", "a.test"), storedProfile("code", "serverAuth codeSigning", "web", "a.test"), builtin, claims}}},
		{name: "first refused name", args: "a.test c.test d.test", node: catalog{issuers: corp, profiles: []wire.Profile{own}}, code: cmdutil.ExitRefused,
			stderr: "for c.test\nhint: an admin can permit it: chancery principal grant web --dns c.test --dns d.test\n"},
		{name: "names of two profiles", args: "a.test own.test", node: catalog{issuers: corp, profiles: []wire.Profile{own}}, code: cmdutil.ExitRefused,
			stderr: "all of these names\nhint: an admin can permit it: chancery principal grant web --dns own.test\n"},
		{name: "no argument", args: "--dns own.test", node: catalog{issuers: corp}, code: cmdutil.ExitUsage, stderr: "requires --issuer ISSUER and --out FILE\n"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			if tc.node.roles == nil {
				tc.node.roles = []string{"signer"}
			}
			got := clitest.Run(t, tc.node.handle, "cert issue "+tc.args)
			if issued := strings.Join(tc.node.issued, "; "); got.Code != tc.code || issued != tc.issued || !strings.Contains(got.Stderr, tc.stderr) {
				t.Errorf("got %+v and issued %q, want exit %d with %q and issued %q", got, issued, tc.code, tc.stderr, tc.issued)
			}
			if files := filesIn(t, "."); tc.issued == "" && len(files) > 0 {
				t.Errorf("the refused command left %v", files)
			}
		})
	}
}

func TestIssueFileNames(t *testing.T) {
	long := strings.Repeat(strings.Repeat("a", 61)+".", 4) + "test"
	for name, stem := range map[string]string{
		"Web.Test.":     "web.test",
		"*.web.test":    "_wildcard.web.test",
		"bücher.test":   "xn--bcher-kva.test",
		"2001:DB8::1":   "2001_db8__1",
		long:            long[:200],
		"../web.test":   "",
		"a/web.test":    "",
		`a\web.test`:    "",
		"a／web.test":    "",
		"..":            "",
		"-web.test":     "",
		"-":             "",
		"a\x1b[2J.test": "",
		"fe80::1%../x":  "",
		"a.test,b.test": "",
	} {
		t.Run(stem, func(t *testing.T) {
			parent := t.TempDir()
			if err := os.Mkdir(filepath.Join(parent, "work"), 0o700); err != nil {
				t.Fatal(err)
			}
			t.Chdir(filepath.Join(parent, "work"))
			node := &catalog{}
			got := runWithArgument(t, node.handle, name, "cert", "issue", "--issuer", "corp", "--profile", "web")
			wantCode, wantFiles := cmdutil.ExitOK, []string{stem + ".key", stem + ".pem"}
			if stem == "" {
				wantCode, wantFiles = cmdutil.ExitUsage, nil
			}
			if files := filesIn(t, "."); got.Code != wantCode || !slices.Equal(files, wantFiles) || len(filesIn(t, parent)) != 1 {
				t.Errorf("%q: got %+v and the files %q, want exit %d and %q", name, got, files, wantCode, wantFiles)
			}
			if strings.Contains(got.Stdout+got.Stderr, "\x1b") {
				t.Errorf("%q: the output has an escape character: %q", name, got.Stderr)
			}
		})
	}
}

// runWithArgument runs a command line that ends in "-- argument".
func runWithArgument(t *testing.T, handle http.HandlerFunc, argument string, words ...string) clitest.Result {
	t.Helper()
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	node := httptest.NewServer(handle)
	defer node.Close()
	var stdout, stderr strings.Builder
	args := slices.Concat([]string{"chancery", "--addr", node.URL}, words, []string{"--", argument})
	code := root.Run(args, strings.NewReader(""), &stdout, &stderr)
	return clitest.Result{Code: code, Stdout: stdout.String(), Stderr: stderr.String()}
}

func TestIssueKeepsFilesThatItWasNotGiven(t *testing.T) {
	for _, file := range []string{"ca.pem", "ca.key"} {
		t.Chdir(t.TempDir())
		content := anyCertificate(t)
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
		node := &catalog{}
		got := clitest.Run(t, node.handle, "cert issue ca --issuer corp --profile web")
		if got.Code != cmdutil.ExitRefused || len(node.issued) > 0 || clitest.ReadFile(t, file) != string(content) {
			t.Errorf("%s: got %+v and issued %q, want a refusal and the file unchanged", file, got, node.issued)
		}
	}
}

func TestSSHSignDefaults(t *testing.T) {
	const publicKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIDtqJ7zOtqQtYqOo0CpvDXNlMhV3HeJDpjrASKGLWdop\n"
	people, hosts := wire.KeySummary{Name: "people", State: lifecycle.Active}, wire.KeySummary{Name: "hosts", State: lifecycle.Active}
	one, two := []wire.KeySummary{{Name: "old", State: lifecycle.Compromised}, people}, []wire.KeySummary{hosts, people}
	for _, tc := range []struct {
		args           string
		keys           []wire.KeySummary
		issued, stderr string
	}{
		{"id.pub", one, "people web", ""},
		{"id.pub --login deploy", one, "people deploy", ""},
		{"people id.pub", two, "people web", ""},
		{"id.pub", two, "", "several SSH CAs: hosts and people"},
		{"id.pub", nil, "", "chancery key create people --purpose ssh"},
		{"ssh_host_ed25519_key.pub", one, "", "specify --login"},
		{"people --public-key id.pub", one, "", "specify --login"},
		{"--public-key id.pub --login deploy", one, "", "requires KEY"},
		{"people --login deploy", one, "", "requires --public-key FILE"},
	} {
		t.Run(tc.args, func(t *testing.T) {
			t.Chdir(t.TempDir())
			for _, file := range []string{"id.pub", "ssh_host_ed25519_key.pub"} {
				if err := os.WriteFile(file, []byte(publicKey), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			node := &catalog{roles: []string{"signer"}, sshKeys: tc.keys}
			got := clitest.Run(t, node.handle, "ssh sign "+tc.args)
			if issued := strings.Join(node.issued, "; "); issued != tc.issued || !strings.Contains(got.Stderr, tc.stderr) || (got.Code == cmdutil.ExitOK) != (tc.issued != "") {
				t.Errorf("got %+v and issued %q, want %q and issued %q", got, issued, tc.stderr, tc.issued)
			}
		})
	}
}

func TestIssueRefusesPlan(t *testing.T) {
	for line, want := range map[string]int{
		"cert issue a.test": cmdutil.ExitUsage,
		"cert sign a.csr":   cmdutil.ExitUsage,
		"ssh sign a.pub":    cmdutil.ExitUsage,
		"cert issue --issuer corp --dns a.test --out a.pem --key-out a.key": cmdutil.ExitRefused,
	} {
		t.Chdir(t.TempDir())
		got := clitest.Run(t, func(w http.ResponseWriter, _ *http.Request) { clitest.RespondError(wire.Invalid)(w) }, line+" --plan")
		explained := strings.Contains(got.Stderr, "does not support --plan")
		if files := filesIn(t, "."); got.Code != want || explained != (want == cmdutil.ExitUsage) || len(files) > 0 {
			t.Errorf("%s: got %+v and the files %q, want exit %d and no file", line, got, files, want)
		}
	}
}
