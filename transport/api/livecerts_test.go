package api

import (
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestPrincipalRevokeCountsLiveCertificates(t *testing.T) {
	n := start(t)
	n.enableIssuing()
	n.create(wire.CreateKey{Name: "ci-ssh", Purpose: lifecycle.ForSSH, Alg: lifecycle.ES256, Owner: "o", BusinessReason: "r"})
	get[wire.SSHCertificate](t, n.ask("signer", "POST", wire.Path(wire.PathSSH, "ci-ssh"), wire.SignSSH{PublicKey: adaKey, Logins: []string{"signer"}}))
	ca, _ := n.rootOn("node2")
	n.certifyFor(ca, 1, lifecycle.Minute)
	n.clock.Advance(2 * time.Minute)
	n.ledger.Must(t, &command.RevokeCertificates{Items: []command.RevokeItem{{Serial: serialOf(t, n.certify(ca, 3)[0]), Reason: lifecycle.Superseded}}})

	for name, want := range map[string]wire.LiveCertificates{"web": {X509: 2}, "signer": {SSH: 1}, "auditor": {}} {
		path, id := wire.Path(wire.PathRevokePrincipal, name), newID()
		for _, r := range []reply{
			n.ask("admin", "POST", path+"?plan=true", struct{}{}),
			n.ask("admin", "POST", path, struct{}{}, wire.HeaderRequestID, id),
			n.ask("admin", "GET", wire.Path(wire.PathOperation, id), nil),
		} {
			op := get[wire.Operation](t, r)
			if op.LiveCertificates == nil || *op.LiveCertificates != want {
				t.Errorf("%s: counted %+v, want %+v", name, op.LiveCertificates, want)
			}
			hinted := slices.Contains(op.Next, "chancery cert revoke --requester "+name+" --reason privilegeWithdrawn")
			if live := want.X509+want.SSH > 0; hinted != live || (len(op.Warnings) > 0) != live {
				t.Errorf("%s: next %q, warnings %q", name, op.Next, op.Warnings)
			}
		}
	}
}
