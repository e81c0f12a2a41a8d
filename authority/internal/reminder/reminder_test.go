package reminder

import (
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
