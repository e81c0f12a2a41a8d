package manifest

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/cmd/internal/keyfile"
	"github.com/chancery-project/chancery/fsm/jwkset"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// The functions in this file give values the spelling that the cluster uses, and replace file names
// with the files' content.

func (d *decoder) cleanSettings(e *entry[lifecycle.Settings]) {
	s := &e.spec
	cleanWord(d, e.at.with("signed_changes"), &s.SignedChanges, lifecycle.SignaturesOptional, lifecycle.SignaturesRequired)
	cleanWord(d, e.at.with("timing"), &s.Timing, lifecycle.TimingLocal, lifecycle.TimingWAN)
	if b := s.Backup; b != nil && !e.set["backup.every"] && !e.set["backup.keep"] && len(b.Recipients) == 0 {
		s.Backup = nil
	}
	d.file.settingsErr = InlineFiles(s, d.readFile)
}

func (d *decoder) cleanIDP(e *entry[IDP]) {
	e.none = cutNone(&e.spec.CA)
	d.cleanText(e.at.with("ca"), &e.spec.CA, d.certificates)
	d.cleanText(e.at.with("jwks"), &e.spec.JWKS, d.providerKeys)
}

func cleanProfile(e *entry[lifecycle.ProfileTerms]) {
	if !e.set["backdate"] {
		e.spec.Backdate = lifecycle.Backdate
	}
}

func (d *decoder) cleanPrincipal(e *entry[Principal]) {
	p := &e.spec
	cleanWord(d, e.at.with("kind"), &p.Kind, lifecycle.Person, lifecycle.Service)
	d.cleanSet(e.at.with("roles"), &p.Roles, cleanRole)
	d.cleanSet(e.at.with("ssh_keys"), &p.SSHKeys, d.sshKey)
	d.cleanSet(e.at.with("certs"), &p.Certs, d.certificateHash)
	d.cleanSet(e.at.with("jwts"), &p.JWTs, cleanRule)
}

func cleanRule(text string) (string, error) {
	rule, err := lifecycle.ParseRule(text)
	return rule.Rule(), err
}

func (d *decoder) cleanConsumer(e *entry[Consumer]) {
	c := &e.spec
	c.Owner, c.Contact = userinput.Line(c.Owner), userinput.Line(c.Contact)
	cleanWord(d, e.at.with("class"), &c.Class, lifecycle.ConsumerClasses...)
	d.cleanSet(e.at.with("keys"), &c.Keys, func(key string) (string, error) { return key, lifecycle.CheckName("key", key) })
	d.cleanSet(e.at.with("jwts"), &c.JWTs, cleanRule)
}

func (d *decoder) cleanKey(e *entry[Key]) {
	cleanWord(d, e.at.with("purpose"), &e.spec.Purpose, lifecycle.ForArtifact, lifecycle.ForCode, lifecycle.ForToken,
		lifecycle.ForAssertion, lifecycle.ForSSH, lifecycle.ForTimestamp)
	e.none = cutNone(&e.spec.Policy.Issuer)
	d.cleanMaterial(e.at, &e.spec.Material)
	e.spec.clean()
}

// clean does what the API does with text for people.
func (m *Metadata) clean() {
	m.Owner, m.Reason = userinput.Line(m.Owner), userinput.Line(m.Reason)
}

func (d *decoder) cleanIssuer(e *entry[Issuer]) {
	e.spec.clean()
	d.cleanMaterial(e.at, &e.spec.Material)
	lower := func(s string) (string, error) { return strings.ToLower(s), nil }
	t := &e.spec.Terms
	d.cleanSet(e.at.with("permit_dns"), &t.PermitDNS, lower)
	d.cleanSet(e.at.with("exclude_dns"), &t.ExcludeDNS, lower)
}

func (d *decoder) cleanMaterial(at path, m *Material) {
	cleanWord(d, at.with("alg"), &m.Alg, lifecycle.Algorithms...)
	cleanWord(d, at.with("custody"), &m.Custody, lifecycle.Distributed, lifecycle.Singleton, lifecycle.Shared)
	d.cleanText(at.with("escrow"), &m.Escrow, d.escrowKey)
}

func cleanWord[T ~string](d *decoder, at path, value *T, allowed ...T) {
	word, ok := userinput.Word(string(*value), texts(allowed)...)
	if !ok && *value != "" {
		d.addf(at, "must be one of %s, got %.40q", strings.Join(texts(allowed), ", "), *value)
	}
	*value = T(word)
}

func (d *decoder) cleanText(at path, value *string, clean func(string) (string, error)) {
	if *value == "" {
		return
	}
	if text, err := clean(*value); d.check(at, err) {
		*value = text
	}
}

// cleanSet cleans each element and removes duplicates.
func (d *decoder) cleanSet(at path, list *[]string, clean func(string) (string, error)) {
	seen := map[string]bool{}
	var out []string
	for i, value := range *list {
		if text, err := clean(strings.TrimSpace(value)); d.check(at.with(index(i)), err) && !seen[text] {
			seen[text], out = true, append(out, text)
		}
	}
	*list = out
}

func cleanRole(text string) (string, error) {
	role, keys, scoped := strings.Cut(text, ":")
	if word, ok := userinput.Word(role, texts(lifecycle.Roles)...); ok {
		role = word
	}
	if scoped {
		role += ":" + strings.TrimSpace(keys)
	}
	g, err := lifecycle.ParseGrant(role)
	return g.String(), err
}

