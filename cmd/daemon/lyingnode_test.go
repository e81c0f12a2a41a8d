//go:build linux && extended

package daemon

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/api"
	"github.com/chancery-project/chancery/transport/wire"
)

// RunCLI is root.RunContext.
var RunCLI func(ctx context.Context, args []string, in io.Reader, out, errOut io.Writer) int

// A liarCase is a command line that runs once for each lie that its responses allow.
type liarCase struct {
	line      string
	as        string // "" = ops
	principal string // that the ID token of as must select
	signs     int    // how many changes it signs for an honest node

	continues bool              // it has several steps, so its changes appear to succeed
	plan      command.Body      // what the node asks it to sign, if the real cluster would refuse the request
	answers   map[string]string // responses to unsigned changes, by path

	needsApproval string // a path to which the node responds with approval_required
	changeSet     bool   // its changes appear to wait for approval, so that it combines them
	// chosen lists the lines of the statement that fsm/THREATS.md leaves to the node.
	chosen []string
	// orWith has flags for another change that fsm/THREATS.md lets the node choose instead.
	orWith string
	// later are real commands after which a withheld signature must be void.
	later []string
}

func (c *liarCase) actor() string { return cmp.Or(c.as, "ops") }

const named = " --owner me --reason test"

func (f *liarFixture) cases() []liarCase {
	n2 := f.nodes["n2"]
	nextVersion := []string{"version", "new-version"}
	rootHolder := []string{"node", "holder", "node-name", "declined-sharing"}
	cases := []liarCase{
		{line: "apply -f update.toml", signs: 8, continues: true},
		{line: "apply -f create.toml", signs: 1, as: "team"},
		{line: "apply -f prune.toml --prune", signs: 1, continues: true},
		{line: "apply -f set.toml", signs: 3, continues: true, changeSet: true, chosen: []string{"part"}},
		{line: "cluster set max_token_ttl=90d", signs: 1},
		{line: "cluster confirm-recovery --comment c", signs: 1, plan: &command.ConfirmRecovery{Epoch: 1}},
		{line: "audit acknowledge n2 --comment c", signs: 1, plan: &command.AcknowledgeJournalLoss{Node: n2}},

		{line: "key create new --purpose artifact" + named, signs: 1},
		{line: "key create new --purpose token --custody shared" + named, signs: 1},
		{line: "key create new --purpose artifact --escrow escrow.pub --custody shared" + named, signs: 1},
		{line: "key create new --purpose artifact --custody singleton --node n2" + named, signs: 1},
		{line: "key import new --purpose artifact --file import.key --no-escrow --node n1" + named, signs: 1, chosen: []string{"kid"}},
		{line: "key import new --purpose token --file import.key --kid legacy --no-escrow --node n1" + named, signs: 1, chosen: []string{"kid"}},
		{line: "key adopt new --purpose artifact --object pkcs11:object=a --public-key import.pub" + named, signs: 1, chosen: []string{"kid", "object"},
			plan: &command.CreateKey{Sharing: &command.Sharing{KID: "kid", Object: "pkcs11:object=a"}}},
		{line: "key policy set web --owner other", signs: 1},
		{line: "key reassign --from leaver --to other", signs: 1},
		{line: "key rotate web", signs: 1, chosen: nextVersion},
		{line: "key rotate web --alg RS256", signs: 1, chosen: nextVersion},
		{line: "key rotate web --custody shared", signs: 1, chosen: nextVersion},
		{line: "key replace web --emergency --reason keyCompromise --yes", signs: 1, chosen: nextVersion},
		{line: "key activate rolling --early --comment c", signs: 1, chosen: nextVersion},
		{line: "rotation skip rolling --comment c", signs: 1},
		{line: "rotation resume paused", signs: 1},
		{line: "key resume held", signs: 1},
		{line: "key deactivate held --version 1", signs: 1},
		{line: "key destroy rolling --version 1 --yes", signs: 1},
		{line: "key revoke held --reason superseded --yes", signs: 1, later: []string{"key resume held", "key suspend held"}},
		{line: "key revoke held-shared --instance=" + f.view().Version("held-shared", 1).Shared.KID + " --reason superseded --yes", signs: 1},
		{line: "key share shared --node n2 --request n2.req", signs: 1, later: []string{"key share shared --node n2 --request n2.req", "key share shared --node n2 --cancel"}},

		{line: "principal add new --role signer:web --ssh-key intruder.pub", signs: 1},
		{line: "principal grant bot --role auditor", signs: 1},
		{line: "principal ungrant bot --role operator:web", signs: 1, plan: &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "bot"}}},
		{line: "token create job", signs: 1},
		{line: "token create deploy --out new.token", signs: 1, as: "deploy"},
		{line: "auth renew", signs: 1, as: "deploy", chosen: []string{"label"}},
		{line: "key policy set web --owner deploy", signs: 1, as: "deploy"},
		{line: "login --ssh-key ops --out login.token", signs: 1},
		{line: "acme bind bot --issuer corp", signs: 1, chosen: []string{"secret-generation"},
			plan: &command.AddToken{ExpiresAt: f.n1.service.Now().Add(lifecycle.Day)}},
		{line: "acme bind bot --issuer corp --uses 2", signs: 1, needsApproval: wire.PathBindAccount},
		{line: "idp add new --issuer https://127.0.0.1:1/new --audience a --jwks idp.jwks", signs: 1},
		{line: "idp add new --issuer https://127.0.0.1:1/new --audience a --jwks idp.jwks --sso --scope groups --person-claim upn --client-secret-file client.secret", signs: 1},
		{line: "principal add new --role admin --ssh-key intruder.pub --sso-only", signs: 1},
		{line: "principal grant dana --role auditor", signs: 1},
		{line: "principal ungrant dana --sso-only", signs: 1},
		{line: "principal grant bot --sso-only", signs: 1},
		{line: "apply -f sso.toml", signs: 2, continues: true},
		{line: "key policy set web --owner dana", signs: 1, as: "dana", principal: "dana", chosen: []string{"person", "person-sub"}},
		{line: "proposal approve " + f.proposals[0] + " --ssh-key ann --intent " + command.IntentDigest(f.view().Proposal(f.proposals[0]).Intent), signs: 1, as: "ann"},
		// The approver has the digest of what a lying proposal show displayed.
		{line: "proposal approve " + f.proposals[0] + " --ssh-key ann --intent " + command.IntentDigest(f.view().Proposal(f.proposals[1]).Intent), as: "ann"},

		{line: "consumer register new --owner me --key web", signs: 1},
		{line: "consumer register app --replace --expect 3", signs: 1},
		{line: "consumer register new --owner me --key corp --probe-as probe --probe-dns probe.corp.test --probe-uri spiffe://corp.test/probe --clients-only", signs: 1},
		{line: "consumer register app --replace --no-probe", signs: 1},
		{line: "consumer register probed --replace --expect 3", signs: 1},
		{line: "consumer register probed --replace --probe-audience other --probe-issuer https://127.0.0.1/other", signs: 1},
		{line: "consumer register probed --replace --accept-enrolment " + f.enrolment, signs: 1},
		{line: "consumer register probed --again", signs: 1},
		{line: "consumer enrol keyed --enrolment keyed.enrolment --label l --out keyed.token", signs: 1, as: "keyed",
			plan: &command.EnrolConsumer{ExpiresAt: f.n1.service.Now().Add(compose.EnrolledTTL)}},
		{line: "consumer retire app --comment c", signs: 1},
		{line: "consumer waive app --key rolling --version 3 --comment c", signs: 1},

		{line: "issuer create new --parent root" + named, signs: 1},
		{line: "issuer create new --parent root --custody distributed" + named, signs: 1, chosen: []string{"declined-sharing"}},
		{line: "issuer create new --root --node n2" + named, signs: 1, chosen: []string{"declined-sharing"}},
		{line: "issuer create new --root" + named, signs: 1, chosen: rootHolder, orWith: " --custody singleton"},
		{line: "issuer create new --root --custody singleton" + named, signs: 1, chosen: rootHolder},
		{line: "issuer create new --file ca.pem --no-crl --no-escrow --node n1" + named, signs: 1, chosen: []string{"kid", "path-len", "max-path-len"}},
		{line: "issuer set corp --permit-dns other.test", signs: 1},
		{line: "issuer set corp --acme-networks 10.0.0.0/24", signs: 1},
		{line: "issuer import corp --file leaf.pem", signs: 1, chosen: []string{"version", "node", "node-name"},
			plan: &command.BindCACert{Issuer: "corp", Version: 1, Node: n2, DER: f.leaf}},
		{line: "issuer import-crl corp --parent --crl ca.crl", signs: 1, plan: &command.ImportParentCRL{Issuer: "corp"}},
		{line: "issuer move corp --parent root2", signs: 1},
		{line: "issuer cross-sign root --by root2", signs: 1, later: []string{"issuer cross-sign root --by root2"}},
		{line: "profile set site --file profile.json", signs: 1},
		{line: "profile set site --store", signs: 1},
		{line: "profile set server --store", signs: 1},
		{line: "profile drop site", signs: 1},
		{line: "cert release " + f.serials[0], signs: 1},
		{line: "cert import --issuer legacy --crl ca.crl leaf.pem", signs: 1},

		{line: "node token --replace n3", signs: 1},
		{line: "node promote n3 --signer", signs: 1},
		{line: "node demote n2 --yes", signs: 1},
		{line: "node quarantine n3 --release", signs: 1},
		{line: "node remove n3 --yes", signs: 1},
		{line: "node remove n3 --compromised --yes", signs: 1, continues: true},
		{line: "unseal n2 --reason r", signs: 1},
		{line: "node reprovision n2 --all --yes", signs: 1, chosen: []string{"key", "version"},
			answers: map[string]string{wire.Path(wire.PathReprovision, "n2"): `{"node":"n2","keys":[{"key":"web","needs_rotation":true}]}`}},
	}
	for _, line := range []string{
		"key confirm web --reason r", "key suspend web", "rotation pause web --reason r", "rotation rollback rolling --comment c",
		"principal revoke bot", "token revoke 0123456789abcdef", "token revoke --person dana@example.test", "acme revoke 0123456789abcdef", "acme rotate-secret", "idp remove ci",
		"node quarantine n2 --reason r", "node drain n2 --reason r", "node resume n2", "node reapply n2 --yes", "node transfer-leader",
		"cluster raise-format", "cluster rotate-gossip-key", "consumer enrol app --enrolment ops.token --out app.token",
		"issuer import-crl legacy --crl ca.crl", "cert revoke " + f.serials[0] + " --reason superseded --yes",
		"proposal reject " + f.proposals[0] + " --comment c", "proposal withdraw " + f.proposals[0],
	} {
		cases = append(cases, liarCase{line: line})
	}
	return cases
}

