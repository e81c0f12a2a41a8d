package snapshot

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

func signatures(t *testing.T, rows state.Reader, signers ...string) (out [][]byte) {
	t.Helper()
	statement, err := WriteForSigning(io.Discard, rows)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range signers {
		signature, err := sshsign.SignWith(ledgertest.NodeKey(name), command.NodeNamespace, statement)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, signature)
	}
	return out
}

func writeSigned(t *testing.T, rows state.Reader, signatures [][]byte) []byte {
	t.Helper()
	buf := bytes.NewBuffer(write(t, rows))
	if err := AppendSignatures(buf, signatures); err != nil {
		t.Fatal(err)
	}
	return buf.Bytes()
}

// authenticate checks a snapshot on a node without a state. skipped is how far the sender claims
// that the snapshot extends beyond its real index.
func authenticate(t *testing.T, a *Anchor, receiver string, file []byte, skipped uint64) error {
	t.Helper()
	r, err := NewReader(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	return r.Authenticate(a, ledgertest.KeyedNodeID(receiver), ledgertest.New(t).View(), r.Header.Index+skipped)
}

func TestAuthenticateCountsKnownVoters(t *testing.T) {
	names := []string{"one", "two", "three", "four", "five"}
	for name, tc := range map[string]struct {
		voters   int
		receiver string // a new node if empty
		signers  []string
		want     error
	}{
		"only voter":              {voters: 1, signers: []string{"one"}},
		"unsigned":                {voters: 1, want: ErrUnsigned},
		"no other voter":          {voters: 1, receiver: "one", signers: []string{"other"}, want: ErrUnsigned},
		"only other voter":        {voters: 2, receiver: "two", signers: []string{"one"}},
		"only itself":             {voters: 2, receiver: "two", signers: []string{"two"}, want: ErrUnsigned},
		"one of two":              {voters: 2, signers: []string{"one"}, want: ErrUnsigned},
		"two of three":            {voters: 3, signers: []string{"three", "one"}},
		"one of two others":       {voters: 3, receiver: "three", signers: []string{"one"}, want: ErrUnsigned},
		"itself before a rebuild": {voters: 3, receiver: "three", signers: []string{"one", "three"}},
		"one voter twice":         {voters: 3, signers: []string{"one", "one"}, want: ErrUnsigned},
		"unknown nodes":           {voters: 3, signers: []string{"one", "four", "five"}, want: ErrUnsigned},
		"two of five":             {voters: 5, signers: []string{"two", "five"}},
	} {
		t.Run(name, func(t *testing.T) {
			l, _ := ledgertest.NewSigned(t, names[:tc.voters]...)
			file := writeSigned(t, l.Rows(), signatures(t, l.Rows(), tc.signers...))
			if err := authenticate(t, AnchorOf(l.View()), cmp.Or(tc.receiver, "newcomer"), file, 0); !errors.Is(err, tc.want) {
				t.Errorf("got %v, want %v", err, tc.want)
			}
		})
	}
}

func TestQuarantineDoesNotLowerTheThreshold(t *testing.T) {
	l, ids := ledgertest.NewSigned(t, "one", "two", "three")
	l.Must(t, &command.SetNodeStatus{ID: ids[1], Status: lifecycle.Quarantined, Reason: "test"})
	file := writeSigned(t, l.Rows(), signatures(t, l.Rows(), "one"))
	if err := authenticate(t, AnchorOf(l.View()), "three", file, 0); !errors.Is(err, ErrUnsigned) {
		t.Errorf("got %v, want %v", err, ErrUnsigned)
	}
}

func TestAuthenticateRejectsReplays(t *testing.T) {
	l, _ := ledgertest.NewKeyed(t, "one", "two", "three")
	if a := AnchorOf(l.View()); a != nil {
		t.Errorf("an anchor under signed_changes=optional: %+v", a)
	}
	old := writeSigned(t, l.Rows(), signatures(t, l.Rows(), "one", "two"))
	l.RequireSignatures(t)
	anchor := AnchorOf(l.View())
	if err := authenticate(t, anchor, "newcomer", old, 0); !errors.Is(err, ErrOutdated) {
		t.Errorf("a signed snapshot from before the switch: %v", err)
	}
	current := writeSigned(t, l.Rows(), signatures(t, l.Rows(), "one", "two"))
	if err := authenticate(t, anchor, "newcomer", current, 1); !errors.Is(err, ErrUnsigned) {
		t.Errorf("a snapshot that skips an entry: %v", err)
	}
	anchor.Cluster += "0"
	if err := authenticate(t, anchor, "newcomer", current, 0); !errors.Is(err, ErrUnsigned) {
		t.Errorf("a snapshot of another cluster: %v", err)
	}
}

func TestSignaturesCoverTheContent(t *testing.T) {
	l, _ := ledgertest.NewSigned(t, "one", "two", "three")
	anchor, genuine := AnchorOf(l.View()), signatures(t, l.Rows(), "one", "two")
	l.Must(t, &command.MarkCheckpoint{})
	if err := authenticate(t, anchor, "newcomer", writeSigned(t, l.Rows(), genuine), 0); !errors.Is(err, ErrUnsigned) {
		t.Errorf("the signatures of another state: %v", err)
	}

	// The state digest does not cover the mark in the meta row.
	rows, _, err := read(write(t, l.Rows()))
	if err != nil {
		t.Fatal(err)
	}
	genuine = signatures(t, rows, "one", "two")
	meta := rows[state.TableMeta]["meta"]
	meta[bytes.Index(meta, l.View().Mark().Digest)] ^= 1
	if err := authenticate(t, anchor, "newcomer", writeSigned(t, rows, genuine), 0); !errors.Is(err, ErrUnsigned) {
		t.Errorf("an altered meta row: %v", err)
	}
}

// A forger can choose index rows with the same SumHash, and so the same header.
func TestStatementCoversIndexRows(t *testing.T) {
	seen := map[string]bool{string(new(Header).statement(newIndexHash())): true}
	for _, table := range state.Tables {
		if !table.Index() {
			continue
		}
		for _, row := range [][2]string{{"ab", "c"}, {"a", "bc"}, {"ab", "d"}} {
			indexes := newIndexHash()
			indexes.add(table, row[0], []byte(row[1]))
			statement := string(new(Header).statement(indexes))
			if seen[statement] {
				t.Errorf("row %q of table %s does not change the statement", row, table)
			}
			seen[statement] = true
		}
	}
}

func TestSurvivorNeedsAdminSignature(t *testing.T) {
	l, ids := ledgertest.NewSigned(t, "one", "two", "three")
	anchor := AnchorOf(l.View())
	statement := (&command.BeginEpoch{Epoch: 2, Gone: ids[1:]}).StatementFor(anchor.Cluster, ids[0], "now")
	signedBy := func(principal string) *lifecycle.Recovery {
		signature, err := sshsign.SignWith(ledgertest.PrincipalKey(principal), command.EpochNamespace, []byte(statement))
		if err != nil {
			t.Fatal(err)
		}
		return &lifecycle.Recovery{Statement: statement, Signature: signature}
	}
	if got := anchor.survivor(2, signedBy(ledgertest.Admin)); got != ids[0] {
		t.Errorf("got survivor %q, want %q", got, ids[0])
	}
	for name, got := range map[string]lifecycle.NodeID{
		"no record":   anchor.survivor(2, nil),
		"unsigned":    anchor.survivor(2, &lifecycle.Recovery{Statement: statement}),
		"not admin":   anchor.survivor(2, signedBy("stranger")),
		"other epoch": anchor.survivor(3, signedBy(ledgertest.Admin)),
	} {
		if got != "" {
			t.Errorf("%s: got survivor %s", name, got)
		}
	}
}

func TestMalformedSignatureBlock(t *testing.T) {
	l, _ := ledgertest.NewSigned(t, "one")
	file, signature := write(t, l.Rows()), []byte{markSignature, 0, 1, 'x'}
	if _, _, err := read(slices.Concat(file, bytes.Repeat(signature, maxSignatures))); err != nil {
		t.Errorf("the most signatures: %v", err)
	}
	for name, tail := range map[string][]byte{
		"truncated": signature[:3],
		"too many":  bytes.Repeat(signature, maxSignatures+1),
		"too long":  append([]byte{markSignature, 0xff, 0xff}, make([]byte, 0xffff)...),
		"junk":      append(slices.Clone(signature), 0),
	} {
		if _, _, err := read(slices.Concat(file, tail)); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: got %v, want %v", name, err, ErrDamaged)
		}
	}
}
