package backup

import (
	"errors"
	"strings"
	"testing"
)

func TestMissingRecipientsAreNoTroubleOnceAdded(t *testing.T) {
	n := newNode(t)
	n.troubles.set(&n.troubles.state, ErrNoRecipients) // from an attempt before the setting existed
	if why := n.Trouble(); why != "" {
		t.Errorf("got the trouble %q", why)
	}
	n.troubles.set(&n.troubles.upload, errors.New("no route"))
	if why := n.Trouble(); !strings.Contains(why, "the hook failed") {
		t.Errorf("got the trouble %q, want the hook's failure", why)
	}
}
