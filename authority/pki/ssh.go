package pki

import (
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Usages of profiles for SSH certificates. Such profiles have no others.
const (
	usageSSHLogin = compose.UsageSSHLogin
	usageSSHHost  = compose.UsageSSHHost
)

// sshExtensions are the permissions that an SSH certificate can give on a server. They are
// also the defaults of ssh-keygen.
var sshExtensions = compose.SSHExtensions()

// minSSHTTL is the shortest lifetime. With a shorter one, differences between clocks would
// matter too much.
const minSSHTTL = 10 * lifecycle.Second

// ForSSH reports whether a profile is for SSH certificates.
func (p *Profile) ForSSH() bool {
	return slices.Contains(p.Terms.Usage, usageSSHLogin) || slices.Contains(p.Terms.Usage, usageSSHHost)
}

// checkSSHProfile refuses X.509 settings in a profile for SSH.
func checkSSHProfile(t *lifecycle.ProfileTerms) error {
	if err := checkSSHExtensions(t.ExtendedUsage); err != nil {
		return err
	}
	switch {
	case len(t.Usage) != 1:
		return fmt.Errorf("usage: %s and %s stand alone", usageSSHLogin, usageSSHHost)
	case t.Usage[0] == usageSSHHost && len(t.ExtendedUsage) > 0:
		return errors.New("extended_usage: a host's certificate has none")
	case t.CommonName != "" && t.CommonName != "none", t.NamesOptional, t.NoRevocation, t.OCSPNoCheck:
		return errors.New("common_name, names_optional, no_revocation and ocsp_no_check are for X.509: leave them out")
	case t.MaxKeyLifetime != 0:
		return errors.New("max_key_lifetime applies only to X.509 certificates: remove it")
	}
	return nil
}

// vendorExtension matches NAME@DOMAIN, as in RFC 4251 section 6, with an optional value.
var vendorExtension = regexp.MustCompile(`^[A-Za-z0-9._-]+@[a-z0-9-]+(\.[a-z0-9-]+)+(=\S(.*\S)?)?$`)

func checkSSHExtensions(extensions []string) error {
	var vendorNames []string
	for _, e := range extensions {
		if slices.Contains(sshExtensions, e) || e == sshNoTouch {
			continue
		}
		if !vendorExtension.MatchString(e) {
			return fmt.Errorf("extended usage %q: an SSH certificate has %s, %s or a vendor's NAME@DOMAIN[=VALUE]; put options such as force_command in a [critical_options] table",
				e, strings.Join(sshExtensions, ", "), sshNoTouch)
		}
		name, value, _ := strings.Cut(e, "=")
		if slices.Contains(vendorNames, name) {
			return fmt.Errorf("extended usage %s is listed twice", name)
		}
		if _, err := withoutVariables(value); err != nil {
			return fmt.Errorf("extended usage %s: %w", name, err)
		}
		vendorNames = append(vendorNames, name)
	}
	return nil
}

// extensions returns the extensions of a user certificate. Values come only from the profile, because
// a vendor may treat them as the user's identity.
func (o *SSHOrder) extensions() (map[string]string, error) {
	extensions := map[string]string{}
	for _, e := range o.Profile.Terms.ExtendedUsage {
		name, pattern, hasValue := strings.Cut(e, "=")
		if extensions[name] = ""; !hasValue {
			continue
		}
		values, err := o.Requester.expand(loginPattern, pattern)
		if err != nil {
			return nil, err
		}
		if len(values) != 1 || values[0] == "" || !lifecycle.Printable(values[0]) {
			return nil, fmt.Errorf("%w: the extension %s requires exactly one printable value of %s for %s", ErrName, name, pattern, o.Requester.Name)
		}
		extensions[name] = values[0]
	}
	return o.selectExtensions(extensions)
}

// selectExtensions removes the permissions that the order does not request. A vendor's extension
// stays, because it may be a restriction.
func (o *SSHOrder) selectExtensions(allowed map[string]string) (map[string]string, error) {
	if o.Extensions == nil {
		return allowed, nil
	}
	for _, name := range slices.Sorted(maps.Keys(o.Extensions)) {
		switch value, ok := allowed[name]; {
		case !ok:
			return nil, fmt.Errorf("%w: the extension %.80q is not in the extended_usage of profile %s", ErrOrder, name, o.Profile.Name)
		case value != o.Extensions[name]:
			return nil, fmt.Errorf("%w: profile %s allows only the value %q for the extension %s", ErrOrder, o.Profile.Name, value, name)
		}
	}
	maps.DeleteFunc(allowed, func(name, _ string) bool {
		_, requested := o.Extensions[name]
		return !requested && !vendorExtension.MatchString(name)
	})
	return allowed, nil
}

// SSHOrder is a request for an SSH certificate, for people (Logins) or for a host.
type SSHOrder struct {
	Key       ssh.PublicKey
	Logins    []string
	Hosts     []string
	Requester Requester
	Profile   *Profile
	Serial    lifecycle.Serial
	Now       lifecycle.Instant
	TTL       lifecycle.Milliseconds // 0 = the profile's default
	MaxTTL    lifecycle.Milliseconds // of the key's policy; 0 = only the profile limits it
	CA        []byte                 // SubjectPublicKeyInfo of the signing key

	// Extensions selects among the profile's extensions. nil selects all.
	Extensions map[string]string
}

var sshCAKeys = hsm.KeyCache{Parse: hsm.ParseSPKI}

// DraftSSH drafts an SSH certificate.
func DraftSSH(o SSHOrder) (*Draft, error) {
	if o.TTL == 0 {
		if o.TTL = o.Profile.Terms.DefaultValidity; o.MaxTTL > 0 {
			o.TTL = min(o.TTL, o.MaxTTL)
		}
	}
	if err := o.check(); err != nil {
		return nil, err
	}
	pub, err := sshCAKeys.Get(o.CA)
	if err != nil {
		return nil, err
	}
	ca, err := ssh.NewPublicKey(pub)
	if err != nil {
		return nil, fmt.Errorf("%w: the CA's key: %w", ErrOrder, err)
	}
	c := &ssh.Certificate{Nonce: make([]byte, 32), Key: o.Key, Serial: o.Serial.SSH(), CertType: ssh.UserCert, KeyId: PersonSSHKeyID(o.Requester.Name, o.Requester.Person, o.Serial),
		ValidPrincipals: o.Logins, ValidAfter: uint64(o.Now.Add(-o.Profile.Terms.Backdate) / 1000), ValidBefore: uint64(o.Now.Add(o.TTL) / 1000), SignatureKey: ca}
	rand.Read(c.Nonce) // never fails: crypto/rand ends the process instead
	if len(o.Hosts) > 0 {
		c.CertType, c.ValidPrincipals = ssh.HostCert, o.Hosts
	} else if c.Extensions, err = o.extensions(); err != nil {
		return nil, err
	}
	c.CriticalOptions = sshCriticalOptions(o.Profile.Terms.Options())
	unsigned := c.Marshal()
	if size := len(unsigned) + maxSignatureBytes; size > command.MaxCertBytes {
		return nil, fmt.Errorf("%w: it would have up to %d bytes, and at most %d are allowed: request fewer names", ErrOrder, size, command.MaxCertBytes)
	}
	d := &Draft{TBS: unsigned[:len(unsigned)-4], Serial: o.Serial, SPKIHash: sha256.Sum256(o.Key.Marshal()), Logins: o.Logins, Hosts: o.Hosts,
		NotBefore: lifecycle.Instant(c.ValidAfter) * 1000, NotAfter: lifecycle.Instant(c.ValidBefore) * 1000, ssh: c} // without the length of a signature
	d.TBSHash = sha256.Sum256(d.TBS)
	return d, nil
}

// SSHKeyID returns the name that sshd writes into its log when somebody uses the certificate:
// the requester and the serial.
func SSHKeyID(requester string, s lifecycle.Serial) string { return requester + "/" + s.String() }

// PersonSSHKeyID is SSHKeyID with the person's name after the principal's, if there is a person.
func PersonSSHKeyID(principal string, person lifecycle.PersonID, s lifecycle.Serial) string {
	if person != "" {
		principal += ":" + person.Name()
	}
	return SSHKeyID(principal, s)
}

// ParseSSHKeyID finds the serial in such a name.
func ParseSSHKeyID(id string) (lifecycle.Serial, error) {
	_, serial, _ := strings.Cut(id, "/")
	return lifecycle.ParseSerial(serial)
}

func (o *SSHOrder) check() error {
	p := &o.Profile.Terms
	usage := usageSSHLogin
	if len(o.Hosts) > 0 {
		usage = usageSSHHost
	}
	kind, err := SSHKeyType(o.Key)
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrOrder, err)
	case len(o.Logins)+len(o.Hosts) == 0:
		return fmt.Errorf("%w: a certificate without a login would open no account, or with old servers all of them: name one at least", ErrName)
	case len(o.Logins) > 0 && len(o.Hosts) > 0:
		return fmt.Errorf("%w: logins and hosts: a certificate is for one of both", ErrName)
	case len(o.Hosts) > 0 && len(o.Extensions) > 0:
		return fmt.Errorf("%w: a host certificate has no extensions", ErrOrder)
	case !slices.Equal(p.Usage, []string{usage}):
		return fmt.Errorf("%w: the profile %s has the usage %v, and must have %s", ErrOrder, o.Profile.Name, p.Usage, usage)
	case !slices.Contains(p.Keys, kind):
		return o.Profile.keyTypeError(kind)
	case o.TTL < minSSHTTL || o.TTL > p.MaxValidity:
		return fmt.Errorf("%w: a lifetime of %s: profile %s allows %s to %s", ErrOrder, o.TTL, o.Profile.Name, minSSHTTL, p.MaxValidity)
	case o.MaxTTL > 0 && o.TTL > o.MaxTTL:
		return fmt.Errorf("%w: the key's policy allows a lifetime of %s at most (max_ttl), because servers trust its versions no longer than verify_window after their last signature", ErrOrder, o.MaxTTL)
	}
	if len(o.Hosts) > 0 {
		return o.checkHosts()
	}
	return o.Profile.allowLogins(o.Requester, o.Logins)
}