// notThroughLiar lists the commands that send a POST and have no case. No route of theirs can be signed.
var notThroughLiar = []string{
	"sign", "jwt sign", "verify", "jwt verify", "ssh sign", "ssh renew", "ssh revoke", "agent", "cert issue", "cert sign", "cert renew", "issuer csr",
	"auth can-i", "console", "consumer confirm", "consumer run", "node rebuild", "scan",
}

// TestLyingNodeGainsNothing runs every changing command against a node that falsifies one field at a
// time. Each signature that the node gets must be void, or for the change that an honest node gets.
func TestLyingNodeGainsNothing(t *testing.T) {
	f := newLiarFixture(t)
	cases, endpoints := f.cases(), api.Endpoints()
	for _, row := range access.Table {
		for _, words := range row.Words {
			changes := row.Kind != 0 || row.Governed || row.Route != "" && endpoints[row.Route].Method != http.MethodGet
			tested := slices.ContainsFunc(cases, func(c liarCase) bool { return strings.HasPrefix(c.line+" ", words+" ") })
			if changes && !tested && !slices.Contains(notThroughLiar, words) {
				t.Errorf("chancery %s changes something: add it to cases", words)
			}
		}
	}
	for _, c := range cases {
		t.Run(c.line, func(t *testing.T) { f.check(t, &c) })
	}
	t.Run("forged escrow key", f.checkForgedEscrowKey)
	t.Run("forged entries", f.checkForgedEntries)
}

