package command

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Delivered is the position of one webhook.
type Delivered struct {
	Webhook string `cbor:"1,keyasint"`
	After   uint64 `cbor:"2,keyasint"`           // events up to this entry have been delivered, or were not requested
	Why     string `cbor:"3,keyasint,omitempty"` // why the next event cannot be delivered; empty = there is no problem

	// Reminders replaces the stored ones unless it is nil. From Format 8 on.
	Reminders *lifecycle.SentReminders `cbor:"4,keyasint,omitempty"`

	// Skipped replaces the stored record unless it is nil. From Format 9 on.
	Skipped *lifecycle.SkippedMessages `cbor:"5,keyasint,omitempty"`
}

// NoteDelivered records the positions of webhooks, so that the next leader continues there.
// Events that were sent since then are sent again. It makes no event itself, because that
// would be delivered too.
type NoteDelivered struct {
	Items []Delivered `cbor:"1,keyasint"`
}

func (*NoteDelivered) Kind() Kind { return KindNoteDelivered }

func (c *NoteDelivered) Check() error {
	if len(c.Items) == 0 {
		return fmt.Errorf("no webhooks")
	}
	for _, i := range c.Items {
		if err := cmp.Or(lifecycle.CheckName("webhook", i.Webhook), text("why", i.Why, false), checkReminders(i.Reminders), checkSkipped(i.Skipped)); err != nil {
			return err
		}
	}
	return count("webhooks", len(c.Items), lifecycle.MaxWebhooks)
}

func (c *NoteDelivered) format() uint64 {
	hasReminders := slices.ContainsFunc(c.Items, func(i Delivered) bool { return i.Reminders != nil })
	hasSkipped := slices.ContainsFunc(c.Items, func(i Delivered) bool { return i.Skipped != nil })
	return max(format8If(hasReminders), format9If(hasSkipped))
}

func checkSkipped(s *lifecycle.SkippedMessages) error {
	if s == nil {
		return nil
	}
	return cmp.Or(text("kind of skipped message", s.Kind, true), text("why", s.Why, true))
}

const maxReminderKinds = 32

func checkReminders(sent *lifecycle.SentReminders) error {
	if sent == nil {
		return nil
	}
	for _, r := range sent.Last {
		if err := text("kind of reminder", r.Kind, true); err != nil {
			return err
		}
	}
	return count("reminders", len(sent.Last), maxReminderKinds)
}

// webhooksFormat returns the state format that the webhooks require.
func webhooksFormat(hooks []lifecycle.Webhook) uint64 {
	return format8If(slices.ContainsFunc(hooks, func(w lifecycle.Webhook) bool {
		return w.Format != "" || len(w.Owners) > 0 || w.Notice != 0
	}))
}
