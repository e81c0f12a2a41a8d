package userinput

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/crypto/ssh"
)

// SSHPublicKey returns the only public key of a file: a line of OpenSSH with or without
// options, RFC 4716 as PuTTY writes it, or PEM. Errors never quote a private key.
func SSHPublicKey(name string, b []byte) (ssh.PublicKey, error) {
	s, err := Text(name, b)
	if err != nil {
		return nil, err
	}
	switch {
	case strings.Contains(s, "PRIVATE KEY"), strings.Contains(s, "PuTTY-User-Key-File"):
		return nil, &Error{Name: name, Cause: "is a private key", Remedy: "give its public half, the .pub file; ssh-keygen -y -f FILE prints it"}
	case strings.Contains(s, "BEGIN SSH2 PUBLIC KEY"):
		return ssh2PublicKey(name, s)
	case strings.Contains(s, "-----BEGIN "):
		key, err := PublicKey(name, b)
		if err != nil {
			return nil, err
		}
		out, err := ssh.NewPublicKey(key)
		if err != nil {
			return nil, &Error{Name: name, Cause: "holds a public key that SSH does not know", Remedy: "make one with ssh-keygen -t ed25519"}
		}
		return out, nil
	}
	var found ssh.PublicKey
	at := 0
	for line := range strings.Lines(s) {
		at++
		if line = strings.Trim(strings.TrimSpace(line), `"'`); line == "" || line[0] == '#' {
			continue
		}
		key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line))
		if err != nil {
			return nil, &Error{Name: name, Line: at, Cause: "is no public key of SSH", Remedy: "such a line begins like ssh-ed25519 AAAA, and stands in a .pub file"}
		}
		if found != nil && string(found.Marshal()) != string(key.Marshal()) {
			return nil, &Error{Name: name, Line: at, Cause: "holds a second public key", Remedy: "keep the one that is meant in a file of its own"}
		}
		found = key
	}
	if found == nil {
		return nil, &Error{Name: name, Cause: "holds no public key"}
	}
	return plainKey(name, found)
}

// plainKey refuses a certificate, which people easily confuse with the public key in the same
// directory.
func plainKey(name string, key ssh.PublicKey) (ssh.PublicKey, error) {
	if _, is := key.(*ssh.Certificate); is {
		return nil, &Error{Name: name, Cause: "is a certificate already", Remedy: "give the public key it is for: the .pub file without -cert"}
	}
	return key, nil
}

// ssh2PublicKey reads RFC 4716: headers, whose lines may go on after a backslash, and then
// base64.
func ssh2PublicKey(name, s string) (ssh.PublicKey, error) {
	var digits strings.Builder
	inside, header, ended := false, false, false
	for line := range strings.Lines(s) {
		line = strings.TrimSpace(line)
		switch {
		case strings.Contains(line, "BEGIN SSH2 PUBLIC KEY") && inside:
			return nil, &Error{Name: name, Cause: "holds a second public key", Remedy: "keep the one that is meant in a file of its own"}
		case strings.Contains(line, "BEGIN SSH2 PUBLIC KEY"):
			inside = true
		case strings.Contains(line, "END SSH2 PUBLIC KEY"):
			ended = true
		case !inside || ended:
		case header || strings.Contains(line, ":"):
			header = strings.HasSuffix(line, `\`)
		default:
			digits.WriteString(line)
		}
	}
	blob, err := base64.StdEncoding.DecodeString(digits.String())
	if err == nil && ended {
		var key ssh.PublicKey
		if key, err = ssh.ParsePublicKey(blob); err == nil {
			return plainKey(name, key)
		}
	}
	return nil, &Error{Name: name, Cause: "begins a public key in the form of RFC 4716 that is damaged or cut off", Remedy: "copy the file anew"}
}

// ErrNoSSHCertificate is wrapped where a file holds something else than an SSH certificate.
var ErrNoSSHCertificate = errors.New("no SSH certificate")

// SSHCertificate reads the one certificate of a file like id_ed25519-cert.pub.
func SSHCertificate(name string, b []byte) (*ssh.Certificate, error) {
	s, err := Text(name, b)
	if err != nil {
		return nil, err
	}
	if strings.Contains(s, "PRIVATE KEY") || strings.Contains(s, "PuTTY-User-Key-File") {
		return nil, &Error{Name: name, Cause: "is a private key", Remedy: "give its certificate, the file that ends in -cert.pub", kind: ErrNoSSHCertificate}
	}
	key, rest, err := parseAuthorizedKey(s)
	if err != nil {
		return nil, &Error{Name: name, Cause: "is no SSH certificate", Remedy: "its file ends in -cert.pub", kind: ErrNoSSHCertificate}
	}
	if strings.TrimSpace(string(rest)) != "" {
		return nil, &Error{Name: name, Cause: "holds more than one line", Remedy: "keep the certificate that is meant in a file of its own", kind: ErrNoSSHCertificate}
	}
	cert, is := key.(*ssh.Certificate)
	if !is {
		return nil, &Error{Name: name, Cause: fmt.Sprintf("is a public key (%s) and no certificate", key.Type()), Remedy: "the certificate's file ends in -cert.pub", kind: ErrNoSSHCertificate}
	}
	return cert, nil
}
