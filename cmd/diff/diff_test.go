package diff

import (
	"bytes"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TestShellSeesTheWords has a shell split the lines. No value is anything but text to it.
func TestShellSeesTheWords(t *testing.T) {
	for _, value := range []string{"plain", "", "it's", `a "b" \n c`, "$(touch x) `id` $HOME", "; rm -rf .", "-o", "#no", "ünï", "%s%n", "*"} {
		for _, line := range []string{typed("key", "create", value), fed([]string{value}, "key", "create", value), fed([]string{value, value}, "key", "create", value)} {
			out, err := exec.Command("sh", "-c", `chancery() { printf '<%s>' "$@"; }; `+line).CombinedOutput()
			if err != nil || string(out) != "<key><create><"+value+">" {
				t.Errorf("%s: the shell sees %s (%v)", line, out, err)
			}
		}
	}
	out, err := exec.Command("sh", "-c", "chancery() { cat; }; "+fed([]string{`{"a":"\n%s"}`}, "x")).Output()
	if err != nil || string(out) != `{"a":"\n%s"}` {
		t.Errorf("the input is %q (%v)", out, err)
	}
}

// TestHiddenCharacters: a line break cannot begin another command, and a mark that turns the
// direction of writing cannot hide one.
func TestHiddenCharacters(t *testing.T) {
	was := &lifecycle.Key{ID: "ci", Owner: "a\nrm -rf ~", Policy: lifecycle.Policy{Issuer: "x\u202ey\n"}}
	is := &lifecycle.Key{ID: "ci", Owner: "b"}
	changes := Compare(&State{keys: map[string]*lifecycle.Key{"ci": was}}, &State{keys: map[string]*lifecycle.Key{"ci": is}})
	want := `printf %s '{"issuer":"x\u202ey\n"}' | chancery key policy set ci --policy - --owner 'a` + "\ufffd" + `rm -rf ~'`
	if len(changes) != 1 || changes[0].Undo != want {
		t.Errorf("%+v\nwant %s", changes, want)
	}
}

func TestEscrowChangeIsReported(t *testing.T) {
	state := func(s *lifecycle.Sharing) *State {
		return &State{keys: map[string]*lifecycle.Key{"ci": {ID: "ci", Custody: lifecycle.Shared, Sharing: s}}}
	}
	escrowed := &lifecycle.Sharing{EscrowKey: []byte("key")}
	changes := Compare(state(&lifecycle.Sharing{}), state(escrowed))
	if len(changes) != 1 || !strings.Contains(changes[0].What, escrowed.EscrowKeyHash()) {
		t.Errorf("got %+v, want one change that names the escrow key", changes)
	}
}

func TestCompare(t *testing.T) {
	origin := lifecycle.Origin{By: "eve", At: 5}
	key := lifecycle.Key{ID: "ci", Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Owner: "o", Reason: "r", Active: 1, Created: origin}
	version := lifecycle.Version{Key: "ci", Number: 1, State: lifecycle.Active, Created: origin}
	person := lifecycle.Principal{Name: "bob", Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}, SSHKeys: []string{"ssh-ed25519 A b", "ssh-ed25519 C d"}, Created: origin}
	node := lifecycle.Node{ID: "f00", Name: "n4", Status: lifecycle.Member, Voter: true, Signer: true, Joined: origin}
	base := func() *State {
		k, v, p, n := key, version, person, node
		return &State{log: map[string][]Act{}, keys: map[string]*lifecycle.Key{"ci": &k}, versions: map[string]*lifecycle.Version{"ci\x00" + strings.Repeat("0", 15) + "1": &v},
			principals: map[string]*lifecycle.Principal{"bob": &p}, nodes: map[string]*lifecycle.Node{"f00": &n}}
	}
	only := func(s *State) *lifecycle.Version { return s.versions["ci\x00"+strings.Repeat("0", 15)+"1"] }
	for name, c := range map[string]struct {
		change func(*State)
		undo   []string // of all changes, with the next commands in brackets
		back   []string // likewise when the states change places
	}{
		"nothing": {func(*State) {}, nil, nil},
		"a key": {func(s *State) { delete(s.keys, "ci"); delete(s.versions, "ci\x00"+strings.Repeat("0", 15)+"1") },
			[]string{`(printf %s '{` + policyOf(key) + `}' | chancery key create ci --purpose artifact --alg ES256 --owner o --reason r --policy -)`},
			[]string{"(chancery key revoke ci --reason cessationOfOperation)"}},
		"a suspension": {func(s *State) { only(s).State, only(s).SuspendedFrom = lifecycle.Suspended, lifecycle.Active },
			[]string{"chancery key resume ci --version 1"}, []string{"chancery key suspend ci --version 1"}},
		"a revocation": {func(s *State) {
			only(s).State, only(s).Revocation = lifecycle.Compromised, &lifecycle.Revocation{Reason: lifecycle.KeyCompromise}
			s.keys["ci"].Active = 0
		}, []string{"(chancery key replace ci --emergency --reason superseded)"}, nil},
		"a revocation of what a new version replaced": {func(s *State) {
			only(s).State, only(s).Revocation = lifecycle.Compromised, &lifecycle.Revocation{Reason: lifecycle.KeyCompromise}
			s.keys["ci"].Active = 2
		}, []string{""}, nil},
		"a destruction ordered": {func(s *State) { only(s).DestroyAt = 9 },
			[]string{"chancery key destroy ci --version 1 --cancel"}, []string{"(chancery key destroy ci --version 1 --yes)"}},
		"a principal": {func(s *State) { delete(s.principals, "bob") },
			[]string{`printf '%s\n' 'ssh-ed25519 A b' 'ssh-ed25519 C d' | chancery principal add bob --kind person --role 'admin:*' --ssh-key -`},
			[]string{"(chancery principal revoke bob)"}},
		"a principal revoked": {func(s *State) { s.principals["bob"].RevokedAt = 7 },
			[]string{`(printf '%s\n' 'ssh-ed25519 A b' 'ssh-ed25519 C d' | chancery principal add bob-2 --kind person --role 'admin:*' --ssh-key -)`}, nil},
		"a grant": {func(s *State) { s.principals["bob"].Grants = nil },
			[]string{"chancery principal grant bob --role 'admin:*'"}, []string{"chancery principal ungrant bob --role 'admin:*'"}},
		"a node": {func(s *State) { s.nodes["f00"].Status = lifecycle.Quarantined },
			[]string{"chancery node quarantine n4 --release"}, []string{"chancery node quarantine n4"}},
		"a vote": {func(s *State) { s.nodes["f00"].Voter = false }, []string{"chancery node promote n4 --voter"}, []string{""}},
		"a setting": {func(s *State) { s.cluster.Settings.MaxTokenTTL = lifecycle.Hour },
			[]string{"chancery cluster set max_token_ttl=0s"}, []string{"chancery cluster set max_token_ttl=1h"}},
		"settings that depend on each other": {func(s *State) {
			s.cluster.Settings.Lease, s.cluster.Settings.RequestAge = 5*lifecycle.Second, 4*lifecycle.Second
		}, []string{"chancery cluster set lease=0s request_age=0s"}, []string{"chancery cluster set lease=5s request_age=4s"}},
		"a safeguard that was off by default": {func(s *State) { s.cluster.Settings.SignedChanges = lifecycle.SignaturesRequired },
			[]string{"chancery cluster set signed_changes=optional"}, []string{"chancery cluster set signed_changes=required"}},
		"a policy's issuer": {func(s *State) { s.keys["ci"].Policy.Issuer = "me" },
			[]string{`printf %s '{"issuer":"none"}' | chancery key policy set ci --policy -`}, []string{`printf %s '{"issuer":"me"}' | chancery key policy set ci --policy -`}},
		"an object": {func(s *State) { s.cluster.Settings.Backup = &lifecycle.Backup{Every: lifecycle.Hour} },
			[]string{`printf %s '{"backup":null}' | chancery cluster set --file -`}, []string{`printf %s '{"backup":` + string(encode(reflect.ValueOf(&lifecycle.Backup{Every: lifecycle.Hour}))) + `}' | chancery cluster set --file -`}},
		"a rule": {func(s *State) {
			s.cluster.Settings.Approvals = []lifecycle.ApprovalRule{{Verb: lifecycle.ApproveCluster, Needs: 1, Approvers: []string{"bob"}}}
		}, []string{`printf %s '{"approvals":[]}' | chancery cluster set --file -`},
			[]string{`printf %s '{"approvals":[{"verb":"cluster.write","needs":1,"approvers":["bob"]}]}' | chancery cluster set --file -`}},
	} {
		changed := base()
		c.change(changed)
		if got := commands(Compare(base(), changed)); !slices.Equal(got, c.undo) {
			t.Errorf("%s: %q, want %q", name, got, c.undo)
		}
		if got := commands(Compare(changed, base())); !slices.Equal(got, c.back) {
			t.Errorf("%s, back: %q, want %q", name, got, c.back)
		}
	}
}

