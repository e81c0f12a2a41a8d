package health_test

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const day = 24 * time.Hour

// world is a healthy cluster of n1, node2 and node3, seen from its only voter, n1. It has
// the issuers root, on n1, and corp, on every node.
type world struct {
	*ledgertest.Ledger
	t      *testing.T
	pki    *pkitest.PKI
	nodes  []lifecycle.NodeID
	node2  health.NodeHealth // its report
	others health.NodeHealth // the report of each other node
	down   []int
	status health.Status // the fields that do not follow from the above
}

var running = health.NodeHealth{State: "follower", LeaseUsable: true, Keystore: hsm.Health{OK: true}, Storage: health.Storage{NoBackupDir: true, BackupPlace: health.BackupsDevelopment}}

func newWorld(t *testing.T) *world {
	p := pkitest.NewPKI(t, 3)
	return &world{Ledger: p.Ledger, t: t, pki: p, nodes: p.Nodes, node2: running, others: running, status: health.Status{
		Self: p.Nodes[0], Leader: p.Nodes[0], SelfName: "n1", FenceLimit: 10 * lifecycle.Second,
		LateCertificates: func(lifecycle.Instant) (int, []string) { return 0, nil },
		Readable:         func(lifecycle.KeyID) bool { return true },
	}}
}

func (w *world) input() health.Status {
	s := w.status
	s.Known.Reachable, s.Known.Nodes = map[lifecycle.NodeID]bool{}, map[lifecycle.NodeID]health.NodeHealth{}
	for i, id := range w.nodes {
		if slices.Contains(w.down, i) {
			continue
		}
		s.Known.Reachable[id], s.Known.Nodes[id] = true, w.others
		if i == 1 {
			s.Known.Nodes[id] = w.node2
		}
	}
	s.Cluster = health.Cluster{View: w.View(), Now: w.Clock().At(), Outages: s.Known.Outages(w.View())}
	s.Keys, s.Dependents = s.ScanKeys(), &health.Dependents{}
	return s
}

func (w *world) findings(code health.Code) []health.Finding {
	return slices.DeleteFunc(append(w.input().Findings(), w.input().Notices()...), func(f health.Finding) bool { return f.Code != code })
}

func (w *world) do(bodies ...command.Body) {
	w.t.Helper()
	for _, body := range bodies {
		w.Must(w.t, body)
	}
}

// doAsSystem applies a command that only the cluster itself may propose.
func (w *world) doAsSystem(body command.Body) {
	w.t.Helper()
	w.doAs("system", body)
}

func (w *world) doAs(actor string, body command.Body) {
	w.t.Helper()
	cmd := w.Command(body)
	cmd.Header.Actor = actor
	if o, err := w.Propose(w.t.Context(), cmd); err != nil || !o.OK() {
		w.t.Fatalf("%s: %+v, %v", body.Kind(), o, err)
	}
}

func (w *world) pass(d time.Duration) { w.Pass(w.t, d) }

func (w *world) set(change func(*lifecycle.Settings)) {
	settings := w.View().Cluster().Settings
	change(&settings)
	w.do(&command.SetSettings{Settings: settings})
}

func (w *world) promote(nodes ...int) {
	for _, i := range nodes {
		w.do(&command.SetNodeRoles{ID: w.nodes[i], Voter: true, Signer: true})
	}
}

func (w *world) quarantine(node int) {
	w.do(&command.SetNodeStatus{ID: w.nodes[node], Status: lifecycle.Quarantined, Reason: "test"})
}

func (w *world) remove(node int) {
	w.quarantine(node)
	w.do(&command.SetNodeStatus{ID: w.nodes[node], Status: lifecycle.Removed, Reason: "test"})
}

func (w *world) beginEpoch(held bool, gone ...lifecycle.NodeID) {
	w.do(&command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Gone: gone, Held: held})
}

// planKey creates a distributed key without key pairs.
func (w *world) planKey(name lifecycle.KeyID, changes ...func(*command.CreateKey)) {
	create := &command.CreateKey{Name: name, Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "o", Reason: "r",
		Policy: lifecycle.DefaultPolicy(lifecycle.ForArtifact, lifecycle.ES256), Instances: w.intents(name, 1)}
	for _, change := range changes {
		change(create)
	}
	w.do(create)
}

