package state

import (
	"bytes"
	"crypto/sha256"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A timestamp key names an issuer, and a code or artifact key may do so. Each of its
// instances then gets a certificate automatically. The certificate is in the instance's row,
// so that the release check sees its revocation.

// checkKeyIssuer checks the issuer that a new key names.
func (x *tx) checkKeyIssuer(c *command.CreateKey) Outcome {
	switch format := x.Cluster().Format; {
	case c.Issuer == "":
		return Outcome{}
	case format < command.Format4:
		return refuse(FormatTooLow, string(c.Name), "a key with an issuer needs format %d, the cluster is at %d: it rises by itself a day after the last node was upgraded", command.Format4, format)
	case x.Issuer(c.Issuer) == nil:
		return refuse(IssuerNotFound, string(c.Issuer), "no such issuer")
	}
	return Outcome{}
}

// addCertified adds a key to the list of those that get certificates from its issuer.
func (x *tx) addCertified(k *lifecycle.Key) {
	if k.Issuer == "" {
		return
	}
	is := *x.Issuer(k.Issuer)
	is.Certifies = append(is.Certifies[:len(is.Certifies):len(is.Certifies)], k.ID)
	put(x, TableIssuers, string(is.Name), &is)
}

// ownCertificate reports whether the cluster makes a certificate for itself.
func ownCertificate(profile, instance string) bool {
	return profile == lifecycle.ProfileCA || profile == lifecycle.ProfileOCSP || instance != ""
}

// checkForInstance refuses a certificate that is not for an instance whose key names the
// issuer. Otherwise a stolen node could announce any certificate as the cluster's own.
func (x *tx) checkForInstance(name string, c *lifecycle.Certificate) Outcome {
	if c.Instance == "" {
		return Outcome{}
	}
	holder := x.holder(c.Instance)
	if holder == nil {
		return refuse(InstanceNotFound, name, "no instance has the kid %s", c.Instance)
	}
	k, v, i := x.Key(holder.Key), x.Version(holder.Key, holder.Version), x.representative(holder)
	spki := sha256.Sum256(i.SPKI)
	switch {
	case !strings.HasPrefix(c.Requester, nodeActor):
		return refuse(Denied, name, "only a node certifies the cluster's instances")
	case k.Issuer != c.Issuer || c.Profile != k.Purpose.CertificateProfile():
		return refuse(Denied, name, "%s gets no certificate of the profile %s from %s", k.ID, c.Profile, c.Issuer)
	case !bytes.Equal(spki[:], c.SPKIHash):
		return refuse(Invalid, name, "the certificate is for another public key than the instance's")
	case len(c.DNS)+len(c.IPs)+len(c.URIs)+len(c.Emails)+len(c.Logins)+len(c.Hosts) > 0:
		return refuse(Invalid, name, "a certificate of an instance has only a common name")
	case i.Condition != lifecycle.Ready || !v.InTrustSet():
		return refuse(IllegalTransition, name, "the version is %s and the instance %s: it gets no certificate", v.State, i.Condition)
	case i.Certificate != nil && i.Certificate.Revocation != nil && x.requiresSignatures():
		return refuse(CertificateRevoked, name, "the instance's certificate was revoked, so it gets no other: chancery key rotate %s", k.ID)
	}
	return Outcome{}
}

// certifyInstance gives an instance the certificate that was just recorded.
func (x *tx) certifyInstance(c *lifecycle.Certificate, der []byte) {
	if c.Instance == "" {
		return
	}
	for _, old := range x.InstancesByKID(c.Instance) {
		i := *old
		i.Certificate = &lifecycle.InstanceCertificate{Serial: c.Serial, IssuerKID: c.IssuerKID, DER: der, NotBefore: c.NotBefore, NotAfter: c.NotAfter}
		x.putInstance(i)
	}
}

// importedCertificate returns the certificate that came with a shared signing key, or nil.
func (x *tx) importedCertificate(v *lifecycle.Version) *lifecycle.InstanceCertificate {
	if len(v.Shared.Chain) == 0 || x.Issuer(v.Key) != nil {
		return nil
	}
	facts, _ := lifecycle.ReadCertificate(v.Shared.Chain[0]) // the command's Check has parsed it
	return &lifecycle.InstanceCertificate{DER: v.Shared.Chain[0], NotBefore: facts.NotBefore, NotAfter: facts.NotAfter}
}

// followInstance copies a changed revocation into the row of the instance.
func (x *tx) followInstance(c *lifecycle.Certificate) {
	for _, old := range x.InstancesByKID(c.Instance) {
		if old.Certificate == nil || old.Certificate.Serial != c.Serial {
			continue
		}
		if k := x.Key(old.Key); k.Purpose == lifecycle.ForTimestamp && old.Certificate.Revocation == nil && c.Revocation != nil {
			x.silenced = k.ID
		}
		i, cert := *old, *old.Certificate
		cert.Revocation = c.Revocation
		i.Certificate = &cert
		x.putInstance(i)
	}
}

// fenceSilenced opens a fence if a revoked certificate was that of an instance which makes
// timestamps: the instance has lost its right to sign.
func (x *tx) fenceSilenced() {
	if x.silenced != "" {
		x.openFence(EventCertRevoked, x.silenced, nil, "")
		x.silenced = ""
	}
}

// revokeInstanceCertificates puts the certificates of an instance that was revoked on their
// CRLs, so that tools which know nothing of Chancery learn of it.
func (x *tx) revokeInstanceCertificates(i *lifecycle.Instance, rev *lifecycle.Revocation) {
	if i.Certificate == nil {
		return
	}
	spki := sha256.Sum256(i.SPKI)
	_, serials := keyRows(x.cold, spki[:], maxKeyCerts)
	var done []*lifecycle.Certificate
	for _, s := range serials {
		it := &command.RevokeItem{Serial: s, Reason: rev.Reason, InvalidityAt: rev.CompromisedSince, Comment: "its key was revoked"}
		if c, o := x.findRevocable(it); o.OK() && c.Instance == i.KID {
			x.putRevocation(c, x.certRevocation(it))
			done = append(done, c)
		}
	}
	x.putTallies()
	x.recordCertificates(EventCertRevoked, "", done)
}