func policyOf(k lifecycle.Key) string {
	return strings.Trim(object(differences(k.Policy, lifecycle.DefaultPolicy(k.Purpose, k.Alg))), "{}")
}

func commands(changes []Change) (out []string) {
	for _, c := range changes {
		if c.Next != "" {
			out = append(out, "("+c.Next+")")
		} else {
			out = append(out, c.Undo)
		}
	}
	return out
}

// TestRead reads a stored snapshot, and nothing that is cut short.
func TestRead(t *testing.T) {
	b, err := os.ReadFile("../../fsm/snapshot/testdata/v1.snap")
	if err != nil {
		t.Fatal(err)
	}
	was, err := Read(bytes.NewReader(b), nil)
	if err != nil || len(was.keys) == 0 || len(was.log) != 0 {
		t.Fatalf("%+v, %v", was, err)
	}
	is, err := Read(bytes.NewReader(b), &State{Header: was.Header})
	if err != nil || len(Compare(was, is)) != 0 || len(is.log) != 0 {
		t.Errorf("a snapshot differs from itself: %+v, %v", Compare(was, is), err)
	}
	empty := &State{Header: was.Header}
	empty.Header.LogSize = 0
	if is, err = Read(bytes.NewReader(b), empty); err != nil || len(is.log) == 0 {
		t.Errorf("nobody made the changes: %v", err)
	}
	for _, c := range Compare(empty, is) {
		if len(c.Acts) == 0 && c.Subject != "settings" && c.Subject != "cluster" {
			t.Errorf("nobody did this: %+v", c)
		}
	}
	if _, err := Read(bytes.NewReader(b[:len(b)-1]), nil); err == nil {
		t.Error("a snapshot that is cut short was read")
	}
}

// TestEveryTermHasAFlag: what can change in the terms of an issuer can be changed back.
func TestEveryTermHasAFlag(t *testing.T) {
	full := lifecycle.IssuerTerms{CommonName: "a", Organization: "b", ACMEChallenges: &lifecycle.ACMEChallenges{Principal: "c"}}
	for _, f := range reflect.VisibleFields(reflect.TypeFor[lifecycle.IssuerTerms]()) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if termFlags(name, &full) == nil {
			t.Errorf("no flag of chancery issuer set gives %s its former value", name)
		}
	}
}

func TestKeySizeChangeIsReported(t *testing.T) {
	was := &lifecycle.Key{ID: "ci", Alg: lifecycle.RS256, Bits: 4096, Newest: 1}
	is := *was
	is.Newest = 2
	is.SetNewestAlgorithm(lifecycle.RS256, 2048)
	changes := Compare(&State{keys: map[string]*lifecycle.Key{"ci": was}}, &State{keys: map[string]*lifecycle.Key{"ci": &is}})
	const want = "signed with RS256 (4096 bits) and signs with RS256 (4096 bits); its newest version has RS256 (2048 bits)"
	if len(changes) != 1 || changes[0].What != want {
		t.Errorf("got %+v, want %q", changes, want)
	}
}
