package lifecycle

import (
	"fmt"
	"slices"
	"strings"
)

// Limits of webhooks, each with its reason.
const (
	MaxWebhooks     = 8       // the leader has a connection for each; for more receivers, use a message bus
	maxWebhookURL   = 1024    // bytes; at most it contains a secret
	maxWebhookKinds = 64      // for more, subscribe to all
	maxWebhookCA    = 8 << 10 // bytes of PEM: an issuer and a root

	maxFilteredWebhooks = 64 // those with owners, which do not count toward MaxWebhooks
	maxWebhookOwners    = 64
	maxOwnerBytes       = 1024 // as for a key
	minNotice           = Hour
	maxNotice           = 366 * Day
)

// WebhookFormat is the encoding of a webhook's requests. The zero value is one JWS per event.
type WebhookFormat string

// WebhookSlack is the JSON of Slack's incoming webhooks.
const WebhookSlack WebhookFormat = "slack"

// EveryKind in the list of a webhook means all kinds of events, except the routine ones of test certificates.
const EveryKind = "*"

// Webhook is a receiver to which the leader sends events.
type Webhook struct {
	Name  string   `cbor:"1,keyasint" json:"name"`
	URL   string   `cbor:"2,keyasint" json:"url"`                    // https, or http for this machine
	Kinds []string `cbor:"3,keyasint" json:"kinds"`                  // "key.revoked", "key" = all of key, EveryKind
	CA    string   `cbor:"4,keyasint,omitempty" json:"ca,omitempty"` // PEM of the CA for the receiver's certificate; empty = the system roots of the node

	// From Format 8 on.
	Format WebhookFormat `cbor:"5,keyasint,omitempty" json:"format,omitempty"`
	Owners []string      `cbor:"6,keyasint,omitempty" json:"owners,omitzero"`  // nil = no filter; JSON retains an empty list, so that it is refused
	Notice Milliseconds  `cbor:"7,keyasint,omitempty" json:"notice,omitempty"` // how long before an expiry reminders start; 0 = the default
}

// Equal reports whether two webhooks have the same settings.
func (w *Webhook) Equal(other *Webhook) bool {
	sameReceiver := w.URL == other.URL && w.CA == other.CA && w.Format == other.Format
	sameContent := slices.Equal(w.Kinds, other.Kinds) && slices.Equal(w.Owners, other.Owners) && w.Notice == other.Notice
	return w.Name == other.Name && sameReceiver && sameContent
}

// WantsOwners reports whether something with these owners passes the webhook's filter.
func (w *Webhook) WantsOwners(owners []string) bool {
	return w.Owners == nil || slices.ContainsFunc(owners, func(owner string) bool { return slices.Contains(w.Owners, owner) })
}

// Delivery is the position of a webhook in the log. It exists as long as the settings have a
// webhook with this name.
type Delivery struct {
	Rev          uint64  `cbor:"1,keyasint"`
	Webhook      string  `cbor:"2,keyasint"`
	After        uint64  `cbor:"3,keyasint"`           // events up to this entry have been delivered, or were not requested
	At           Instant `cbor:"4,keyasint,omitempty"` // last change of After; 0 = never
	FailingSince Instant `cbor:"5,keyasint,omitempty"` // 0 = there is no problem
	Why          string  `cbor:"6,keyasint,omitempty"` // the last error

	// Reminders is nil until one is sent with the webhook's current settings. From Format 8 on.
	Reminders *SentReminders `cbor:"7,keyasint,omitempty"`

	// Skipped is nil until the receiver has refused an event or a reminder for good. From Format 9 on.
	Skipped *SkippedMessages `cbor:"8,keyasint,omitempty"`
}

// SkippedMessages counts the events and reminders that a chat server has refused, and describes the last one.
type SkippedMessages struct {
	Count uint64  `cbor:"1,keyasint"` // since the webhook was added
	At    Instant `cbor:"2,keyasint"`
	Kind  string  `cbor:"3,keyasint"`
	Why   string  `cbor:"4,keyasint"`
}

// SentReminders records the last reminder of each kind, so that a new leader does not repeat it.
type SentReminders struct {
	Last []SentReminder `cbor:"1,keyasint"`
}

// SentReminder describes a reminder that a webhook has received.
type SentReminder struct {
	Kind   string  `cbor:"1,keyasint"`
	At     Instant `cbor:"2,keyasint"`
	Digest uint64  `cbor:"3,keyasint,omitempty"` // of the items; 0 once none is left
}

// Wants reports whether the webhook receives events of this kind.
func (w *Webhook) Wants(kind string) bool {
	// People who follow a key's revocations must also learn of the compromise of one node's key pair.
	if w.Format == WebhookSlack && kind == "instance.compromised" && slices.Contains(w.Kinds, "key.revoked") {
		return true
	}
	isRoutine := strings.HasPrefix(kind, "testcert.")
	return slices.ContainsFunc(w.Kinds, func(k string) bool {
		return (k == EveryKind && !isRoutine) || k == kind || strings.HasPrefix(kind, k+".")
	})
}

