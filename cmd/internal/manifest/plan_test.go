package manifest

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/transport/wire"
)

func sshKey(seed byte) string {
	public, err := ssh.NewPublicKey(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, ed25519.SeedSize)).Public())
	if err != nil {
		panic(err)
	}
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(public)))
}

func signingKey(seed byte) func() (sshsig.Key, error) {
	return func() (sshsig.Key, error) { return sshsig.ParseAuthorizedKey(sshKey(seed)) }
}

var (
	adminCert = strings.Repeat("ab", 32)
	botCert   = strings.Repeat("cd", 32)

	cluster = `
idps.ci = { issuer = "https://127.0.0.1:1", audience = "chancery" }
profiles.web = { extended_usage = ["serverAuth", "clientAuth"], names = [{ requester = "*", dns = ["*.test"] }] }
principals.admin = { kind = "person", roles = ["admin"], certs = ["` + adminCert + `"], ssh_keys = ["` + sshKey(2) + `"], jwts = ["ci sub=admin"] }
principals.dana = { kind = "person", roles = ["approver"], ssh_keys = ["` + sshKey(1) + ` old comment"] }
principals.bot = { kind = "service", roles = ["signer:web", "signer:ci"], certs = ["` + botCert + `"], jwts = ["ci a=1 b=2", "ci exact c=3"] }
principals.tenant = { kind = "person", roles = ["admin:a-*"] }
issuers.top = { root = true, path_len = 2, nodes = ["n1"], owner = "o", reason = "r" }
issuers.corp = { parent = "top", path_len = 1, organization = "O", acme = ["web"], permit_dns = ["a.test", "b.test"], owner = "o", reason = "r" }
issuers.outside = { external = true, path_len = 1, owner = "o", reason = "r" }
keys.web = { purpose = "token", owner = "o", reason = "r", labels = { a = "b" }, policy = { max_ttl = "15m" } }
keys.a-key = { purpose = "artifact", owner = "o", reason = "r" }
`
)

const (
	owned = `owner = "o", reason = "r"`
	rules = `settings.approvals = [{ verb = "cluster.write", needs = 1, approvers = ["%[1]s"] }, { verb = "principal.write", needs = 1, approvers = ["%[1]s"] }]` + "\n"
)

// stateOf returns a cluster with the objects in a file, as the given principal sees it.
func stateOf(t testing.TB, text, caller string) *State {
	f := mustParse(t, text)
	s := newState(lifecycle.DefaultSettings(), wire.WhoAmI{Principal: caller, Roles: f.principals[caller].spec.Roles})
	s.Caller.Cert = adminCert
	s.reserved["gone"] = "was revoked"
	s.signers = []wire.NodeStatus{
		{Node: "n3", ID: "id3", Status: lifecycle.Member}, {Node: "n2", ID: "id2", Status: lifecycle.Member},
		{Node: "n1", ID: "id1", Status: lifecycle.Member, State: "unreachable"},
	}
	if f.settings != nil {
		s.settings = f.settings.over(s.settings)
	}
	for _, name := range pki.Builtins() {
		s.profiles[name] = wire.Profile{Builtin: true, Terms: pki.Builtin(name).Terms}
	}
	for name, e := range f.profiles {
		pki.Complete(name, &e.spec)
		s.profiles[name] = wire.Profile{Terms: e.spec}
	}
	if s.seesCluster() {
		for name, e := range f.idps {
			s.idps[name] = e.spec
		}
		for name, e := range f.principals {
			s.principals[name] = e.spec
		}
	}
	defaults := func(purpose lifecycle.Purpose) Key {
		return Key{Usage{Purpose: purpose}, Material{Alg: lifecycle.ES256, Custody: lifecycle.Distributed},
			Metadata{Policy: compose.KeyPolicy(purpose, lifecycle.ES256, lifecycle.Distributed)}}
	}
	for name, e := range f.keys {
		s.keys[name] = keyState{Key: e.over(defaults(e.spec.Purpose))}
	}
	for name, e := range f.issuers {
		k := defaults(lifecycle.ForCertificate)
		is := e.over(Issuer{Material: k.Material, Terms: termsOf(lifecycle.DefaultIssuerTerms(e.spec.kind(), name)), Metadata: k.Metadata})
		s.issuers[name] = issuerState{is.Hierarchy, is.Terms, !is.External}
		s.keys[name] = keyState{Key: Key{k.Usage, is.Material, is.Metadata}}
	}
	return s
}