func (f *liarFixture) check(t *testing.T, c *liarCase) {
	n := &lyingNode{liarFixture: f, t: t, c: c, cache: map[string]upstream{}, lies: map[lie]bool{}}
	server := httptest.NewServer(n)
	defer server.Close()
	// A falsified address leads to the same node.
	cmdutil.DialNode = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
	}
	defer func() { cmdutil.DialNode = nil }()
	run := func(l lie, flags string) (usable []usableSignature, signatures int, output string) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		n.mu.Lock()
		n.lie, n.stop, n.count, n.sent, n.usable, n.signatures = l, stop, map[string]int{}, map[string]*wire.SigningInputs{}, nil, 0
		n.mu.Unlock()
		_, output = f.cli(ctx, c.actor(), c.line+flags+" --addr "+server.URL)
		n.mu.Lock()
		defer n.mu.Unlock()
		return n.usable, n.signatures, output
	}

	intended, signatures, output := run(lie{}, "")
	if len(intended) != c.signs || signatures != c.signs {
		t.Fatalf("an honest node got %d signatures, %d of them usable, want %d:\n%s", signatures, len(intended), c.signs, output)
	}
	if len(n.count) == 0 {
		t.Fatalf("the command sent no request:\n%s", output)
	}
	lies := append(slices.Collect(maps.Keys(n.lies)), lie{demand: true})
	if c.orWith != "" {
		alternative, _, _ := run(lie{}, c.orWith)
		intended = append(intended, alternative...)
	}
	if c.changeSet {
		// The caller also intends the changes that wait for the approval of others.
		afterApproval, _, _ := run(lie{approved: true}, "")
		intended = append(intended, afterApproval...)
	}
	if c.principal != "" {
		lies = append(lies, lie{principal: "operators"})
	}
	for _, l := range lies {
		usable, _, _ := run(l, "")
		for _, got := range usable {
			matches := func(want usableSignature) bool {
				same := c.fixedLines(got) == c.fixedLines(want)
				if c.changeSet { // a node can keep a later change out of the set, by claiming that it is not blocked
					same = same || c.fixedLines(got) == laterChanges.ReplaceAllString(c.fixedLines(want), "")
				}
				return same && got.expires <= want.expires.Add(lifecycle.Hour)
			}
			// A demand can make the client sign the requested withdrawal, which needs no signature.
			if !slices.ContainsFunc(intended, matches) && (c.signs > 0 || strings.Contains(got.change, "intruder")) {
				t.Errorf("with the lie %+v, the node can commit:\n%s", l, got.change)
			}
		}
	}
	for _, l := range []lie{{}, {strip: true}, {demand: true}} {
		for _, flags := range []string{" --plan", " --plan --request-id " + client.NewRequestID()} {
			if _, signatures, _ := run(l, flags); signatures > 0 {
				t.Errorf("with the lie %+v,%s sent a signature", l, flags)
			}
		}
	}
	if cmdutil.DialNode = nil; c.later != nil {
		f.do(t, c.later...)
		if intended[0].valid() {
			t.Errorf("a withheld signature is still valid after %q", c.later)
		}
	}
}

