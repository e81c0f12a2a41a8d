package command

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestCertificateRevocationOnlyCompromisesKeyPairs(t *testing.T) {
	with := func(r Revoke) *RevokeCertificates {
		return &RevokeCertificates{Items: []RevokeItem{{Serial: lifecycle.Serial{1, 1}, Reason: lifecycle.KeyCompromise}}, Keys: []Revoke{r}}
	}
	c := with(Revoke{Key: "ci", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
	if err := c.Check(); err != nil || FormatOf(c) != Format9 || c.AsRequest(&Header{RequestID: "id"}) != nil {
		t.Errorf("got %v and format %d, want a valid entry of its own in format 9", err, FormatOf(c))
	}
	for name, r := range map[string]Revoke{
		"no compromise": {Key: "ci", Versions: []uint64{1}, Reason: lifecycle.Superseded},
		"all versions":  {Key: "ci", Reason: lifecycle.KeyCompromise},
		"only a copy":   {Key: "ci", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise, KeepShared: true},
	} {
		if with(r).Check() == nil {
			t.Errorf("%s: the command is valid", name)
		}
	}
}
