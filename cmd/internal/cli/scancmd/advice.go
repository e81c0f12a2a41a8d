package scancmd

import (
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/cmd/internal/scan"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

func describe(f *find, m wire.Match) string {
	switch m.Type {
	case wire.MatchSigningKey:
		if f.Kind == scan.JWT {
			return fmt.Sprintf("a JWT signed by key %s, version %d", m.Name, m.Version)
		}
		return fmt.Sprintf("key %s, version %d", m.Name, m.Version)
	case wire.MatchProvider:
		return "a JWT for this cluster from identity provider " + m.Name
	case wire.MatchCertificate:
		if m.Name == "" {
			return "a key that was reported as compromised"
		} else if m.ID == "" {
			return "a certificate from " + m.Name
		}
		return "certificate " + m.ID + " from " + m.Name
	case wire.MatchSSHLogin:
		return "an SSH login key"
	case wire.MatchCertLogin:
		return "the key of a client certificate"
	case wire.MatchNode:
		return "the identity key of node " + m.Name
	case wire.MatchEnrolment:
		return "the enrolment token of consumer " + m.Name
	case wire.MatchJoinToken:
		return "join token " + m.ID
	}
	return "API token " + m.ID
}

// commandLine quotes each word. Words may come from a node, and scripts run the result.
func commandLine(words ...string) string {
	for i, word := range words {
		words[i] = shell.Quote(word)
	}
	return "chancery " + strings.Join(words, " ")
}

// piped passes public data on stdin, because the find may be in no file.
func piped(data, command string) string { return "echo " + shell.Quote(data) + " | " + command }

func authorizedKey(blob []byte) string {
	key, _ := userinput.ParseSSHKey(blob) // the scanner has parsed it, or a node has matched it
	if key == nil {
		return ""
	}
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(userinput.EncodableSSHKey(key))))
}

// commands returns what to run about a find, the revocation first. A key in its proper place needs none,
// and a leaked JWT is no reason to revoke the key that signed it.
func commands(f *find, m wire.Match, leaked bool) (next []string) {
	if leaked && (f.Kind == scan.PrivateKey || f.Kind == scan.APIToken) && !m.Final {
		next = revocation(f, m)
	}
	switch {
	case m.Type == wire.MatchSigningKey && (next != nil || m.Status == wire.MatchRevoked):
		return append(next, commandLine("report", "revocations", "--key", m.Name, "--verifiers"), commandLine("key", "show", m.Name))
	case m.Type == wire.MatchSigningKey:
		return append(next, commandLine("key", "show", m.Name))
	case m.Type == wire.MatchProvider:
		return append(next, commandLine("idp", "show", m.Name))
	case m.Type == wire.MatchCertificate && m.ID != "":
		return append(next, commandLine("cert", "show", m.ID, "--issuer", m.Name))
	case (m.Type == wire.MatchSSHLogin || m.Type == wire.MatchCertLogin) && m.Owner != "":
		return append(next, commandLine("principal", "show", m.Owner))
	case m.Type == wire.MatchToken && next != nil:
		return append(next, commandLine("cert", "list", "--source", "token:"+m.ID))
	case m.Type == wire.MatchJoinToken || m.Type == wire.MatchNode:
		return append(next, commandLine("node", "list"))
	}
	return next
}

func revocation(f *find, m wire.Match) []string {
	const reason = "--reason=keyCompromise"
	switch {
	case m.Type == wire.MatchSigningKey:
		return []string{commandLine("key", "revoke", m.Name, "--version", strconv.FormatUint(m.Version, 10), reason)}
	case m.Type == wire.MatchCertificate && m.ID != "":
		return []string{commandLine("cert", "revoke", m.ID, "--issuer", m.Name, reason)}
	case m.Type == wire.MatchCertificate && f.X509 != nil:
		return []string{piped(base64.StdEncoding.EncodeToString(f.X509), commandLine("cert", "revoke", "-", reason))}
	case m.Type == wire.MatchCertificate && f.SSHCertificate != nil:
		return []string{piped(authorizedKey(f.SSHCertificate), commandLine("ssh", "revoke", "-", reason))}
	case m.Type == wire.MatchSSHLogin:
		return []string{piped(authorizedKey(f.SSHKey), commandLine("principal", "ungrant", m.Owner, "--ssh-key", "-", "--compromised"))}
	case m.Type == wire.MatchCertLogin:
		return []string{commandLine("principal", "ungrant", m.Owner, "--cert-of", m.Query, "--compromised")}
	case m.Type == wire.MatchNode:
		return []string{commandLine("node", "quarantine", m.Name, "--reason", "its identity key has leaked"), commandLine("node", "remove", m.Name, "--compromised", "--plan")}
	case m.Type == wire.MatchToken:
		return []string{commandLine("token", "revoke", m.ID, "--compromised")}
	case m.Type == wire.MatchEnrolment:
		return []string{commandLine("consumer", "register", m.Name, "--again", "--out", m.Name+".enrolment")}
	}
	return nil
}
