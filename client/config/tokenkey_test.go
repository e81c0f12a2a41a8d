package config

import (
	"crypto/ed25519"
	"encoding/pem"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
)

func TestContextFileWithSigningKey(t *testing.T) {
	key, err := NewTokenKey()
	if err != nil {
		t.Fatal(err)
	}
	plain := File{Addrs: []string{"127.0.0.1:7600"}, CA: "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n",
		Token: "chy_0123456789abcdef_" + strings.Repeat("a", 43)}
	keyed := plain
	keyed.SigningKey = key
	text, line := keyed.Encode(), signingKeyPrefix+" "+key.line()+"\n"
	if got, err := parseFile("f", text); err != nil || got.SigningKey != key {
		t.Errorf("the key was not read back: %v", err)
	}
	if !strings.HasPrefix(line, "#") || strings.Replace(text, line, "", 1) != plain.Encode() {
		t.Error("the key changes more than a comment, so a program that does not know it would reject the file")
	}
	for name, damaged := range map[string]string{
		"truncated":              strings.Replace(text, line, line[:100]+"\n", 1),
		"twice":                  strings.Replace(text, line, line+line, 1),
		"joined to the previous": strings.Replace(text, "\n"+line, " "+line, 1),
	} {
		if _, err := parseFile("f", damaged); err == nil || strings.Contains(err.Error(), key.line()[:20]) {
			t.Errorf("%s: got error %v, want one that does not quote the key", name, err)
		}
	}
}

func TestAnotherSSHKeyIsNoTokenKey(t *testing.T) {
	block, err := ssh.MarshalPrivateKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), "dana@laptop")
	if err != nil {
		t.Fatal(err)
	}
	if public := TokenKey(pem.EncodeToMemory(block)).Public(); public != "" {
		t.Errorf("got the token key %s", public)
	}
}
