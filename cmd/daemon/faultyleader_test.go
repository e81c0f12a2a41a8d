//go:build linux

package daemon

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/hex"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// faultyCluster has three voters under signed_changes=required. An intruder controls n1, and
// proposes entries directly to Raft. n2 holds the root's key. n3 is stopped, so that the log has
// work pending in its name.
type faultyCluster struct {
	*authzCluster
	n2, n3 authzNode
}

func newFaultyCluster(t *testing.T) *faultyCluster {
	f, ctx := &faultyCluster{authzCluster: newAuthzCluster(t)}, t.Context()
	f.changeSettings(t, func(s *lifecycle.Settings) { s.Timing = lifecycle.TimingWAN }) // fewer elections on a slow machine
	cluster := must(f.admin.Cluster(ctx))(t)
	cluster.Settings.SignedChanges = lifecycle.SignaturesRequired
	must(f.admin.SetCluster(ctx, wire.SetCluster{Settings: cluster.Settings}, client.IfMatch(cluster.Revision)))(t)
	f.n2, f.n3 = f.join(t, "n2"), f.join(t, "n3")
	for _, name := range []string{"n2", "n3"} {
		must(f.admin.Promote(ctx, name, wire.Promote{Voter: true, Signer: true}))(t)
	}
	f.connectToAll(t)
	must(f.admin.AddPrincipal(ctx, wire.AddPrincipal{Name: "bot", Roles: []string{"signer:*"}}))(t)
	must(f.admin.CreateIssuer(ctx, wire.CreateIssuer{Name: "root", Kind: lifecycle.RootIssuer, Node: "n2", Owner: "me", Reason: "test"}))(t)
	f.awaitCA(t, "root", f.n2)
	for _, name := range []string{"active", "suspended", "retired"} {
		must(f.admin.CreateKey(ctx, wire.CreateKey{Name: name, Purpose: lifecycle.ForArtifact, Owner: "me", BusinessReason: "test"}))(t)
		f.awaitActive(t, name)
	}
	must(f.admin.Suspend(ctx, "suspended", wire.VersionVerb{Comment: "test"}))(t)
	must(f.admin.Deactivate(ctx, "retired", wire.VersionVerb{Comment: "test"}))(t)
	must(f.admin.RegisterConsumer(ctx, wire.RegisterConsumer{Name: "app", Owner: "me", Keys: []string{"active"}}))(t)
	f.createIssuing(t, "corp")
	return f
}

func (f *faultyCluster) connectToAll(t *testing.T) {
	roots := x509.NewCertPool()
	for _, der := range f.view().NodeCAs(0) {
		roots.AddCert(must(x509.ParseCertificate(der))(t))
	}
	f.admin = must(client.New(client.Config{Addrs: []string{f.n1.config.Advertise.API, f.n2.config.Advertise.API}, CA: roots,
		Certificate: &f.adminCert, Timeout: authzTimeout, AttemptTimeout: authzTimeout}))(t)
	t.Cleanup(f.admin.Close)
}

// createIssuing returns when the root has certified n2's key pair of a new issuer. By then n2 has
// also acted on all earlier entries.
func (f *faultyCluster) createIssuing(t *testing.T, name string) {
	must(f.admin.CreateIssuer(t.Context(), wire.CreateIssuer{Name: name, Kind: lifecycle.IssuingIssuer, Parent: "root", Owner: "me", Reason: "test"}))(t)
	pollUntil(t, name+" is certified", func() bool { return f.n2.node.View().CACert(lifecycle.KeyID(name), 1, f.n2.id()) != nil })
}

// propose commits a command as n1, with the signatures that n1's own key can make.
func (f *faultyCluster) propose(t *testing.T, actor string, body command.Body) state.Outcome {
	return f.proposeSigned(t, actor, body, nil)
}

// proposeSigned is propose with other signatures, unless they are nil.
func (f *faultyCluster) proposeSigned(t *testing.T, actor string, body command.Body, signatures [][]byte) (o state.Outcome) {
	pollUntil(t, "n1 has proposed "+body.Kind().String(), func() bool {
		if !f.n1.node.Leadership().Self {
			_, _ = f.admin.TransferLeader(t.Context(), wire.TransferLeader{Target: "n1"})
			return false
		}
		v := f.view()
		cmd := &command.Command{Body: body, Header: command.Header{At: f.n1.service.Now(), Actor: actor, Node: f.n1.id(),
			RequestID: client.NewRequestID(), RequestDigest: make([]byte, 32)}}
		base, _, _ := v.StatementBase(body)
		namespace, text := command.NodeNamespace, command.NodeStatement(v.Cluster().ID, base, body)
		if statement, err := must(v.ChangeOf(cmd))(t).Statement(); err == nil && actor == "admin" {
			namespace, text = command.ChangeNamespace, statement
		}
		cmd.Header.Signatures = [][]byte{must(sshsign.SignWith(f.n1.files.key.Signer(), namespace, text))(t)}
		if signatures != nil {
			cmd.Header.Signatures = signatures
		}
		var err error
		o, err = f.n1.node.Propose(t.Context(), cmd)
		return err == nil
	})
	return o
}