// checkHosts lets the rules for DNS names and addresses decide. A short name is one too:
// people type it.
func (o *SSHOrder) checkHosts() error {
	var n Names
	for _, h := range o.Hosts {
		if _, err := netip.ParseAddr(h); err == nil {
			n.IPs = append(n.IPs, h)
		} else {
			n.DNS = append(n.DNS, h)
		}
	}
	names, err := n.Normalize()
	if err != nil {
		return err
	}
	if err := allow(o.Profile.Name, o.Profile.Terms.Names, o.Requester, &names); err != nil {
		return err
	}
	o.Hosts = slices.Concat(names.DNS, names.IPs)
	if len(o.Hosts) > lifecycle.MaxNamesInList {
		return fmt.Errorf("%w: %d hosts; at most %d are allowed", ErrName, len(o.Hosts), lifecycle.MaxNamesInList)
	}
	return nil
}

// allowLogins says which login the requester may not have, nil when all are allowed. One's
// own name always is in the profile ssh-login.
func (p *Profile) allowLogins(r Requester, logins []string) error {
	if err := lifecycle.CheckSSHNames(logins, nil); err != nil {
		return fmt.Errorf("%w: %w", ErrName, err)
	}
	rule := ruleFor(p.Terms.Names, r)
	isDefault := p.Name == lifecycle.ProfileSSHLogin
	for _, l := range logins {
		switch {
		case isDefault && l == r.Name:
		case rule != nil && slices.ContainsFunc(rule.Logins, func(pattern string) bool { return r.matches(loginPattern, rule.Variables, pattern, l) }):
		case !isDefault:
			return fmt.Errorf("%w: %s may not log in as %s: no rule of profile %s allows it", ErrName, r.Name, l, p.Name)
		case rule == nil:
			return fmt.Errorf("%w: %s may not log in as %s: profile %s has no rule about %s, so only the login %s is allowed", ErrName, r.Name, l, p.Name, r.Name, r.Name)
		default:
			return fmt.Errorf("%w: %s may not log in as %s: the rule for %q in profile %s allows %s, and everybody may have their own name", ErrName, r.Name, l, rule.Requester, p.Name, cmp.Or(strings.Join(rule.Logins, ", "), "none of this kind"))
		}
	}
	return nil
}