func (w *world) intents(key lifecycle.KeyID, version uint64) (all []command.Intent) {
	for _, node := range w.nodes {
		all = append(all, command.Intent{Node: node, CKAID: ledgertest.CKAID(fmt.Sprint(key, version, node))})
	}
	return all
}

func (w *world) bind(key lifecycle.KeyID, version uint64, nodes ...int) {
	for _, i := range nodes {
		w.do(w.binding(key, version, i))
	}
}

func (w *world) binding(key lifecycle.KeyID, version uint64, node int) *command.BindInstance {
	intent := w.intents(key, version)[node]
	sum := sha256.Sum256(intent.CKAID[:])
	return &command.BindInstance{Key: key, Version: version, Node: intent.Node, CKAID: intent.CKAID, SPKI: intent.CKAID[:], KID: base64.RawURLEncoding.EncodeToString(sum[:]), Driver: "soft"}
}

// activeKey creates the key "ci". The given nodes have their key pairs before its activation, and
// those of the others wait for the lead.
func (w *world) activeKey(first ...int) {
	w.planKey("ci")
	w.bind("ci", 1, first...)
	w.do(&command.ActivateVersion{Key: "ci", Version: 1})
	w.bind("ci", 1, slices.DeleteFunc([]int{0, 1, 2}, func(i int) bool { return slices.Contains(first, i) })...)
}

func (w *world) loseKeyPair(node int) {
	w.do(&command.ReportCondition{Key: "ci", Version: 1, Node: w.nodes[node], Condition: lifecycle.Lost, Detail: "wiped"})
}

func (w *world) registerConsumer(class lifecycle.ConsumerClass) {
	w.do(&command.RegisterConsumer{
		Consumer:  command.ConsumerRecord{Name: "deploy", Owner: "o@example.com", Class: class, Expect: 1, Keys: []lifecycle.KeyID{"ci"}, Lifetime: lifecycle.Day},
		Enrolment: command.Enrolment{Hash: make([]byte, 32), ExpiresAt: w.Clock().At().Add(lifecycle.Day)}})
}

// signCRLs gives every CA a CRL that is valid for six hours.
func (w *world) signCRLs() {
	now := w.Clock().At()
	for _, ca := range w.View().CACerts("") {
		w.do(&command.AllocateCRL{Node: ca.Node, KID: ca.KID, Number: 1, TBSHash: make([]byte, 32), ThisUpdate: now, NextUpdate: now.Add(6 * lifecycle.Hour), AtIndex: w.View().Position().Index})
	}
}

// use replaces the cluster with that of a keyFixture.
func (w *world) use(f *keyFixture) {
	w.Ledger, w.nodes = f.Ledger, nil
	for _, n := range w.input().Members() {
		w.nodes = append(w.nodes, n.ID)
	}
}

// declaredCodes returns the value of every constant of type Code in the package.
func declaredCodes(t *testing.T) (codes []health.Code) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			switch node := node.(type) {
			case *ast.ValueSpec:
				if isIdent(node.Type, "Code") {
					codes = append(codes, codeValues(t, node)...)
				}
			case *ast.CallExpr: // an untyped string would compile, and escape the checks
				method, ok := node.Fun.(*ast.SelectorExpr)
				if isIdent(node.Fun, "Code") || ok && method.Sel.Name == "add" && len(node.Args) > 1 && isLiteral(node.Args[1]) {
					t.Errorf("%s uses a code that is not a constant of type Code", name)
				}
			case *ast.KeyValueExpr:
				if isIdent(node.Key, "Code") && isLiteral(node.Value) {
					t.Errorf("%s uses a code that is not a constant of type Code", name)
				}
			}
		}
	}
	return codes
}

func codeValues(t *testing.T, spec *ast.ValueSpec) (codes []health.Code) {
	for i, value := range spec.Values {
		literal, ok := value.(*ast.BasicLit)
		if !ok {
			t.Fatalf("the value of %s is not a literal", spec.Names[i])
		}
		code, err := strconv.Unquote(literal.Value)
		if err != nil {
			t.Fatal(err)
		}
		codes = append(codes, health.Code(code))
	}
	return codes
}

func isIdent(e ast.Expr, name string) bool {
	id, ok := e.(*ast.Ident)
	return ok && id.Name == name
}

