package state

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// This file reads withdrawals from the events of formats 3 and 4, whose states cannot store
// records. Those events are frozen. No other code may parse the text of an event.

// LegacyWithdrawals converts the events of one entry, as found in an older release's evidence
// file, to partial records.
func LegacyWithdrawals(epoch uint64, entry []*Leaf) (records []lifecycle.Withdrawal) {
	for _, l := range entry {
		w := parseLegacyEvent(l, entry)
		w.Epoch, w.Index, w.Entry, w.Partial = epoch, l.Index, shortEntry(l.Command), true
		w.At, w.RevokedAt, w.By = l.At, l.At, l.Actor
		switch w.Kind {
		case "":
		case lifecycle.CertificateRevoked, lifecycle.CertificateReleased:
			for _, s := range l.Serials {
				w.Certificate = &lifecycle.WithdrawnCertificate{ID: lifecycle.UntrackedID{KID: l.KID, Serial: lifecycle.NewRawSerial(s[:])}}
				records = append(records, w)
			}
		default:
			records = append(records, w)
		}
	}
	return records
}

// parseLegacyEvent returns a record without a Kind if the event withdraws nothing, or follows
// from another event of its entry.
func parseLegacyEvent(l *Leaf, entry []*Leaf) (none lifecycle.Withdrawal) {
	has := func(kind string) bool {
		return slices.ContainsFunc(entry, func(o *Leaf) bool { return o.Kind == kind })
	}
	w := lifecycle.Withdrawal{Kind: eventRegistry[l.Kind], Key: l.Key, Version: l.Version, Node: l.Node}
	switch l.Kind {
	case EventKeyRevoked, EventKeySuspended:
		w.Reason, w.Comment = lifecycle.Reason(l.Reason), l.Detail
		if l.Kind == EventKeyRevoked {
			parseRevocationDetail(&w)
		}
		for _, o := range entry {
			if o.Kind == EventInstanceCompromised && o.Version == l.Version && o.KID != "" {
				w.PublicKeys = append(w.PublicKeys, lifecycle.WithdrawnKey{KID: o.KID})
			}
		}
	case EventKeyDeactivated:
		if w.Comment = l.Detail; has(EventKeyActivated) || has(EventKeyReplaced) {
			w.Kind = lifecycle.VersionSuperseded
		}
	case EventKeyRolledBack:
		w.Comment = l.Reason
	case EventInstanceCompromised, EventInstanceLost:
		if l.Reason == "" || has(EventKeyRevoked) { // without a reason, the key pair was only missing
			return none
		}
		w.Reason, w.Comment, w.Distrust = lifecycle.Reason(l.Reason), l.Detail, l.Kind == EventInstanceCompromised
		if l.KID != "" {
			w.PublicKeys = []lifecycle.WithdrawnKey{{KID: l.KID}}
		}
	case EventCertRevoked:
		w.Reason, w.Comment = legacyCertReason(l), l.Detail
	case EventPrincipalRevoked, EventIDPRemoved, EventNodeUnsealed:
		w.Name = l.Before
	case EventPrincipalChanged:
		w.Name, w.Remaining = l.After, new(lifecycle.Remaining)
		for _, text := range strings.Fields(l.Detail) {
			if g, err := lifecycle.ParseGrant(text); err == nil {
				w.Remaining.Grants = append(w.Remaining.Grants, g)
			}
		}
	case EventTokenRevoked:
		if w.Name = l.Detail; has(EventPrincipalRevoked) {
			return none
		}
	case EventTokenChanged, EventTokenAuthorized:
		var change string
		w.Name, change, _ = strings.Cut(l.Detail, ", ")
		_, status, _ := strings.Cut(change, ": ")
		if change != "ACME account with another key" && !strings.HasPrefix(status, string(lifecycle.NameGivenUp)) {
			return none
		}
	case EventIDPChanged, EventIDPKeysChanged, EventNodeSealed:
		if w.Name = l.After; l.Detail == "keys were added" {
			return none
		}
	case EventNodeRolesChanged:
		if w.Name = l.Detail; !strings.Contains(l.Before, "signer") || strings.Contains(l.After, "signer") {
			return none
		}
	case EventProfileSet, EventProfileDropped, EventNodeQuarantined, EventNodeReadmitted, EventNodeRemoved:
		w.Name = l.Detail
	case EventConsumerEnrolled, EventConsumerChanged:
		w.Name = l.Consumer
	case EventProposalRejected, EventProposalWithdrawn:
		w.Name, w.Key = l.Proposal, ""
	}
	return w
}