// SSHKeyType names the kind of a key as profiles do. A key in a security token counts as the
// one that it holds.
func SSHKeyType(key ssh.PublicKey) (string, error) {
	switch key.Type() {
	case ssh.KeyAlgoSKED25519:
		return KeyEd25519, nil
	case ssh.KeyAlgoSKECDSA256:
		return KeyP256, nil
	}
	k, ok := key.(ssh.CryptoPublicKey)
	if !ok {
		return "", fmt.Errorf("a public key of type %s cannot be certified: make one with ssh-keygen -t ed25519", key.Type())
	}
	return KeyType(k.CryptoPublicKey())
}

// assembleSSH adds the CA's signature. OpenSSH has a form of its own for ECDSA.
func (d *Draft) assembleSSH(signature []byte) ([]byte, error) {
	c := *d.ssh
	c.Signature = &ssh.Signature{Format: c.SignatureKey.Type(), Blob: signature}
	switch c.SignatureKey.Type() {
	case ssh.KeyAlgoRSA:
		c.Signature.Format = ssh.KeyAlgoRSASHA256 // servers refuse SHA-1
	case ssh.KeyAlgoED25519:
		if len(signature) != ed25519.SignatureSize {
			return nil, fmt.Errorf("%w: a signature of %d bytes", ErrOrder, len(signature))
		}
	default:
		in, r, s := cryptobyte.String(signature), new(big.Int), new(big.Int)
		var seq cryptobyte.String
		if !in.ReadASN1(&seq, asn1Sequence) || !seq.ReadASN1Integer(r) || !seq.ReadASN1Integer(s) {
			return nil, fmt.Errorf("%w: the signature is no ECDSA one", ErrOrder)
		}
		c.Signature.Blob = ssh.Marshal(struct{ R, S *big.Int }{r, s})
	}
	// The signer has verified the signature. Only an RSA key could have used another padding or hash.
	if c.SignatureKey.Type() == ssh.KeyAlgoRSA && c.SignatureKey.Verify(d.TBS, c.Signature) != nil {
		return nil, fmt.Errorf("%w: put together it does not verify", ErrOrder)
	}
	var b cryptobyte.Builder
	b.AddBytes(d.TBS)
	b.AddUint32LengthPrefixed(func(b *cryptobyte.Builder) { b.AddBytes(ssh.Marshal(c.Signature)) })
	return b.Bytes()
}
