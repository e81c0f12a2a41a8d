package backup

import (
	"fmt"
	"io"
	"strings"

	"filippo.io/age"
	"filippo.io/age/agessh"
	"filippo.io/age/tag"
)

// maxPluginName tells a plugin's name from key data with a mistyped 1.
const maxPluginName = 16

// ParseRecipients reads the public keys for which backups are encrypted: those of age, and
// Ed25519 and RSA keys of SSH.
func ParseRecipients(list []string) ([]age.Recipient, error) {
	var out []age.Recipient
	for _, text := range list {
		r, err := parseRecipient(text)
		if err != nil {
			return nil, err
		}
		out = append(out, r)
	}
	// Recipients of different strength are refused by age. Find out before it is too late.
	if len(out) > 0 {
		if _, err := encrypt(io.Discard, out, Note{}); err != nil {
			return nil, fmt.Errorf("the recipients cannot be used together: %w", err)
		}
	}
	return out, nil
}

// IsHardwareRecipient reports whether text has the prefix of age's tagged recipients. Only decryption
// requires their plugin.
func IsHardwareRecipient(text string) bool {
	return strings.HasPrefix(text, "age1tag1") || strings.HasPrefix(text, "age1tagpq1")
}

func parseRecipient(text string) (age.Recipient, error) {
	text = strings.TrimSpace(text)
	switch {
	case strings.Contains(text, "SECRET-KEY"), strings.Contains(text, "PRIVATE KEY"):
		return nil, fmt.Errorf("a private key is no recipient, and this one has been shown: make a new one with age-keygen, and name its public key, which begins with age1")
	case strings.HasPrefix(text, "ssh-"):
		r, err := agessh.ParseRecipient(text)
		if err != nil {
			return nil, fmt.Errorf("%.60q is no SSH key that age can use: those are ssh-ed25519 and ssh-rsa", text)
		}
		return r, nil
	case IsHardwareRecipient(text):
		r, err := tag.ParseRecipient(text)
		if err != nil {
			return nil, fmt.Errorf("%.60q is no recipient: it is incomplete or has a typo, so copy it again", text)
		}
		return r, nil
	}
	r, err := age.ParseRecipients(strings.NewReader(text))
	if err != nil || len(r) != 1 {
		// A plugin's recipient has the form age1NAME1DATA, and Bech32 data never contains a 1.
		if rest, ok := strings.CutPrefix(text, "age1"); ok {
			if plugin, _, ok := strings.Cut(rest, "1"); ok && plugin != "" && plugin != "pq" && len(plugin) <= maxPluginName {
				return nil, fmt.Errorf("%.60q requires age-plugin-%s, and nodes do not run age plugins: use the plugin's age1tag1 recipient, a key from age-keygen or an SSH key", text, plugin)
			}
			return nil, fmt.Errorf("%.60q is no recipient: it is incomplete or has a typo, so copy it again", text)
		}
		return nil, fmt.Errorf("%.60q is no recipient: one begins with age1, and age-keygen prints it as public key", text)
	}
	return r[0], nil
}

// encrypt returns a writer that encrypts for the recipients. The file is complete after its
// Close, which does not close dst.
func encrypt(dst io.Writer, recipients []age.Recipient, note Note) (io.WriteCloser, error) {
	all := append([]age.Recipient(nil), recipients...)
	if len(all) > 0 {
		all[0] = noted{all[0], note}
	}
	w, err := age.Encrypt(dst, all...)
	if err != nil {
		return nil, fmt.Errorf("encrypt for %d recipients: %w", len(recipients), err)
	}
	return w, nil
}
