package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// keyCertificates reports the running nodes that have no valid certificate for a key with an issuer.
// They refuse timestamps, and verifiers reject the code that they sign.
func (p *problems) keyCertificates(k *lifecycle.Key) {
	if k.Issuer == "" {
		return
	}
	var first Problem
	var nodes []string
	running := slices.DeleteFunc(p.Signers(k.ID, k.Active), func(h Holder) bool { return h.State != Running })
	for _, h := range running {
		cause, next := p.keyCertificateDefect(k, h)
		if cause == "" {
			continue
		}
		if nodes = append(nodes, h.Node.Name); len(nodes) == 1 {
			first = Problem{Code: codeKeyCertificateInvalid, Cause: cause, Hint: p.orRetire(next, k)}
		}
	}
	if len(nodes) == 0 {
		return
	}
	effect := "verifiers that check certificates reject its signatures"
	if k.Purpose == lifecycle.ForTimestamp {
		effect = "timestamp requests fail"
	}
	first.Critical = len(nodes) == len(running)
	first.Message = fmt.Sprintf("%s has no valid certificate on %s, so %s there: %s", k.ID, strings.Join(nodes, ", "), effect, first.Cause)
	p.record(first, string(k.ID), "")
}

// keyCertificateDefect returns what is wrong with the certificate of a holder's key pair, and a hint.
func (c Cluster) keyCertificateDefect(k *lifecycle.Key, h Holder) (cause, next string) {
	automatic := fmt.Sprintf("it gets a new certificate once its issuer can issue: chancery issuer show %s", k.Issuer)
	switch cert := h.Instance.Certificate; {
	case cert == nil:
		if c.Now < max(c.View.Version(k.ID, k.Active).ActivatedAt, h.Instance.PublishedAt).Add(certificationGrace) {
			return "", ""
		}
		return fmt.Sprintf("%s has not issued one", k.Issuer), automatic
	case cert.Imported(): // see importProblems
	case cert.Revocation != nil && cert.Revocation.Reason == lifecycle.KeyCompromise:
		return "the certificate is revoked", RevocationHint(c.View, k.ID, lifecycle.KeyCompromise)
	case cert.Revocation != nil:
		return "the certificate is revoked", rotateHint(k)
	case c.View.RevokedInChain(c.View.CACertByKID(cert.IssuerKID)) != nil:
		return "a CA in its chain is revoked", automatic
	case c.Now > cert.NotAfter:
		return "the certificate expired at " + cert.NotAfter.String(), automatic
	}
	return "", ""
}
