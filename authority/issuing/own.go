package issuing

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"fmt"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// ownCertificate describes a certificate that the cluster issues to itself without a
// request: the CA certificate of an instance, the OCSP responder or TLS certificate of a node,
// or the certificate of a key that signs code or timestamps. The node whose instance has to
// sign it does so when it finds that it is missing.
type ownCertificate struct {
	parent   *lifecycle.CACert // whose instance signs
	profile  string
	hash     [sha256.Size]byte // of the profile
	instance string            // kid of the instance that it is for; then recording it is enough, and bind is nil
	draft    func(ca *pki.CA, serial lifecycle.Serial) (*pki.Draft, error)
	bind     func(ctx context.Context, der []byte, serial lifecycle.Serial, subject string) (state.Outcome, error)
}

// actor returns the name under which this node appears in records of its own actions.
func (s *Service) actor(v *state.View) string {
	if n := v.Node(s.Ledger.NodeID()); n != nil {
		return "node:" + n.Name
	}
	return "node:" + s.Ledger.NodeID().Short()
}

// issueOwn signs one of the cluster's own certificates with this node's instance.
func (s *Service) issueOwn(ctx context.Context, v *state.View, w ownCertificate) error {
	prepare := s.prepareCA
	if w.profile == lifecycle.ProfileOCSP {
		prepare = s.prepareResponderCA
	}
	ca, err := prepare(v, w.parent)
	if err != nil {
		return err
	}
	j := &issuance{Order: Order{Caller: authority.Caller{Principal: s.actor(v)}, Issuer: string(w.parent.Issuer), Profile: w.profile, ReceivedAt: s.Elapsed()},
		verb: "cert." + w.profile, ca: w.parent}
	st := signing.Structure{Verb: j.verb, RevocationData: w.profile == lifecycle.ProfileOCSP,
		Make: func(m signing.Authorization) ([]byte, error) {
			if j.draft, err = w.draft(ca, s.newSerial().Tagged(j.Caller.Principal, w.profile)); err != nil {
				return nil, refuseDraft(j.Issuer, err)
			}
			d, hash := j.draft, w.hash
			if w.instance == "" {
				hash = sha256.Sum256([]byte(w.profile))
			}
			j.item = command.IssueItem{Serial: d.Serial, Issuer: m.Key.ID, Version: m.Version.Number, KID: m.Instance.KID, Profile: w.profile,
				ProfileHash: hash[:], TBSHash: d.TBSHash[:], SPKIHash: d.SPKIHash[:], Subject: d.Subject, DNS: d.Names.DNS, NotBefore: d.NotBefore, NotAfter: d.NotAfter,
				DeadlineAt: s.now().Add(intentLife), Requester: j.Caller.Principal, Instance: w.instance}
			j.item.LimitsIndex = v.LimitsIndex(w.parent.KID) // ca has the limits of v, and not of m.View
			return d.TBS, nil
		}}
	req := signing.Request{Caller: j.Caller, Key: j.Issuer, ReceivedAt: j.ReceivedAt}
	if _, err := s.sign(ctx, j, st, func(st signing.Structure) (signing.Signature, error) {
		return s.Signer.SignAsNode(ctx, req, w.parent.Version, st)
	}); err != nil || w.bind == nil {
		return err
	}
	return accepted(w.bind(ctx, j.der, j.draft.Serial, j.draft.Subject))
}

func accepted(out state.Outcome, err error) error {
	if err != nil {
		return err
	}
	return out.Err()
}