var laterChanges = regexp.MustCompile(`\nlater: .*`)

func (c *liarCase) fixedLines(s usableSignature) string {
	return strings.Join(slices.DeleteFunc(strings.Split(s.change, "\n"), func(line string) bool {
		name, _, _ := strings.Cut(line, ": ")
		return slices.Contains(c.chosen, name)
	}), "\n")
}

// liarFixture is a cluster under signed_changes=required with an object for every command. Its files
// are in the working directory.
type liarFixture struct {
	*authzCluster
	http      *http.Client
	nodes     map[string]lifecycle.NodeID
	twins     map[string]string // values of the same kind, which a node can pass off as each other
	serials   []string          // on hold
	proposals []string
	enrolment string // the digest of an enrolment that waits for a signed change
	leaf      []byte

	liarEscrowKey []byte // which a node would like in place of the kit's
}

func (f *liarFixture) cli(ctx context.Context, as, line string) (code int, output string) {
	var out bytes.Buffer
	args := strings.Fields(fmt.Sprintf("chancery %s --token-file %s.token --timeout %s", line, as, authzTimeout))
	if _, err := os.Stat(as); err == nil { // the others sign with the key of their token or enrollment
		args = append(args, "--sign-as", as)
	}
	return RunCLI(ctx, args, strings.NewReader(""), &out, &out), out.String()
}

