package vault

import (
	"bytes"
	"cmp"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/crypto/cryptobyte"
	cbasn1 "golang.org/x/crypto/cryptobyte/asn1"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// An order is a request to sign or issue.
type order struct {
	wire.IssueCertificate
	profile      *pki.Profile
	format       string
	withoutRoots bool
}

// readOrder reads the fields that sign and issue share. csr is empty for issue.
func (c *call) readOrder(f *fields, csr string) (*order, error) {
	c.permission = wire.CanI{Verb: "cert issue", Key: c.target}
	f.refuse("not_after", "not_before", "other_sans", "user_ids", "serial_number", "key_type", "key_bits")
	f.choice("issuer_ref", "default")
	f.ignore("name") // hvac repeats the role
	o := &order{format: f.choice("format", "pem", "der", "pem_bundle"), withoutRoots: f.flag("remove_roots_from_chain")}
	o.CSR, o.TTL, o.IPs, o.URIs = csr, f.duration("ttl"), f.list("ip_sans"), f.list("uri_sans")
	commonName, excluded := f.text("common_name"), f.flag("exclude_cn_from_sans")
	if commonName != "" {
		o.Subject = []string{"CN=" + commonName}
	} else if !excluded {
		commonName = commonNameOf(csr)
	}
	if !excluded && (strings.Contains(commonName, "@") || hostName.MatchString(commonName)) {
		o.addName(commonName)
	}
	for _, name := range f.list("alt_names") {
		o.addName(name)
	}
	role, err := localName("role", c.arg)
	if err := cmp.Or(c.checkFields(), err, c.checkMountable()); err != nil {
		return nil, err
	}
	if o.profile, err = issuing.Profile(c.view, c.target+"-"+role); err != nil {
		if o.profile, err = issuing.Profile(c.view, role); err != nil {
			return nil, wire.Errorf(wire.ProfileNotFound, "unknown role: there is no profile %s-%s or %[2]s", c.target, role).WithHint("chancery profile list")
		}
	}
	o.Profile = o.profile.Name
	if excluded && o.needsCommonNameAsSAN() {
		return nil, invalid("exclude_cn_from_sans leaves no alternative name, which profile %s requires: pass alt_names, or set names_optional in the profile", o.Profile)
	}
	if limit := o.profile.Terms.MaxValidity; o.TTL > limit {
		c.warnings = append(c.warnings, fmt.Sprintf("ttl %s exceeds the max_validity of profile %s, so it was cut to %s", o.TTL, o.Profile, limit))
		o.TTL = limit
	}
	return o, nil
}

var hostName = regexp.MustCompile(`^(\*\.)?[\pL\pN_-]+(\.[\pL\pN_-]+)*\.?$`)

func (o *order) addName(name string) {
	names := &o.DNS
	if _, err := netip.ParseAddr(name); err == nil {
		names = &o.IPs
	} else if strings.Contains(name, "@") {
		names = &o.Emails
	}
	if !slices.Contains(*names, name) {
		*names = append(*names, name)
	}
}

// needsCommonNameAsSAN reports whether the API would copy the common name to the alternative names,
// which it does if the profile requires one and there is no other.
func (o *order) needsCommonNameAsSAN() bool {
	t := &o.profile.Terms
	if t.NamesOptional || t.CA != nil || len(t.URIs)+len(t.UPNs)+len(o.DNS)+len(o.IPs)+len(o.URIs)+len(o.Emails) > 0 {
		return false
	}
	if o.CSR == "" {
		return true
	}
	r, err := pki.ParseCSR([]byte(o.CSR))
	return err == nil && r.Names.Empty() // the API rejects an invalid CSR
}

// commonNameOf reads only the subject, and leaves it to the API to reject an invalid CSR.
func commonNameOf(csr string) string {
	block, _ := pem.Decode([]byte(csr))
	if block == nil {
		return ""
	}
	der := cryptobyte.String(block.Bytes)
	var request, info cryptobyte.String
	var rdns pkix.RDNSequence
	if !der.ReadASN1(&request, cbasn1.SEQUENCE) || !request.ReadASN1(&info, cbasn1.SEQUENCE) || !info.SkipASN1(cbasn1.INTEGER) {
		return ""
	}
	if _, err := asn1.Unmarshal(info, &rdns); err != nil {
		return ""
	}
	var subject pkix.Name
	subject.FillFromRDNSequence(&rdns)
	return subject.CommonName
}

func (c *call) signCSR() error {
	f := c.readFields()
	o, err := c.readOrder(f, f.required("csr"))
	if err != nil {
		return err
	}
	return c.certify(o, nil)
}

func (c *call) issue() error {
	f := c.readFields()
	pkcs8 := f.choice("private_key_format", "der", "pem", "pkcs8") == "pkcs8"
	o, err := c.readOrder(f, "")
	if err != nil {
		return err
	}
	keyType := o.profile.Terms.Keys[0]
	if keyType != cheapKeyType {
		// Only an authorized caller can make the node generate another type. A denied request still goes
		// to the API, which records the denial in the audit journal.
		if err := c.authorize(); hasCode(err, wire.Denied) {
			keyType = cheapKeyType
		} else if err != nil {
			return err
		}
	}
	key, err := c.generateKey(keyType, pkcs8)
	if err != nil {
		return err
	}
	o.CSR = key.csr
	return c.certify(o, key)
}

type certificateData struct {
	Certificate    string   `json:"certificate"`
	IssuingCA      string   `json:"issuing_ca"`
	CAChain        []string `json:"ca_chain"`
	SerialNumber   string   `json:"serial_number"`
	Expiration     int64    `json:"expiration"`
	PrivateKey     string   `json:"private_key,omitempty"`
	PrivateKeyType string   `json:"private_key_type,omitempty"`
}

// certify requests the certificate and responds with it. key is nil if the caller sent a CSR.
func (c *call) certify(o *order, key *generatedKey) error {
	var issued wire.IssuedCertificate
	if err := c.postOrder(wire.Path(wire.PathIssueCertificate, c.target), o.IssueCertificate, &issued); err != nil {
		return err
	}
	c.warnings = append(c.warnings, issued.Warnings...)
	intermediates := splitPEM(issued.ChainPEM)
	chain := slices.Concat(intermediates, splitPEM(issued.RootPEM))
	if len(chain) == 0 {
		return fmt.Errorf("certificate %s has no chain", issued.Serial)
	}
	data := certificateData{Certificate: o.encode(issued.PEM), IssuingCA: o.encode(chain[0]), CAChain: []string{},
		SerialNumber: withColons(issued.Serial), Expiration: issued.NotAfter.Time().Unix()}
	if o.withoutRoots {
		chain = intermediates
	}
	for _, ca := range chain {
		data.CAChain = append(data.CAChain, o.encode(ca))
	}
	if key != nil {
		data.PrivateKey, data.PrivateKeyType = o.encode(key.pem), key.kind
	}
	if o.format == "pem_bundle" {
		data.Certificate = strings.TrimSpace(data.PrivateKey + "\n" + data.Certificate + "\n" + issued.ChainPEM)
	}
	return c.respond(data)
}

// encode converts one PEM block to the requested format.
func (o *order) encode(text string) string {
	if o.format == "der" {
		if block, _ := pem.Decode([]byte(text)); block != nil {
			return base64.StdEncoding.EncodeToString(block.Bytes)
		}
	}
	return strings.TrimSpace(text)
}

// splitPEM splits certificates that the API has encoded.
func splitPEM(text string) []string {
	blocks := strings.SplitAfter(text, "-----END CERTIFICATE-----\n")
	return blocks[:len(blocks)-1]
}

func withColons(hex string) string {
	var pairs []string
	for pair := range slices.Chunk([]byte(hex), 2) {
		pairs = append(pairs, string(pair))
	}
	return strings.Join(pairs, ":")
}

// parseSerial returns a serial number in a form that is safe in a path.
func parseSerial(text string) (string, error) {
	serial, err := wire.ParseAnySerial(text)
	if err != nil {
		return "", invalid("%v", err)
	}
	return string(serial), nil
}

func (c *call) revoke() error {
	f := c.readFields()
	serial, certificate := f.text("serial_number"), f.text("certificate")
	if (serial == "") == (certificate == "") {
		f.failf("send either serial_number or certificate")
	}
	if err := c.checkFields(); err != nil {
		return err
	}
	in := wire.RevokeCertificates{Issuer: c.target, Reason: lifecycle.Unspecified, Exact: true} // Vault revokes one certificate
	serial, err := parseSerial(cmp.Or(serial, serialOf(certificate)))
	switch {
	case certificate != "" && (err != nil || !c.isStored(serial, certificate)):
		in.Certificates = []string{certificate}
	case err != nil:
		return err
	default: // only by its serial number can a requester revoke its own certificate
		in.Serials = []string{serial}
	}
	at, err := c.commit(wire.PathRevokeCertificates, in)
	if refused, ok := errors.AsType[*wire.Error](err); ok && refused.Unrecognized {
		in.Exact = false // the leader is not upgraded yet, and covers no series
		at, err = c.commit(wire.PathRevokeCertificates, in)
	}
	if hasCode(err, wire.CertificateRevoked) && serial != "" { // in Vault, a repeated revocation succeeds
		if cert, failed := c.certificate(serial); failed == nil && cert.Status == "revoked" && cert.Revocation != nil {
			at, err = cert.Revocation.At, nil
		}
	}
	if err != nil {
		return err
	}
	return c.respond(object{"state": "revoked", "revocation_time": at.Time().Unix(), "revocation_time_rfc3339": at.String()})
}

// isStored reports whether certificate is the one that the mount's issuer has under serial.
func (c *call) isStored(serial, certificate string) bool {
	stored, err := c.certificate(serial)
	presented, rest := pem.Decode([]byte(certificate))
	return err == nil && presented != nil && len(bytes.TrimSpace(rest)) == 0 && stored.PEM == encodePEM("CERTIFICATE", presented.Bytes)
}

// serialOf leaves it to the API to reject an invalid certificate.
func serialOf(certificate string) string {
	if block, _ := pem.Decode([]byte(certificate)); block != nil {
		if cert, err := userinput.ParseCertificate(block.Bytes); err == nil {
			return cert.SerialNumber.Text(16)
		}
	}
	return ""
}

// certificate reads a certificate of the mount's issuer. The read is linearizable, because Vault's
// clients expect to see their own writes, and cannot pass on a log position.
func (c *call) certificate(serial string) (cert wire.Certificate, err error) {
	r := c.apiRequest(http.MethodGet, wire.Path(wire.PathCertificate, serial))
	r.URL.RawQuery = url.Values{wire.QueryIssuer: {c.target}}.Encode()
	r.Header.Set(wire.HeaderConsistency, wire.Linearizable)
	err = c.callAPI(r, &cert)
	return cert, err
}

func (c *call) readCertificate() error {
	serial, err := parseSerial(c.arg)
	if err != nil {
		return err
	}
	cert, err := c.certificate(serial)
	if err != nil {
		return err
	}
	if cert.PEM == "" {
		return wire.Errorf(wire.CertificateNotFound, "the content of certificate %s is not stored", cert.Serial)
	}
	data := object{"certificate": strings.TrimSpace(cert.PEM), "revocation_time": 0, "revocation_time_rfc3339": ""}
	if r := cert.Revocation; r != nil {
		data["revocation_time"], data["revocation_time_rfc3339"] = r.At.Time().Unix(), r.At.String()
	}
	return c.respond(data)
}
