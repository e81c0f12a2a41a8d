package state_test

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestCheckpointNeedsSignaturesOfMajority(t *testing.T) {
	type forgery func(*command.RecordCheckpoint, *lifecycle.Cluster)
	for name, tc := range map[string]struct {
		voters, signers []string
		signed          forgery // changes what the signers sign
		want            state.Code
	}{
		"majority":      {voters: []string{"one", "two"}, signers: []string{"two", "one"}},
		"unsigned":      {voters: []string{"one", "two"}, want: state.SignatureRequired},
		"one signature": {voters: []string{"one", "two"}, signers: []string{"one", "one"}, want: state.SignatureRequired},
		"stranger":      {voters: []string{"one", "other"}, signers: []string{"one", "other"}, want: state.SignatureRequired},
		"minority":      {voters: []string{"one"}, signers: []string{"one"}, want: state.Invalid},
		"listed twice":  {voters: []string{"one", "one"}, signers: []string{"one", "one"}, want: state.Invalid},
		"other digest": {voters: []string{"one", "two"}, signers: []string{"one", "two"}, want: state.SignatureRequired,
			signed: func(c *command.RecordCheckpoint, _ *lifecycle.Cluster) { c.Digest = c.Root }},
		"other mark": {voters: []string{"one", "two"}, signers: []string{"one", "two"}, want: state.SignatureRequired,
			signed: func(c *command.RecordCheckpoint, _ *lifecycle.Cluster) { c.MarkIndex-- }},
		"other epoch": {voters: []string{"one", "two"}, signers: []string{"one", "two"}, want: state.SignatureRequired,
			signed: func(_ *command.RecordCheckpoint, c *lifecycle.Cluster) { c.Epoch++ }},
		"other cluster": {voters: []string{"one", "two"}, signers: []string{"one", "two"}, want: state.SignatureRequired,
			signed: func(_ *command.RecordCheckpoint, c *lifecycle.Cluster) { c.ID += "0" }},
	} {
		t.Run(name, func(t *testing.T) {
			l, ids := ledgertest.NewSigned(t, "one", "two", "three")
			l.Must(t, &command.MarkCheckpoint{})
			mark := l.View().Mark()
			record := command.RecordCheckpoint{MarkIndex: mark.Index, LogSize: mark.LogSize, Root: mark.Root, Digest: mark.Digest}
			for _, name := range tc.voters {
				record.Voters = append(record.Voters, ledgertest.KeyedNodeID(name))
			}
			signed, cluster := record, *l.View().Cluster()
			if tc.signed != nil {
				tc.signed(&signed, &cluster)
			}
			cmd := &command.Command{Body: &record, Header: command.Header{At: l.Clock().At(), Actor: "system", Node: ids[0]}}
			for _, name := range tc.signers {
				signature, err := sshsign.SignWith(ledgertest.NodeKey(name), command.NodeNamespace, signed.Statement(&cluster))
				if err != nil {
					t.Fatal(err)
				}
				cmd.Header.Signatures = append(cmd.Header.Signatures, signature)
			}
			o, err := l.Propose(t.Context(), cmd)
			if err != nil || o.Code != tc.want {
				t.Fatalf("got %q (%s), %v; want %q", o.Code, o.Detail, err, tc.want)
			}
			if confirmed := l.View().Confirmed().Index == mark.Index; confirmed != o.OK() {
				t.Errorf("mark confirmed: %t", confirmed)
			}
		})
	}
}
