package issuing

import (
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A keptLifetime is the lifetime that a renewal without a TTL carries over.
type keptLifetime struct {
	ttl      lifecycle.Milliseconds // 0 = not a renewal
	cutShort bool                   // ttl ended with the CA certificate, and the requested one is unknown
}

// apply returns the profile with the kept lifetime as its default. Unlike a requested TTL, a default
// is shortened to the expiry of the CA certificate instead of being refused.
func (k keptLifetime) apply(p *pki.Profile) *pki.Profile {
	if k.ttl <= 0 || k.cutShort && k.ttl < p.Terms.DefaultValidity {
		return p
	}
	kept := *p
	kept.Terms.DefaultValidity = min(max(k.ttl, lifecycle.Minute), p.Terms.MaxValidity)
	return &kept
}

// maxPredecessors bounds the search of storedLifetime. Renewals towards a CA's expiry get shorter
// geometrically, so there are far fewer of them.
const maxPredecessors = 64

// storedLifetime returns the lifetime of a certificate. If its CA's expiry cut it short, the
// certificate that it replaced tells what was requested.
func storedLifetime(v *state.View, c *lifecycle.Certificate) (k keptLifetime, err error) {
	for range maxPredecessors {
		ttl := lifetimeFrom(c.Serial, c.NotAfter)
		k.ttl = max(k.ttl, ttl)
		if k.cutShort, err = expiresWithCA(v, c.IssuerKID, c.Serial, c.NotAfter); err != nil || !k.cutShort {
			return keptLifetime{ttl: ttl}, err
		}
		if c.Replaces == nil {
			break
		}
		if c, err = v.Certificate(*c.Replaces); c == nil {
			break
		}
	}
	return k, err
}

// untrackedLifetime returns the lifetime of a certificate without a row, which kid has signed.
func untrackedLifetime(v *state.View, kid string, cert *x509.Certificate) (keptLifetime, error) {
	notBefore, notAfter := lifecycle.Instant(cert.NotBefore.UnixMilli()), lifecycle.Instant(cert.NotAfter.UnixMilli())
	// The serial of an imported CA's certificate can have our form by chance.
	serial, ok := lifecycle.SerialOf(cert.SerialNumber.Bytes())
	if !ok || serial.At() < notBefore || serial.At() >= notAfter {
		ca := v.CACertByKID(kid)
		return keptLifetime{lifecycle.Milliseconds(notAfter - notBefore), ca != nil && ca.NotAfter == notAfter}, nil
	}
	cutShort, err := expiresWithCA(v, kid, serial, notAfter)
	return keptLifetime{lifetimeFrom(serial, notAfter), cutShort}, err
}

// lifetimeFrom measures from the time in the serial number, because NotBefore is backdated and
// would add that margin at every renewal. Certificates count in whole seconds.
func lifetimeFrom(serial lifecycle.Serial, notAfter lifecycle.Instant) lifecycle.Milliseconds {
	return lifecycle.Milliseconds(notAfter - serial.At() + serial.At()%lifecycle.Instant(lifecycle.Second))
}

// expiresWithCA reports whether notAfter is the expiry of the CA certificate that kid had at issuance.
func expiresWithCA(v *state.View, kid string, serial lifecycle.Serial, notAfter lifecycle.Instant) (bool, error) {
	ca, issued := v.CACertByKID(kid), serial.At()
	switch {
	case ca == nil:
		return false, nil
	case ca.NotAfter == notAfter || ca.BoundAt <= issued:
		return ca.NotAfter == notAfter, nil
	case v.Issuer(ca.Issuer).Kind == lifecycle.ExternalIssuer:
		// An import has replaced that CA certificate without a trace. Requested lifetimes are
		// nearly always whole minutes, and the time until a CA's expiry rarely is.
		return lifetimeFrom(serial, notAfter)%lifecycle.Minute != 0, nil
	}
	former, err := CertificatesOfCA(v, ca, issued)
	return slices.ContainsFunc(former, func(c CACertificate) bool { return c.NotAfter == notAfter }), err
}

// checkKeyAge refuses a certificate that would keep its key in use for longer than the profile allows.
func checkKeyAge(v *state.View, requester string, p *pki.Profile, d *pki.Draft) error {
	if p.Terms.MaxKeyLifetime == 0 {
		return nil
	}
	since, err := v.KeySince(d.SPKIHash[:])
	if err != nil || !p.Terms.KeyTooOld(since, d.NotAfter) {
		return err
	}
	// Clients erase the key after KeyTooOld.
	if err := checkKeyReplaceable(v, requester, hex.EncodeToString(d.SPKIHash[:]), "the key has reached max_key_lifetime of profile "+p.Name); err != nil {
		return err
	}
	return authority.Refuse(state.KeyTooOld, "generate a new key, for example with chancery cert renew --new-key",
		"the key was first certified at %s, and a certificate until %s would exceed max_key_lifetime = %s of profile %s: nothing was signed",
		since, d.NotAfter, p.Terms.MaxKeyLifetime, p.Name)
}

// checkKeyReplaceable refuses to replace a key with which a principal logs in. cause says what calls
// for the new key.
func checkKeyReplaceable(v *state.View, requester, spkiHash, cause string) error {
	p := v.PrincipalByCert(spkiHash)
	if p == nil || p.RevokedAt != 0 {
		return nil
	}
	// A team lead can register any public key, and must not stop the renewals of other teams that way.
	if p.Team != "" && !lifecycle.MatchGlob(p.Team, requester) {
		return nil
	}
	return authority.Refuse(state.CertificateRefused,
		fmt.Sprintf("issue a certificate to new files with chancery cert issue, then run chancery principal grant %s --cert-of NEW and chancery principal ungrant %[1]s --cert-of OLD", p.Name),
		"%s, but %s logs in with this key, and a new one would not be registered: nothing was signed", cause, p.Name)
}
