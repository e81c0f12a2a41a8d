package hsm

import (
	"strings"
	"testing"
)

func TestParseLocator(t *testing.T) {
	for uri, want := range map[string]Locator{
		"pkcs11:object=bought":  "pkcs11:object=bought",
		" PKCS11:ID=%0a%ff\r\n": "pkcs11:id=%0A%FF",
		"pkcs11:object=a b%3B;": "pkcs11:object=a%20b%3B",
		"pkcs11:model=SoftHSM%20v2;token=n1;object=ca;id=%07;type=private": "pkcs11:id=%07;object=ca",

		"bought":                        "",
		"pkcs11:token=n1":               "",
		"pkcs11:id=":                    "",
		"pkcs11:id=%7":                  "",
		"pkcs11:id=1;id=2":              "",
		"pkcs11:id=1;type=cert":         "",
		"pkcs11:id=1?pin-value=hunter2": "",
		"pkcs11:id=1;pin-value=hunter2": "",
		"pkcs11:id=" + strings.Repeat("x", MaxLocator/2): "",
	} {
		got, err := ParseLocator(uri)
		if got != want || (err == nil) != (want != "") || err != nil && strings.Contains(err.Error(), "hunter2") {
			t.Errorf("ParseLocator(%q) = %q, %v; want %q", uri, got, err, want)
		}
	}
}

func FuzzParseLocator(f *testing.F) {
	f.Add("pkcs11:token=n1;id=%07;object=a%20b;type=private")
	f.Add("arn:aws:kms:eu-west-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab")
	f.Fuzz(func(t *testing.T, uri string) {
		canonical, err := ParseLocator(uri)
		if err != nil {
			return
		}
		if again, err := ParseLocator(string(canonical)); err != nil || again != canonical {
			t.Errorf("ParseLocator(%q) = %q, %v", canonical, again, err)
		}
	})
}
