package backup

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// The KRL lists a compromised key only if its revocation has the key, which the first revocation lacks.
func TestRestoreSSHKeyOfEscalatedRevocation(t *testing.T) {
	key := []byte("SSH public key")
	hash := sha256.Sum256(key)
	for _, format := range []uint64{command.Format6, command.Format7} {
		p := pkitest.NewPKIWithFormat(t, format, 1)
		id := lifecycle.UntrackedID{KID: p.Corp[0].KID, Serial: "02"}
		compromise := func(scope lifecycle.CompromiseScope) command.Body {
			return &command.RevokeCertificates{Untracked: []command.UntrackedItem{
				{ID: id, Reason: lifecycle.KeyCompromise, SPKIHash: hash[:], SSHKey: key, Scope: scope}}}
		}
		backups := map[string]*state.View{"valid": p.Ledger.View()}
		p.Ledger.Must(t, &command.RevokeCertificates{Untracked: []command.UntrackedItem{{ID: id, Reason: lifecycle.Superseded, SPKIHash: hash[:]}}})
		backups["superseded"] = p.Ledger.View()
		p.Ledger.Must(t, compromise(lifecycle.ScopeCluster))
		lost := p.Ledger.View()

		for name, backup := range backups {
			t.Run(fmt.Sprintf("format %d, %s in the backup", format, name), func(t *testing.T) {
				plan, v := restoreOn(t, historyOf(t, backup, lost, p.Nodes[0]), backup)
				trial, err := state.NewTrial(v)
				if err != nil {
					t.Fatal(err)
				}
				apply := func(body command.Body, want state.Code) {
					t.Helper()
					head := command.Header{At: v.Clock().Add(lifecycle.Hour), Actor: "admin", Node: p.Nodes[0]}
					if o, err := trial.Do(&command.Command{Header: head, Body: body}); err != nil || o.Code != want {
						t.Fatalf("%s: got %+v, %v; want %q", body.Kind(), o, err, want)
					}
				}
				if len(plan.Manual) > 0 {
					t.Errorf("manual steps %+v, want none", plan.Manual)
				}
				apply(compromise(lifecycle.ScopeIssuer), state.CertificateRevoked)
				row, err := trial.View().Untracked(id)
				if err != nil || !bytes.Equal(row.SSHKey, key) || row.Scope != lifecycle.ScopeCluster {
					t.Errorf("got %+v, %v; want the key with its original scope", row, err)
				}
				checkSameCRL(t, id.KID, trial.View(), lost)
			})
		}
	}
}
