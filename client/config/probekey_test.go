package config

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"reflect"
	"strings"
	"testing"
)

func TestFileWithProbeKey(t *testing.T) {
	der, err := x509.MarshalPKCS8PrivateKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	if err != nil {
		t.Fatal(err)
	}
	file := sample
	file.ProbeKey = der
	text, encoded := file.Encode(), base64.StdEncoding.EncodeToString(der)
	line := "probe-key: " + encoded + "\n"
	if strings.NewReplacer(line, "", "context/1.1\n", "context/1\n").Replace(text) != sample.Encode() || !strings.HasPrefix(text, "chancery-context/1.1\n") {
		t.Errorf("the key must add one line and change the version:\n%s", text)
	}
	for name, variant := range map[string]string{
		"as written":      text,
		"byte-order mark": "\ufeff" + text,
		"CRLF":            strings.ReplaceAll(text, "\n", "\r\n"),
		"UTF-16":          "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00",
	} {
		if got, err := readText(t, variant); err != nil || !reflect.DeepEqual(got, file) {
			t.Errorf("%s: got %+v, %v", name, got, err)
		}
	}
	for want, damaged := range map[string]string{
		"second probe key":             text + line,
		"incomplete probe key":         strings.Replace(text, encoded, encoded[:40], 1),
		"probe key in the wrong place": strings.Replace(text, "\nprobe-key:", " probe-key:", 1),
	} {
		_, err := readText(t, damaged)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), encoded[:40]) {
			t.Errorf("got %v, want an error with %q and without the key", err, want)
		}
	}
}
