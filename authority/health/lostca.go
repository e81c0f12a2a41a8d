package health

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// lostCAProblems reports each CA key with revocations that a recovery could not reapply. A problem
// is critical only if a command can end it: the cluster cannot see changes to trust stores.
func (c Cluster) lostCAProblems() (problems []Problem) {
	all, err := c.View.LostCARevocations(c.Now)
	if err != nil {
		return []Problem{{Code: RevocationLost, Message: err.Error(), Hint: "check this node's disk"}}
	}
	byKID := map[string]int{}
	for _, l := range slices.Backward(all) {
		cert := l.Certificate
		keyIsBack := c.View.VersionByKID(cert.ID.KID) != nil
		critical := l.Reason != lifecycle.CertificateHold && (keyIsBack || canRevokeCA(c.View, cert))
		i, seen := byKID[cert.ID.KID]
		if seen && (problems[i].Critical || !critical) || c.isRejected(l) {
			continue
		}
		p := Problem{Code: RevocationLost, Critical: critical, Key: l.Key, Hint: "chancery " + LostCACommand(c.View, &l.Withdrawal),
			Message: fmt.Sprintf("a recovery lost the CA key %s [%s] and its revocations: verifiers may accept the revoked certificate %s until %s",
				l.Key, lifecycle.ShortKID(cert.ID.KID), cert.ID.Serial, l.Until)}
		if critical {
			p.Code = RevocationUnpublished
		}
		if keyIsBack {
			p.Hint = fmt.Sprintf("the cluster has the CA key again: chancery cert revoke FILE --reason %s", l.Reason)
		}
		if seen {
			problems[i] = p
		} else {
			byKID[cert.ID.KID], problems = len(problems), append(problems, p)
		}
	}
	return problems
}

// isRejected reports whether the certificate, or a CA above it, is revoked now. After a read error,
// the problem stays.
func (c Cluster) isRejected(l state.LostCARevocation) bool {
	revoked := func(id lifecycle.UntrackedID) bool {
		if ca := c.View.CACertByKID(id.KID); ca != nil && c.revokedLink(ca) != nil {
			return true
		}
		r, err := c.View.RevocationByID(id)
		return err == nil && r != nil
	}
	return l.Certificate.CA != nil && revoked(*l.Certificate.CA) || revoked(l.Certificate.ID)
}

func canRevokeCA(v *state.View, cert *lifecycle.WithdrawnCertificate) bool {
	return cert.CA != nil && v.CACertByKID(cert.CA.KID) != nil
}

// LostCACommand returns the remedy, starting with a subcommand, for a revoked certificate whose CA
// key is not in the state.
func LostCACommand(v *state.View, w *lifecycle.Withdrawal) string {
	if canRevokeCA(v, w.Certificate) {
		return fmt.Sprintf("cert revoke INTERMEDIATE.pem --ca-cert --reason cessationOfOperation (the CA certificate with serial number %s), then reissue that CA's certificates", w.Certificate.CA.Serial)
	}
	return fmt.Sprintf("cert revoke FILE --reason %s, after you recover or import the CA key; otherwise make verifiers distrust that CA: docs/operations/disaster-recovery.md#ca-key-missing-from-the-backup", w.Reason)
}
