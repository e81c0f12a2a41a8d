package backup

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"filippo.io/age/plugin"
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

func TestHardwareKeyNeedsPluginOnlyToDecrypt(t *testing.T) {
	const recipient = "age1tag1qwe0kafsjrar4txm6heqnhpfuggzr0gvznz7fvygxrlq90u5mq2pysxtw6h"
	t.Setenv("PATH", t.TempDir())
	if _, err := ParseRecipients([]string{recipient[:len(recipient)-1]}); err == nil || !strings.Contains(err.Error(), "incomplete") {
		t.Errorf("truncated recipient: error = %v", err)
	}
	to, err := ParseRecipients([]string{recipient})
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	if _, err := encrypt(&file, to, Note{}); err != nil || !strings.Contains(file.String(), "-> p256tag ") {
		t.Fatalf("encrypt wrote %q, error = %v", &file, err)
	}
	identities, err := readIdentities(strings.NewReader(plugin.EncodeIdentity("absent", nil)))
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := decrypt(&file, identities); !errors.Is(err, errPlugin) || errors.Is(err, errCut) {
		t.Errorf("without the plugin: error = %v", err)
	}
}
