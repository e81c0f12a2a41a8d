package health

import (
	"cmp"

	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	// singleUse is the lifetime below which a certificate is late only if it belongs to a series of renewals.
	singleUse = 7 * lifecycle.Day
	// expiredListed is how long a late certificate stays listed after it has expired.
	expiredListed = lifecycle.LateAfterExpiry
	// vaultLatePercent is later than Vault's agent renews: after 85 to 95% of the lifetime.
	vaultLatePercent = 96
)

// A CertificateRenewal is the answer of Cluster.Renewals for one certificate.
type CertificateRenewal struct {
	// Replaced is set if it has a successor. It is valid all the same.
	Replaced bool
	// Successor is the recorded or derived replacement. It is nil for an imported certificate.
	Successor *lifecycle.Serial
	// Needed is set if a client has to renew it, or should have.
	Needed bool
	// LateAt is when it becomes late. It is 0 if it never does.
	LateAt lifecycle.Instant
	Late   bool

	doubt     doubt // empty if there is none
	mayBeLate bool  // it is late if the doubt is justified
}

// Warning returns why the statement about the certificate may be wrong, or "".
func (r CertificateRenewal) Warning() string {
	if r.doubt == doubtReplicas && !r.Late {
		return ""
	}
	return string(r.doubt)
}

// RenewalOf returns whether a stored certificate has been replaced, and whether it is late. With an
// error, it describes the certificate as not replaced.
func (v *Validity) RenewalOf(cert *lifecycle.Certificate) (CertificateRenewal, error) {
	if cert.ReplacedBy != nil {
		return CertificateRenewal{Replaced: true, Successor: cert.ReplacedBy}, nil
	}
	if !takesPartInRenewals(cert) {
		return CertificateRenewal{}, nil
	}
	s, err := v.successionOf(cert)
	if err = cmp.Or(err, v.Err()); err != nil {
		return v.unreplaced(cert, cert.Replaces != nil), err
	}
	if s.successor != nil {
		r := CertificateRenewal{Replaced: true, Successor: &s.successor.Serial}
		mayBeInUse := s.doubt == doubtArchive || s.doubt == doubtRepeated
		if mayBeInUse && cert.IsLive(v.cluster.Now) {
			r.doubt = s.doubt
			r.mayBeLate = v.unreplaced(cert, v.isInSeries(cert, s)).Late
		}
		return r, v.Err()
	}
	r := v.unreplaced(cert, v.isInSeries(cert, s))
	if r.Needed {
		r.doubt = s.doubt
	}
	if r.Needed && v.cluster.Now > cert.NotAfter.Add(state.CertificateGrace) {
		r = v.checkArchived(cert, r)
	}
	return r, v.Err()
}

// isInSeries reports whether cert is a renewal. A signing job or a person requests a short certificate
// whenever they need one, so the interval since the last one shows nothing.
func (v *Validity) isInSeries(cert *lifecycle.Certificate, s succession) bool {
	if cert.Replaces != nil {
		return true
	}
	if !s.inSeries || cert.Person != "" {
		return false
	}
	der, err := v.cluster.View.CertificateDER(cert.Serial) // such certificates are never archived
	v.err = cmp.Or(v.err, err)
	return !lifecycle.SignsForLater(der)
}

// checkArchived corrects r, the result of unreplaced, for a certificate that may have been archived.
func (v *Validity) checkArchived(cert *lifecycle.Certificate, r CertificateRenewal) CertificateRenewal {
	view := v.cluster.View
	if _, wasRead := v.derived.archive.algorithmOf(cert.Serial); !wasRead {
		stored, err := view.Certificate(cert.Serial)
		v.err = cmp.Or(v.err, err)
		if stored == nil && err == nil { // it was not compared with its successors
			return CertificateRenewal{doubt: doubtExpired}
		}
		return r
	}
	// The cached row lacks a later revocation.
	dismissal, err := view.Untracked(lifecycle.UntrackedID{KID: cert.IssuerKID, Serial: lifecycle.NewRawSerial(cert.Serial[:])})
	v.err = cmp.Or(v.err, err)
	if dismissal != nil {
		return CertificateRenewal{}
	}
	return r
}

// RenewalOfImported is RenewalOf for a result of ImportedRow.
func (v *Validity) RenewalOfImported(id lifecycle.UntrackedID, row *lifecycle.Certificate) (CertificateRenewal, error) {
	all, err := v.successions()
	if err != nil {
		return CertificateRenewal{}, err
	}
	s, err := all.ofImported(id, row)
	replaced := s.successor != nil
	if err == nil && !replaced && !hasAltNames(row) {
		var byKey succession
		byKey, err = all.ofImportedByKey(id, row)
		replaced = byKey.successor != nil
	}
	if err != nil {
		return CertificateRenewal{}, err
	}
	if replaced {
		return CertificateRenewal{Replaced: true}, v.Err()
	}
	r := v.unreplaced(row, false)
	if r.Needed {
		r.doubt = s.doubt
	}
	return r, v.Err()
}

// unreplaced describes a certificate without a successor.
func (v *Validity) unreplaced(cert *lifecycle.Certificate, inSeries bool) CertificateRenewal {
	now, listedUntil := v.cluster.Now, cert.NotAfter
	expectsRenewal := inSeries || cert.NotAfter >= cert.NotBefore.Add(singleUse)
	if expectsRenewal {
		listedUntil = listedUntil.Add(expiredListed)
	}
	if !cert.ToRenew() || !takesPartInRenewals(cert) || now > listedUntil {
		return CertificateRenewal{}
	}
	r := CertificateRenewal{Needed: true}
	if expectsRenewal {
		r.LateAt = regularLateAt(cert)
	}
	// Unlike EarlyRenewal, this covers deadlines that a renewal alone cannot avoid.
	if d := v.Deadline(cert); d != nil {
		at := max(min(d.Since, now), issuedAt(cert))
		if d.Cause == CRLOverdue {
			at = lifecycle.RenewAfter(d.Since, d.At)
		}
		if d.Cause == CAExpired { // the date may be years ahead
			at = report.LateAfter(min(issuedAt(cert), d.At), d.At)
		}
		if r.LateAt == 0 || at < r.LateAt {
			r.LateAt = at
		}
	}
	r.Late = r.LateAt != 0 && now >= r.LateAt
	return r
}

// regularLateAt returns when every working client has renewed cert.
func regularLateAt(cert *lifecycle.Certificate) lifecycle.Instant {
	if command.IsVaultRequestID(cert.RequestID) {
		return issuedAt(cert) + lifetime(cert)*vaultLatePercent/100
	}
	return report.LateAfter(issuedAt(cert), cert.NotAfter)
}

// issuedAt is not NotBefore, whose backdating would be much of a short lifetime.
func issuedAt(cert *lifecycle.Certificate) lifecycle.Instant {
	if cert.NotBefore <= cert.IssuedAt && cert.IssuedAt < cert.NotAfter {
		return cert.IssuedAt
	}
	return cert.NotBefore
}

func lifetime(cert *lifecycle.Certificate) lifecycle.Instant { return cert.NotAfter - issuedAt(cert) }
