package lifecycle

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// The state machine has its own code for SSH certificates (OpenSSH's PROTOCOL.certkeys), for
// the same reason as for DER.

// SSHCertFacts are the parts of an SSH certificate that the state machine compares with a
// command.
type SSHCertFacts struct {
	TBS       []byte // everything before the signature
	Key       []byte // the subject's public key, in the form of authorized_keys
	Serial    uint64
	Host      bool // for a host, otherwise for a person
	ID        string
	Names     []string // logins or host names; OpenSSH calls them principals
	NotBefore Instant
	NotAfter  Instant
	CA        []byte // public key of the CA

	Extensions []byte // still encoded
}

const (
	sshCertSuffix = "-cert-v01@openssh.com"
	sshForPeople  = 1
	sshForHost    = 2
)

// sshKeyParts is the number of strings in a public key, by the name of its type.
var sshKeyParts = map[string]int{
	"ssh-rsa": 2, "ssh-ed25519": 1, "ecdsa-sha2-nistp256": 2, "ecdsa-sha2-nistp384": 2, "ecdsa-sha2-nistp521": 2,
	"sk-ssh-ed25519": 2, "sk-ecdsa-sha2-nistp256": 3,
}

var errSSHCert = errors.New("the bytes are not one SSH certificate")

// IsSSHCertificate distinguishes an SSH certificate from a DER one, which begins with a
// SEQUENCE.
func IsSSHCertificate(b []byte) bool { return len(b) > 0 && b[0] != derSequence }

// ReadSSHCertificate returns the parts of an SSH certificate. It verifies no signature.
// Nothing may follow the certificate.
func ReadSSHCertificate(blob []byte) (c SSHCertFacts, err error) {
	r := sshReader{rest: blob}
	kind, ok := strings.CutSuffix(string(r.string()), sshCertSuffix)
	parts := sshKeyParts[kind]
	if !ok || parts == 0 {
		return c, errSSHCert
	}
	if strings.HasPrefix(kind, "sk-") {
		kind += "@openssh.com"
	}
	r.string() // nonce
	key := r.rest
	for range parts {
		r.string()
	}
	c.Key = append(appendSSHString(nil, []byte(kind)), key[:len(key)-len(r.rest)]...)
	c.Serial = r.uint64()
	usage := r.uint32()
	c.Host, c.ID = usage == sshForHost, string(r.string())
	names := sshReader{rest: r.string()}
	for len(names.rest) > 0 && !names.failed {
		c.Names = append(c.Names, string(names.string()))
	}
	from, to := r.uint64(), r.uint64()
	r.string() // critical options
	c.Extensions = r.string()
	r.string() // reserved
	c.CA = r.string()
	c.TBS = blob[:len(blob)-len(r.rest)]
	r.string() // signature
	if r.failed || names.failed || len(r.rest) > 0 || usage != sshForPeople && usage != sshForHost {
		return SSHCertFacts{}, errSSHCert
	}
	const lastSecond = 253_402_300_799 // of the year 9999
	if from > to || to > lastSecond {
		return SSHCertFacts{}, fmt.Errorf("%w: its times are in no order, or after the year 9999", errSSHCert)
	}
	c.NotBefore, c.NotAfter = Instant(from)*1000, Instant(to)*1000
	return c, nil
}

// sshReader reads the types of RFC 4251 section 5. After the first error it returns zero
// values.
type sshReader struct {
	rest   []byte
	failed bool
}

func (r *sshReader) take(n uint64) []byte {
	if r.failed || n > uint64(len(r.rest)) {
		r.failed = true
		return nil
	}
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

func (r *sshReader) string() []byte { return r.take(uint64(r.uint32())) }

func (r *sshReader) uint32() uint32 {
	if b := r.take(4); b != nil {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

func (r *sshReader) uint64() uint64 {
	if b := r.take(8); b != nil {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

func appendSSHString(b, s []byte) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(s))), s...)
}

// SSH returns the serial number for an SSH certificate: the last 64 bits, which are random.
func (s Serial) SSH() uint64 { return binary.BigEndian.Uint64(s[SerialBytes-8:]) }

// MatchesSSH reports whether an SSH certificate has the content that the row describes,
// without comparing hashes.
func (c *Certificate) MatchesSSH(f *SSHCertFacts) bool {
	names := c.Logins
	if f.Host {
		names = c.Hosts
	}
	if len(names) != len(f.Names) {
		return false
	}
	for i := range names {
		if names[i] != f.Names[i] {
			return false
		}
	}
	return f.Serial == c.Serial.SSH() && f.NotBefore == c.NotBefore && f.NotAfter == c.NotAfter
}

// MaxLoginBytes is the longest account name: LOGIN_NAME_MAX of Linux without the final zero.
const MaxLoginBytes = 255

// CheckLogin validates the name of an account on a server. sshd compares it exactly, and
// other tools split lists at commas and spaces.
func CheckLogin(s string) error {
	if s == "" {
		return errors.New("the login is empty")
	}
	if len(s) > MaxLoginBytes {
		return fmt.Errorf("a login of %d characters: at most %d are allowed", len(s), MaxLoginBytes)
	}
	return sshName("login", s)
}

// sshName allows letters, digits and the other characters in account and host names.
func sshName(what, s string) error {
	for i := range len(s) {
		c := s[i]
		switch {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9', c == '_':
		case i > 0 && bytes.IndexByte([]byte(`.-@+:\$`), c) >= 0:
		case c == '*' || c == '?':
			return fmt.Errorf("%s %.80q has a wildcard: a certificate names each %s in full", what, s, what)
		case c == ' ':
			return fmt.Errorf("%s %.80q has a blank: give several one by one", what, s)
		default:
			return fmt.Errorf("%s %.80q: allowed are ASCII letters, digits and, after the first character, . - _ @ + : \\ $", what, s)
		}
	}
	return nil
}

// CheckSSHNames validates the names in an SSH certificate.
func CheckSSHNames(logins, hosts []string) error {
	for i, s := range logins {
		if err := CheckLogin(s); err != nil {
			return err
		}
		if slices.Contains(logins[:i], s) {
			return fmt.Errorf("the login %s stands twice", s)
		}
	}
	if err := cmp.Or(CheckNames("login", logins), CheckNames("host", hosts)); err != nil {
		return err
	}
	for _, s := range hosts {
		if err := sshName("host", strings.TrimLeft(s, ":")); err != nil { // an IPv6 address may begin with colons
			return err
		}
	}
	return nil
}
