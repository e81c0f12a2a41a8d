package state_test

import (
	"crypto/sha256"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestReapplyCompromiseToUntrackedRevocation(t *testing.T) {
	type result struct{ key, requester, eventReason string }
	for name, test := range map[string]struct {
		format uint64
		key    string
		want   result
	}{
		"same key":  {command.Format7, "stolen", result{"stolen", "web-01", "keyCompromise"}},
		"other key": {command.Format7, "other", result{eventReason: "keyCompromise"}},
		"format 6":  {command.Format6, "stolen", result{eventReason: "superseded"}},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPKIWithFormat(t, test.format)
			p.l.RequireSignatures(t)
			id := lifecycle.UntrackedID{KID: p.kid(corp, 1, 0), Serial: "02"}
			stored, reported := sha256.Sum256([]byte("stolen")), sha256.Sum256([]byte(test.key))
			p.ok(&command.RevokeCertificates{Untracked: []command.UntrackedItem{{ID: id, Reason: lifecycle.Superseded, SPKIHash: stored[:]}}})
			p.forged(lifecycle.Withdrawal{Kind: lifecycle.CertificateRevoked, Reason: lifecycle.KeyCompromise, Certificate: &lifecycle.WithdrawnCertificate{
				ID: id, KeyHash: reported[:], SSHKey: []byte(test.key), Requester: "web-01", Scope: lifecycle.ScopeRequester}})
			row, err := p.l.View().Untracked(id)
			if err != nil {
				t.Fatal(err)
			}
			if got := (result{string(row.SSHKey), row.Requester, p.lastLeafOf(state.EventCertRevoked).Reason}); got != test.want {
				t.Errorf("got %+v, want %+v", got, test.want)
			}
		})
	}
}
