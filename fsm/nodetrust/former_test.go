package nodetrust

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestFormerComments(t *testing.T) {
	for name, c := range map[string]struct {
		other lifecycle.Node
		want  bool
	}{
		"removed":            {lifecycle.Node{Status: lifecycle.Removed}, true},
		"lost in a recovery": {lifecycle.Node{Status: lifecycle.Quarantined}, true},
		"quarantined voter":  {lifecycle.Node{Status: lifecycle.Quarantined, Voter: true}, false},
		"read replica":       {lifecycle.Node{Status: lifecycle.Member}, false},
		"voter":              {lifecycle.Node{Status: lifecycle.Member, Voter: true}, false},
	} {
		voter := lifecycle.Node{CACert: []byte("voter"), Status: lifecycle.Member, Voter: true}
		c.other.CACert = []byte("other")
		comments := FormerComments([]*lifecycle.Node{&voter, &c.other}, [][]byte{voter.CACert, c.other.CACert})
		if IsFormer(comments, c.other.CACert) != c.want || IsFormer(comments, voter.CACert) {
			t.Errorf("%s: got %q, want the other node marked: %t", name, comments, c.want)
		}
		if got := Comments(comments + "-----BEGIN CERTIFICATE-----\n"); got != comments {
			t.Errorf("%s: read back %q, want %q", name, got, comments)
		}
	}
}
