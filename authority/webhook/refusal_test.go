package webhook_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/webhook"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const skipNotice = "Chancery skipped a message"

func refuseWord(text string) int {
	if strings.Contains(text, "refuse-me") {
		return http.StatusBadRequest
	}
	return http.StatusOK
}

// caughtUp waits until the webhook chat has recorded the end of the log as its position.
func (f *fixture) caughtUp() {
	f.Helper()
	f.until("all events are recorded as delivered", func() bool {
		v := f.l.View()
		next, err := v.LeafAfter(v.Delivery("chat").After)
		return err == nil && next == v.Position().LogSize
	})
}

func TestLargeBatchIsSplit(t *testing.T) {
	f, s := build(t), newSlack(t)
	s.filter = func(text string) int {
		if len(text) > 400 {
			return http.StatusRequestEntityTooLarge
		}
		return http.StatusOK
	}
	f.hooks(s.hook("chat", "key.created"))
	for i := range 9 {
		f.key(fmt.Sprint("key-", i), "web")
	}
	f.start()
	f.caughtUp()
	rest := strings.Join(s.with(""), "")
	if got := strings.Count(rest, "Owner: web"); got != 9 {
		t.Errorf("got %d whole events, want 9", got)
	}
	for i := range 9 {
		var found bool
		if _, rest, found = strings.Cut(rest, fmt.Sprint("key.created: key key-", i)); !found {
			t.Fatalf("key-%d is missing or out of order", i)
		}
	}
}

func TestRefusedEventIsShortenedOrSkipped(t *testing.T) {
	for name, rateLimited := range map[string]bool{"at once": false, "between rate limits": true} {
		t.Run(name, func(t *testing.T) {
			f, s := build(t), newSlack(t)
			s.filter = func(text string) int {
				if rateLimited && len(s.requests)%2 == 0 {
					return http.StatusTooManyRequests
				}
				return refuseWord(text)
			}
			f.hooks(s.hook("chat", "key.created"))
			f.key("first", "web")
			f.key("shortened", "refuse-me")
			f.key("refuse-me", "web")
			f.key("last", "web")
			sender, stop := f.start()
			f.caughtUp()
			stop()
			f.wantMessage(s, "key first", "Owner: web")
			f.wantMessage(s, "key shortened", "Details omitted", "Next: chancery key show shortened")
			f.wantMessage(s, "key last", "Owner: web")
			want := lifecycle.SkippedMessages{Count: 1, At: f.l.Clock().At(), Kind: "key.created", Why: "it answered 400 (invalid_blocks)"}
			if got := f.noted("chat").Skipped; got == nil || *got != want || sender.Skipped.Load() != 1 || len(s.with(skipNotice)) != 1 {
				t.Fatalf("recorded %+v and counted %d, want %+v", got, sender.Skipped.Load(), want)
			}

			f.key("refuse-me-too", "web")
			f.start() // a new leader
			f.caughtUp()
			if got := f.noted("chat").Skipped.Count; got != 2 {
				t.Errorf("a new leader recorded %d skipped events, want 2", got)
			}
		})
	}
}

func TestRefusedReminderIsShortenedOrSkipped(t *testing.T) {
	f, s := build(t), newSlack(t)
	s.filter = refuseWord
	f.key("refuse-me", "web")
	f.hooks(s.hook("chat", "reminder.confirmation"))
	_, stop := f.start()
	f.wantMessage(s, "Keys to confirm: 1", "Details omitted", "Next: chancery report renewals")
	stop()

	s = newSlack(t)
	s.filter = func(text string) int { return refuseWord(strings.ReplaceAll(text, "confirm", "refuse-me")) }
	f.hooks(s.hook("chat", "reminder.confirmation", "cluster"))
	f.start()
	f.await(s, skipNotice)
	f.fullPass(s)
	if got := f.noted("chat").Skipped; got == nil || got.Count != 1 || got.Kind != "reminder.confirmation" {
		t.Errorf("recorded %+v, want one reminder", got)
	}
}

func TestServerThatRefusesEverythingLosesNothing(t *testing.T) {
	for _, status := range []int{400, 403, 404, 410, 413, 429, 500} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			f, s := build(t), newSlack(t)
			s.filter = func(string) int { return status }
			f.hooks(s.hook("chat", "key.created"))
			f.key("first", "web")
			f.key("last", "web")
			sender, _ := f.start()
			f.until("the failure is recorded", func() bool { return f.noted("chat").FailingSince != 0 && sender.Failed.Load() > 2 })
			if got, want := f.noted("chat").Why, fmt.Sprintf("it answered %d (invalid_blocks)", status); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
			fixed := newSlack(t)
			f.hooks(fixed.hook("chat", "key.created"))
			f.wantMessage(fixed, "key first", "Owner: web")
			f.wantMessage(fixed, "key last", "Owner: web")
			if got := sender.Skipped.Load(); got != 0 {
				t.Errorf("skipped %d events", got)
			}
		})
	}
}

func TestOutageThatEndsBeforeNoticeLosesNothing(t *testing.T) {
	for _, outage := range [][]int{{400, 400}, {400, 400, 502, 502}} {
		t.Run(fmt.Sprint(outage), func(t *testing.T) {
			f, s := build(t), newSlack(t)
			requests := 0
			s.filter = func(string) int {
				requests++
				if requests <= len(outage) {
					return outage[requests-1]
				}
				return http.StatusOK
			}
			f.hooks(s.hook("chat", "key.created"))
			f.key("first", "web")
			sender, _ := f.start()
			f.caughtUp()
			if got := len(s.with("key first")); got != 1 || sender.Skipped.Load() != 0 {
				t.Errorf("the event arrived %d times, and %d were skipped", got, sender.Skipped.Load())
			}
		})
	}
}

func TestSignedEventIsNeverSkipped(t *testing.T) {
	f := build(t)
	r := receive(t, func(n int) int {
		if n < 10 {
			return []int{http.StatusBadRequest, http.StatusRequestEntityTooLarge}[n%2]
		}
		return http.StatusOK
	})
	f.hooks(lifecycle.Webhook{Name: "siem", URL: r.URL, Kinds: []string{"token"}, CA: r.ca()})
	f.events(0, 3)
	f.start()
	f.until("everything arrives", func() bool { return len(r.taken()) == 3 })
	f.inOrder(r.taken(), 3, "token.created")
}

// TestWarnings makes no request.
func TestWarnings(t *testing.T) {
	for url, want := range map[string]string{
		"https://chat.googleapis.com/v1/spaces/a/messages?key=hush": "Google Chat",
		"https://corp.WEBHOOK.office.com/webhookb2/hush":            "Teams",
		"https://prod-1.westus.logic.azure.com:443/workflows/hush":  "Teams",
		"https://discord.com/api/webhooks/1/hush":                   "/slack",
		"https://discord.com/api/webhooks/1/hush/slack?wait=true":   "",
		"https://notdiscord.com/hooks/hush":                         "",
		"https://hooks.slack.com/services/hush":                     "",
	} {
		got := strings.Join(webhook.Warnings(lifecycle.Webhook{Name: "chat", URL: url, Format: lifecycle.WebhookSlack}), "\n")
		if !strings.Contains(got, want) || (got == "") != (want == "") || strings.Contains(got, "hush") {
			t.Errorf("%s: got %q, want %q", url, got, want)
		}
	}
}
