// Package reminder derives from the state what owners have to act on, and decides when to remind them.
// It has no rules of its own about what is due: those are in the packages report and health.
package reminder

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Group selects all reminders in a webhook's kinds.
const Group = "reminder"

// Kind is the name of a reminder in a webhook's kinds.
type Kind string

// The kinds other than those of the renewal report.
const (
	leakedKey Kind = Group + ".leaked_key"
	approval  Kind = Group + ".approval"
	rotation  Kind = Group + ".rotation"
)

func renewal(kind report.RenewalKind) Kind { return Kind(Group + "." + kind) }

const (
	defaultNotice = 35 * lifecycle.Day // as in the renewal report
	maxListed     = 10
)

// A Topic is a list that a webhook receives as one message.
type Topic struct {
	Kind  Kind
	Title string
	Lists *health.RevocationLists // optional; saves Collect from reading the revoked certificates each time

	command string                 // prints the whole list; empty for the renewal report
	minGap  lifecycle.Milliseconds // between two messages, even if the list has changed
}

// Topics are ordered by urgency.
var Topics = []Topic{
	{Kind: leakedKey, Title: "Verifiers that may still trust a compromised key or certificate", command: "chancery report revocations --verifiers", minGap: lifecycle.Minute},
	{Kind: approval, Title: "Changes that await approval", command: "chancery proposal list", minGap: lifecycle.Minute},
	{Kind: rotation, Title: "Overdue rotations", command: "chancery rotation list --state all", minGap: lifecycle.Hour},
	{Kind: renewal(report.RenewRoot), Title: "Roots to renew", minGap: lifecycle.Hour},
	{Kind: renewal(report.RenewCA), Title: "CA certificates to renew", minGap: lifecycle.Hour},
	{Kind: renewal(report.RenewCRL), Title: "CRLs to import", minGap: lifecycle.Hour},
	{Kind: renewal(report.RenewConfirmation), Title: "Keys to confirm", minGap: lifecycle.Day},
	{Kind: renewal(report.RenewToken), Title: "API tokens to renew", minGap: lifecycle.Day},
	{Kind: renewal(report.RenewCertificate), Title: "Certificates to renew", minGap: listAge}, // but see MayWait
}

// WantedBy reports whether a webhook subscribes to the topic. In Slack, the reminder about certificates
// replaces the event cert.expiring, which occurs once for each certificate.
func (t Topic) WantedBy(w *lifecycle.Webhook) bool {
	replacesEvent := t.Kind == renewal(report.RenewCertificate) && w.Wants(state.EventCertExpiring)
	return w.Format == lifecycle.WebhookSlack && (replacesEvent || w.Wants(string(t.Kind)))
}

// Command returns the command that prints the whole list.
func (t Topic) Command(w *lifecycle.Webhook) string {
	return cmp.Or(t.command, "chancery report renewals --expires-before "+notice(w).String())
}

// TooSoon reports whether the last message is so recent that even a changed list has to wait.
func (t Topic) TooSoon(w *lifecycle.Webhook, last lifecycle.SentReminder, now lifecycle.Instant) bool {
	return within(last.At, now, min(t.minGap, repeatEvery(w)))
}

const (
	// urgentWithin leaves the owner a day to act on a certificate that waits for the next daily message.
	urgentWithin = 2 * lifecycle.Day
	// listAge is how long before its message a cached list is assumed to have been collected, at most.
	listAge = 5 * lifecycle.Minute
)

// MayWait reports whether a changed list of certificates can wait for the daily message. It cannot if a
// short-lived certificate has become late since the last one, because that could expire unannounced.
func (t Topic) MayWait(w *lifecycle.Webhook, s *Summary, last lifecycle.SentReminder, now lifecycle.Instant) bool {
	urgent := s.lastUrgent > last.At.Add(-listAge)
	return t.Kind == renewal(report.RenewCertificate) && !urgent && within(last.At, now, repeatEvery(w))
}

func notice(w *lifecycle.Webhook) lifecycle.Milliseconds { return cmp.Or(w.Notice, defaultNotice) }

// repeatEvery is short enough that nothing passes through the notice period between two messages.
func repeatEvery(w *lifecycle.Webhook) lifecycle.Milliseconds { return min(lifecycle.Day, notice(w)/2) }

// within is symmetric, so that a former leader whose clock was far ahead cannot suppress reminders.
func within(a, b lifecycle.Instant, d lifecycle.Milliseconds) bool {
	return a < b.Add(d) && b < a.Add(d)
}

// An Item is an object that needs its owners' attention.
type Item struct {
	Name     string
	Owners   []string
	Deadline lifecycle.Instant // 0 = none
	Revoked  bool              // Deadline is the time of a revocation that a verifier lacks
	Next     string            // the command to run

	lateAt lifecycle.Instant // when a certificate became late; 0 for other items
}

// A Summary describes a list of any length in bounded space.
type Summary struct {
	Count  int
	First  []Item // those with the earliest deadlines
	Digest uint64 // independent of the order; 0 if there is nothing to send

	Warnings   []string // what the list cannot cover; it is no reason to send an empty list
	Incomplete bool     // the state could not be read, so even an empty list is sent

	// lastUrgent is the latest time at which a certificate became late that had less than urgentWithin left.
	lastUrgent lifecycle.Instant
}

// Empty reports whether the list is known to have no items.
func (s *Summary) Empty() bool { return s.Count == 0 && !s.Incomplete }

func (s *Summary) markIncomplete() {
	s.Incomplete = true
	s.Digest++ // the same items count as a change once the list is complete
}

func (s *Summary) add(item Item) {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %d", item.Name, item.Owners, item.Deadline))
	s.Digest += binary.BigEndian.Uint64(sum[:])
	s.Count++
	if item.lateAt != 0 && item.Deadline <= item.lateAt.Add(urgentWithin) {
		s.lastUrgent = max(s.lastUrgent, item.lateAt)
	}
	i, _ := slices.BinarySearchFunc(s.First, item, func(a, b Item) int {
		return cmp.Or(cmp.Compare(a.Deadline, b.Deadline), cmp.Compare(a.Name, b.Name))
	})
	s.First = slices.Insert(s.First, i, item)
	s.First = s.First[:min(len(s.First), maxListed)]
}

// AlreadySent reports whether the webhook has recently received the same list.
func (s *Summary) AlreadySent(w *lifecycle.Webhook, last lifecycle.SentReminder, now lifecycle.Instant) bool {
	return s.Digest == last.Digest && within(last.At, now, repeatEvery(w))
}
