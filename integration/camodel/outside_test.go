package camodel

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// An outsideCA is an offline root or a subordinate CA with its key in a file. It signs nothing more
// after its import.
type outsideCA struct {
	private *ecdsa.PrivateKey
	serial  int64                // of its last certificate; other outside CAs use the same numbers
	crl     *x509.RevocationList // the last one that the cluster accepted
	ownCRL  *x509.RevocationList // an empty one that verifiers get from its owner; nil if the cluster serves all
}

// publishesCRL reports whether the cluster has never seen a CRL of the CA, as after "Use an external root".
func (ca *outsideCA) publishesCRL() bool { return ca.ownCRL != nil && ca.crl == nil }

var constraints = lifecycle.NameConstraints{PermittedDNS: []string{"example.test"}}

func (w *world) setProfile(name string, validity lifecycle.Milliseconds, terms lifecycle.ProfileTerms) {
	terms.DefaultValidity, terms.MaxValidity = validity, validity
	must(w.leader().service.SetProfile(w.t.Context(), authority.Request{Caller: authority.Caller{Principal: ledgertest.Admin}}, name, terms))
}

func (w *world) setProfiles() {
	for _, name := range slices.Sorted(maps.Keys(leafPurposes)) {
		terms := lifecycle.ProfileTerms{Usage: []string{"digitalSignature"}, ExtendedUsage: leafPurposes[name], Names: []lifecycle.NameRule{
			{Requester: "role:admin", DNS: []string{"**.test"}, IPs: []string{"0.0.0.0/0"}, Emails: []string{"ann@example.test", "ann@*.example.test"}}}}
		w.setProfile("leaf-"+name, 300*lifecycle.Day, terms)
		terms.Store = new(name == "code") // the product requires a record of those
		w.setProfile("unstored-"+name, lifecycle.Day, terms)
	}
}

func requestFor(key *ecdsa.PrivateKey, name string) string {
	der := must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: name}}, key))
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}))
}

func (w *world) newOutsideKey(prefix string) *caKey {
	name := w.newName(prefix)
	private := w.generate(name)
	return &caKey{name: name, kid: must(publish.Thumbprint(spkiOf(private))), outside: &outsideCA{private: private}}
}

// outsideCAs returns the CAs outside the cluster that may sign a CA with this path length.
func (w *world) outsideCAs(pathLen int) []*caKey {
	return filter(w.keys, func(k *caKey) bool { return k.issuer == nil && k.current.MaxPathLen > pathLen })
}

// signOutside completes a CA certificate and signs it. A key without a certificate signs its own.
func (w *world) signOutside(by *caKey, template *x509.Certificate, key any, validity time.Duration) *x509.Certificate {
	by.outside.serial++
	template.SerialNumber = big.NewInt(by.outside.serial)
	template.NotBefore = cmp.Or(template.NotBefore, w.clock.Now())
	template.NotAfter = w.clock.Now().Add(validity)
	template.IsCA, template.BasicConstraintsValid, template.MaxPathLenZero = true, true, template.MaxPathLen == 0
	template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature
	parent := template
	if by.current != nil {
		parent = by.current.Certificate
	}
	return w.certs.fromDER(must(x509.CreateCertificate(rand.Reader, template, parent, key, by.outside.private)))
}

// addOutsideCA records the first certificate of a key, and the chain that its owner got with it.
func (w *world) addOutsideCA(k *caKey, cert *x509.Certificate) {
	w.keys = append(w.keys, k)
	k.current = w.addCACert(k, cert)
	w.findSigners()
}

func (w *world) createOfflineRoot() bool {
	k := w.newOutsideKey("offline")
	template := templateOf(w.drawLimits("root", vary(w, "path length", 3, 2, 4)))
	template.Subject.CommonName = k.name
	days := vary(w, "lifetime", 900, 2000)
	if w.oneIn(3, "old root") { // it is about to expire, now or after a wait
		template.NotBefore = w.clock.Now().Add(-3650 * day)
		days = pick(w, "days", 10, 60, 235)
	}
	w.did(nil, "create the offline root %s, valid for %d more days", k, days)
	w.addOutsideCA(k, w.signOutside(k, template, k.outside.private.Public(), time.Duration(days)*day))
	if days < 900 && w.oneIn(2, "own CRL") {
		w.note("    %s publishes its CRL itself", k)
		list := &x509.RevocationList{Number: big.NewInt(0), ThisUpdate: w.clock.Now(), NextUpdate: k.current.NotAfter}
		k.outside.ownCRL = w.lists.fromDER(must(x509.CreateRevocationList(rand.Reader, list, k.current.Certificate, k.outside.private)))
	}
	return true
}