// issueRoot makes the self-signed CA certificate of an instance of a root.
func (s *Service) issueRoot(ctx context.Context, v *state.View, is *lifecycle.Issuer, i *lifecycle.Instance) error {
	k := v.Key(is.Name)
	var draft *pki.Draft
	st := signing.Structure{Verb: "cert.root",
		Make: func(m signing.Authorization) (tbs []byte, err error) {
			draft, err = pki.DraftRoot(pki.NewCAOrder(is, i, v.CACert(is.Name, i.Version, i.Node), s.newSerial(), s.now()), k.Alg)
			if err != nil {
				return nil, refuseDraft(string(is.Name), err)
			}
			return draft.TBS, nil
		},
		Record: func(ctx context.Context, sig []byte) (uint64, error) {
			der, err := draft.Assemble(sig)
			if err != nil {
				return 0, err
			}
			out, err := s.Propose(ctx, &command.BindCACert{Issuer: is.Name, Version: i.Version, Node: i.Node, DER: der, Subject: draft.Subject})
			return out.Index, accepted(out, err)
		}}
	_, err := s.Signer.SignBeforeActive(ctx, signing.Request{Caller: authority.Caller{Principal: s.actor(v)}, Key: string(is.Name), ReceivedAt: s.Elapsed()}, i.Version, "", st)
	return err
}

// issueCA makes the CA certificate of an instance, signed by an instance of its parent.
func (s *Service) issueCA(ctx context.Context, v *state.View, is *lifecycle.Issuer, i *lifecycle.Instance, parent *lifecycle.CACert) error {
	have := v.CACert(is.Name, i.Version, i.Node)
	return s.issueOwn(ctx, v, ownCertificate{parent: parent, profile: lifecycle.ProfileCA,
		draft: func(ca *pki.CA, serial lifecycle.Serial) (*pki.Draft, error) {
			return ca.DraftCA(pki.NewCAOrder(is, i, have, serial, s.now()))
		},
		bind: func(ctx context.Context, der []byte, _ lifecycle.Serial, subject string) (state.Outcome, error) {
			if have != nil && is.IsImported(i.Version) { // its subject may have no common name
				subject = have.Subject
			}
			return s.Propose(ctx, &command.BindCACert{Issuer: is.Name, Version: i.Version, Node: i.Node, DER: der, Subject: subject})
		}})
}

// issueResponder makes the certificate with which a node answers OCSP requests about the
// certificates of a CA instance. If the instance had another name before, former is its CA
// certificate of that name, and the responder certificate is issued under it.
func (s *Service) issueResponder(ctx context.Context, v *state.View, n *lifecycle.Node, parent *lifecycle.CACert, former []byte) error {
	key, err := x509.ParsePKIXPublicKey(n.ResponderKey)
	if err != nil {
		return fmt.Errorf("read the responder key of %s: %w", n.Name, err)
	}
	kind, err := pki.KeyType(key)
	if err != nil {
		return fmt.Errorf("the responder key of %s: %w", n.Name, err)
	}
	return s.issueOwn(ctx, v, ownCertificate{parent: parent, profile: lifecycle.ProfileOCSP,
		draft: func(ca *pki.CA, serial lifecycle.Serial) (*pki.Draft, error) {
			if former != nil {
				if ca, err = withCertificate(ca, former, v.Key(parent.Issuer).Alg); err != nil {
					return nil, err
				}
			}
			return ca.Draft(pki.Order{Request: &pki.Request{Key: key, KeyType: kind, SPKI: n.ResponderKey, CommonName: "OCSP " + n.Name + " " + lifecycle.ShortKID(parent.KID)},
				Requester: pki.Requester{Roles: []lifecycle.Role{lifecycle.Admin}}, Profile: pki.Builtin(lifecycle.ProfileOCSP), Serial: serial, Now: s.now()})
		},
		bind: func(ctx context.Context, _ []byte, serial lifecycle.Serial, _ string) (state.Outcome, error) {
			return s.Propose(ctx, &command.BindResponder{Node: n.ID, Serial: serial})
		}})
}

// withCertificate returns a CA that signs with the same key under another CA certificate.
func withCertificate(ca *pki.CA, der []byte, alg lifecycle.Algorithm) (*pki.CA, error) {
	cert, err := userinput.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("read a former CA certificate: %w", err)
	}
	return pki.NewCA(cert, alg, ca.Links)
}