// attacks returns commands that would succeed without their class.
func (f *faultyCluster) attacks(t *testing.T) []command.Body {
	v, soon := f.view(), f.n1.service.Now().Add(lifecycle.Hour)
	rogue := spkiOf(t, pkitest.Key(t))
	kid := must(publish.Thumbprint(rogue))(t)
	intents := []command.Intent{{Node: f.n1.id(), CKAID: lifecycle.CKAID{1}}, {Node: f.n2.id(), CKAID: lifecycle.CKAID{2}}}
	newKey := func(purpose lifecycle.Purpose) command.CreateKey {
		return command.CreateKey{Name: "rogue", Purpose: purpose, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "me", Reason: "test",
			Policy: lifecycle.DefaultPolicy(purpose, lifecycle.ES256), Instances: intents}
	}
	escrow := spkiOf(t, must(rsa.GenerateKey(rand.Reader, 3072))(t))
	settings, policy, terms := v.Cluster().Settings, v.Key("active").Policy, v.Issuer("corp").IssuerTerms
	settings.SignedChanges, policy.AllowedCallers, terms.ACME = lifecycle.SignaturesOptional, []string{"bot"}, []string{"server"}
	pending, n2 := v.Instance("corp", 2, f.n3.id()), v.Node(f.n2.id())
	rescue := command.Rescue{Name: "intruder", Cert: hex.EncodeToString(sha256Of(rogue))}
	return []command.Body{
		rescue.Command(),
		&command.SetSettings{Settings: settings},
		&command.AddToken{ID: "0123456789abcdef", Principal: "bot", Hash: sha256Of(nil), ExpiresAt: soon},
		&command.AddIDP{Name: "rogue", Issuer: "https://127.0.0.1", Audience: "chancery", Source: lifecycle.FixedKeys, Keys: []lifecycle.IDPKey{{KID: "k", SPKI: rogue}}},
		&command.AddJoinToken{ID: "0123456789abcdef", PublicKey: sha256Of(nil), ExpiresAt: soon},
		&command.SetNodeRoles{ID: f.n2.id()},
		&command.UpdateNode{ID: n2.ID, Addrs: v.Node(f.n1.id()).Addrs, MaxFormat: n2.MaxFormat, Version: n2.Version, Driver: n2.Driver},
		&command.AnnounceResponder{Node: f.n2.id(), SPKI: rogue},
		&command.BeginEpoch{Epoch: 2, Incarnation: "0123456789abcdef", Gone: []lifecycle.NodeID{f.n2.id(), f.n3.id()}},
		&command.RetireConsumer{Name: "app", Comment: "test"},
		new(newKey(lifecycle.ForArtifact)),
		&command.SetPolicy{Key: "active", Policy: policy},
		&command.ResumeVersion{Key: "suspended", Version: 1},
		&command.Replace{Key: "active", Version: 2, Instances: intents, Reason: lifecycle.Superseded},
		&command.ScheduleDestroy{Key: "retired", Version: 1, DestroyAt: soon.Add(400 * lifecycle.Day)},
		&command.PrepareVersion{Key: "active", Version: 2, Instances: intents,
			Sharing: &command.Sharing{Provenance: lifecycle.Dealt, Sharing: lifecycle.Sharing{EscrowKey: escrow}}},
		&command.CreateIssuer{Key: newKey(lifecycle.ForCertificate), Of: lifecycle.IssuingIssuer, Parent: "root",
			Terms: lifecycle.DefaultIssuerTerms(lifecycle.IssuingIssuer, "rogue")},
		&command.SetIssuer{Issuer: "corp", Terms: terms},
		&command.BindInstance{Key: "corp", Version: 2, Node: f.n3.id(), CKAID: pending.CKAID, SPKI: rogue, KID: kid, Driver: "soft",
			Attributes: v.Instance("corp", 1, f.n2.id()).Attributes},
	}
}

// everyKind returns the golden entry of each kind of command.
func everyKind(t *testing.T) (bodies []command.Body) {
	for kind := range command.Kind(1 << 10) {
		if command.New(kind) != nil {
			bodies = append(bodies, must(command.Decode(readGolden(t, kind)))(t).Body)
		}
	}
	return bodies
}

