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
	return strings.Replace(c.Subject.String(), " "+lifecycle.ShortKID(kid), "", 1)
}

func lifetimeDays(c *x509.Certificate) int {
	return int(c.NotAfter.Sub(c.NotBefore) / (24 * time.Hour))
}

// lastSigned returns the certificate that the kit recorded last for an issuer, or nil if the request
// does not contain it. An older one could hide a change.
func (p *Plan) lastSigned(issuer string) (last *x509.Certificate, kid string) {
	for _, recorded := range slices.Backward(p.next.Certificates) {
		if recorded.Issuer != issuer {
			continue
		}
		for _, ca := range p.request.CAs {
			if ca.KID != recorded.KID {
				continue
			}
			if c := p.kit.signedByRoot(ca.Certificate); c != nil && c.SerialNumber.Text(16) == recorded.Serial {
				return c, recorded.KID
			}
		}
		break
	}
	return nil, ""
}