func isLiteral(e ast.Expr) bool {
	_, ok := e.(*ast.BasicLit)
	return ok
}

// documentedCodes returns the codes in the first column of the reference's tables.
func documentedCodes(t *testing.T) (codes []health.Code) {
	page, err := os.ReadFile("../../docs/reference/problems.md")
	if err != nil {
		t.Fatal(err)
	}
	tables, _, _ := strings.Cut(string(page), "\n## Certificate deadlines")
	for _, cell := range regexp.MustCompile("(?m)^\\| `[^|]+").FindAllString(tables, -1) {
		for _, code := range regexp.MustCompile(`\w+`).FindAllString(cell, -1) {
			codes = append(codes, health.Code(code))
		}
	}
	return codes
}

func TestEveryCodeIsDocumentedAndTested(t *testing.T) {
	declared, documented := declaredCodes(t), documentedCodes(t)
	for _, code := range declared {
		if !slices.Contains(documented, code) {
			t.Errorf("%s has no row in docs/reference/problems.md", code)
		}
		if !slices.ContainsFunc(ruleCases, func(c ruleCase) bool { return c.code == code && c.want != nil }) {
			t.Errorf("%s has no case in ruleCases that raises it", code)
		}
	}
	const addedByClient = "behind" // wire.Behind, because only the client knows what it has seen
	for _, code := range documented {
		if code != addedByClient && !slices.Contains(declared, code) {
			t.Errorf("docs/reference/problems.md lists %s, which is not a constant of type Code", code)
		}
	}
}

func TestFindingsNameOnlyReadableKeys(t *testing.T) {
	w := newWorld(t)
	w.activeKey(0)
	w.HoldFences(true)
	w.do(&command.Revoke{Key: "ci", Versions: []uint64{1}, Node: w.nodes[2], Reason: lifecycle.KeyCompromise})
	w.pass(time.Minute)
	for _, tt := range []struct {
		name                 string
		readable             func(lifecycle.KeyID) bool
		mentions, unusableBy int
	}{
		{"its tenant", func(key lifecycle.KeyID) bool { return key == "ci" }, 2, 1},
		{"another tenant", func(key lifecycle.KeyID) bool { return key != "ci" }, 0, 0},
		{"no filter", nil, 0, 0},
	} {
		w.status.Readable = tt.readable
		s, mentions := w.input(), 0
		for _, f := range s.Findings() {
			if f.Topic != health.AboutKey && regexp.MustCompile(`\bci\b`).MatchString(f.Subject+" "+f.Message+" "+f.Hint) {
				mentions++
			}
		}
		if unusable := s.UnusableKeys(w.nodes[1]); mentions != tt.mentions || unusable != tt.unusableBy {
			t.Errorf("%s: %d findings name the key and node2 has %d unusable keys, want %d and %d", tt.name, mentions, unusable, tt.mentions, tt.unusableBy)
		}
	}
}

func TestKeyScanCountsAndListsCriticalFindingsFirst(t *testing.T) {
	w := newWorld(t)
	w.planKey("a")
	w.activeKey(0, 1, 2)
	w.loseKeyPair(1)
	s := w.input()
	if s.Keys.Total != 4 || s.Keys.WithoutActive != 1 || s.Keys.Overdue != 0 {
		t.Errorf("counts = %+v", s.Keys)
	}
	found := slices.DeleteFunc(s.Findings(), func(f health.Finding) bool { return f.Topic != health.AboutKey })
	if len(found) != 2 || found[0].Code != "instance_lost" || found[1].Code != "no_active_version" {
		t.Errorf("findings = %+v", found)
	}
}

func TestQuorumCounts(t *testing.T) {
	w := newWorld(t)
	expect := func(when string, voters, reachable, canLose int) {
		t.Helper()
		if q := w.input().Quorum(); q.Voters != voters || q.Reachable != reachable || q.CanLose != canLose {
			t.Errorf("%s: got %+v, want %d voters, %d reachable, can lose %d", when, q, voters, reachable, canLose)
		}
	}
	w.promote(1, 2)
	expect("healthy", 3, 3, 1)
	w.node2.Probation = "its disk is old"
	expect("a voter is on probation", 3, 3, 0)
	w.down = []int{1}
	expect("a voter is down", 3, 2, 0)
	w.remove(1)
	expect("a voter was removed", 2, 2, 0)
}

