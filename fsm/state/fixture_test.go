package state_test

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// fixture is a cluster of three signing nodes, seen through the one that applies.
// When its test ends the digest and the log root are computed again from nothing.
type fixture struct {
	testing.TB
	l     *ledgertest.Ledger
	nodes []lifecycle.NodeID

	archivedEvents [][]byte // no longer in the rows
}

const ci lifecycle.KeyID = "ci"

func newFixture(t testing.TB) *fixture {
	t.Helper()
	return newFixtureWithFormat(t, command.MaxFormat)
}

// newFixtureWithFormat is one of a cluster that began in an older format.
func newFixtureWithFormat(t testing.TB, format uint64) *fixture {
	t.Helper()
	f := &fixture{TB: t, l: ledgertest.New(t)}
	f.nodes = ledgertest.GenesisIn(t, f.l, format, "alpha", "beta", "gamma")
	t.Cleanup(func() { checkSums(t, f.l.View().Position(), f.digest(), f.l.Rows(), f.archivedEvents...) })
	return f
}

// digest is the incremental digest, out of a mark.
func (f *fixture) digest() []byte {
	f.Helper()
	f.ok(&command.MarkCheckpoint{})
	return f.l.View().Mark().Digest
}

// checkSums compares what Apply kept up to date with what the rows say.
func checkSums(t testing.TB, pos state.Position, digest []byte, r state.Reader, archivedEvents ...[]byte) {
	t.Helper()
	m, err := state.LoadMachine(r)
	if err != nil {
		t.Fatalf("load what was applied: %v", err)
	}
	meta := m.Root().Meta
	meta.Rows, meta.Derived = state.Scan(r)
	if got := meta.Digest(); string(got[:]) != string(digest) {
		t.Errorf("the incremental digest is %x, a scan gives %x", digest, got)
	}
	if got := rootOf(t, r, archivedEvents...); got != pos.LogRoot {
		t.Errorf("log root %x, the leaves give %x", pos.LogRoot, got)
	}
}

// sums are what the digest is made of.
type sums struct {
	rows    state.SetHash
	derived state.SumHash
}

func scan(r state.Reader) (s sums) {
	s.rows, s.derived = state.Scan(r)
	return s
}

// rootOf computes the RFC 6962 root from the leaves alone, recursively, as section
// 2.1 of the RFC defines it.
func rootOf(t testing.TB, r state.Reader, archived ...[]byte) tlog.Hash {
	t.Helper()
	leaves := slices.Clone(archived)
	r.Ascend(state.TableLog, "", func(_ string, b []byte) bool { leaves = append(leaves, b); return true })
	var tree func([][]byte) tlog.Hash
	tree = func(d [][]byte) tlog.Hash {
		if len(d) == 1 {
			return sha256.Sum256(append([]byte{0}, d[0]...))
		}
		k := 1
		for k*2 < len(d) {
			k *= 2
		}
		left, right := tree(d[:k]), tree(d[k:])
		return sha256.Sum256(append(append([]byte{1}, left[:]...), right[:]...))
	}
	return tree(leaves)
}

// ok applies a command that must be accepted.
func (f *fixture) ok(body command.Body, reads ...command.RowRef) state.Outcome {
	f.Helper()
	o := f.l.Must(f, body, reads...)
	f.checkWithdrawals(body, o.Index)
	return o
}

// no applies a command that must be refused with the code, with a sentence for the
// user and without any trace in the rows or the log.
func (f *fixture) no(code state.Code, body command.Body, reads ...command.RowRef) state.Outcome {
	f.Helper()
	before, size := dump(f.l.Rows()), f.l.View().Position().LogSize
	o := f.l.Do(f, body, reads...)
	if o.Code != code {
		f.Fatalf("%s: outcome %q (%s: %s), want %q", body.Kind(), o.Code, o.Subject, o.Detail, code)
	}
	if o.Detail == "" || o.Err() == nil {
		f.Errorf("%s: refused without a word", body.Kind())
	}
	if after := dump(f.l.Rows()); after != before {
		f.Errorf("%s was refused and left a trace:\n%s", body.Kind(), diff(before, after))
	}
	if got := f.l.View().Position().LogSize; got != size {
		f.Errorf("%s was refused and the log grew from %d to %d", body.Kind(), size, got)
	}
	return o
}

// dump is every row but meta, one a line.
func dump(r state.Reader) string {
	var b strings.Builder
	for _, t := range state.Tables {
		if t != state.TableMeta {
			r.Ascend(t, "", func(key string, row []byte) bool {
				fmt.Fprintf(&b, "%s %q %x\n", t, key, row)
				return true
			})
		}
	}
	return b.String()
}

