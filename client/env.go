package client

import (
	"context"
	"errors"
	"os"
	"strings"

	"github.com/chancery-project/chancery/client/config"
)

// FromEnv makes a client for the same cluster and with the same credentials as the command
// line. The variables CHANCERY_ADDR, CHANCERY_PUBLIC, CHANCERY_CA, CHANCERY_CERT,
// CHANCERY_CERT_KEY and CHANCERY_TOKEN_FILE override the context, which is the one that
// CHANCERY_CONTEXT names or the current one. changes can set further fields.
//
// If CHANCERY_CONTEXT contains a slash, it is the path of a file from --context-out. The other
// variables are then ignored, and the file's token is read again for each request.
//
// Only the command line can refresh a single sign-on login. With such a context, changes must set
// another credential.
func FromEnv(changes ...func(*Config)) (*Client, error) {
	selected := os.Getenv("CHANCERY_CONTEXT")
	c, err := findContext(selected)
	if err != nil {
		return nil, err
	}
	if len(c.Addrs) == 0 {
		return nil, errors.New("no cluster is named: set CHANCERY_ADDR, or add a context with `chancery context add`")
	}
	cfg := Config{Addrs: c.Addrs, Public: c.Public, CAFile: c.CA, CertFile: c.Cert, KeyFile: c.CertKey, TokenFile: c.TokenFile, AllNodes: c.SavedAddrs}
	if dir, err := config.Dir(); err == nil {
		cfg.CacheDir = dir
	}
	for _, change := range changes {
		change(&cfg)
	}
	if cfg.TokenSource == nil && strings.HasSuffix(cfg.TokenFile, config.SSOFileSuffix) {
		return nil, errors.New("the context uses single sign-on, which only the command line supports: set CHANCERY_TOKEN_FILE or CHANCERY_CERT")
	}
	hasOtherCredential := cfg.Token != "" || cfg.TokenFile != "" || cfg.TokenSource != nil || cfg.CertFile != "" || cfg.Certificate != nil
	if config.IsFile(selected) && !hasOtherCredential {
		cfg.TokenSource = func(context.Context) (Bearer, error) {
			file, err := config.ReadFile(selected)
			return Bearer{Token: file.Token, SigningKey: file.SigningKey}, err
		}
	}
	return New(cfg)
}

// findContext returns the settings for a value of CHANCERY_CONTEXT. For a context file, it omits the token.
func findContext(selected string) (config.Context, error) {
	if config.IsFile(selected) {
		file, err := config.ReadFile(selected)
		return config.Context{Addrs: file.Addrs, SavedAddrs: true, CA: selected}, err
	}
	contexts, err := config.Load()
	if err != nil {
		return config.Context{}, err
	}
	stored, err := contexts.Find(selected)
	if err != nil {
		return config.Context{}, err
	}
	return config.Environment().Or(stored), nil
}