// RedactedURL returns only the scheme and host of the URL, because the rest may be a secret. The
// result ends in a fragment, which no release accepts in the settings, so a caller cannot store it
// by mistake.
func (w *Webhook) RedactedURL() string {
	scheme, host, _ := strings.Cut(w.URL, "://")
	if end := strings.IndexAny(host, "/?#"); end >= 0 {
		host = host[:end]
	}
	return scheme + "://" + host + "#redacted"
}

// WithoutSlackURLs returns the settings with the URLs of Slack webhooks redacted. Such a URL is always
// a credential, so use it for output that may be logged, even for an admin.
func (s Settings) WithoutSlackURLs() Settings {
	s.Webhooks = slices.Clone(s.Webhooks)
	for i, w := range s.Webhooks {
		if w.Format == WebhookSlack {
			s.Webhooks[i].URL = w.RedactedURL()
		}
	}
	return s
}

// Webhook returns a webhook by name, nil if there is none.
func (s *Settings) Webhook(name string) *Webhook {
	return find(s.Webhooks, func(w *Webhook) bool { return w.Name == name })
}

// CheckWebhooks validates the form of the webhooks, but not the meaning of their URLs.
func (s Settings) CheckWebhooks() error {
	filtered := 0
	for _, w := range s.Webhooks {
		if len(w.Owners) > 0 {
			filtered++
		}
	}
	if n := len(s.Webhooks) - filtered; n > MaxWebhooks {
		return fmt.Errorf("%d webhooks: at most %d are allowed", n, MaxWebhooks)
	}
	if filtered > maxFilteredWebhooks {
		return fmt.Errorf("%d webhooks with owners: at most %d are allowed", filtered, maxFilteredWebhooks)
	}
	for i := range s.Webhooks {
		w := &s.Webhooks[i]
		if err := w.check(); err != nil {
			return err
		}
		if s.Webhook(w.Name) != w {
			return fmt.Errorf("two webhooks have the name %s", w.Name)
		}
	}
	return nil
}

func (w *Webhook) check() error {
	if err := CheckName("webhook", w.Name); err != nil {
		return err
	}
	if len(w.URL) > maxWebhookURL || !Printable(w.URL) || strings.Contains(w.URL, " ") ||
		!strings.HasPrefix(w.URL, "https://") && !strings.HasPrefix(w.URL, "http://") {
		return fmt.Errorf("webhook %s: its url must begin with https:// and have %d bytes at most", w.Name, maxWebhookURL)
	}
	if len(w.Kinds) == 0 || len(w.Kinds) > maxWebhookKinds {
		return fmt.Errorf("webhook %s names %d kinds of events: 1 to %d are needed, %q is all of them", w.Name, len(w.Kinds), maxWebhookKinds, EveryKind)
	}
	for i, k := range w.Kinds {
		if k != EveryKind && !eventKind(k) {
			return fmt.Errorf("webhook %s: %q is no kind of event: write it like key.revoked, or key for all of these", w.Name, short(k))
		}
		if slices.Contains(w.Kinds[:i], k) {
			return fmt.Errorf("webhook %s names %s twice", w.Name, k)
		}
	}
	if len(w.CA) > maxWebhookCA {
		return fmt.Errorf("webhook %s: its ca has %d bytes, at most %d are allowed", w.Name, len(w.CA), maxWebhookCA)
	}
	if w.Format != "" && w.Format != WebhookSlack {
		return fmt.Errorf("webhook %s: format must be %q, or omitted for signed events", w.Name, WebhookSlack)
	}
	if w.Notice != 0 && (w.Notice < minNotice || w.Notice > maxNotice) {
		return fmt.Errorf("webhook %s: notice must be between %s and %s", w.Name, minNotice, maxNotice)
	}
	return w.checkOwners()
}

func (w *Webhook) checkOwners() error {
	if w.Owners == nil {
		return nil
	}
	if len(w.Owners) == 0 || len(w.Owners) > maxWebhookOwners {
		return fmt.Errorf("webhook %s: owners must have 1 to %d items; to receive the events of all owners, omit it", w.Name, maxWebhookOwners)
	}
	for _, owner := range w.Owners {
		if strings.TrimSpace(owner) == "" || len(owner) > maxOwnerBytes || !Printable(owner) {
			return fmt.Errorf("webhook %s: an owner is empty, is longer than %d bytes, or has a control character", w.Name, maxOwnerBytes)
		}
	}
	return nil
}

// eventKind reports whether s has the form of an event kind or of the beginning of one: words
// of lower-case letters and _, separated by dots.
func eventKind(s string) bool {
	if len(s) > 64 {
		return false
	}
	word := 0
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case c >= 'a' && c <= 'z', c == '_':
			word++
		case c == '.' && word > 0:
			word = 0
		default:
			return false
		}
	}
	return word > 0
}