// parseRevocationDetail reverses revocationDetail on w.Comment.
func parseRevocationDetail(w *lifecycle.Withdrawal) {
	const since = " (compromised since "
	w.Comment, w.Distrust = strings.CutSuffix(w.Comment, " (distrusted)")
	i := strings.LastIndex(w.Comment, since)
	if i < 0 || !w.Reason.IsCompromise() {
		return
	}
	// This package cannot import time, but formatted instants sort chronologically.
	text := w.Comment[i+len(since):]
	low, high := lifecycle.Instant(1), command.MaxInstant
	for low < high {
		if mid := low + (high-low)/2; mid.String()+")" < text {
			low = mid + 1
		} else {
			high = mid
		}
	}
	if low.String()+")" == text {
		w.Comment, w.InvalidityAt = w.Comment[:i], low
	}
}

// legacyCertReason returns the revocation reason. An event for many certificates has only a digest
// of their serial numbers and reasons.
func legacyCertReason(l *Leaf) lifecycle.Reason {
	if l.Reason != "" {
		return lifecycle.Reason(l.Reason)
	}
	for _, r := range lifecycle.Reasons {
		if l.Digest == serialsDigest(len(l.Serials), func(i int) (lifecycle.Serial, []byte) { return l.Serials[i], []byte(r) }) {
			return r
		}
	}
	return lifecycle.Unspecified
}

// legacyWithdrawals implements Withdrawals for the entries after one and up to another. more is false if fn
// stopped the iteration.
func (v *View) legacyWithdrawals(h *history, after, lastEntry uint64, fn func(uint64, *lifecycle.Withdrawal) bool) (more bool, err error) {
	if after >= lastEntry {
		return true, nil
	}
	firstLeaf, err := h.eventAfter(after, v.Position().LogSize)
	if err != nil {
		return false, err
	}
	var entry []*Leaf
	flush := func() bool {
		for _, w := range LegacyWithdrawals(v.Position().Epoch, entry) {
			if err = v.completeLegacy(h.r, &w); err != nil || w.Kind != "" && !fn(w.Index, &w) {
				return false
			}
		}
		entry = entry[:0]
		return true
	}
	more = true
	readErr := h.events(firstLeaf, func(_ uint64, b []byte) bool {
		var l *Leaf
		if l, err = ParseLeaf(b); err != nil || l.Index > lastEntry {
			return false
		}
		if len(entry) > 0 && entry[0].Index != l.Index {
			more = flush()
		}
		entry = append(entry, l)
		return more
	})
	err = cmp.Or(err, readErr)
	more = more && err == nil && flush()
	return more, err
}

