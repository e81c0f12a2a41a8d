package lifecycle

import "testing"

func TestSlackHearsOfCompromisedKeyPair(t *testing.T) {
	for format, want := range map[WebhookFormat]bool{WebhookSlack: true, "": false} {
		hook := Webhook{Format: format, Kinds: []string{"key.revoked"}}
		if got := hook.Wants("instance.compromised"); got != want {
			t.Errorf("format %q: got %t, want %t", format, got, want)
		}
	}
}