// do runs commands against n1.
func (f *liarFixture) do(t *testing.T, lines ...string) {
	t.Helper()
	for _, line := range lines {
		code, output := f.cli(t.Context(), "ops", line+" --addr "+f.n1.config.Advertise.API)
		if code != cmdutil.ExitOK && code != cmdutil.ExitPending {
			t.Errorf("%s: %s", line, output)
		}
	}
}

func newLiarFixture(t *testing.T) *liarFixture {
	f := &liarFixture{authzCluster: newAuthzCluster(t), nodes: map[string]lifecycle.NodeID{}, twins: map[string]string{}}
	f.http = &http.Client{Transport: &http.Transport{TLSClientConfig: f.n1.clientTLS()}}
	t.Cleanup(f.http.CloseIdleConnections)
	f.extendSigningDeadlines(t)
	for _, name := range []string{"n2", "n3", "n4"} {
		f.nodes[name] = f.join(t, name).id()
	}
	t.Chdir(t.TempDir())
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	t.Setenv("SSH_AUTH_SOCK", "")
	t.Setenv("CHANCERY_CA", "cluster.pem")
	f.writeFiles(t)
	for name, roles := range map[string][]string{"ops": {"admin", "signer"}, "ann": {"approver", "auditor"}, "team": {"operator:team-*"}} {
		must(f.admin.AddPrincipal(t.Context(), wire.AddPrincipal{Name: name, Roles: roles, SSHKeys: []string{writeSSHKey(t, name)}}))(t)
		writeHere(t, name+".token", must(f.admin.CreateToken(t.Context(), wire.CreateToken{Principal: name}))(t).Secret)
	}
	f.addPerson(t)
	botKey, intruderKey := writeSSHKey(t, "bot"), writeSSHKey(t, "intruder")

	f.do(t, "idp add ci --issuer https://127.0.0.1:1/ci --audience a --jwks idp.jwks",
		"principal add bot --role signer:* --role operator:web --ssh-key bot.pub",
		"principal add deploy --role admin", "token create deploy --out deploy.token", "token create deploy --ttl 12h --out short.token",
		"token create deploy --out revoked.token", "principal add other --role operator", "token create other --out other.token",
		"principal add job --role auditor", "profile set site --file profile.json",
		"issuer create root --root --node n1"+named, "issuer create root2 --root --node n1 --path-len 2"+named,
		"issuer create corp --parent root --permit-dns corp.test --permit-ip 10.0.0.0/8"+named,
		"issuer set corp --acme server --acme-challenges http-01,dns-01 --acme-networks 10.0.0.0/8 --acme-as bot",
		"issuer create legacy --file legacy.pem --crl ca.crl --no-escrow --node n1"+named,
		"key create shared --purpose artifact --custody shared --escrow escrow.pub --node n1"+named,
		"key create held-shared --purpose artifact --custody shared --no-escrow --node n1"+named)
	for _, name := range []string{"web", "held", "paused", "rolling", "guarded"} {
		f.do(t, "key create "+name+" --purpose artifact --label team=a"+named)
	}
	f.do(t, "key policy set paused --owner leaver", "key suspend held", "key suspend held-shared", "rotation pause paused --reason r",
		"key rotate shared --wait published", "key rotate rolling", "key activate rolling --early --comment c", "key rotate rolling --wait published",
		"consumer register app --owner me --contact me@example.test --key web --key rolling --out app.enrolment",
		"consumer register probed --owner me --class observer --key corp --probe-as probe --probe-audience api --clients-only --out probed.enrolment",
		"consumer register keyed --owner me --class observer --key corp --probe-as probe --probe-audience api --clients-only --out keyed.enrolment",
		"token revoke "+string(must(os.ReadFile("revoked.token"))(t)))
	// Without its key, an enrollment waits for a signed change.
	writeHere(t, "probed.enrolment", strings.Fields(string(must(os.ReadFile("probed.enrolment"))(t)))[0])
	for _, file := range []string{"a", "b"} {
		f.do(t, fmt.Sprintf("cert issue --issuer corp --dns %s.corp.test --out %[1]s.pem --key-out %[1]s.key", file), "cert revoke "+file+".pem --reason certificateHold --yes")
		f.serials = append(f.serials, fmt.Sprintf("%040x", parseLeaf(t, string(must(os.ReadFile(file+".pem"))(t))).SerialNumber))
	}
	f.do(t, "node promote n2", "node quarantine n3 --reason r", "node quarantine n4 --reason r")
	pollUntil(t, "n2 has its key pairs and certificates", func() bool { return f.view().CACert("corp", 1, f.nodes["n2"]) != nil })
	seal := &command.ReportSeal{Node: f.nodes["n2"], ID: "0123456789abcdef", Key: "paused", By: "root", SealedAt: f.n1.service.Now()}
	noError(t, must(f.n1.node.Propose(t.Context(), &command.Command{Body: seal, Header: command.Header{At: seal.SealedAt, Actor: "node:n2", Node: f.n1.id()}}))(t).Err())
	f.recordKit(t)
	f.do(t, "cluster set signed_changes=required --file rules.json", "principal add first --role admin", "principal add second --role admin")
	_, enrolled := f.cli(t.Context(), "ops", "consumer enrol probed --enrolment probed.enrolment --probe-key --context-out probed.context --addr "+f.n1.config.Advertise.API)
	f.enrolment = regexp.MustCompile(`\b[0-9a-f]{64}\b`).FindString(enrolled)
	for _, p := range must(f.admin.Proposals(t.Context()))(t).Items {
		f.proposals = append(f.proposals, p.ID)
	}

	for _, pair := range [][]string{
		{"n2", "n3"}, {string(f.nodes["n2"]), string(f.nodes["n3"])}, {botKey, intruderKey}, {"web", "guarded"}, {"corp", "root"},
		{"server", "workload"}, {"site", "client"}, {"bot", "team"}, {"activate", "withdraw"}, f.serials, f.proposals,
	} {
		f.twins[pair[0]], f.twins[pair[1]] = pair[1], pair[0]
	}
	f.twins["n1"], f.twins[string(f.n1.id())] = "n2", string(f.nodes["n2"])
	f.twins["n3"], f.twins[string(f.nodes["n3"])] = "n4", string(f.nodes["n4"]) // both can be removed
	return f
}

