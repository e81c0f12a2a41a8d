package reminder

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestLeakedCertificateRemindsBothOwners(t *testing.T) {
	p := pkitest.NewPKI(t, 1)
	l := p.Ledger
	l.Must(t, &command.RegisterConsumer{
		Consumer:  command.ConsumerRecord{Name: "edge", Owner: "web-team", Class: lifecycle.Required, Expect: 1, Keys: []lifecycle.KeyID{"corp"}, Lifetime: lifecycle.Day},
		Enrolment: command.Enrolment{Hash: make([]byte, 32), ExpiresAt: l.Clock().At().Add(lifecycle.Day)}})
	settings := l.View().Cluster().Settings
	for name, owner := range map[string]string{"consumer": "web-team", "ca": l.View().Key("corp").Owner, "other": "other-team"} {
		settings.Webhooks = append(settings.Webhooks, lifecycle.Webhook{Name: name, URL: "http://127.0.0.1:1/" + name,
			Kinds: []string{string(leakedKey)}, Format: lifecycle.WebhookSlack, Owners: []string{owner}})
	}
	slices.SortFunc(settings.Webhooks, func(a, b lifecycle.Webhook) int { return strings.Compare(a.Name, b.Name) })
	l.Must(t, &command.SetSettings{Settings: settings})
	check := func(when string, want int) {
		t.Helper()
		got, err := Topics[0].Collect(t.Context(), l.View(), l.Clock().At())
		if err != nil || got["consumer"].Count != want || got["ca"].Count != want || got["other"].Count != 0 {
			t.Errorf("%s: %+v, %v, want %d items for the two owners", when, got, err, want)
		}
		if slices.ContainsFunc(got["ca"].First, func(item Item) bool { return !item.Revoked }) {
			t.Errorf("%s: %+v shows the revocation as a deadline", when, got["ca"])
		}
	}
	p.Revoke(p.Issue(0, "old.test").Serial(), lifecycle.Superseded)
	l.Pass(t, time.Hour)
	p.Revoke(p.Issue(0, "leaked.test").Serial(), lifecycle.KeyCompromise)
	check("just after the compromise", 0)
	l.Pass(t, 2*time.Minute)
	check("after two minutes", 1)

	machine, err := state.LoadMachine(l.Rows())
	if err != nil {
		t.Fatal(err)
	}
	broken := state.NewView(machine.Root(), func(func(state.Reader) error) error { return errors.New("the disk has failed") })
	first, _ := Topics[0].Collect(t.Context(), broken, l.Clock().At())
	second, _ := Topics[0].Collect(t.Context(), broken, l.Clock().At().Add(lifecycle.Minute))
	if first["consumer"].Count != 1 || first["consumer"].Digest != second["consumer"].Digest {
		t.Errorf("while the revocations are unreadable: %+v, and then %+v, want the same item", first["consumer"], second["consumer"])
	}
}
