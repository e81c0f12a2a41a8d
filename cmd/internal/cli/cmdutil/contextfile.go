package cmdutil

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/fsm/nodetrust"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// ContextFile returns the path in --context or CHANCERY_CONTEXT, or "" if no file is selected.
func (s *Session) ContextFile() string {
	if name := selectedContext(s.Context); config.IsFile(name) {
		return name
	}
	return ""
}

// ContextFileToken returns the source of the context file's token. It returns nil if there is no such
// file, or if a flag or the command has replaced or removed that credential.
func (s *Session) ContextFileToken() client.TokenSource {
	path := s.ContextFile()
	if path == "" || s.Profile.TokenFile != path {
		return nil
	}
	return func(context.Context) (client.Bearer, error) {
		file, err := config.ReadFile(path)
		if err != nil {
			return client.Bearer{}, fmt.Errorf("read the context: %w", err)
		}
		return client.Bearer{Token: file.Token, SigningKey: file.SigningKey}, nil
	}
}

// addContextFileHint replaces the advice to log in or to export a CA bundle, which does not help a
// machine that has only a context file.
func (s *Session) addContextFileHint(err error) error {
	const replace = "have an admin create a new one: chancery token create PRINCIPAL --context-out FILE"
	path, hint := s.ContextFile(), ""
	gone, unavailable := errors.AsType[*client.Unavailable](err)
	switch {
	case path == "":
	case unavailable && gone.UntrustedCertificate && !gone.DifferentCluster && s.Profile.CA == path:
		hint = path + " lacks the CAs of the cluster's current nodes, as after a restore; " + replace
	case wire.CodeOf(err) == wire.Unauthenticated && s.ContextFileToken() != nil:
		hint = "if the token in " + path + " has expired or was revoked, " + replace
	}
	if hint == "" {
		return err
	}
	return &Error{ErrorInfo: ErrorInfo{Hint: hint}, Cause: err}
}

// ContextOutFlag selects the file of Session.CreateContextFile.
func ContextOutFlag() Flag {
	return OutputFile("context-out", "write the cluster's addresses, its CA bundle and the new API token to a new `FILE`, for use with --context")
}

// A NewContextFile is the file of --context-out, before it has its token.
type NewContextFile struct {
	file    *SecretFile
	content config.File
}

// CreateContextFile creates the empty file of --context-out, and collects all its content except the
// token. Call it before any change, because a token cannot be shown again. The caller must close it.
func (s *Session) CreateContextFile() (*NewContextFile, error) {
	switch {
	case s.IsSet("out"):
		return nil, Usagef("specify either --out or --context-out")
	case s.String("context-out") == "-":
		return nil, Usagef("--context-out must be a file")
	}
	c, err := s.Client()
	if err != nil {
		return nil, err
	}
	file, err := NewSecretFile(s.String("context-out"))
	if err != nil {
		return nil, err
	}
	_ = c.RefreshMembers(s.Ctx) // if it fails, the file gets what this client trusts already
	content, err := s.connectionSettings(c)
	if err != nil {
		file.Close()
		return nil, err
	}
	return &NewContextFile{file, content}, nil
}

// connectionSettings returns the addresses and CAs for another machine. It uses only what c has
// verified, so that one compromised node cannot add its own.
func (s *Session) connectionSettings(c *client.Client) (config.File, error) {
	// The caller's addresses come first, because they may be a load balancer's. Those without TLS
	// would send the token to any local process of the other machine.
	addrs := slices.DeleteFunc(slices.Clone(s.Profile.Addrs), func(addr string) bool {
		return strings.HasPrefix(strings.ToLower(addr), "http://")
	})
	if s.Profile.CA == "" {
		return config.File{}, Usagef("--context-out requires the cluster's CA bundle: set --ca or CHANCERY_CA")
	}
	b, err := s.ReadFile(s.Profile.CA, userinput.MaxCertificateFile)
	if err != nil {
		return config.File{}, err
	}
	trusted, err := userinput.Certificates(s.Profile.CA, b)
	if err != nil {
		return config.File{}, err
	}
	var bundle strings.Builder
	addCA := func(der []byte) { bundle.Write(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})) }
	members := c.Members()
	for _, m := range members {
		addrs = append(addrs, m.API)
		addCA(m.CA)
	}
	if len(members) == 0 {
		bundle.WriteString(nodetrust.Comments(string(b)))
	}
	for _, ca := range trusted {
		// The members' CAs replace the node CAs of the caller's bundle, which may be removed nodes'.
		if len(members) == 0 || !isNodeCA(ca) {
			addCA(ca.Raw)
		}
	}
	for i, addr := range addrs {
		addrs[i] = strings.TrimPrefix(addr, "https://")
	}
	if len(addrs) == 0 {
		return config.File{}, Usagef("--context-out requires an https address of the cluster: set --addr or CHANCERY_ADDR")
	}
	return config.File{Addrs: config.Split(addrs...), CA: bundle.String()}, nil
}

func isNodeCA(ca *x509.Certificate) bool {
	org := ca.Subject.Organization
	return len(org) == 1 && strings.HasPrefix(org[0], "chancery ")
}

// SetProbeKey adds a private key, as PKCS#8 DER, to what Write stores.
func (f *NewContextFile) SetProbeKey(der []byte) { f.content.ProbeKey = der }

// SetSigningKey adds the token's signing key, which may be empty, to what Write stores.
func (f *NewContextFile) SetSigningKey(key config.TokenKey) { f.content.SigningKey = key }

// Write completes the file. If it cannot, its error contains undo, the command that makes the token useless.
func (f *NewContextFile) Write(token, undo string) error {
	content := f.content
	content.Token = token
	return f.file.Write(strings.TrimSuffix(content.Encode(), "\n"), undo)
}

// Close removes the file if it has no token.
func (f *NewContextFile) Close() { f.file.Close() }
