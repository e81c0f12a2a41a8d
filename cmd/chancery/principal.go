package main

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

func principalCommand() *cli.Command {
	return group("principal", "whoever calls: people and services, and their roles",
		changing("add", "NAME", "add a principal", addPrincipal, append(grantFlags(),
			&cli.StringFlag{Name: "kind", Usage: "person or service", DefaultText: "person with --ssh-key, else service"},
			&cli.BoolFlag{Name: "replace", Usage: "leave an existing principal these roles and keys alone; what it loses is fenced. To add one, see principal grant"},
		)...),
		changing("grant", "NAME", "give a principal further roles or keys; it keeps those it has", editPrincipal(wire.AddPrincipal{Add: true}),
			grantFlags()...),
		changing("ungrant", "NAME", "take single roles or keys from a principal; it keeps the others", editPrincipal(wire.AddPrincipal{Take: true}),
			grantFlags()...),
		readOnly("list", "", "list principals", listing((*client.Client).Principals, view{wide: 4, head: []string{"NAME", "KIND", "ROLES", "STATE", "TOKENS", "SSH KEYS", "CERTS", "CREATED"}}, func(p wire.Principal) []string {
			return []string{p.Name, string(p.Kind), strings.Join(p.Roles, " "), revokedText(p.RevokedAt), fmt.Sprint(p.Tokens), fmt.Sprint(len(p.SSHKeys)),
				fmt.Sprint(len(p.Certs)), when(p.Created.At)}
		}), pageFlags()...),
		readOnly("show", "NAME", "show a principal", showing((*client.Client).Principal, func(p *wire.Principal) view {
			v := view{value: p, names: []string{p.Name}}
			v.pair("principal", p.Name)
			v.pair("kind", string(p.Kind))
			v.pair("state", revokedText(p.RevokedAt))
			for _, r := range p.Roles {
				v.pair("role", r)
			}
			for _, k := range p.SSHKeys {
				v.pair("ssh key", k)
			}
			for _, k := range p.Certs {
				v.pair("certificate", k)
			}
			for _, i := range p.JWTs {
				v.pair("token of", i)
			}
			v.pair("live tokens", fmt.Sprint(p.Tokens))
			v.pair("created", when(p.Created.At)+" by "+p.Created.By)
			return v
		})),
		changing("revoke", "NAME", "end a principal and its tokens, for ever", func(s *session) error {
			return s.runFencedOrApproved(with((*client.Client).RevokePrincipal, s.arg(0)))
		}, fencedOrApprovedFlags()...),
	)
}

func revokedText(at wire.Time) string {
	if at == 0 {
		return "live"
	}
	return "revoked " + when(at)
}

// grantFlags are the flags for the roles and keys of a principal.
func grantFlags() []cli.Flag {
	return append(fencedOrApprovedFlags(),
		&cli.StringSliceFlag{Name: "role", Usage: "role:key-pattern, may be repeated: signer:ci-*"},
		&cli.StringSliceFlag{Name: "ssh-key", Usage: "public SSH key file, for login and approvals; may be repeated"},
		&cli.StringSliceFlag{Name: "jwt", Usage: "identity provider and claims of tokens that stand for it, all of which must match: 'github repository_id=123 ref=refs/heads/main'; may be repeated"},
		&cli.StringSliceFlag{Name: "cert-of", Usage: "client certificate file or hex SHA-256 of its public key; may be repeated"},
		caCertFlag(), whyFlag())
}

func addPrincipal(s *session) error {
	p := wire.AddPrincipal{Kind: lifecycle.PrincipalKind(s.String("kind")), Replace: s.Bool("replace")}
	if err := namePrincipal(s, &p); err != nil {
		return err
	}
	if p.Kind == "" {
		if p.Kind = lifecycle.Service; len(p.SSHKeys) > 0 {
			p.Kind = lifecycle.Person
		}
	}
	return s.runFenced(with((*client.Client).AddPrincipal, p))
}

// editPrincipal returns the command `grant` or `ungrant`, depending on p.
func editPrincipal(p wire.AddPrincipal) func(*session) error {
	return func(s *session) error {
		p := p
		if err := namePrincipal(s, &p); err != nil {
			return err
		}
		if len(p.Roles)+len(p.SSHKeys)+len(p.Certs)+len(p.JWTs) == 0 {
			return usagef("name what it is about: --role signer:ci-*, --ssh-key FILE, --cert-of FILE or --jwt 'IDP CLAIM=VALUE'")
		}
		return s.runFencedOrApproved(with((*client.Client).AddPrincipal, p))
	}
}

// namePrincipal reads the name, roles and keys from the command line.
func namePrincipal(s *session, p *wire.AddPrincipal) error {
	p.Name, p.Comment = s.arg(0), s.String("comment")
	if err := lifecycle.CheckName("principal", p.Name); err != nil {
		return usagef("%v", err)
	}
	for _, r := range s.StringSlice("role") {
		role, keys, narrow := strings.Cut(strings.TrimSpace(r), ":")
		if word, known := userinput.Word(role, texts(lifecycle.Roles)...); known {
			role = word
		}
		if narrow {
			role += ":" + strings.TrimSpace(keys)
		}
		g, err := lifecycle.ParseGrant(role)
		if err != nil {
			return usagef("--role %s: %v", r, err)
		}
		p.Roles = append(p.Roles, g.String())
	}
	for _, text := range s.StringSlice("jwt") {
		i, err := lifecycle.ParseIdentity(text)
		if err != nil {
			return usagef("--jwt: %v", err)
		}
		p.JWTs = append(p.JWTs, i.String())
	}
	for _, f := range s.StringSlice("ssh-key") {
		lines, err := sshKeyLines(s, f)
		if err != nil {
			return err
		}
		p.SSHKeys = append(p.SSHKeys, lines...)
	}
	for _, f := range s.StringSlice("cert-of") {
		hash, err := certHash(s, f)
		if err != nil {
			return err
		}
		p.Certs = append(p.Certs, hash)
	}
	return nil
}

// sshKeyLines reads public keys as authorized_keys lines. It refuses a private key, so that
// it is not sent to the cluster.
func sshKeyLines(s *session, file string) ([]string, error) {
	b, err := s.read(file, maxSSHFile)
	if err != nil {
		return nil, err
	}
	text, err := userinput.Text(file, b)
	if err != nil {
		return nil, err
	}
	switch {
	case strings.Contains(text, "PRIVATE KEY"), strings.Contains(text, "PuTTY-User-Key-File"):
		return nil, usagef("%s is a private key: give its .pub file", file)
	case strings.Contains(text, "BEGIN SSH2 PUBLIC KEY"):
		return nil, usagef("%s has the form of PuTTY: ssh-keygen -i -f %s prints it as OpenSSH writes it", file, file)
	}
	var out []string
	for line := range strings.Lines(text) {
		if line = strings.Trim(strings.TrimSpace(line), `"'`); line != "" && line[0] != '#' {
			out = append(out, line)
		}
	}
	if len(out) == 0 {
		return nil, usagef("%s holds no public key", file)
	}
	return out, nil
}

const maxSSHFile = 64 << 10

// certHash returns the SHA-256 of a certificate's public key. The argument is a file or the
// hash itself.
func certHash(s *session, word string) (string, error) {
	if raw := unhex(strings.TrimSpace(word)); len(raw) == sha256.Size {
		return hex.EncodeToString(raw), nil
	}
	cert, err := s.clientCertificateFile(word)
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:]), nil
}
