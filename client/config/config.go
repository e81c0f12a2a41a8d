// Package config finds the cluster and the credentials as the command line does: in the
// environment, in the contexts that `chancery context add` stores, and in context files.
package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/transport/wire"
)

// Context names a cluster and the credentials for it. Paths in a file are absolute.
type Context struct {
	Addrs     []string `json:"addrs"`
	Public    []string `json:"-"` // only from flags and the environment
	CA        string   `json:"ca,omitempty"`
	Cert      string   `json:"cert,omitempty"`
	CertKey   string   `json:"cert_key,omitempty"`
	TokenFile string   `json:"token_file,omitempty"`

	// SavedAddrs reports whether Addrs come from a saved context. They then stand for the whole
	// cluster, whereas addresses from flags or the environment select nodes.
	SavedAddrs bool `json:"-"`
}

// SSOFileSuffix ends the name of a token file that `chancery login --sso` wrote. Such a file is
// JSON, and includes a refresh token that must never be sent to the cluster.
const SSOFileSuffix = ".sso-login.json"

// Or fills the empty fields of c from next. A credential is taken as a whole: the token of
// one context is never combined with the certificate of another.
func (c Context) Or(next Context) Context {
	if len(c.Addrs) == 0 {
		c.Addrs, c.SavedAddrs = next.Addrs, next.SavedAddrs
	}
	if len(c.Public) == 0 {
		c.Public = next.Public
	}
	c.CA = cmp.Or(c.CA, next.CA)
	if c.Cert == "" && c.TokenFile == "" {
		c.Cert, c.CertKey, c.TokenFile = next.Cert, next.CertKey, next.TokenFile
	}
	return c
}

// Environment returns the context that the variables CHANCERY_ADDR, CHANCERY_ADDRS,
// CHANCERY_PUBLIC, CHANCERY_CA, CHANCERY_CERT, CHANCERY_CERT_KEY and CHANCERY_TOKEN_FILE
// describe.
func Environment() Context {
	return Context{
		Addrs: Split(os.Getenv("CHANCERY_ADDR"), os.Getenv("CHANCERY_ADDRS")), Public: Split(os.Getenv("CHANCERY_PUBLIC")),
		CA: os.Getenv("CHANCERY_CA"), Cert: os.Getenv("CHANCERY_CERT"), CertKey: os.Getenv("CHANCERY_CERT_KEY"), TokenFile: os.Getenv("CHANCERY_TOKEN_FILE"),
	}
}

// Split joins lists of addresses and splits them at commas.
func Split(lists ...string) []string {
	var out []string
	for a := range strings.SplitSeq(strings.Join(lists, ","), ",") {
		if a = strings.TrimSpace(a); a != "" && !slices.Contains(out, a) {
			out = append(out, a)
		}
	}
	return out
}

// Dir returns the directory of contexts and of tokens from logins: CHANCERY_CONFIG_DIR, or a
// folder in the user's configuration directory.
func Dir() (string, error) {
	if d := os.Getenv("CHANCERY_CONFIG_DIR"); d != "" {
		return filepath.Abs(d)
	}
	d, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("find the configuration directory: %w; set CHANCERY_CONFIG_DIR", err)
	}
	return filepath.Join(d, "chancery"), nil
}

// ContextsFile is the name of the file of contexts in Dir.
const ContextsFile = "contexts.json"

// Contexts is the content of that file.
type Contexts struct {
	Current  string             `json:"current"`
	Contexts map[string]Context `json:"contexts"`
}

// Load reads the contexts. There are none if the file or the directory does not exist.
func Load() (Contexts, error) {
	c := Contexts{Contexts: map[string]Context{}}
	dir, err := Dir()
	if err != nil {
		return c, nil //nolint:nilerr // no home directory means no contexts
	}
	f, err := os.Open(filepath.Join(dir, ContextsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err != nil {
		return c, fmt.Errorf("read the contexts: %w", err)
	}
	defer f.Close()
	if err := wire.Decode(f, wire.MaxAdminBytes, &c); err != nil {
		return c, fmt.Errorf("read the contexts: %w: mend %s, or move it away and add them again (chancery context add)", err, f.Name())
	}
	if c.Contexts == nil {
		c.Contexts = map[string]Context{}
	}
	return c, nil
}

// Find returns the context of a name, "" = the current one.
func (c Contexts) Find(name string) (Context, error) {
	found, known := c.Contexts[cmp.Or(name, c.Current)]
	if name != "" && !known {
		return found, fmt.Errorf("there is no context %q", name)
	}
	found.SavedAddrs = known
	return found, nil
}
