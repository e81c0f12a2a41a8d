package webhook_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/webhook"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// slack is an incoming webhook that fails the test if a message exceeds Discord's limit, or could
// contain a mention or a link.
type slack struct {
	t   *testing.T
	url string

	mu       sync.Mutex
	refuse   http.HandlerFunc               // if set, it handles the requests
	filter   func(text string) (status int) // if set, it refuses the messages for which it does not return 200
	requests []time.Time
	messages []string
}

func newSlack(t *testing.T) *slack {
	s := &slack{t: t}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	s.url = server.URL + "/services/hush"
	return s
}

var (
	escapedText    = regexp.MustCompile("^```\n([^<>&`]|&amp;|&lt;|&gt;)+\n```$")
	discordMention = regexp.MustCompile("@everyone|@here|&lt;@")
)

func (s *slack) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var m struct {
		Text, Parse string
		Mrkdwn      bool
		UnfurlLinks bool `json:"unfurl_links"`
		UnfurlMedia bool `json:"unfurl_media"`
		Blocks      []struct {
			Type string
			Text struct {
				Type, Text string
				Verbatim   bool
			}
		}
	}
	m.Mrkdwn, m.UnfurlMedia = true, true // Slack's defaults
	d := json.NewDecoder(r.Body)
	d.DisallowUnknownFields()
	if err := d.Decode(&m); err != nil || r.Header.Get("Content-Type") != "application/json" || len(m.Blocks) != 1 {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	block := m.Blocks[0].Text
	switch {
	case m.Mrkdwn, m.UnfurlLinks, m.UnfurlMedia, m.Parse != "none", !block.Verbatim:
		s.t.Errorf("Slack would parse %+v", m)
	case len(m.Text) > 2000, block.Text != m.Text, !escapedText.MatchString(m.Text), discordMention.MatchString(m.Text):
		s.t.Errorf("too long, or not escaped: %s", m.Text)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = append(s.requests, time.Now())
	if s.refuse != nil {
		s.refuse(w, r)
		return
	}
	if s.filter != nil {
		if status := s.filter(m.Text); status != http.StatusOK {
			http.Error(w, "invalid_blocks", status)
			return
		}
	}
	s.messages = append(s.messages, m.Text)
}

func (s *slack) hook(name string, kinds ...string) lifecycle.Webhook {
	return lifecycle.Webhook{Name: name, URL: s.url, Format: lifecycle.WebhookSlack, Kinds: kinds}
}

func (s *slack) setRefusal(h http.HandlerFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refuse = h
}

// with returns the messages that contain text.
func (s *slack) with(text string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.messages), func(m string) bool { return !strings.Contains(m, text) })
}

func (f *fixture) await(s *slack, text string) string {
	f.Helper()
	f.until("a message has "+text, func() bool { return len(s.with(text)) > 0 })
	return s.with(text)[0]
}

// key creates a key that must be confirmed within 30 days.
func (f *fixture) key(name, owner string) {
	f.Helper()
	f.l.Must(f.T, &command.CreateKey{Name: lifecycle.KeyID(name), Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Custody: lifecycle.Distributed,
		Owner: owner, Reason: "tests", ConfirmBy: f.l.Clock().At().Add(30 * lifecycle.Day), Policy: lifecycle.DefaultPolicy(lifecycle.ForArtifact, lifecycle.ES256),
		Instances: []command.Intent{{Node: f.l.View().Nodes()[0].ID, CKAID: ledgertest.CKAID(name)}}})
}

// fullPass returns once a webhook for cluster events has considered every reminder, which it does
// between two batches.
func (f *fixture) fullPass(s *slack) {
	f.Helper()
	for range 2 {
		f.l.Must(f.T, &command.SetSettings{Settings: f.l.View().Cluster().Settings})
		f.until("the event is recorded as delivered", func() bool {
			v := f.l.View()
			next, err := v.LeafAfter(v.Delivery("chat").After)
			return err == nil && next == v.Position().LogSize && len(s.with(state.EventClusterSettingsChanged)) > 0
		})
	}
}

func TestOwnerFilter(t *testing.T) {
	f := build(t)
	s, signed := newSlack(t), receive(t, nil)
	chat := s.hook("chat", "*")
	chat.Owners = []string{"web"}
	f.hooks(chat, lifecycle.Webhook{Name: "signed", URL: signed.URL, CA: signed.ca(), Kinds: []string{"key.created", "token"}, Owners: chat.Owners})
	f.events(0, 1)
	for i, owner := range []string{"Web", "web@example.com", "we", "*"} {
		f.key(fmt.Sprint("other-", i), owner)
	}
	f.key("ours", "web")
	index := f.l.View().Position().Index
	f.start()
	f.await(s, "key.created: key ours")
	f.await(s, "Keys to confirm: 1\n\nours\nOwner: web\nDeadline: 2026-02-01")
	if got := slices.Concat(s.with("other-"), s.with("token"), s.with("settings")); len(got) > 0 {
		t.Errorf("the filter passed %q", got)
	}
	f.until("a signed event arrives", func() bool { return len(signed.taken()) > 0 })
	if got := signed.taken()[0]; got.Index != index {
		t.Errorf("the filter passed %+v", got)
	}
}

