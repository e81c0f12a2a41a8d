package backup

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"filippo.io/age"
	"filippo.io/age/agessh"
	"filippo.io/age/plugin"
	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/userinput"
)

const identityName = "the identity file"

// readIdentities reads the private keys of age or one of SSH. Errors never quote the file.
func readIdentities(file io.Reader) ([]age.Identity, error) {
	b, err := userinput.Read(identityName, file, userinput.MaxKeyFile)
	if err != nil {
		return nil, err
	}
	text, err := userinput.Text(identityName, b)
	if err != nil {
		return nil, err
	}
	if strings.Contains(text, "-----BEGIN") {
		return sshIdentity(text)
	}
	var out []age.Identity
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		found, err := parseIdentity(line)
		switch {
		case strings.HasPrefix(line, "age1"):
			return nil, fmt.Errorf("%s: line %d is a recipient, the public half: name the file of its private key, which begins with AGE-SECRET-KEY-", identityName, i+1)
		case err != nil:
			return nil, fmt.Errorf("%s: line %d is no identity: one begins with AGE-SECRET-KEY-, and age-keygen makes it", identityName, i+1)
		}
		out = append(out, found...)
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("%s contains no identity: one begins with AGE-SECRET-KEY-", identityName)
	}
	return out, nil
}

// parseIdentity also accepts the identity of a hardware key. Decrypting with it runs age-plugin-NAME
// from PATH, which may prompt for a PIN or a touch.
func parseIdentity(line string) ([]age.Identity, error) {
	if !strings.HasPrefix(line, "AGE-PLUGIN-") {
		return age.ParseIdentities(strings.NewReader(line))
	}
	notify := func(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }
	id, err := plugin.NewIdentity(line, plugin.NewTerminalUI(notify, notify))
	if err != nil {
		return nil, err
	}
	return []age.Identity{pluginIdentity{id}}, nil
}

var errPlugin = errors.New("cannot use the hardware key")

// A pluginIdentity marks its errors, so that a missing device is not reported as a damaged backup.
type pluginIdentity struct{ *plugin.Identity }

func (p pluginIdentity) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	fileKey, err := p.Identity.Unwrap(stanzas)
	if err != nil {
		return nil, fmt.Errorf("%w: %w: check the device, and that age-plugin-%s is in PATH", errPlugin, err, p.Name())
	}
	return fileKey, nil
}

func sshIdentity(text string) ([]age.Identity, error) {
	if strings.Contains(text, "-----BEGIN AGE ENCRYPTED FILE-----") {
		return nil, fmt.Errorf("%s is protected by a passphrase: age -d FILE > k.txt, and name k.txt", identityName)
	}
	id, err := agessh.ParseIdentity([]byte(text))
	if _, locked := errors.AsType[*ssh.PassphraseMissingError](err); locked {
		return nil, fmt.Errorf("%s is an SSH key with a passphrase: make a copy without one for the time of this command: ssh-keygen -p -f COPY", identityName)
	}
	if err != nil {
		return nil, fmt.Errorf("%s is no private key of age, and none of SSH that age can use: those are Ed25519 and RSA keys", identityName)
	}
	return []age.Identity{id}, nil
}

// NewIdentity makes a key pair of age: the content of an identity file, and the recipient.
func NewIdentity() (file []byte, recipient string, err error) {
	id, err := age.GenerateX25519Identity()
	if err != nil {
		return nil, "", fmt.Errorf("make an identity: %w", err)
	}
	recipient = id.Recipient().String()
	return fmt.Appendf(nil, "# public key: %s\n%s\n", recipient, id), recipient, nil
}