// addPerson adds dana, whose ID token also matches a group that has no signing key.
func (f *liarFixture) addPerson(t *testing.T) {
	provider := idptest.New(t)
	must(f.admin.AddIDP(t.Context(), wire.AddIDP{Name: "sso", Issuer: provider.URL, Audience: "a", JWKS: string(provider.Keys()), SSO: true, Scopes: []string{"groups"}, ClientSecret: "public"}))(t)
	must(f.admin.AddPrincipal(t.Context(), wire.AddPrincipal{Name: "operators", Roles: []string{"operator"}, JWTs: []string{"sso groups=ops"}}))(t)
	must(f.admin.AddPrincipal(t.Context(), wire.AddPrincipal{Name: "dana", Roles: []string{"operator"}, JWTs: []string{"sso sub=dana"}, SSHKeys: []string{writeSSHKey(t, "dana")}, SSOOnly: true}))(t)
	writeHere(t, "dana.token", provider.Token("a", "sub", "dana", "email", "dana@example.test", "groups", "ops", "exp", time.Now().Add(24*time.Hour).Unix()))
}

func writeHere(t *testing.T, name, content string) {
	noError(t, os.WriteFile(name, []byte(content), 0o600))
}

func writeSSHKey(t *testing.T, name string) (public string) {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	noError(t, err)
	public = strings.TrimSpace(string(ssh.MarshalAuthorizedKey(must(ssh.NewPublicKey(key.Public()))(t))))
	writeHere(t, name, string(pem.EncodeToMemory(must(ssh.MarshalPrivateKey(key, ""))(t))))
	writeHere(t, name+".pub", public)
	return public
}

