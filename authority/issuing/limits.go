package issuing

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/internal/calimits"
	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// noteCrossSigner adds the warning of crossWarning to a signed certificate. It also logs it, because
// ACME, EST and the cluster's own certificates have no other place for it.
func (s *Service) noteCrossSigner(j *issuance) {
	v := s.Ledger.View()
	row := v.CACertByKID(j.item.KID)
	if row == nil || j.item.Profile == lifecycle.ProfileOCSP || state.ChainCrossCertificate(Chain(v, row)) == nil {
		return
	}
	if warning := s.crossWarning(v, row, j.draft.Claims(), j.draft.NotAfter); warning != "" {
		j.draft.Warnings = append(j.draft.Warnings, warning)
		s.Logger.Warn("a cross-signing root rejects a new certificate", "issuer", row.Issuer, "serial", j.item.Serial.String(), "requester", j.item.Requester, "cause", warning)
	}
}

// withCrossWarning repeats the warning of crossWarning for a replayed request. is may be nil.
func (s *Service) withCrossWarning(is *Issued) *Issued {
	if is == nil || len(is.Chain) == 0 || state.ChainCrossCertificate(is.Chain) == nil {
		return is
	}
	cert, err := x509.ParseCertificate(is.DER)
	if err != nil {
		return is // it was parsed when it was drafted
	}
	if warning := s.crossWarning(s.Ledger.View(), is.Chain[0], pki.ClaimsOf(cert), lifecycle.Instant(cert.NotAfter.UnixMilli())); warning != "" {
		is.Warnings = append(is.Warnings, warning)
	}
	return is
}

// crossWarning returns why the root that has cross-signed the root of row rejects a certificate, or "".
func (s *Service) crossWarning(v *state.View, row *lifecycle.CACert, claims *pki.Claims, notAfter lifecycle.Instant) string {
	prepared, err := s.prepare(v, row)
	if err != nil {
		return fmt.Sprintf("the limits of the cross-signing root are unknown (%v): run chancery issuer show %s", err, row.Issuer)
	}
	direct := prepared.chains[0]
	for _, cross := range prepared.chains[1:] {
		signer := cross.Root()
		who := "verifiers that trust only the cross-signing root " + signer.Name()
		if violation := cross.Check(claims); violation != nil {
			effect := "reject the certificate"
			if violation.Partial {
				effect += " for some of its purposes"
			}
			return fmt.Sprintf("%s %s: %s. Keep the root %s in their trust stores, or compare the limits: chancery issuer show %s",
				who, effect, violation.Reason, direct.Root().Name(), signer.Name())
		}
		end := cross.FirstToExpire().NotAfter
		// An old root that cross-signs its successor is expected to expire first.
		retiring := end == signer.NotAfter && v.Issuer(signer.Issuer).Created.At < v.Issuer(direct.Root().Issuer).Created.At
		if end < min(notAfter, direct.FirstToExpire().NotAfter) && !retiring {
			return fmt.Sprintf("%s reject the certificate after %s, when the cross-certificate of %s expires: chancery issuer show %[3]s", who, end, direct.Root().Name())
		}
	}
	return ""
}

// refuseByLimits is refuseDraft for a CA key. If only an outdated CA certificate forbids the request, such
// as one that repeats the constraints that its parent used to have, the hint is how to replace it.
func refuseByLimits(v *state.View, row *lifecycle.CACert, err error) error {
	refusal := refuseDraft(string(row.Issuer), err)
	limit, ok := errors.AsType[*pki.LimitError](err)
	if !ok {
		return refusal
	}
	graph := calimits.Graph{View: v, Now: v.Clock(), Terms: map[lifecycle.KeyID]*lifecycle.IssuerTerms{}}
	var steps []string
	for _, ca := range v.CAChain(row) {
		is := v.Issuer(ca.Issuer)
		if is.Kind != lifecycle.IssuingIssuer {
			break
		}
		graph.Terms[is.Name] = &is.IssuerTerms
		steps = slices.Insert(steps, 0, hint.Recertify(v, is))
		if next, unreadable := graph.Chains(row); unreadable == nil && next[0].Check(limit.Claims) == nil {
			return authority.Refuse(state.CertificateRefused, "the next CA certificate of "+string(row.Issuer)+" will allow it: "+strings.Join(steps, ", then "),
				"%v: nothing was signed", err)
		}
	}
	return refusal
}
