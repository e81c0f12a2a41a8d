package reminder

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestShortLivedCertificateDoesNotWaitForTheDailyMessage(t *testing.T) {
	certificates, hook := Topics[len(Topics)-1], &lifecycle.Webhook{}
	last := lifecycle.SentReminder{At: lifecycle.Instant(100 * lifecycle.Day)}
	now := last.At.Add(lifecycle.Hour)
	for name, tc := range map[string]struct {
		item  Item
		waits bool
	}{
		"expires in five hours":   {Item{lateAt: now, Deadline: now.Add(5 * lifecycle.Hour)}, false},
		"expires in three weeks":  {Item{lateAt: now, Deadline: now.Add(21 * lifecycle.Day)}, true},
		"was in the last message": {Item{lateAt: last.At.Add(-lifecycle.Hour), Deadline: now.Add(lifecycle.Hour)}, true},
	} {
		var s Summary
		s.add(tc.item)
		waits := certificates.TooSoon(hook, last, now) || certificates.MayWait(hook, &s, last, now)
		if waits != tc.waits || certificates.MayWait(hook, &s, last, last.At.Add(lifecycle.Day)) {
			t.Errorf("%s: waits = %t", name, waits)
		}
	}
}

func TestExpiredCertificateIsIssuedAgain(t *testing.T) {
	cert := &lifecycle.Certificate{Issuer: "corp", NotAfter: 1000}
	if got := certificateNext(cert, "01", cert.NotAfter); !strings.HasPrefix(got, "chancery cert renew ") {
		t.Errorf("before the expiry: %q", got)
	}
	if got := certificateNext(cert, "01", cert.NotAfter+1); !strings.Contains(got, "chancery cert issue NAME --issuer corp") {
		t.Errorf("after the expiry: %q", got)
	}
}