func summarize(p *Plan) string {
	var lines []string
	for _, c := range p.Changes {
		line := fmt.Sprint(c.Action, " ", c.Object())
		for _, f := range c.Fields {
			if c.Action == Update {
				line += " " + f.Field
			}
		}
		if c.Status != Planned {
			line += " (" + string(c.Status) + ")"
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "; ")
}

func TestPlan(t *testing.T) {
	viaIDP := func(s *State) { s.Caller.IDP = "ci" }
	viaToken := func(s *State) { s.Caller.TokenID = "t" }
	pinCA := func(s *State) {
		provider := s.idps["ci"]
		provider.CA = "a private CA"
		s.idps["ci"] = provider
	}
	oldRecoveryKey := strings.Repeat("ef", 32)
	replacedKit := func(s *State) { s.formerKitKeys = []string{"age1old", oldRecoveryKey} }
	const pinnedIss = "keys.pinned = { purpose = 'token', policy.issuer = 'me', " + owned + " }"
	withRules := fmt.Sprintf(rules, "dana")
	const keyRule = `policy.approvals = [{ verb = "key.resume", needs = 1, approvers = ["dana"] }]`
	const backup = "settings.backup = { keep = '300d', recipients = ['age1a'] }"
	for _, tt := range []struct {
		name, file string
		existing   string // in addition to cluster
		caller     string
		edit       func(*State)
		opts       Options
		want, err  string
	}{
		{name: "same file", file: cluster, opts: Options{Prune: true}},
		{name: "omitted fields", file: "[settings]\n[keys.web]\n[issuers.corp]\n[principals.bot]\n[idps.ci]"},
		{name: "other spellings", file: `
			settings = { lease = "3000ms", request_age = "default", timing = "Local", audit_retention = "forever", backup = {} }
			keys.web = { purpose = "TOKEN", alg = "es256", policy = { max_ttl = "900s" } }
			issuers.corp.permit_dns = ["B.test", "a.test"]
			profiles.web = { extended_usage = ["clientAuth", "serverAuth"], store = true, common_name = "none", backdate = "300s", names = [{ requester = "*", dns = ["*.test"] }] }
			principals.dana = { roles = ["Approver:*"], ssh_keys = ["dana.pub"] }
			principals.bot = { roles = ["signer:ci", "signer:web", "signer:ci"], jwts = ["ci c=3", "ci b=2 a=1"], certs = ["` + strings.ToUpper(botCert) + `"] }`},
		{name: "a lease that stops being the default", file: "settings = { timing = 'wan', lease = '3s' }", want: "update settings lease timing"},
		{name: "order of ACME profiles", existing: "issuers.x = { root = true, acme = ['web', 'server'] }", file: "issuers.x.acme = ['server', 'web']", want: "update issuers.x acme"},
		{name: "a profile is replaced", file: "profiles.web.names = [{ requester = '*', dns = ['*.test'] }]", want: "update profiles.web extended_usage"},
		{name: "any purpose", existing: "profiles.wide.extended_usage = ['any']", file: "profiles.wide.extended_usage = ['any']"},
		{name: "any purpose in an old export", existing: "profiles.wide.extended_usage = ['any']", file: "[profiles.wide]"},
		{name: "any purpose is narrowed", existing: "profiles.wide.extended_usage = ['any']", file: "profiles.wide.extended_usage = ['serverAuth']", want: "update profiles.wide extended_usage"},
		{name: "any purpose is not implied", existing: "profiles.wide.extended_usage = ['any']", file: "profiles.wide.max_validity = '60d'", err: "omits extended_usage"},
		{name: "inherited purpose", existing: "profiles.x.extended_usage = ['serverAuth']", file: "[profiles.x]"},
		{name: "CA requesters", existing: "profiles.x = { ca.requesters = ['bot'], names = [{ requester = '*' }] }", file: "profiles.x = { ca = {}, names = [{ requester = '*' }] }",
			want: "update profiles.x ca"},
		{name: "policies before roles", file: "principals.bot.roles = ['signer']\nkeys.web.policy.allowed_callers = ['admin']",
			want: "update keys.web policy.allowed_callers; update principals.bot roles"},
		{name: "parents first", file: "keys.a = { purpose = 'code', issuer = 'b', " + owned + " }\nissuers.b = { parent = 'c', " + owned + " }\nissuers.c = { root = true, policy.lead = '2d', " + owned + " }",
			want: "create issuers.c; create issuers.b; update issuers.c policy.lead; create keys.a"},
		{name: "longer paths", file: "issuers.corp.path_len = 2\nissuers.top.path_len = 3", want: "update issuers.top path_len; update issuers.corp path_len"},
		{name: "shorter paths", file: "issuers.corp.path_len = 0\nissuers.top.path_len = 1", want: "update issuers.corp path_len; update issuers.top path_len"},
		{name: "new rules last", file: fmt.Sprintf(rules, "dana") + "settings.lease = '5s'\nkeys.a-key." + keyRule + "\nprincipals.ops.roles = ['operator']",
			want: "update settings lease; create principals.ops; update settings approvals; update keys.a-key policy.approvals"},
		{name: "first rules do not delay a policy", file: withRules + "principals.bot.roles = ['signer']\nkeys.a-key.policy.allowed_callers = ['admin']\nkeys.a-key." + keyRule,
			want: "update keys.a-key policy.allowed_callers; update principals.bot roles; update settings approvals; update keys.a-key policy.approvals"},
		{name: "first rules do not delay a new issuer's policy", file: withRules + "issuers.c = { root = true, policy.allowed_callers = ['admin'], " + keyRule + ", " + owned + " }",
			want: "create issuers.c; update issuers.c policy.allowed_callers; update settings approvals; update issuers.c policy.approvals"},
		{name: "omitted backup fields", existing: backup, file: "settings.backup.recipients = ['age1a']"},
		{name: "omitted backup recipients", existing: backup, file: "settings.backup.keep = 'default'", want: "update settings backup"},
		{name: "a replaced kit's recipient", existing: backup, edit: replacedKit, file: "settings.backup.recipients = ['age1old']", err: "age1old belongs to a kit that was replaced"},
		{name: "a replaced kit's admin", edit: replacedKit, file: "principals.recovery = { roles = ['admin'], certs = ['" + oldRecoveryKey + "'] }", err: "belongs to a kit that was replaced"},
		{name: "a replaced kit that an admin kept", existing: "settings.backup.recipients = ['age1old']", edit: replacedKit,
			file: "settings.backup.recipients = ['age1old', 'age1a']", want: "update settings backup"},
		{name: "no backups", existing: backup, file: "settings.backup = {}", want: "update settings backup"},
		{name: "replace an approver", existing: withRules, file: fmt.Sprintf(rules, "erin") + "principals.dana.roles = []\nprincipals.erin = { roles = ['approver'], ssh_keys = ['" + sshKey(3) + "'] }",
			want: "create principals.erin; update settings approvals; update principals.dana roles"},
		{name: "move a certificate", file: "principals.bot.certs = []\nprincipals.a.certs = ['" + botCert + "']", want: "update principals.bot certs; create principals.a"},
		{name: "not creatable", file: "issuers.old = { root = true, create = false }\nissuers.new = { parent = 'old', " + owned + " }",
			want: "create issuers.old (skipped); create issuers.new (skipped)"},
		{name: "below an uncertified issuer", file: "issuers.new = { parent = 'outside', " + owned + " }", want: "create issuers.new (skipped)"},
		{name: "prune", file: "[principals.admin]\njwts = []\n[principals.tenant]\n[issuers.corp]\nacme = []", opts: Options{Prune: true},
			want: "update issuers.corp acme; update principals.admin jwts; update principals.bot roles; update principals.dana roles; delete profiles.web; delete idps.ci"},
		{name: "tenant prunes nothing", caller: "tenant", file: "keys.a-key.owner = 'new'", opts: Options{Prune: true}, want: "update keys.a-key owner"},
		{name: "check needs no write permission", caller: "dana", file: "keys.web.owner = 'new'", opts: Options{ReadOnly: true}, want: "update keys.web owner"},
		{name: "token survives the loss of a certificate", edit: viaToken, file: "principals.admin.certs = []", want: "update principals.admin certs"},

		{name: "purpose", file: "[keys.web]\npurpose = 'artifact'", err: `f.toml:2: keys.web.purpose: cannot change from "token" to "artifact"`},
		{name: "algorithm", file: "keys.web.alg = 'ES384'", err: "keys.web.alg: cannot change"},
		{name: "custody", file: "issuers.corp.custody = 'shared'", err: "issuers.corp.custody: cannot change"},
		{name: "parent", file: "issuers.corp.parent = 'outside'", err: "issuers.corp.parent: cannot change"},
		{name: "issuer as key", file: "[keys.corp]", err: "corp is an issuer"},
		{name: "key as issuer", file: "[issuers.web]", err: "a key with purpose token has this name"},
		{name: "last label", file: "keys.web.labels = {}", err: "must keep at least one"},
		{name: "organization", file: "issuers.corp.organization = ''", err: "cannot be removed"},
		{name: "revoked principal", file: "[principals.gone]", err: "was revoked"},
		{name: "no owner", file: "keys.a.purpose = 'token'", err: "owner and reason are required"},
		{name: "no kind of issuer", file: "issuers.a = { " + owned + " }", err: "exactly one of"},
		{name: "shared without escrow", file: "keys.a = { purpose = 'code', custody = 'shared', " + owned + " }", err: "requires either escrow"},
		{name: "invalid policy", file: "keys.web.policy.inputs = ['x509']", err: "keys.web.policy: "},
		{name: "invalid setting", file: "settings.lease = '1ms'", err: "lease = 1ms"},
		{name: "path too long", file: "issuers.top.path_len = 1", err: "issuers.corp.path_len: must be lower"},
		{name: "own parent", file: "issuers.a = { parent = 'a', " + owned + " }", err: "dependency cycle"},
		{name: "missing parent", file: "issuers.a = { parent = 'x', " + owned + " }", err: `issuer "x" is not in the file`},
		{name: "missing node", file: "issuers.a = { root = true, nodes = ['n9'], " + owned + " }", err: `no signing node named "n9"`},
		{name: "missing profile", file: "issuers.corp.acme = ['x']", err: `profile "x" is not in the file`},
		{name: "missing provider", file: "principals.a.jwts = ['x sub=a']", err: "identity provider x is not in the file"},
		{name: "missing approver", file: fmt.Sprintf(rules, "x"), err: "approver x does not exist"},
		{name: "missing ACME principal", file: "issuers.corp = { acme_challenges = ['http-01'], acme_networks = ['10.0.0.0/8'], acme_as = 'bot' }", err: "signer:corp"},
		{name: "key rule without cluster rules", file: "keys.web." + keyRule, err: "requires approval rules"},
		{name: "certificate in use", file: "principals.a.certs = ['" + botCert + "']", err: "belongs to principal bot"},
		{name: "pruned profile in use", file: "[principals.admin]\n[idps.ci]", opts: Options{Prune: true}, err: `profile "web" is not in the file, which --prune requires`},
		{name: "pruned approver", existing: withRules, file: "[principals.admin]", opts: Options{Prune: true}, err: "principals.dana: must keep the approver role"},

		{name: "own role", file: "principals.admin.roles = ['admin:a-*']", err: "would lose the admin role"},
		{name: "own role pruned", file: "[settings]", opts: Options{Prune: true}, err: "--prune would remove your own admin role"},
		{name: "own certificate", file: "principals.admin.certs = []", err: "would lose the certificate"},
		{name: "own credentials", edit: viaToken, file: "principals.admin = { certs = [], ssh_keys = [] }", err: "every SSH key and certificate"},
		{name: "own provider", edit: viaIDP, file: "idps.ci.audience = 'other'", err: "would lose the identity provider"},
		{name: "empty CA", edit: pinCA, file: "idps.ci.ca = ''", err: `idps.ci.ca: is empty, but has a value in the cluster; to remove that value, write "none"`},
		{name: "empty CA in a check", edit: pinCA, file: "idps.ci.ca = ''", opts: Options{ReadOnly: true}, want: "update idps.ci ca"},
		{name: "CA removed", edit: pinCA, file: "idps.ci.ca = 'none'", want: "update idps.ci ca"},
		{name: "no CA to remove", file: "idps.ci.ca = 'none'"},
		{name: "empty iss", existing: pinnedIss, file: "keys.pinned.policy.issuer = ''", err: "keys.pinned.policy.issuer: is empty"},
		{name: "iss removed", existing: pinnedIss, file: "keys.pinned.policy.issuer = 'none'", want: "update keys.pinned policy.issuer"},
		{name: "own provider's CA", file: "idps.ci.ca = 'none'", err: "would lose the identity provider", edit: func(s *State) {
			viaIDP(s)
			pinCA(s)
		}},
		{name: "own provider pruned", edit: viaIDP, file: "[principals.admin]", opts: Options{Prune: true}, err: "would lose the identity provider"},
		{name: "own rule", edit: viaIDP, file: "principals.admin.jwts = ['ci sub=other']", err: "a rule that may authenticate"},
		{name: "own signing key", file: "settings.signed_changes = 'required'\nprincipals.admin.ssh_keys = []", opts: Options{SigningKey: signingKey(2)}, err: "would lose the key that signs"},
		{name: "cannot sign", file: "settings.signed_changes = 'required'", err: "must be signed, but no key",
			opts: Options{SigningKey: func() (sshsig.Key, error) { return sshsig.Key{}, errors.New("no key") }}},
		{name: "only approver", file: fmt.Sprintf(rules, "admin") + "principals.admin.roles = ['admin', 'approver']", err: "could never change the rules again"},
		{name: "tenant changes settings", caller: "tenant", file: "settings.lease = '5s'", err: "missing permission cluster.write"},
		{name: "tenant lists a principal", caller: "tenant", file: "[principals.bot]", err: "missing permission principal.read"},
		{name: "tenant uses another issuer", caller: "tenant", file: "keys.a-new = { purpose = 'code', issuer = 'corp', " + owned + " }", err: "missing permission key.create"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.caller == "" {
				tt.caller = "admin"
			}
			state := stateOf(t, cluster+tt.existing, tt.caller)
			if tt.edit != nil {
				tt.edit(state)
			}
			switch plan, err := NewPlan(mustParse(t, tt.file), state, tt.opts); {
			case tt.err != "" && (err == nil || !strings.Contains(err.Error(), tt.err)):
				t.Errorf("got error %v, want %q", err, tt.err)
			case tt.err == "" && err != nil:
				t.Error(err)
			case tt.err == "" && summarize(plan) != tt.want:
				t.Errorf("got plan\n%s\nwant\n%s", summarize(plan), tt.want)
			}
		})
	}
}

