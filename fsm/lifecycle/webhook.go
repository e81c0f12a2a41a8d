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
)

// EveryKind in the list of a webhook means all kinds of events.
const EveryKind = "*"

// Webhook is a receiver to which the leader sends events.
type Webhook struct {
	Name  string   `cbor:"1,keyasint" json:"name"`
	URL   string   `cbor:"2,keyasint" json:"url"`                    // https, or http for this machine
	Kinds []string `cbor:"3,keyasint" json:"kinds"`                  // "key.revoked", "key" = all of key, EveryKind
	CA    string   `cbor:"4,keyasint,omitempty" json:"ca,omitempty"` // PEM of the CA for the receiver's certificate; empty = the system roots of the node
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
}

// Wants reports whether the webhook receives events of this kind.
func (w *Webhook) Wants(kind string) bool {
	return slices.ContainsFunc(w.Kinds, func(k string) bool {
		return k == EveryKind || k == kind || strings.HasPrefix(kind, k+".")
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

// Webhook returns a webhook by name, nil if there is none.
func (s *Settings) Webhook(name string) *Webhook {
	return find(s.Webhooks, func(w *Webhook) bool { return w.Name == name })
}

// CheckWebhooks validates the form of the webhooks, but not the meaning of their URLs.
func (s Settings) CheckWebhooks() error {
	if len(s.Webhooks) > MaxWebhooks {
		return fmt.Errorf("%d webhooks: at most %d are allowed", len(s.Webhooks), MaxWebhooks)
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
