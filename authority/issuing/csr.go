package issuing

import (
	"context"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// CSRSpec asks for the certificate request of this node's instance of an external issuer.
// Only this node can sign it.
type CSRSpec struct {
	Caller     authority.Caller
	RequestID  string        // for the audit record; a repeat makes another, equally valid request
	ReceivedAt time.Duration // reading of Config.Elapsed when the request arrived
	Issuer     string
	Version    uint64 // 0 = the newest of which this node's instance is published
}

// CSR is a certificate request, signed by the instance it is for.
type CSR struct {
	DER      []byte // PKCS #10
	Subject  string // common name
	Version  uint64
	KID      string
	Node     lifecycle.NodeID
	Deadline time.Duration // reading of Config.Elapsed by which it must have been written to the caller
	Position state.Position
}

// MakeCSR makes the certificate request of this node's instance.
func (s *Service) MakeCSR(ctx context.Context, q CSRSpec) (*CSR, error) {
	v := s.Ledger.View()
	is, err := authority.FindIssuer(v, q.Issuer)
	if err != nil {
		return nil, err
	}
	if is.Kind == lifecycle.RootIssuer && is.Imported != nil {
		return nil, authority.Refuse(state.Invalid, hint.ExtendRoot, "%s is an imported root, which needs no request: re-sign its certificate and import that", is.Name)
	}
	if is.Kind != lifecycle.ExternalIssuer {
		return nil, authority.Refuse(state.Invalid, "chancery issuer show "+string(is.Name), "the CA certificates of %s are made here: it is of kind %s and needs no request", is.Name, is.Kind)
	}
	if q.Version == 0 {
		q.Version = s.newestVersion(v, is.Name)
	}
	var draft *pki.CSRDraft
	var done CSR
	st := signing.Structure{Verb: string(permission.IssuerRequest),
		Make: func(m signing.Authorization) (tbs []byte, err error) {
			is := m.View.Issuer(m.Key.ID)
			i := m.Instance
			order := pki.NewCAOrder(is, i, m.View.CACert(is.Name, i.Version, i.Node), s.newSerial(), s.now())
			done = CSR{Subject: order.Subject, Version: i.Version, KID: i.KID, Node: i.Node}
			draft, err = pki.DraftCSR(order, m.Key.Alg)
			if err != nil {
				return nil, refuseDraft(string(is.Name), err)
			}
			return draft.TBS, nil
		},
		Record: func(_ context.Context, sig []byte) (_ uint64, err error) {
			done.DER, err = draft.Assemble(sig)
			return 0, err
		}}
	sig, err := s.Signer.SignBeforeActive(ctx, signing.Request{Caller: q.Caller, ID: q.RequestID, Key: q.Issuer, ReceivedAt: q.ReceivedAt}, q.Version, permission.IssuerRequest, st)
	if err != nil {
		return nil, err
	}
	done.Deadline, done.Position = sig.Deadline, sig.Position
	return &done, nil
}

// newestVersion returns the newest version whose instance on this node can ask for a
// certificate. If there is none, it returns the newest version, for the error message.
func (s *Service) newestVersion(v *state.View, issuer lifecycle.KeyID) (version uint64) {
	for _, ver := range v.Versions(issuer) {
		version = max(version, ver.Number)
	}
	for n := version; n > 0; n-- {
		ver := v.Version(issuer, n)
		if i := v.Instance(issuer, n, s.Ledger.NodeID()); ver != nil && i != nil && i.MayIntroduce(ver) {
			return n
		}
	}
	return version
}
