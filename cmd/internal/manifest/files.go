package manifest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// FileReader returns a function that reads the files to which a configuration file refers. Their names are
// relative to that file.
func FileReader(config string) func(name string) ([]byte, error) {
	return func(name string) ([]byte, error) {
		if !filepath.IsAbs(name) {
			name = filepath.Join(filepath.Dir(config), name)
		}
		return ReadRegularFile(name)
	}
}

// ReadRegularFile reads a public key or certificate. It rejects pipes and devices, which could block.
func ReadRegularFile(name string) ([]byte, error) {
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", name)
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, userinput.Unopened(name, err)
	}
	defer f.Close()
	data, err := userinput.Read(name, f, userinput.MaxCertificateFile)
	if err != nil {
		return nil, err
	}
	return userinput.Normalize(name, data)
}

// InlineFiles replaces the file names in the settings with the files' certificates and public keys. An inline
// value keeps its spelling, because the cluster stores it as it is and validates it.
func InlineFiles(s *lifecycle.Settings, readFile func(name string) ([]byte, error)) error {
	for i, w := range s.Webhooks {
		ca, err := webhookCA(w.CA, readFile)
		if err != nil {
			return fmt.Errorf("the ca of webhook %s: %w", w.Name, err)
		}
		s.Webhooks[i].CA = ca
	}
	if s.Backup == nil {
		return nil
	}
	recipients := s.Backup.Recipients[:0:0] // empty, and nil only if the list is
	for _, value := range s.Backup.Recipients {
		keys, err := backupRecipients(value, readFile)
		if err != nil {
			return fmt.Errorf("a backup recipient: %w", err)
		}
		recipients = append(recipients, keys...)
	}
	s.Backup.Recipients = recipients
	return nil
}

// mayBeFileName excludes PEM, even if it is damaged, and private keys, which an error about a file would print.
func mayBeFileName(value string) bool {
	isBlock := strings.Contains(value, "-----") || strings.Contains(value, "\n")
	return value != "" && !isBlock && !hasAgeIdentity(value) && !userinput.HoldsPrivateKey([]byte(value))
}

func hasAgeIdentity(text string) bool {
	text = strings.ToUpper(text)
	return strings.Contains(text, "AGE-SECRET-KEY-") || strings.Contains(text, "AGE-PLUGIN-")
}

func webhookCA(value string, readFile func(name string) ([]byte, error)) (string, error) {
	if _, err := userinput.Certificates("", []byte(value)); err == nil || !mayBeFileName(value) {
		return value, nil
	}
	content, err := readFile(value)
	if err != nil {
		return "", err
	}
	return certificatesPEM(value, content)
}

var sshKeyLine = regexp.MustCompile(`\sAAAA`)

// isRecipient reports whether text has the form of a public key of age or SSH, as opposed to a file name such
// as age1.pub or ssh-backup.pub.
func isRecipient(text string) bool {
	text = strings.TrimSpace(text)
	isAge := strings.HasPrefix(text, "age1") && !strings.ContainsAny(strings.TrimRight(text, "."), "./")
	return isAge || sshKeyLine.MatchString(text)
}

// backupRecipients returns value, or the public keys in the file with that name. As for age, that file has
// one key on each line, and may have comments.
func backupRecipients(value string, readFile func(name string) ([]byte, error)) (keys []string, err error) {
	if isRecipient(value) || !mayBeFileName(value) {
		return []string{value}, nil
	}
	content, err := readFile(value)
	if err != nil {
		return nil, err
	}
	text, err := userinput.Text(value, content)
	if err != nil {
		return nil, err
	}
	if hasAgeIdentity(text) || userinput.HoldsPrivateKey(content) {
		return nil, &userinput.Error{Name: value, Cause: "contains a private key", Remedy: "use its public key, which age-keygen -y or ssh-keygen -y prints"}
	}
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		switch {
		case line == "" || line[0] == '#':
		case isRecipient(line):
			keys = append(keys, line)
		default:
			return nil, &userinput.Error{Name: value, Line: i + 1, Cause: "is not a public key of age or SSH"}
		}
	}
	if len(keys) == 0 {
		return nil, &userinput.Error{Name: value, Cause: "contains no public key"}
	}
	return keys, nil
}