func TestSlackEscapesAndSummarizes(t *testing.T) {
	f := build(t)
	s := newSlack(t)
	f.hooks(s.hook("chat", "key.created", "token.created", "reminder"))
	for i := range 30 {
		f.key(fmt.Sprint("key-", i), "``` <!channel> @here x@everyone <@1> <http://localhost|é> "+strings.Repeat("&", 500))
	}
	f.events(0, 1)
	f.start()
	for _, text := range []string{"&lt;!channel&gt;", "And 20 more: chancery events --kind key.created", "token.created", "Keys to confirm: 30"} {
		f.await(s, text)
	}
}

func TestCertificatesGiveOneReminder(t *testing.T) {
	p := pkitest.NewPKI(t, 1)
	f := build(t)
	f.l = p.Ledger
	const n = 3000 // several pages of a search
	for i := range n {
		p.Issue(0, fmt.Sprintf("web-%d.test", i))
	}
	p.Revoke(lifecycle.Serial(p.Corp[0].Cert.SerialNumber.Bytes()), lifecycle.Superseded) // which makes them late
	s := newSlack(t)
	hook := s.hook("chat", "cert.expiring", "cluster")
	hook.Notice = 366 * lifecycle.Day
	f.hooks(hook)
	f.start()
	if got := f.await(s, "Certificates to renew"); !strings.Contains(got, fmt.Sprintf("renew: %d\n", n)) || !strings.Contains(got, "for web-") {
		t.Errorf("got %s", got)
	}
	f.importCertificates(f.adoptCA().Issue(t, "another.test", f.late).Cert.Raw)
	f.fullPass(s)
	if got := s.with("certificate"); len(got) != 1 {
		t.Errorf("got %d messages, want 1", len(got))
	}
}

func TestEventNamesUntrackedCertificate(t *testing.T) {
	f, _ := buildPKI(t)
	id := lifecycle.UntrackedID{KID: f.adoptCA().KID, Serial: "2a"}
	s := newSlack(t)
	f.hooks(s.hook("chat", "cert.revoked"))
	f.l.Must(t, &command.RevokeCertificates{Untracked: []command.UntrackedItem{{ID: id, Reason: lifecycle.Superseded}}})
	f.start()
	f.wantMessage(s, "cert.revoked", "certificate 2a of issuer legacy", "Owner: pki")
}

func TestReminderSchedule(t *testing.T) {
	f := build(t)
	s := newSlack(t)
	expect := func(when string, want int) {
		t.Helper()
		_, stop := f.start() // a new leader
		defer stop()
		f.fullPass(s)
		f.fullPass(s) // the reminder is recorded with a later position
		if got := len(s.with("Keys to confirm")); got != want {
			t.Fatalf("%s: got %d reminders, want %d", when, got, want)
		}
	}
	hook := s.hook("chat", "reminder.confirmation", "cluster")
	hook.Notice = 29*lifecycle.Day + lifecycle.Hour
	f.hooks(hook)
	f.key("ci", "web")
	expect("before the notice period", 0)

	f.l.Clock().Advance(24 * time.Hour)
	s.setRefusal(http.NotFound)
	_, stop := f.start()
	f.until("the failure is recorded", func() bool { return f.noted("chat").FailingSince != 0 })
	stop()
	s = newSlack(t) // the old one may still be handling a canceled request
	if got := f.noted("chat").Reminders; got != nil {
		t.Fatalf("a refused reminder was recorded: %+v", got)
	}
	hook.URL = s.url
	f.hooks(hook)
	expect("after an outage", 1)
	f.l.Clock().Advance(23 * time.Hour)
	expect("on the same day", 1)
	f.l.Clock().Advance(time.Hour)
	expect("on the next day", 2)
	hook.Notice = 0
	f.hooks(hook)
	expect("after a change of the webhook", 3)
}