func mustPlan(t *testing.T, text string, s *State) *Plan {
	t.Helper()
	plan, err := NewPlan(mustParse(t, text), s, Options{})
	if err != nil {
		t.Fatal(err)
	}
	return plan
}

func TestPlanWarnsOfUnconfirmedRecovery(t *testing.T) {
	s := stateOf(t, cluster, "admin")
	s.recovering = true
	if plan := mustPlan(t, "[settings]", s); !strings.Contains(fmt.Sprint(plan.Warnings), "confirm-recovery") {
		t.Errorf("got the warnings %q", plan.Warnings)
	}
}

func TestNewRootAvoidsUnreachableNode(t *testing.T) {
	plan := mustPlan(t, "issuers.a = { root = true, "+owned+" }", stateOf(t, cluster, "admin"))
	if got := fmt.Sprint(plan.Changes[0].Fields); !strings.Contains(got, "{nodes <nil> [n2]}") {
		t.Errorf("got %s, want node n2", got)
	}
}

func TestPlanAwaitsInterruptedCreation(t *testing.T) {
	s := stateOf(t, cluster, "admin")
	for _, name := range []string{"corp", "outside", "web", "a-key"} {
		s.keys[name] = keyState{Key: s.keys[name].Key, starting: true}
	}
	s.issuers["active"], s.keys["active"] = issuerState{}, keyState{} // its parent's node is down
	plan := mustPlan(t, "[issuers.active]\n[issuers.corp]\n[issuers.outside]\n[issuers.top]\n[keys.web]", s)
	if got, want := strings.Join(plan.Starting, " "), "active corp web"; got != want {
		t.Errorf("waits for %q, want %q", got, want)
	}
}