// certifyOutsideCA has an issuer, or another outside CA, sign a subordinate CA.
func (w *world) certifyOutsideCA() bool {
	by := pick(w, "parent", filter(w.keys, func(k *caKey) bool {
		if k.current == nil || k.current.MaxPathLen < 2 {
			return false
		}
		return k.issuer == nil || (k.inState(lifecycle.Active) && slices.ContainsFunc(w.nodes, k.heldBy))
	})...)
	k, terms := w.newOutsideKey("sub"), w.drawLimits("subordinate", min(by.current.MaxPathLen-1, vary(w, "path length", 2, 1)))
	if by.issuer == nil {
		w.did(nil, "%s signs the outside CA %s", by, k)
		template := templateOf(terms)
		template.Subject.CommonName = k.name
		w.addOutsideCA(k, w.signOutside(by, template, k.outside.private.Public(), vary[time.Duration](w, "lifetime", 500, 260, 1000)*day))
		return true
	}
	if !w.varied {
		terms.Names = constraints
	}
	w.setProfile(k.name, vary[lifecycle.Milliseconds](w, "lifetime", 300, 600)*lifecycle.Day, lifecycle.ProfileTerms{CommonName: "request", ExtendedUsage: terms.ExtendedUsage,
		Names: []lifecycle.NameRule{{Requester: "role:admin"}}, CA: &lifecycle.SubordinateCA{PathLen: terms.PathLen, Names: terms.Names}})
	in := wire.IssueCertificate{Profile: k.name, CSR: requestFor(k.outside.private, k.name)}
	issued, err := call[wire.IssuedCertificate](w.nodes[slices.IndexFunc(w.nodes, by.heldBy)], wire.Path(wire.PathIssueCertificate, by.issuer.Name), in)
	if !w.did(err, "cert sign --issuer %s, for the outside CA %s with %s", by.issuer, k, describeLimits(terms)) {
		return false
	}
	cert := w.certs.fromPEM(issued.PEM)[0]
	w.checkOutsideCAConfined(cert, by)
	w.addOutsideCA(k, cert)
	return true
}

func (w *world) createExternal() bool {
	parent := pick(w, "parent", w.outsideCAs(0)...)
	terms := w.drawLimits("external", min(parent.current.MaxPathLen-1, vary(w, "path length", 1, 0, 2)))
	in := wire.CreateIssuer{Name: w.newName("ext"), Kind: lifecycle.ExternalIssuer, Terms: requestOf(terms)}
	if !w.create(in, "--external "+describeLimits(terms)) {
		return false
	}
	for _, k := range w.keysOf(w.issuers[len(w.issuers)-1], 0) {
		w.certifyExternal(k, parent)
	}
	return true
}

// certifyExternal has an outside CA sign the request of a key, and imports the chain and its CRLs.
func (w *world) certifyExternal(k, by *caKey) bool {
	holder := slices.IndexFunc(w.nodes, k.heldBy)
	if holder < 0 {
		return false
	}
	response, err := call[wire.CACertRequest](w.nodes[holder], wire.Path(wire.PathIssuerRequest, k.issuer.Name), wire.RequestCACert{Version: k.version})
	if err != nil {
		return w.did(err, "issuer csr for %s", k)
	}
	csr := newParsed(x509.ParseCertificateRequest).fromPEM(response.PEM)[0]
	template := new(x509.Certificate)
	if w.oneIn(2, "parent's limits") { // they apply where the request has none
		template = templateOf(w.drawLimits("parent", 0))
	}
	template.RawSubject, template.ExtraExtensions = csr.RawSubject, csr.Extensions
	cert := w.signOutside(by, template, csr.PublicKey, vary[time.Duration](w, "certified for", 250, 400)*day)
	in := wire.ImportCACert{Certificate: encodePEM(cert) + encodePEM(by.currentChain().parsed()...)}
	if !w.did(w.change(wire.PathImportCACert, k.issuer.Name, in), "issuer import for %s, with the chain %v", k, by.currentChain()) {
		return false
	}
	k.current = w.addCACert(k, cert)
	w.findSigners()
	w.importCRLsAbove(k)
	return true
}

func (w *world) certifyNewKeys(is *issuer) {
	parents := w.outsideCAs(is.Terms.PathLen)
	if is.Kind != lifecycle.ExternalIssuer || len(parents) == 0 {
		return
	}
	for _, k := range w.keysOf(is, 0) {
		if k.current == nil && !k.ended {
			w.certifyExternal(k, pick(w, "parent", parents...))
		}
	}
	w.catchUp()
}

// recertify replaces the certificate of an external issuer, possibly with one of another parent.
func (w *world) recertify() bool {
	k := pick(w, "key", filter(w.keys, func(k *caKey) bool { return k.issuer != nil && k.issuer.Kind == lifecycle.ExternalIssuer })...)
	parent := pick(w, "parent", w.outsideCAs(k.issuer.Terms.PathLen)...)
	return w.certifyExternal(k, parent)
}