// pemOrFile returns value if it is PEM, and otherwise the content of the file with that name.
func (d *decoder) pemOrFile(value string) (name string, content []byte, err error) {
	if strings.Contains(value, "-----BEGIN ") {
		return "the value", []byte(value), nil
	}
	content, err = d.readFile(value)
	return value, content, err
}

func (d *decoder) sshKey(value string) (string, error) {
	_, err := sshsig.ParseAuthorizedKey(value)
	if err == nil || strings.Contains(value, " AAAA") {
		return value, err
	}
	content, err := d.readFile(value)
	if err != nil {
		return "", err
	}
	public, err := userinput.SSHPublicKey(value, content)
	if err != nil {
		return "", err
	}
	key, err := sshsig.ParseKey(public.Marshal())
	return key.String(), err
}

func (d *decoder) certificateHash(value string) (string, error) {
	if raw, err := hex.DecodeString(strings.ReplaceAll(value, ":", "")); err == nil && len(raw) == sha256.Size {
		return hex.EncodeToString(raw), nil
	}
	name, content, err := d.pemOrFile(value)
	if err != nil {
		return "", err
	}
	return CertificateHash(name, content)
}

// CertificateHash returns the value by which the cluster knows the client certificate in a file.
func CertificateHash(name string, content []byte) (string, error) {
	certs, err := userinput.Certificates(name, content)
	if err != nil {
		return "", err
	}
	// openssl marks a self-signed certificate as a CA by default.
	cert := certs[0]
	if len(certs) > 1 || !bytes.Equal(cert.RawSubject, cert.RawIssuer) {
		if cert, err = userinput.Leaf(name, content); err != nil {
			return "", err
		}
	}
	sum := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:]), nil
}

func (d *decoder) certificates(value string) (string, error) {
	name, content, err := d.pemOrFile(value)
	if err != nil {
		return "", err
	}
	return certificatesPEM(name, content)
}

func certificatesPEM(name string, content []byte) (string, error) {
	certs, err := userinput.Certificates(name, content)
	var out []byte
	for _, c := range certs {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return string(out), err
}

func (d *decoder) escrowKey(value string) (string, error) {
	name, content, err := d.pemOrFile(value)
	if err != nil {
		return "", err
	}
	key, _, err := keyfile.ParsePublic(name, content)
	if err != nil {
		return "", err
	}
	spki, err := x509.MarshalPKIXPublicKey(key)
	if err == nil {
		_, err = envelope.ParseRecipient(spki)
	}
	return publicKeyPEM(spki), err
}

func publicKeyPEM(spki []byte) string {
	if len(spki) == 0 {
		return ""
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: spki}))
}

func (d *decoder) providerKeys(value string) (_ string, err error) {
	content := []byte(value)
	switch {
	case isURL(value):
		return value, nil
	case strings.HasPrefix(value, "http://"):
		return "", errors.New("must be an https URL, a JWK set or a file name")
	case !strings.HasPrefix(strings.TrimSpace(value), "{"):
		if content, err = d.readJWKS(value); err != nil {
			return "", err
		}
	}
	set, err := jwkset.Parse(content)
	if err != nil && (!errors.Is(err, jwkset.ErrNoKeys) || len(set.Skipped) > 0) {
		return "", err
	}
	return encodeJWKS(set.Keys)
}

// readJWKS returns a file that is a JWK set, and converts the other forms that idp add accepts.
func (d *decoder) readJWKS(file string) ([]byte, error) {
	content, err := d.readFile(file)
	if err != nil {
		return nil, err
	}
	if _, err := jwkset.Parse(content); err == nil {
		return content, nil
	}
	text, err := keyfile.PublicJWKS(file, content)
	return []byte(text), err
}

func isURL(jwks string) bool { return strings.HasPrefix(jwks, "https://") }

const emptyJWKS = `{"keys":[]}`

// encodeJWKS keeps only what the cluster stores of each key, so equal sets have equal encodings.
func encodeJWKS(keys []lifecycle.IDPKey) (string, error) {
	var encoded []string
	for _, k := range keys {
		public, err := x509.ParsePKIXPublicKey(k.SPKI)
		if err != nil {
			return "", fmt.Errorf("key %q: %w", k.KID, err)
		}
		b, err := json.Marshal(jose.JSONWebKey{Key: public, KeyID: k.KID, Algorithm: k.Alg})
		if err != nil {
			return "", fmt.Errorf("key %q: %w", k.KID, err)
		}
		encoded = append(encoded, string(b))
	}
	slices.Sort(encoded)
	return `{"keys":[` + strings.Join(encoded, ",") + `]}`, nil
}

// checkNetwork mirrors the cluster's check of an address range for ACME challenges.
func checkNetwork(text string) error {
	switch p, err := netip.ParsePrefix(text); {
	case err != nil || p != p.Masked():
		return fmt.Errorf("%.60q is not a network such as 10.0.0.0/8", text)
	case lifecycle.NeverOfAHost(p.Addr()):
		return fmt.Errorf("%s is a loopback, link-local or multicast network", text)
	}
	return nil
}

func parseJWKS(text string) ([]lifecycle.IDPKey, error) {
	set, err := jwkset.Parse([]byte(text))
	return set.Keys, err
}
