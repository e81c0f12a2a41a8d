package webhook

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/internal/reminder"
)

func TestRevocationTimeIsNoDeadline(t *testing.T) {
	got := itemLines(reminder.Item{Deadline: 1000, Revoked: true}, 2000)
	if !strings.Contains(got, "Revoked: 1970-") || strings.Contains(got, "Deadline") {
		t.Errorf("got %q, want the time of the revocation", got)
	}
}