func TestOverdueRotation(t *testing.T) {
	f := build(t)
	s := newSlack(t)
	f.key("ci", "web")
	f.l.Must(t, &command.BindInstance{Key: "ci", Version: 1, Node: f.l.View().Nodes()[0].ID, CKAID: ledgertest.CKAID("ci"),
		SPKI: []byte{0x30, 0}, KID: strings.Repeat("A", 43), Driver: "soft"})
	f.l.Must(t, &command.ActivateVersion{Key: "ci", Version: 1})
	f.hooks(s.hook("chat", "reminder.rotation"))
	f.l.Clock().Advance(time.Duration(f.l.View().Key("ci").Policy.Overdue()+lifecycle.Hour) * time.Millisecond)
	f.start()
	f.await(s, "Overdue rotations: 1\n\nkey ci\nOwner: web\n")
	f.await(s, "(overdue)\nNext: chancery key rotate ci")
}

func TestSlackRateLimit(t *testing.T) {
	f := build(t)
	f.timing.SlackGap = 50 * time.Millisecond
	s := newSlack(t)
	s.setRefusal(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusTooManyRequests)
		s.refuse = nil
	})
	f.hooks(s.hook("chat", "key.created", "reminder"))
	f.key("ci", "web")
	_, stop := f.start()
	f.await(s, "key.created")
	f.await(s, "Keys to confirm")
	stop()
	for i, want := range []time.Duration{time.Second, f.timing.SlackGap} {
		if got := s.requests[i+1].Sub(s.requests[i]); got < want {
			t.Errorf("pause %d was %s, want at least %s", i, got, want)
		}
	}
}

func TestErrorOmitsEchoedURL(t *testing.T) {
	f := build(t)
	s := newSlack(t)
	s.setRefusal(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", r.URL.Path+"%zz")
		w.WriteHeader(http.StatusFound)
	})
	f.hooks(s.hook("chat", "key"))
	f.key("ci", "web")
	f.start()
	f.until("the failure is recorded", func() bool { return f.noted("chat").Why != "" })
	if why := f.noted("chat").Why; strings.Contains(why, "hush") {
		t.Errorf("got %s", why)
	}
}

func TestManyTeams(t *testing.T) {
	f := build(t)
	s := newSlack(t)
	var hooks []lifecycle.Webhook
	for i := range 2 * lifecycle.MaxWebhooks {
		hook := s.hook(fmt.Sprint("team-", i), "reminder")
		hook.Owners = []string{hook.Name}
		hooks = append(hooks, hook)
		f.key(hook.Name, hook.Name)
	}
	f.hooks(hooks...)
	f.start()
	for _, hook := range hooks {
		f.await(s, "Keys to confirm: 1\n\n"+hook.Name+"\n")
		f.until("the reminder is recorded", func() bool { return f.noted(hook.Name).Reminders != nil })
	}
}

func TestInvalidSlackSettings(t *testing.T) {
	for name, edit := range map[string]func(*lifecycle.Webhook){
		"no owners":        func(w *lifecycle.Webhook) { w.Owners = []string{} },
		"blank owner":      func(w *lifecycle.Webhook) { w.Owners = []string{"web", " "} },
		"unknown format":   func(w *lifecycle.Webhook) { w.Format = "irc" },
		"negative notice":  func(w *lifecycle.Webhook) { w.Notice = -1 },
		"unused notice":    func(w *lifecycle.Webhook) { w.Notice, w.Kinds = lifecycle.Day, []string{"key"} },
		"unknown reminder": func(w *lifecycle.Webhook) { w.Kinds = []string{"reminders"} },
		"signed reminder":  func(w *lifecycle.Webhook) { w.Format, w.Kinds = "", []string{"reminder"} },
	} {
		w := lifecycle.Webhook{Name: "chat", URL: "http://localhost/", Format: lifecycle.WebhookSlack, Kinds: []string{"*"}}
		edit(&w)
		if webhook.Check(w) == nil && (lifecycle.Settings{Webhooks: []lifecycle.Webhook{w}}).CheckWebhooks() == nil {
			t.Errorf("%s was accepted", name)
		}
	}
}

func TestNewFieldsNeedFormat8(t *testing.T) {
	l := ledgertest.New(t)
	ledgertest.GenesisIn(t, l, command.Format7)
	bodies := []command.Body{&command.NoteDelivered{Items: []command.Delivered{{Webhook: "chat", Reminders: &lifecycle.SentReminders{}}}}}
	for _, w := range []lifecycle.Webhook{{Format: lifecycle.WebhookSlack}, {Owners: []string{"web"}}, {Notice: lifecycle.Day}} {
		w.Name, w.URL, w.Kinds = "chat", "http://localhost/", []string{"*"}
		settings := l.View().Cluster().Settings
		settings.Webhooks = []lifecycle.Webhook{w}
		bodies = append(bodies, &command.SetSettings{Settings: settings})
	}
	for _, body := range bodies {
		if o := l.Do(t, body); o.Code != state.FormatTooLow {
			t.Errorf("%+v: got %v", body, o.Err())
		}
	}
}
