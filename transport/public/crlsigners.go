package public

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// crlSigners serves the CA certificates behind the file of lists. Like that file, it needs no
// quorum.
func (c *call) crlSigners() error {
	snapshot, err := c.Ledger.Read(c.r.Context(), ledger.Freshness{Level: ledger.Stale})
	if err != nil {
		return err
	}
	v, name, now := snapshot.View, lifecycle.KeyID(c.r.PathValue("name")), instant(c.Clock())
	if v.Issuer(name) == nil {
		return wire.Errorf(wire.NotFound, "there is no issuer %.63q", string(name))
	}
	signers, err := listCRLSigners(v, name, now)
	if err != nil {
		return err
	}
	body, err := json.Marshal(wire.CRLSigners{Signers: signers})
	if err != nil {
		return fmt.Errorf("list CRL signers: %w", err)
	}
	c.w.Header()["Cache-Control"] = noStore
	c.body([]string{wire.TypeJSON}, body)
	return nil
}

func listCRLSigners(v *state.View, name lifecycle.KeyID, now lifecycle.Instant) ([]wire.CRLSigner, error) {
	signers := []wire.CRLSigner{}
	add := func(required bool, ders ...[]byte) {
		for _, der := range ders {
			signers = append(signers, wire.CRLSigner{Certificate: der, Required: required})
		}
	}
	issuers, err := v.ReadChainIssuers(name, now)
	if err != nil {
		return nil, fmt.Errorf("list CRL signers: %w", err)
	}
	for _, issuer := range issuers {
		for _, ca := range v.CACerts(issuer) {
			if now > v.RevocationDataUntil(ca) || crl.Obsolete(v, ca, now) {
				continue
			}
			former, err := v.FormerCAs(ca)
			if err != nil {
				return nil, fmt.Errorf("list CRL signers: %w", err)
			}
			add(crlRequired(v, ca, now), append(former, ca.DER)...)
			add(false, ca.Above...)
			others, err := otherCertificates(v, ca, now)
			if err != nil {
				return nil, fmt.Errorf("list CRL signers: %w", err)
			}
			for _, der := range others {
				if !slices.ContainsFunc(signers, func(s wire.CRLSigner) bool { return bytes.Equal(s.Certificate, der) }) {
					add(false, der)
				}
			}
		}
	}
	return signers, nil
}

// maxUnusedSigners keeps another CA that certifies a key many times from exceeding the size of
// signers.json that clients accept.
const maxUnusedSigners = 16

// otherCertificates returns the certificates of all links of ca but the current one. A verifier
// that trusts only another root needs them to verify the CRL of ca.
func otherCertificates(v *state.View, ca *lifecycle.CACert, now lifecycle.Instant) (ders [][]byte, err error) {
	links, err := v.CALinks(ca)
	if err != nil {
		return nil, err
	}
	unused := 0
	for _, link := range links {
		own := link.Own()
		if link.Kind == state.LinkCurrent || (link.Kind == state.LinkUnused && link.Revoked()) || now > own.NotAfter {
			continue
		}
		if slices.ContainsFunc(link.ParentCRLs, func(crl *lifecycle.ParentCRL) bool { return now > crl.NextUpdate }) {
			continue // a former outside parent was retired, and verifiers must not require its CRL
		}
		if link.Kind == state.LinkUnused {
			unused++
		}
		if unused > maxUnusedSigners {
			break // unused links come last
		}
		if own.DER == nil {
			der, err := v.CertificateDER(own.Record.Serial)
			if err != nil {
				return nil, err
			}
			ders = append(ders, der)
		}
		ders = append(ders, link.DERs()...)
	}
	return ders, nil
}

// crlRequired reports whether verifiers must have a current CRL of ca. The CRL of a retired or
// compromised CA key is left to expire.
func crlRequired(v *state.View, ca *lifecycle.CACert, now lifecycle.Instant) bool {
	if !v.NeedsRevocationData(ca, now) {
		return false
	}
	tally := v.CertTally(ca.KID)
	return tally.Lasting || tally.LastNotAfter > now || len(v.CASigners(ca)) > 0
}
