package backup

import (
	"strings"
	"testing"
)

func TestRecipientWithSpacesOrPlugin(t *testing.T) {
	_, recipient := newIdentity(t)
	if _, err := ParseRecipients([]string{recipient + " "}); err != nil {
		t.Errorf("with a trailing space: %v", err)
	}
	for text, want := range map[string]string{
		"age1yubikey1q2zczh4ppn56k9sg50p364n2962jazmwe3x5n2haqyfd2xzayxtxk66c6uh": "requires age-plugin-yubikey",
		recipient[:len(recipient)-1]: "incomplete",
	} {
		if _, err := ParseRecipients([]string{text}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error = %v, want %q", text, err, want)
		}
	}
}