func TestSealsAndBreakGlassHideOtherTenants(t *testing.T) {
	w := newWorld(t)
	breakGlass(w)
	w.do(&command.ReportSeal{Node: w.nodes[1], ID: sealID, Key: "corp", Reason: "asleep", By: "root", SealedAt: w.Clock().At()})
	for _, tenant := range []lifecycle.KeyID{"corp", "other"} {
		w.status.Readable = func(key lifecycle.KeyID) bool { return key == tenant }
		for _, code := range []health.Code{"glass_broken", "node_sealed"} {
			found := w.findings(code)
			if len(found) != 1 {
				t.Fatalf("%s gets %d findings of %s, want 1", tenant, len(found), code)
			}
			text, want := found[0].Subject+" "+found[0].Message, tenant == "corp"
			if strings.Contains(text, "corp") != want || strings.Contains(text, "asleep") != want {
				t.Errorf("%s reads %q", tenant, text)
			}
		}
	}
}

func TestRedundancyCountsKeysAndVotes(t *testing.T) {
	w := newWorld(t)
	expect := func(when string, canLose int, why string) {
		t.Helper()
		if r := w.input().Redundancy(); r.CanLose != canLose || !regexp.MustCompile("^"+why+"$").MatchString(r.Why) {
			t.Errorf("%s: got %+v, want %d, %q", when, r, canLose, why)
		}
	}
	w.promote(1, 2)
	expect("a root on one node, and a CA on each", 0, `n1 has the only live copy of CA corp \[.*\], root; other keys depend on other nodes`)
	w.status.Readable = nil
	expect("another tenant", 0, "n1 has the only live copy of a key that you may not read")

	w = newWorld(t)
	w.use(newKeyFixture(t, lifecycle.Shared, nil))
	w.promote(1, 2)
	expect("a key on every node", 1, "")
	w.node2.Keystore.OK = false
	expect("a key on two nodes", 1, "")
	w.quarantine(2)
	expect("a key on one node", 0, "node1 has the only live copy of rel")

	w.node2 = running
	expect("a key on two of three voters", 1, "")
	w.node2.DiskFull, w.node2.LeaseUsable = true, false
	expect("one holder has a full disk", 0, "node1 has the only live copy of rel")
	w.node2 = running
	w.node2.Storage.AuditError = "I/O error"
	expect("one holder cannot write its audit journal", 0, "node1 has the only live copy of rel")

	w = newWorld(t)
	w.use(newKeyFixture(t, lifecycle.Singleton, nil))
	w.promote(1, 2)
	expect("a singleton", 0, "node3 has the only live copy of rel")
	w.quarantine(2)
	expect("its holder has stopped signing", 0, "no node can sign with rel")
}

func TestHintMovesTheAffectedIssuer(t *testing.T) {
	w := newWorld(t)
	w.do(&command.CreateIssuer{Of: lifecycle.IssuingIssuer, Parent: "root", Terms: lifecycle.DefaultIssuerTerms(lifecycle.IssuingIssuer, "another"),
		Key: command.CreateKey{Name: "another", Purpose: lifecycle.ForCertificate, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "o", Reason: "r",
			Policy: lifecycle.DefaultPolicy(lifecycle.ForCertificate, lifecycle.ES256), Instances: w.intents("another", 1)}})
	w.do(&command.Revoke{Key: "root", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
	if found := w.findings("issuer_cannot_issue"); len(found) != 1 || !strings.Contains(found[0].Hint, "issuer move corp --parent") {
		t.Errorf("findings = %+v, want one that moves corp", found)
	}
}

func TestRevocationHintNeverReplacesARoot(t *testing.T) {
	v := newWorld(t).View()
	if got := health.RevocationHint(v, "root", lifecycle.KeyCompromise); !strings.HasPrefix(got, "create a new root") || !strings.HasSuffix(got, "issuer move corp --parent NEW_ROOT") {
		t.Errorf("for a root: %s", got)
	}
	if got := health.RevocationHint(v, "corp", lifecycle.KeyCompromise); got != "chancery key replace corp --emergency --reason keyCompromise" {
		t.Errorf("for an issuing CA: %s", got)
	}
}
