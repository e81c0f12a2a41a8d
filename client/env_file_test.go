package client

import (
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/client/config"
)

func TestFromEnvUsesAContextFileWhole(t *testing.T) {
	server := httptest.NewTLSServer(nil) // only for its certificate
	server.Close()
	path := filepath.Join(t.TempDir(), "web.context")
	file := config.File{
		Addrs: []string{"127.0.0.1:1"},
		CA:    string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})),
	}
	writeToken := func(letter string) {
		file.Token = "chy_0123456789abcdef_" + strings.Repeat(letter, 43)
		if err := os.WriteFile(path, []byte(file.Encode()), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	writeToken("a")
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	t.Setenv("CHANCERY_CONTEXT", path)
	for _, name := range []string{"ADDR", "PUBLIC", "CA", "CERT", "CERT_KEY", "TOKEN_FILE"} {
		t.Setenv("CHANCERY_"+name, "127.0.0.1:2")
	}
	c, err := FromEnv()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if !slices.Equal(c.cfg.Addrs, file.Addrs) || len(c.cfg.Public) > 0 || c.cfg.CertFile != "" || !c.cfg.AllNodes {
		t.Errorf("got %+v, want only the file's settings", c.cfg)
	}
	writeToken("b")
	if got, err := c.token.bearer(t.Context()); err != nil || got.Token != file.Token {
		t.Errorf("after replacing the file: got %q, %v", got.Token, err)
	}

	other, err := FromEnv(func(c *Config) { c.Token = "other" })
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if got, err := other.token.bearer(t.Context()); err != nil || got.Token != "other" {
		t.Errorf("with the caller's own token: got %q, %v", got.Token, err)
	}
}
