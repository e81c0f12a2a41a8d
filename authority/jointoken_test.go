package authority

import (
	"reflect"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// FuzzParseJoinToken: a file that somebody hands to an operator makes no panic, and what
// is taken for a token has all that a join needs and says the same when written again.
func FuzzParseJoinToken(f *testing.F) {
	good := JoinToken{Cluster: "3f72", ID: "t1", Secret: make([]byte, 16), Addresses: []string{"n1:7602"}, Pins: []string{"aa"}}.Encode()
	for _, s := range []string{good, good[:len(good)-2], "\n " + good + "\n", JoinTokenPrefix, JoinTokenPrefix + "e30", JoinTokenPrefix + "bnVsbA", ""} {
		f.Add(s)
	}
	if _, err := ParseJoinToken(good); err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, text string) {
		token, err := ParseJoinToken(text)
		if err != nil {
			return
		}
		if len(token.Secret) != 16 || token.ID == "" || token.Cluster == "" || len(token.Pins) == 0 || len(token.Addresses) == 0 {
			t.Errorf("%q: something is missing in %+v", text, token)
		}
		if again, err := ParseJoinToken(token.Encode()); err == nil && !reflect.DeepEqual(again, token) {
			t.Errorf("%q is another token when written again", text)
		}
	})
}

func TestJoinTokenPinsDrainedVoter(t *testing.T) {
	l := ledgertest.New(t)
	ids := ledgertest.Genesis(t, l, "leader", "drained", "quarantined")
	for _, id := range ids[1:] {
		l.Must(t, &command.SetNodeRoles{ID: id, Voter: true, Signer: true})
	}
	l.Must(t, &command.SetNodeStatus{ID: ids[1], Status: lifecycle.Quarantined, Until: l.Clock().At().Add(lifecycle.Hour)})
	l.Must(t, &command.SetNodeStatus{ID: ids[2], Status: lifecycle.Quarantined})
	if pins := NewJoinToken(l.View(), JoinSecret{}).Pins; len(pins) != 2 {
		t.Errorf("got %d pins, want those of the leader and the drained voter", len(pins))
	}
}
