package kit

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// Review is what an operator could overlook in a CA certificate that the root will sign.
type Review struct {
	New       bool     `json:"new"`       // there is no earlier certificate to compare with
	Changes   []string `json:"changes"`   // since the last certificate that the root signed for the issuer
	Unlimited []string `json:"unlimited"` // what neither the certificate nor the root constrains

	// The request reports these, and the kit cannot verify them.
	EscrowKeySHA256 string `json:"escrow_key_sha256,omitempty"`
	OtherEscrowKey  bool   `json:"other_escrow_key"` // it is not this kit's
	ExternalKey     bool   `json:"external_key"`     // the private key has existed outside the cluster
}

// review compares ca's next certificate with the kit's record.
func (p *Plan) review(ca wire.ExternalCA, next *x509.Certificate, scope pki.CAScope, crlURLs []string) Review {
	rootUnlimited := pki.ScopeOf(p.root).Unlimited()
	r := Review{Changes: []string{}, Unlimited: []string{}, EscrowKeySHA256: ca.EscrowKeySHA256, ExternalKey: ca.Provenance.External()}
	for _, kind := range scope.Unlimited() {
		if slices.Contains(rootUnlimited, kind) {
			r.Unlimited = append(r.Unlimited, kind)
		}
	}
	if r.OtherEscrowKey = ca.EscrowKeySHA256 != "" && ca.EscrowKeySHA256 != p.kit.escrowSHA256(); r.OtherEscrowKey {
		p.warnf("%s version %d has another escrow key, whose holder can sign as this CA: unless you have that key, add --skip %[1]s", ca.Issuer, ca.Version)
	}
	last, lastKID := p.lastSigned(ca.Issuer)
	if r.New = last == nil; r.New {
		return r
	}
	r.Changes = append(r.Changes, pki.ScopeOf(last).Changes(scope)...)
	if was, is := subjectWithoutKID(last, lastKID), subjectWithoutKID(next, ca.KID); was != is {
		r.Changes = append(r.Changes, fmt.Sprintf("subject: %s -> %s", was, is))
	}
	if was, is := lifetimeDays(last), lifetimeDays(next); is > was {
		r.Changes = append(r.Changes, fmt.Sprintf("lifetime: %d days -> %d days", was, is))
	}
	if was, is := slices.Sorted(slices.Values(last.CRLDistributionPoints)), slices.Sorted(slices.Values(crlURLs)); !slices.Equal(was, is) {
		r.Changes = append(r.Changes, fmt.Sprintf("CRL at: %v -> %v", was, is))
	}
	return r
}

// subjectWithoutKID omits the part of a CA's subject that differs for every key pair.
func subjectWithoutKID(c *x509.Certificate, kid string) string {
	return strings.Replace(pki.FormatSubject(c.RawSubject), " "+lifecycle.ShortKID(kid), "", 1)
}

func lifetimeDays(c *x509.Certificate) int {
	return int(c.NotAfter.Sub(c.NotBefore) / (24 * time.Hour))
}

// lastSigned returns the certificate that the kit recorded last for an issuer, or nil if neither the
// kit nor the request contains it. An older one could hide a change.
func (p *Plan) lastSigned(issuer string) (last *x509.Certificate, kid string) {
	return p.kit.signedByRoot(p.next.LastSigned[issuer]), p.next.lastRecorded(issuer).KID
}

// reviewUnsigned warns if a CA that this ceremony does not sign has other limits than the kit last gave
// its issuer, and the cluster has lost that certificate. Such a cluster cannot notice the difference.
func (p *Plan) reviewUnsigned(ca wire.ExternalCA) {
	current, recorded := p.kit.signedByRoot(ca.Certificate), p.next.lastRecorded(ca.Issuer)
	if current == nil || p.next.isKeyRevoked(ca.KID) || slices.ContainsFunc(p.Certificates, func(c PlannedCA) bool { return c.Issuer == ca.Issuer }) {
		return
	}
	for _, other := range p.request.CAs {
		if c := p.kit.signedByRoot(other.Certificate); c != nil && c.SerialNumber.Text(16) == recorded.Serial {
			return
		}
	}
	last, _ := p.lastSigned(ca.Issuer)
	if last == nil {
		p.warnf("the cluster lacks the last certificate that the kit signed for %s, whose limits may have been narrower: check them with chancery issuer show %[1]s", ca.Issuer)
	} else if changes := pki.ScopeOf(last).Changes(pki.ScopeOf(current)); len(changes) > 0 {
		p.warnf("%s version %d differs from the last certificate that the kit signed for that issuer (%q): "+
			"if the cluster was restored, check its limits with chancery issuer show %[1]s, correct them with chancery issuer set %[1]s, and hold another ceremony",
			ca.Issuer, ca.Version, strings.Join(changes, "; "))
	}
}
