package authority

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// A reportedCertificate is a certificate that a request revokes as compromised.
type reportedCertificate struct {
	id        lifecycle.UntrackedID
	row       *lifecycle.Certificate // nil if it is untracked
	presented PresentedCertificate   // set if it is untracked

	reason  lifecycle.Reason
	since   lifecycle.Instant
	comment string
}

// reportedRows returns the compromises among items. rows has the row of each item, or nil.
func reportedRows(items []command.RevokeItem, rows []*lifecycle.Certificate) (reported []reportedCertificate) {
	for n, it := range items {
		if row := rows[n]; row != nil && it.Reason.IsCompromise() {
			reported = append(reported, reportedCertificate{id: idOf(row), row: row, reason: it.Reason, since: it.InvalidityAt, comment: it.Comment})
		}
	}
	return reported
}

// reported returns the certificates of a resolved selection, if spec is a compromise.
func (spec CertRevocationSpec) reported(rows []*lifecycle.Certificate, untracked []PresentedCertificate) []reportedCertificate {
	if !spec.Reason.IsCompromise() {
		return nil
	}
	reported := reportedRows(spec.items(rows), rows)
	for _, p := range untracked {
		reported = append(reported, reportedCertificate{id: p.ID, presented: p, reason: spec.Reason, since: spec.InvalidityAt, comment: spec.Comment})
	}
	return reported
}

// keyPair returns the unrevoked key pair of the cluster that has the certificate's public key, or nil.
// own reports whether it is that key pair's own CA, code or timestamp certificate. It returns nil if the
// reason concerns only the certificate's issuer.
func (c reportedCertificate) keyPair(v *state.View) (pair *lifecycle.Instance, own bool, err error) {
	isCA := c.presented.isCA() || (c.row != nil && isCACertificate(c.row))
	if !state.ReportsKey(c.reason, isCA) {
		return nil, false, nil
	}
	if c.row != nil && c.row.Instance != "" {
		return v.UnrevokedKeyPair(c.row.Instance), true, nil
	}
	if c.presented.SSH != nil {
		return v.UnrevokedKeyPair(sshKID(c.presented.SSH.Key)), false, nil
	}
	encoded, err := c.encoded(v)
	if err != nil {
		return nil, false, err
	}
	pair = v.UnrevokedKeyPair(certifiedKID(encoded))
	if pair == nil {
		return nil, false, nil
	}
	if ca := v.CACertByKID(pair.KID); ca != nil {
		links, err := v.CALinks(ca)
		return pair, slices.ContainsFunc(links, c.isOwnCACertificate), err
	}
	if pair.Certificate == nil {
		return pair, false, nil
	}
	imported := bytes.Equal(pair.Certificate.DER, encoded)
	sameIssuer := c.presented.Issuer == v.Key(pair.Key).Issuer // another team can import a CA with an equivalent subject
	return pair, imported || (sameIssuer && isEarlierCertificate(c.presented.Cert, pair.Certificate)), nil
}

// isOwnCACertificate reports whether c is the certificate of a link that the key has used, or a CA
// certificate from the same parent whose record was lost.
func (c reportedCertificate) isOwnCACertificate(l state.CALink) bool {
	if l.Kind == state.LinkUnused {
		return false
	}
	lostRecord := c.presented.isCA() && !l.SelfSigned() && l.Own().ID.KID == c.id.KID
	return l.Own().ID == c.id || lostRecord
}

// encoded returns the X.509 or SSH certificate, or nil if it was only announced.
func (c reportedCertificate) encoded(v *state.View) ([]byte, error) {
	if c.row != nil {
		return v.CertificateDER(c.row.Serial)
	}
	return c.presented.Cert.Raw, nil
}

// certifiedKID returns the thumbprint of the public key in an X.509 or SSH certificate. It returns ""
// for a kind of key that the cluster cannot have.
func certifiedKID(encoded []byte) string {
	if facts, err := lifecycle.ReadSSHCertificate(encoded); err == nil {
		key, _ := ssh.ParsePublicKey(facts.Key) // nil after an error
		return sshKID(key)
	}
	facts, _ := lifecycle.ReadCertificate(encoded) // empty after an error
	kid, _ := publish.Thumbprint(facts.SPKI)       // likewise
	return kid
}

// sshKID is certifiedKID for an SSH key, which may be nil.
func sshKID(key ssh.PublicKey) string {
	public, ok := key.(ssh.CryptoPublicKey)
	if !ok {
		return ""
	}
	spki, _ := x509.MarshalPKIXPublicKey(public.CryptoPublicKey()) // nil after an error
	kid, _ := publish.Thumbprint(spki)                             // likewise
	return kid
}

// isEarlierCertificate recognizes a key pair's certificate whose record was archived or lost: it has the
// issuer, subject and purposes of the current one. untracked may be nil.
func isEarlierCertificate(untracked *x509.Certificate, current *lifecycle.InstanceCertificate) bool {
	if untracked == nil || current.Imported() {
		return false
	}
	cert, err := userinput.ParseCertificate(current.DER)
	return err == nil && bytes.Equal(cert.RawIssuer, untracked.RawIssuer) && bytes.Equal(cert.RawSubject, untracked.RawSubject) &&
		slices.Equal(cert.ExtKeyUsage, untracked.ExtKeyUsage)
}

