package config

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

var (
	secret = strings.Repeat("s", 43)
	sample = File{
		Addrs: []string{"n1.example.com:7600", "n2.example.com:7600"},
		CA:    "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n",
		Token: "chy_0123456789abcdef_" + secret,
	}
)

func readText(t *testing.T, text string) (File, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "web.context")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return ReadFile(path)
}

func TestReadFileAcceptsOtherEncodings(t *testing.T) {
	text := sample.Encode()
	for name, variant := range map[string]string{
		"as written":       text,
		"byte-order mark":  "\ufeff" + text,
		"CRLF":             strings.ReplaceAll(text, "\n", "\r\n"),
		"UTF-16":           "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00",
		"indented":         "\n  " + strings.ReplaceAll(text, "\n", " \n  "),
		"no final newline": strings.TrimSpace(text),
	} {
		if got, err := readText(t, variant); err != nil || !reflect.DeepEqual(got, sample) {
			t.Errorf("%s: got %+v, %v", name, got, err)
		}
	}
}

func TestReadFileNoticesEveryTruncation(t *testing.T) {
	text := strings.TrimSpace(sample.Encode())
	for length := range len(text) {
		if _, err := parseFile("web.context", text[:length]); err == nil {
			t.Errorf("accepted the first %d of %d bytes", length, len(text))
		}
	}
}

func TestReadFileNamesTheDamage(t *testing.T) {
	text := sample.Encode()
	for _, c := range []struct{ text, want string }{
		{"", "is empty"},
		{sample.Token, "is not a context file"},
		{strings.Replace(text, "context/1", "context/2", 1), "unknown version"},
		{strings.ReplaceAll(text, "\n", " "), "lost its line breaks"},
		{text + "token: " + sample.Token, "second token"},
		{text + "addrs: n3.example.com:7600", "second list of addresses"},
		{text + "ca: /etc/ca.pem", "line 8 of"},
		{strings.Replace(text, "\ntoken:", " token:", 1), "token in the wrong place"},
		{strings.Replace(text, "addrs:", "#", 1), "no addresses"},
		{strings.Replace(text, sample.CA, "", 1), "no CA certificate"},
	} {
		_, err := readText(t, c.text)
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), secret) {
			t.Errorf("got %v, want an error with %q and without the token", err, c.want)
		}
	}
	if _, err := ReadFile(t.TempDir()); err == nil || !strings.Contains(err.Error(), "not a regular file") {
		t.Errorf("a directory: got %v", err)
	}
}