// grants describes everything that n2 considers access, a certified key or a delivered key, and the
// objects in its key store.
func (f *faultyCluster) grants(t *testing.T) (lines []string) {
	v := f.n2.node.View()
	add := func(what string, row any) { lines = append(lines, what+" "+toJSON(t, row)) }
	add("settings", v.Cluster().Settings)
	add("epoch", v.Cluster().Epoch)
	add("principals", v.Principals())
	add("tokens", v.Tokens())
	add("identity providers", v.IDPs())
	add("join token", v.HasUsableJoinToken())
	add("profiles", v.Profiles())
	add("proposals", v.Proposals())
	for _, n := range v.Nodes() {
		add("node "+n.Name, []any{n.Voter, n.Signer, n.Status, n.Addrs})
	}
	v.EachKey("", func(k *lifecycle.Key) bool {
		if k.ID == "later" {
			return true
		}
		add("key "+string(k.ID), []any{k.Policy, k.Sharing, k.Newest, v.Issuer(k.ID), v.TransfersOf(k.ID)})
		for _, ver := range v.Versions(k.ID) {
			add("version", []any{ver.State, ver.DestroyAt, ver.Erasing})
			for _, i := range v.Instances(k.ID, ver.Number) {
				add("instance", []any{i.SPKI, i.Condition, v.CACert(i.Key, i.Version, i.Node) != nil})
			}
		}
		return true
	})
	later := v.Instance("later", 1, f.n2.id())
	for _, object := range must(f.n2.store.Inventory(t.Context()))(t) {
		if later == nil || lifecycle.CKAID(object.ID) != later.CKAID {
			add("object", object.ID)
		}
	}
	slices.Sort(lines)
	return lines
}

func TestFaultyLeaderGainsNothing(t *testing.T) {
	f, ctx := newFaultyCluster(t), t.Context()
	pollUntil(t, "every key pair is ready", func() (ready bool) {
		ready = len(f.view().CACerts("corp")) == 3 && f.view().Key("corp").Active == 1
		f.view().EachInstance(func(i *lifecycle.Instance) bool { ready = ready && i.Condition == lifecycle.Ready; return ready })
		return ready
	})
	f.n3.shutdown()
	must(f.admin.Rotate(ctx, "corp", wire.Rotate{}))(t)
	pollUntil(t, "the running nodes are certified", func() bool { return len(f.n2.node.View().CACerts("corp")) == 5 })
	if r := f.view().Cluster().Rejected; r != nil {
		t.Fatalf("a correct leader is reported: %+v", r)
	}
	before := f.grants(t)

	rejected := uint64(0)
	attacks := f.attacks(t)
	for i, body := range slices.Concat(attacks, everyKind(t)) {
		for _, actor := range []string{"admin", "system", "node:n1"} {
			cmd := &command.Command{Body: body, Header: command.Header{At: f.n1.service.Now(), Actor: actor, Node: f.n1.id(), Signatures: [][]byte{{1}}}}
			unchecked, _ := state.Preview(f.view(), cmd)
			if i < len(attacks) && actor == "admin" && !unchecked.OK() {
				t.Errorf("%s would fail without its class too: %v", body.Kind(), unchecked.Err())
			}
			class := f.view().ClassOf(cmd)
			o := f.propose(t, actor, body)
			if o.Code == state.SignatureRequired {
				rejected++
			} else if i < len(attacks) || o.OK() && class != state.ClassFree {
				t.Errorf("%s as %s got %q: %s", body.Kind(), actor, o.Code, o.Detail)
			}
		}
	}

	f.repeatSnapshots(t)
	f.createIssuing(t, "later")
	if after := f.grants(t); !slices.Equal(before, after) {
		t.Errorf("n2 had\n%s\nand now has\n%s", strings.Join(before, "\n"), strings.Join(after, "\n"))
	}
	status := must(f.admin.Status(ctx, client.At(f.n2.config.Advertise.API)))(t)
	i := slices.IndexFunc(status.Problems, func(p wire.Problem) bool {
		return p.Code == string(health.UnsignedChangeRejected) && p.Severity == wire.Critical
	})
	if got := f.n2.node.View().Cluster().Rejected.Count; i < 0 || got < rejected {
		t.Errorf("n2 counts %d of %d attempts, and reports %+v", got, rejected, status.Problems)
	}
	f.changeMembership(t)
}

func readGolden(t *testing.T, kind command.Kind) []byte {
	text := must(os.ReadFile(filepath.Join("..", "..", "fsm", "command", "testdata", kind.String()+".golden")))(t)
	return must(hex.DecodeString(regexp.MustCompile(`#.*|\s`).ReplaceAllString(string(text), "")))(t)
}
