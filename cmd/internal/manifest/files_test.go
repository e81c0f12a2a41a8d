package manifest

import (
	"encoding/base64"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// readerOf returns a FileReader for a directory with one file, named "file".
func readerOf(t *testing.T, content string) func(string) ([]byte, error) {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "file"), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return FileReader(filepath.Join(dir, "pki.toml"))
}

func TestWebhookCAFromFile(t *testing.T) {
	der := pkitest.Root(t, "root").Cert.Raw
	clean := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(clean)
	if err != nil {
		t.Fatal(err)
	}
	const config = `settings.webhooks = [{name = "chat", url = "https://localhost", kinds = ["*"], ca = "file"}]`
	for name, content := range map[string]string{
		"PEM":      clean,
		"DER":      string(der),
		"Windows":  "\ufeff" + strings.ReplaceAll(clean, "\n", "\r\n"),
		"UTF-16":   utf16,
		"with key": clean + "-----BEGIN PRIVATE KEY-----\nc2VjcmV0\n-----END PRIVATE KEY-----\n",
	} {
		f, err := Parse("pki.toml", []byte(config), readerOf(t, content))
		if err != nil || f.settings.spec.Webhooks[0].CA != clean {
			t.Errorf("%s did not give the certificate alone: %v", name, err)
		}
	}
	for _, inline := range []string{"", "Our root:\n" + clean, base64.StdEncoding.EncodeToString(der)} {
		if got, err := webhookCA(inline, readTestFile); got != inline || err != nil {
			t.Errorf("%q became %q, %v", inline, got, err)
		}
	}
}

func TestBackupRecipientsFromFile(t *testing.T) {
	s := lifecycle.Settings{Backup: &lifecycle.Backup{Recipients: []string{"age1a", "file", sshKey(1)}}}
	err := InlineFiles(&s, readerOf(t, "\ufeff# offline\r\nage1b\r\n\r\n"+sshKey(2)+"\r\n"))
	if want := []string{"age1a", "age1b", sshKey(2), sshKey(1)}; err != nil || !slices.Equal(s.Backup.Recipients, want) {
		t.Errorf("got %q, %v", s.Backup.Recipients, err)
	}
	for content, want := range map[string]string{
		"# public key: age1a\nAGE-SECRET-KEY-1HUSH\n": "private key",
		"age1a\nHUSH\n": "line 2",
		"# nothing\n":   "no public key",
	} {
		_, err := backupRecipients("file", readerOf(t, content))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "HUSH") {
			t.Errorf("%q: got %v, want %q", content, err, want)
		}
	}
}
