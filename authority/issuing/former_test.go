package issuing

import (
	"context"
	"crypto/x509"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// TestRespondersUnderFormerNames: where release 4ffc078 certified a key again under another
// name, nodes get certificates to answer for what it signed under either.
func TestRespondersUnderFormerNames(t *testing.T) {
	f := buildWithFormat(t, command.Format4-1)
	f.keep()
	before := f.ledger.View().CACerts("corp")[0]
	terms := f.ledger.View().Issuer("corp").IssuerTerms
	terms.CommonName = "another name"
	f.ledger.Must(t, &command.SetIssuer{Issuer: "corp", Terms: terms})
	f.ledger.Pass(t, 24*time.Hour)
	v := f.ledger.View()
	is, i := v.Issuer("corp"), v.Instance("corp", 1, f.ledger.NodeID())
	if err := f.service.issueOwn(ctx, v, ownCertificate{parent: v.CACerts("root")[0], profile: lifecycle.ProfileCA,
		draft: func(ca *pki.CA, serial lifecycle.Serial) (*pki.Draft, error) {
			return ca.DraftCA(pki.NewCAOrder(is, i, nil, serial, f.service.now())) // as the release did
		},
		bind: func(ctx context.Context, der []byte, _ lifecycle.Serial, subject string) (state.Outcome, error) {
			return f.log.propose(ctx, &command.BindCACert{Issuer: "corp", Version: 1, Node: i.Node, DER: der, Subject: subject})
		}}); err != nil {
		t.Fatal(err)
	}
	spki, err := x509.MarshalPKIXPublicKey(newKey(t).Public())
	if err != nil {
		t.Fatal(err)
	}
	f.ledger.Must(t, &command.AnnounceResponder{Node: f.ledger.NodeID(), SPKI: spki})
	f.ledger.Must(t, &command.RaiseFormat{Format: command.Format9})
	f.keep()
	v = f.ledger.View()
	after := v.CACerts("corp")[0]
	if after.Subject == before.Subject {
		t.Fatal("the key has the name it had")
	}
	for mark, ca := range map[string][]byte{"": after.DER, state.NameMark(subjectOf(before.DER)): before.DER} {
		have := v.ResponderUnder(after.KID, f.ledger.NodeID(), mark)
		if have == nil || !issuedUnder(have.DER, ca) {
			t.Errorf("under the mark %q: %+v", mark, have)
			continue
		}
		f.ledger.Must(t, &command.RevokeCertificates{Items: []command.RevokeItem{{Serial: have.Serial, Reason: lifecycle.Superseded}}})
		if v := f.ledger.View(); v.ResponderUnder(after.KID, f.ledger.NodeID(), mark) != nil {
			t.Errorf("under the mark %q a revoked certificate is left", mark)
		}
	}
	f.keep()
}
