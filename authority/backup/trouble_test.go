package backup

import "testing"

func TestMissingRecipientsAreNoTroubleOnceAdded(t *testing.T) {
	n := newNode(t)
	n.troubles.set(&n.troubles.state, ErrNoRecipients) // from an attempt before the setting existed
	if why := n.Trouble(); why != "" {
		t.Errorf("got the trouble %q", why)
	}
}