func diff(before, after string) string {
	var b strings.Builder
	seen := map[string]bool{}
	for _, line := range strings.Split(before, "\n") {
		seen[line] = true
	}
	for _, line := range strings.Split(after, "\n") {
		if !seen[line] {
			b.WriteString("+ " + line + "\n")
		}
	}
	return b.String()
}

func (f *fixture) pass(d lifecycle.Milliseconds) {
	f.Helper()
	f.l.Pass(f, time.Duration(d)*time.Millisecond)
}

func (f *fixture) version(n uint64) *lifecycle.Version {
	f.Helper()
	v := f.l.View().Version(ci, n)
	if v == nil {
		f.Fatalf("there is no version %d", n)
	}
	return v
}

func (f *fixture) instance(n uint64, node int) *lifecycle.Instance {
	f.Helper()
	i := f.l.View().Instance(ci, n, f.nodes[node])
	if i == nil {
		f.Fatalf("node %d has no instance of version %d", node, n)
	}
	return i
}

// state asserts a version's state.
func (f *fixture) state(n uint64, want lifecycle.State) {
	f.Helper()
	if got := f.version(n).State; got != want {
		f.Errorf("version %d is %s, want %s", n, got, want)
	}
}

// signs asserts which nodes may sign with a version.
func (f *fixture) signs(n uint64, want ...int) {
	f.Helper()
	var got []int
	for node := range f.nodes {
		if i := f.l.View().Instance(ci, n, f.nodes[node]); i != nil && i.MaySign(f.version(n)) {
			got = append(got, node)
		}
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		f.Errorf("version %d may sign on nodes %v, want %v", n, got, want)
	}
}

// trusts asserts whose public keys of a version are in the trust set.
func (f *fixture) trusts(n uint64, want ...int) {
	f.Helper()
	var got []int
	for node := range f.nodes {
		if i := f.l.View().Instance(ci, n, f.nodes[node]); i != nil && i.InTrustSet(f.version(n)) {
			got = append(got, node)
		}
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		f.Errorf("version %d is trusted on nodes %v, want %v", n, got, want)
	}
}

func policy() lifecycle.Policy { return lifecycle.DefaultPolicy(lifecycle.ForToken, lifecycle.ES256) }

func intents(key lifecycle.KeyID, n uint64, nodes ...lifecycle.NodeID) (out []command.Intent) {
	for _, node := range nodes {
		out = append(out, command.Intent{Node: node, CKAID: ledgertest.CKAID(fmt.Sprint(key, n, node))})
	}
	return out
}

func newKey(name lifecycle.KeyID, nodes ...lifecycle.NodeID) *command.CreateKey {
	return &command.CreateKey{Name: name, Purpose: lifecycle.ForToken, Alg: lifecycle.ES256, Custody: lifecycle.Distributed,
		Owner: "platform", Reason: "signs build tokens", Policy: policy(), Instances: intents(name, 1, nodes...)}
}

func bind(key lifecycle.KeyID, n uint64, node lifecycle.NodeID) *command.BindInstance {
	spki := []byte(fmt.Sprintf("public key of %s/%d on %s", key, n, node))
	sum := sha256.Sum256(spki)
	return &command.BindInstance{Key: key, Version: n, Node: node, CKAID: ledgertest.CKAID(fmt.Sprint(key, n, node)),
		SPKI: spki, KID: base64.RawURLEncoding.EncodeToString(sum[:]), Driver: "soft", Attributes: []string{"CKA_SENSITIVE=true"}}
}

// prepared makes version n (1 makes the key) with a pending instance on each node.
func (f *fixture) prepared(n uint64) *fixture {
	f.Helper()
	if n == 1 {
		f.ok(newKey(ci, f.nodes...))
	} else {
		f.ok(&command.PrepareVersion{Key: ci, Version: n, Instances: intents(ci, n, f.nodes...)})
	}
	return f
}

// bound goes on to where every instance is ready.
func (f *fixture) bound(n uint64) *fixture {
	f.Helper()
	f.prepared(n)
	for _, node := range f.nodes {
		f.ok(bind(ci, n, node))
	}
	return f
}

// published goes on to where the version is in the trust set.
func (f *fixture) published(n uint64) *fixture {
	f.Helper()
	f.bound(n).ok(&command.PublishVersion{Key: ci, Version: n})
	return f
}

// active goes on to where the version signs on every node.
func (f *fixture) active(n uint64) *fixture {
	f.Helper()
	f.published(n).pass(lifecycle.Hour)
	f.ok(&command.ActivateVersion{Key: ci, Version: n})
	return f
}

// deactivated goes on to where the version has a successor and only verifies.
func (f *fixture) deactivated(n uint64) *fixture {
	f.Helper()
	return f.active(n).active(n + 1)
}

func revoke(reason lifecycle.Reason, versions ...uint64) *command.Revoke {
	return &command.Revoke{Key: ci, Versions: versions, Reason: reason}
}