func TestExportedFileDetectsAddedValues(t *testing.T) {
	s := stateOf(t, cluster, "admin")
	exported := Export(s).TOML()
	if got := summarize(mustPlan(t, exported, s)); got != "" {
		t.Fatalf("the export differs from its cluster: %s", got)
	}
	s.settings.BreakGlass = []string{"admin"}
	s.principals["tenant"] = Principal{Kind: lifecycle.Person, Roles: []string{"admin:a-*"}, SSHKeys: []string{sshKey(3)}}
	if got, want := summarize(mustPlan(t, exported, s)), "update principals.tenant ssh_keys; update settings break_glass"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestBackupFields(t *testing.T) {
	const day = 24 * 60 * 60 * 1000
	s := stateOf(t, cluster+"settings.backup.recipients = ['age1a']", "admin")
	exported := Export(s).TOML()
	s.settings.Backup = &lifecycle.Backup{Keep: 300 * day, Recipients: []string{"age1a"}}
	for file, want := range map[string]string{
		exported:                                 `{ every = "default", keep = "default", recipients = ["age1a"] }`,
		"settings.backup.recipients = ['age1b']": `{ every = "default", keep = "300d", recipients = ["age1b"] }`,
		"settings.backup.keep = 'default'":       `{ every = "default", keep = "default", recipients = ["age1a"] }`,
		"settings.backup.recipients = []":        "{}",
	} {
		if changes := mustPlan(t, file, s).Changes; len(changes) != 1 || inline(changes[0].Fields[0].New) != want {
			t.Errorf("%.60q: got %+v, want backup = %s", file, changes, want)
		}
	}
}

func TestReuseProposals(t *testing.T) {
	const file = "principals.bot.roles = ['operator']\nissuers.corp.crl_every = '2h'"
	s := stateOf(t, cluster, "admin")
	first := mustPlan(t, file, s)
	_, _, intent, _ := command.IntentOf(first.Changes[0].intent)
	s.proposals = []wire.Proposal{{ID: "p-1", Intent: intent, ExpiresAt: 2}, {ID: "p-2", Reason: "why " + first.Changes[1].marker(), ExpiresAt: 2}}
	reused := func(text string, now lifecycle.Instant) string {
		plan := mustPlan(t, text, s)
		plan.ReuseProposals(s, now)
		return plan.Changes[0].Proposal + plan.Changes[1].Proposal
	}
	if got := reused(file, 1); got != "p-1p-2" {
		t.Errorf("the same file reuses %q, want both proposals", got)
	}
	if got := reused(file, 2); got != "" {
		t.Errorf("reused the expired %s", got)
	}
	if got := reused("principals.bot.roles = ['admin']\nissuers.corp.crl_every = '3h'", 1); got != "" {
		t.Errorf("another file reuses %s", got)
	}
	s.principals["bot"] = Principal{Kind: lifecycle.Service}
	if got := reused(file, 1); got != "p-1" {
		t.Errorf("after the principal has changed, reused %q, want p-1", got)
	}
}

func TestSendRetriesOnlyWhileObjectIsUnchanged(t *testing.T) {
	for _, owner := range []string{"planned", "concurrent"} {
		sent := 0
		c := &Change{
			before: Metadata{Owner: "planned"},
			reload: func(context.Context, *client.Client, ...client.Option) (any, uint64, error) {
				if sent == 0 {
					return Metadata{Owner: "planned"}, 1, nil
				}
				return Metadata{Owner: owner}, 2, nil
			},
			send: func(context.Context, *client.Client, string, ...client.Option) (*wire.Operation, error) {
				if sent++; sent == 1 {
					return nil, wire.Errorf(wire.PreconditionFailed, "the revision has changed")
				}
				return &wire.Operation{}, nil
			},
		}
		_, err := c.Send(t.Context(), nil, "")
		if retried := err == nil && sent == 2; retried != (owner == "planned") {
			t.Errorf("owner %s: sent %d requests, got error %v", owner, sent, err)
		}
	}
}

func TestRedactedWebhookURL(t *testing.T) {
	hook := func(url string) string {
		return "settings.webhooks = [{ name = 'chat', url = '" + url + "', kinds = ['key'] }]\n"
	}
	const whole, redacted = "https://chat.test/secret", "https://chat.test#redacted"
	reader := stateOf(t, cluster+hook(redacted), "admin")
	if plan := mustPlan(t, hook(whole), reader); summarize(plan) != "" || !strings.Contains(fmt.Sprint(plan.Warnings), "only the scheme and host") {
		t.Errorf("same host: got %q, warnings %q", summarize(plan), plan.Warnings)
	}
	if got := summarize(mustPlan(t, hook("https://other.test/secret"), reader)); got != "update settings webhooks" {
		t.Errorf("other host: got %q", got)
	}
	_, err := NewPlan(mustParse(t, hook(redacted)), stateOf(t, cluster+hook(whole), "admin"), Options{})
	if err == nil || !strings.Contains(err.Error(), "is redacted") {
		t.Errorf("a reader's export: got %v", err)
	}
}

func TestPlanWarnsOfRegisteredCompromisedKey(t *testing.T) {
	s := stateOf(t, cluster, "admin")
	s.compromised = []lifecycle.Source{lifecycle.ClientCertSource(botCert)}
	plan := mustPlan(t, "principals.bot.certs = ['"+botCert+"']", s)
	if !strings.Contains(fmt.Sprint(plan.Warnings), "reported as compromised") {
		t.Errorf("got the warnings %q", plan.Warnings)
	}
}