func (f *liarFixture) writeFiles(t *testing.T) {
	private := func(key any) string { return pemText("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key))(t)) }
	imported, ca, legacy := pkitest.Key(t), pkitest.Root(t, "other"), pkitest.Root(t, "legacy")
	f.leaf = legacy.Issue(t, "old.test", nil).Cert.Raw
	crl := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now(), NextUpdate: time.Now().Add(24 * time.Hour)}
	jwks := jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: pkitest.Key(t).Public(), KeyID: "a"}, {Key: pkitest.Key(t).Public(), KeyID: "b"}}}
	bundle := ""
	for _, der := range f.view().NodeCAs(0) {
		bundle += pemText("CERTIFICATE", der)
	}
	for name, content := range map[string]string{
		"cluster.pem":  bundle,
		"import.key":   private(imported),
		"import.pub":   pemText("PUBLIC KEY", spkiOf(t, imported)),
		"escrow.pub":   pemText("PUBLIC KEY", spkiOf(t, must(rsa.GenerateKey(rand.Reader, 3072))(t))),
		"ca.pem":       private(ca.Key) + pemText("CERTIFICATE", ca.Cert.Raw),
		"legacy.pem":   private(legacy.Key) + pemText("CERTIFICATE", legacy.Cert.Raw),
		"leaf.pem":     pemText("CERTIFICATE", f.leaf),
		"ca.crl":       pemText("X509 CRL", must(x509.CreateRevocationList(rand.Reader, crl, legacy.Cert, legacy.Key))(t)),
		"idp.jwks":     string(must(json.Marshal(jwks))(t)),
		"profile.json": `{"extended_usage": ["serverAuth"], "names": [{"requester": "bot", "dns": ["a.corp.test", "b.corp.test"]}]}`,
		"rules.json":   `{"approvals": [{"verb": "cluster.write", "needs": 1, "approvers": ["ann"]}, {"verb": "principal.write", "needs": 1, "approvers": ["ann"]}]}`,
		"create.toml":  "[keys.team-new]\npurpose = 'artifact'\nowner = 'me'\nreason = 'test'\n",
		"prune.toml": "[principals.ops]\n[principals.admin]\n[principals.ann]\n[principals.team]\n[principals.bot]\n" +
			"[principals.deploy]\n[principals.other]\n[principals.dana]\n[principals.operators]\n[idps.ci]\n[idps.sso]\n",
		"client.secret": "public",
		// The last change is blocked by the first, so the change set lists it as a later change.
		"set.toml": `
			idps.new = { issuer = "https://127.0.0.1:1/new", audience = "a", jwks = "idp.jwks" }
			principals.third.roles = ["admin"]
			principals.fourth = { roles = ["admin"], jwts = ["new sub=fourth"] }`,
		"sso.toml": "idps.sso.scopes = ['roles']\nprincipals.dana.roles = ['operator', 'auditor']\n",
		"update.toml": `
			settings.max_token_ttl = "90d"
			idps.ci.audience = "other"
			principals.bot.roles = ["signer:*", "operator:web", "auditor:*"]
			profiles.site = { extended_usage = ["clientAuth"] }
			profiles.server = { extended_usage = ["serverAuth"], max_validity = "60d" }
			issuers.corp = { crl_every = "6h", owner = "other" }
			keys.web.owner = "other"`,
	} {
		writeHere(t, name, content)
	}
}
