package issuing

import (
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
	"github.com/chancery-project/chancery/fsm/userinput"
)

// noteLimits adds limitWarnings to a signed certificate. It also logs them, because ACME, EST and the
// cluster's own certificates have no other place for them.
func (s *Service) noteLimits(j *issuance) {
	v := s.Ledger.View()
	row := v.CACertByKID(j.item.KID)
	if row == nil || j.item.Profile == lifecycle.ProfileOCSP {
		return
	}
	for _, warning := range s.limitWarnings(v, row, j.draft.Claims, j.draft.NotAfter) {
		j.draft.Warnings = append(j.draft.Warnings, warning)
		s.Logger.Warn("a cross-signing root rejects a new certificate", "issuer", row.Issuer, "serial", j.item.Serial.String(),
			"requester", j.item.Requester, "cause", warning)
	}
}

// withLimitWarnings repeats limitWarnings for a replayed request. is may be nil.
func (s *Service) withLimitWarnings(is *Issued) *Issued {
	if is == nil || len(is.Chain) == 0 {
		return is
	}
	cert, err := userinput.ParseCertificate(is.DER)
	if err != nil {
		return is // it was parsed when it was drafted
	}
	claims := func() *pki.Claims { return pki.ClaimsOf(cert) }
	is.Warnings = append(is.Warnings, s.limitWarnings(s.Ledger.View(), is.Chain[0], claims, lifecycle.Instant(cert.NotAfter.UnixMilli()))...)
	return is
}

// limitWarnings reports a cross-signing root that rejects a certificate of row, although its own chain allows it.
func (s *Service) limitWarnings(v *state.View, row *lifecycle.CACert, readClaims func() *pki.Claims, notAfter lifecycle.Instant) (warnings []string) {
	prepared, err := s.prepare(v, row)
	if err != nil {
		return []string{fmt.Sprintf("the limits of its roots are unknown (%v): run chancery issuer show %s", err, row.Issuer)}
	}
	if len(prepared.chains) == 1 {
		return nil
	}
	if warning := crossWarning(v, prepared, readClaims(), notAfter); warning != "" {
		warnings = append(warnings, warning)
	}
	return warnings
}

// crossWarning returns why the root that has cross-signed the root of a CA rejects a certificate, or "".
func crossWarning(v *state.View, prepared *preparedCA, claims *pki.Claims, notAfter lifecycle.Instant) string {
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

// checkLimitsKept withholds a certificate if a limit above it may have narrowed since the draft. The
// retry drafts another one, or returns the stored one if it is still permitted.
func (j *issuance) checkLimitsKept(v *state.View) error {
	if v != j.admitted && v.LimitsIndex(j.item.KID) > j.item.LimitsIndex {
		return changedWhileSigning("the limits of its CA")
	}
	return nil
}

// checkStillPermitted refuses to return the certificate of an earlier request if the settings of its
// chain have been narrowed since, and now forbid it.
func (s *Service) checkStillPermitted(v *state.View, c *lifecycle.Certificate, is *Issued) error {
	if len(is.Chain) == 0 || v.LimitsIndex(c.IssuerKID) < c.Index {
		return nil
	}
	prepared, err := s.prepare(v, is.Chain[0])
	if err != nil {
		return err
	}
	if refusal := prepared.chains[0].EnforcedSettings(v).Check(calimits.ClaimsOf(v, c, is.DER)); refusal != nil {
		return authority.Refuse(state.CertificateRefused, "chancery issuer show "+string(refusal.Issuer),
			"certificate %s was issued for this request, but now %v", c.Serial, refusal)
	}
	return nil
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