// completeLegacy adds what events omit from the subject's current row. It clears w.Kind if the row
// shows that the event withdrew nothing, or that a later event replaces it.
func (v *View) completeLegacy(r Reader, w *lifecycle.Withdrawal) error {
	w.Partial = false
	if version := v.Version(w.Key, w.Version); version != nil {
		w.CreatedAt = version.Created.At
		if keys := v.versionWithdrawal(w.Kind, version, w.Node).PublicKeys; len(keys) > 0 {
			w.PublicKeys = keys
		}
		revocation, distrust := version.Revocation, version.Distrusted && w.Distrust
		if i := v.Instance(w.Key, w.Version, w.Node); i != nil {
			revocation, distrust = i.Revocation, w.Distrust
		}
		if revocation != nil && revocation.Index == w.Index {
			*w = withRevocation(*w, revocation, distrust)
		}
	}
	present := true
	switch w.Kind {
	case lifecycle.CertificateRevoked, lifecycle.CertificateReleased:
		return v.completeLegacyCertificate(r, w)
	case lifecycle.PrincipalRevoked:
		if p := v.Principal(w.Name); p != nil {
			w.CreatedAt, w.RevokedAt = p.Created.At, p.RevokedAt
		}
	case lifecycle.PrincipalNarrowed:
		if p := v.Principal(w.Name); p != nil {
			w.CreatedAt, w.Remaining = p.Created.At, principalAccess(p)
		}
	case lifecycle.TokenRevoked:
		if t := v.Token(w.Name); t != nil {
			w.RevokedAt = t.RevokedAt
		}
	case lifecycle.AuthorizationDeactivated:
		if t := v.Token(w.Name); t != nil && t.Account != nil {
			w.Deactivated = slices.DeleteFunc(slices.Clone(t.Account.Authorizations), func(a lifecycle.Authorization) bool {
				return a.Status != lifecycle.NameGivenUp
			})
		}
	case lifecycle.ProviderNarrowed:
		w.Remaining, present = &lifecycle.Remaining{Provider: v.IDP(w.Name)}, v.IDP(w.Name) != nil
	case lifecycle.ProfileNarrowed:
		if present = v.Profile(w.Name) != nil; present {
			w.Remaining = &lifecycle.Remaining{Profile: &v.Profile(w.Name).ProfileTerms}
		}
	case lifecycle.PolicyNarrowed:
		if present = v.Key(w.Key) != nil; present {
			w.Remaining = &lifecycle.Remaining{Policy: &v.Key(w.Key).Policy}
		}
	case lifecycle.IssuerNarrowed:
		if present = v.Issuer(w.Key) != nil; present {
			w.Remaining = &lifecycle.Remaining{Issuer: &v.Issuer(w.Key).IssuerTerms}
		}
	case lifecycle.ApprovalsChanged:
		rules := v.Cluster().Settings.Approvals
		w.Name, w.Remaining, present = v.Cluster().Name, &lifecycle.Remaining{Approvals: rules}, len(rules) > 0
	case lifecycle.ACMESecretRevoked:
		s := v.Cluster().ACMESecret
		w.Name, present = v.Cluster().Name, s != nil && s.Newest.Generation > 1 && len(s.Former) == 0
	case lifecycle.NodeQuarantined:
		if n := v.Node(w.Node); n != nil && n.QuarantineIndex == w.Index && n.DrainedUntil != 0 {
			w.Kind = lifecycle.NodeDrained
		}
	}
	if !present {
		w.Kind = ""
	}
	return nil
}

func (v *View) completeLegacyCertificate(r Reader, w *lifecycle.Withdrawal) error {
	serial, _ := lifecycle.SerialOf(w.Certificate.ID.Serial.Bytes()) // no row has the zero serial
	c, err := v.readCertificate(r, serial)
	if err != nil || c == nil {
		return err
	}
	w.Key, w.Certificate = cmp.Or(w.Key, c.Issuer), describeCertificate(c, r.Get)
	w.Certificate.CA = v.intermediateID(c.IssuerKID)
	switch now := c.Revocation; {
	case w.Kind == lifecycle.CertificateReleased:
	case now != nil && now.Index == w.Index:
		w.Reason, w.Comment, w.By = now.Reason, now.Comment, now.By
		w.At, w.RevokedAt, w.InvalidityAt = max(w.At, now.At), now.At, now.InvalidityAt
	case c.State != lifecycle.CertRevoked: // it was released since
		w.Reason = lifecycle.CertificateHold
	case w.Reason != lifecycle.CertificateHold: // it was escalated since, which keeps the date
		w.RevokedAt = now.At
	}
	return nil
}