// revocation returns what key revoke would propose for the certificate's key pair.
func (c reportedCertificate) revocation(v *state.View, pair *lifecycle.Instance) command.Revoke {
	revoke := v.KeyPairRevocation(pair, state.OwnReport{Serial: c.id.Serial, Revocation: &lifecycle.CertRevocation{Reason: c.reason, InvalidityAt: c.since}})
	revoke.Comment = cmp.Or(c.comment, revoke.Comment)
	return revoke
}

func revokesKeyPair(revocations []command.Revoke, key lifecycle.KeyID, version uint64, node lifecycle.NodeID) bool {
	return slices.ContainsFunc(revocations, func(r command.Revoke) bool {
		return r.Key == key && r.Versions[0] == version && (r.Node == "" || r.Node == node)
	})
}

// A keyRevoker decides which of the cluster's key pairs are revoked with a request's certificates. A
// match of public keys is never enough, because anyone with ssh sign can get a root's key certified.
type keyRevoker struct {
	req Request
}

func (k keyRevoker) mayRevoke(v *state.View, revoke command.Revoke) bool {
	caller := v.Principal(k.req.Caller.Principal)
	return access.Decide(caller, permission.KeyRevoke, revoke.Key).Allowed && authorizeReferences(v, caller, &revoke) == nil
}

// explainDenial adds the key revoke command to a denial, if the caller may revoke a key pair whose own
// certificate was reported. It returns other errors unchanged.
func (k keyRevoker) explainDenial(v *state.View, err error, reported []reportedCertificate) error {
	denied, ok := errors.AsType[*Denied](err)
	if !ok {
		return err
	}
	for _, c := range reported {
		pair, own, _ := c.keyPair(v) // the denial stands without the hint
		if pair != nil && own && k.mayRevoke(v, c.revocation(v, pair)) {
			return &Denied{Why: fmt.Sprintf("%s; or revoke the certificate's key yourself: %s", denied.Why, health.RevokeCompromisedHint(v, pair))}
		}
	}
	return err
}

// plan returns the revocations of key pairs that go with the certificates. Apply derives most of them itself,
// but not if the request changes no certificate, or if only the presented file shows whose it is. A read
// error must not prevent the revocation of a certificate, so only warnings reports it.
func (k keyRevoker) plan(v *state.View, reported []reportedCertificate) (revocations []command.Revoke) {
	for _, c := range reported {
		pair, own, _ := c.keyPair(v)
		if pair != nil && own && !revokesKeyPair(revocations, pair.Key, pair.Version, pair.Node) {
			revocations = append(revocations, c.revocation(v, pair))
		}
	}
	return revocations
}

// warnings lists the key pairs that have the public key of a compromised certificate and stay
// unrevoked. v is the state after the request, or the unchanged state of a dry run.
func (k keyRevoker) warnings(v *state.View, r Result, reported []reportedCertificate) (warnings []string) {
	var planned []command.Revoke
	if c, ok := r.Change.(*command.RevokeCertificates); ok {
		planned = c.Keys
	}
	for _, revoke := range planned {
		warnings = append(warnings, unknownCertificateWarnings(v, state.Outcome{Key: revoke.Key, Versions: revoke.Versions})...)
	}
	for _, c := range reported {
		switch pair, own, err := c.keyPair(v); {
		case err != nil:
			return append(warnings, unknownKeysWarning(err))
		case pair == nil:
		case r.DryRun && revokesKeyPair(planned, pair.Key, pair.Version, pair.Node):
		default:
			warnings = append(warnings, k.unrevokedWarning(v, c, pair, own))
		}
	}
	return slices.Compact(warnings)
}

func (k keyRevoker) unrevokedWarning(v *state.View, c reportedCertificate, pair *lifecycle.Instance, own bool) string {
	if !access.Decide(v.Principal(k.req.Caller.Principal), permission.KeyRead, pair.Key).Allowed {
		return fmt.Sprintf("certificate %s has the public key of a key that you may not read, and this does not revoke that key: "+
			"tell an admin, for whom chancery status prints the chancery key revoke command", c.id.Serial)
	}
	name, revoke := health.KeyPairName(v, pair), health.RevokeCompromisedHint(v, pair)
	if !own {
		return fmt.Sprintf("certificate %s has the public key of %s, but is not its own certificate, so this does not revoke that key; if its private key has leaked, run %s",
			c.id.Serial, name, revoke)
	}
	return fmt.Sprintf("certificate %s belongs to %s, which is not revoked yet: %s", c.id.Serial, name, revoke)
}

func unknownKeysWarning(err error) string {
	return fmt.Sprintf("cannot tell whether the compromise concerns a key of the cluster (%v): check chancery status", err)
}