// importCA brings an outside CA into the cluster with its key and its last CRL.
func (w *world) importCA() bool {
	k := pick(w, "ca", w.outsideCAs(-1)...)
	in := wire.CreateIssuer{Name: k.name, NoCRL: true, Sharing: &wire.Sharing{NoEscrow: true, PublicKey: spkiOf(k.outside.private)}}
	for _, c := range k.currentChain() {
		in.Sharing.Chain = append(in.Sharing.Chain, c.Raw)
	}
	if w.oneIn(3, "adopt") {
		in.Sharing.Object = "pkcs11:object=" + k.name
		in.Sharing.NoEscrow = false
	}
	var entries []wire.CRLEntry
	if list := k.outside.crl; list != nil {
		for _, e := range list.RevokedCertificateEntries {
			entries = append(entries, wire.CRLEntry{Serial: lifecycle.NewRawSerial(e.SerialNumber.Bytes()), RevokedAt: wire.AsTime(e.RevocationTime),
				Reason: lifecycle.Reasons[slices.IndexFunc(lifecycle.Reasons, func(r lifecycle.Reason) bool { return r.Code() == e.ReasonCode })]})
		}
		sum := sha256.Sum256(list.Raw)
		in.NoCRL = false
		in.CRL = &wire.ImportedCRL{SHA256: sum[:], Number: list.Number.Uint64(), ThisUpdate: wire.AsTime(list.ThisUpdate), Entries: uint64(len(entries))}
	}
	if !w.create(in, fmt.Sprint("--file ", k.currentChain())) {
		return false
	}
	if len(entries) > 0 {
		w.did(w.change(wire.PathImportCRL, k.name, wire.ImportCRL{CRL: *in.CRL, Entries: entries}), "issuer import-crl %s", k)
	}
	w.catchUp()
	w.importCRLsAbove(k)
	switch {
	case k.outside.crl != nil:
		w.done["import-parent-later"] = true
	case k.current.signer.outside == nil:
		w.done["import-own-subordinate"] = true
	}
	if k.current.isRoot() {
		w.done["import-root"] = true
	}
	return true
}

func (w *world) importCRLsAbove(k *caKey) {
	for _, c := range k.currentChain() {
		if c.key.issuer == nil && !c.key.outside.publishesCRL() {
			w.importCRL(c.key)
		}
	}
}

// importCRL has an outside CA sign a CRL, and imports it for the first issuer that accepts it.
func (w *world) importCRL(k *caKey) bool {
	w.pass(time.Second)
	now := w.clock.Now()
	template := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: now, NextUpdate: now.Add(220 * day)}
	if k.outside.crl != nil {
		template.Number.Add(template.Number, k.outside.crl.Number)
	}
	listed := filter(w.caCerts, func(c *certificate) bool { return c.signer == k && c.revoked != "" })
	for _, c := range listed {
		template.RevokedCertificateEntries = append(template.RevokedCertificateEntries,
			x509.RevocationListEntry{SerialNumber: c.SerialNumber, RevocationTime: now, ReasonCode: c.revoked.Code()})
	}
	der := must(x509.CreateRevocationList(rand.Reader, template, k.current.Certificate, k.outside.private))
	for _, is := range w.issuers {
		if w.change(wire.PathImportParentCRL, is.Name, wire.ImportParentCRL{CRL: der}) == nil {
			k.outside.crl = w.lists.fromDER(der)
			return w.did(nil, "issuer import-crl %s --parent: %s lists %v", is, k, listed)
		}
	}
	return w.did(errors.New("no issuer accepts it"), "issuer import-crl --parent: %s lists %v", k, listed)
}

// revokeOutside has an outside CA revoke a certificate that the cluster has seen.
func (w *world) revokeOutside() bool {
	c := pick(w, "certificate", filter(w.revocable(false), func(c *certificate) bool { return c.key.issuer != nil || c.key.outside.crl != nil })...)
	return w.relist(c, pick(w, "reason", lifecycle.Superseded, lifecycle.CertificateHold, lifecycle.CACompromise))
}

// relist changes the entry of a certificate on an outside CA's CRL. An empty reason removes it.
func (w *world) relist(c *certificate, reason lifecycle.Reason) bool {
	before := c.revoked
	c.revoked = reason
	w.did(nil, "%s sets the status of %s to %s", c.signer, c, cmp.Or(reason, "good"))
	if !w.importCRL(c.signer) {
		c.revoked = before
		return false
	}
	c.markRevoked(reason)
	return true
}

// ceremony has the outside CAs do what the cluster requests, and sign new CRLs.
func (w *world) ceremony() bool {
	if len(w.outsideCAs(0)) == 0 {
		return false
	}
	w.did(nil, "ceremony")
	for _, ca := range must(call[wire.Ceremony](w.leader(), wire.PathCeremony, nil)).CAs {
		switch k := w.keyByKID(ca.KID); {
		case ca.Revocation != nil:
			for _, c := range w.revocable(false) {
				if c.key == k {
					w.relist(c, ca.Revocation.Reason)
				}
			}
		case ca.NeedsCertificate && k.current == nil:
			w.certifyNewKeys(k.issuer)
		case ca.NeedsCertificate && k.current.signer.issuer == nil:
			w.certifyExternal(k, k.current.signer)
		}
	}
	for _, k := range w.outsideCAs(0) {
		if k.outside.crl != nil {
			w.importCRL(k)
		}
	}
	return true
}
