package pki

import (
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// MaxExistingCRLFile is the size limit in bytes of a CRL file to import.
const MaxExistingCRLFile = 64 << 20

// ExistingCRL is a verified, complete CRL that a CA signed outside the cluster.
type ExistingCRL struct {
	Info     lifecycle.ImportedCRL
	Entries  []lifecycle.CRLEntry
	Warnings []string
	DER      []byte
	Expired  bool

	// From the issuing distribution point.
	points        []string // URIs
	onlyUserCerts bool
}

// x509.ParseRevocationList rejects version 1 CRLs, which openssl ca writes unless it is
// configured with a CRL number. These types follow RFC 5280, section 5.1.
type (
	certificateList struct {
		TBS       asn1.RawValue
		Algorithm pkix.AlgorithmIdentifier
		Signature asn1.BitString
	}
	tbsCertList struct {
		Version    int `asn1:"optional"`
		Algorithm  pkix.AlgorithmIdentifier
		Issuer     pkix.RDNSequence
		ThisUpdate time.Time
		NextUpdate time.Time        `asn1:"optional"`
		Revoked    []asn1.RawValue  `asn1:"optional"`
		Extensions []pkix.Extension `asn1:"optional,explicit,tag:0"`
	}
	revokedCertificate struct {
		Serial     asn1.RawValue
		At         time.Time
		Extensions []pkix.Extension `asn1:"optional"`
	}
)

var (
	oidCRLNumber         = asn1.ObjectIdentifier{2, 5, 29, 20}
	oidReasonCode        = asn1.ObjectIdentifier{2, 5, 29, 21}
	oidInvalidityDate    = asn1.ObjectIdentifier{2, 5, 29, 24}
	oidDeltaCRL          = asn1.ObjectIdentifier{2, 5, 29, 27}
	oidIssuingPoint      = asn1.ObjectIdentifier{2, 5, 29, 28}
	oidCertificateIssuer = asn1.ObjectIdentifier{2, 5, 29, 29}
	oidFreshestCRL       = asn1.ObjectIdentifier{2, 5, 29, 46}

	errIndirectCRL = errors.New("indirect CRLs are not supported: export a CRL with only this CA's certificates")
)

// ReadExistingCRL returns the CRL that ca signed from a PEM or DER file, which may also contain
// the CRLs of other CAs.
func ReadExistingCRL(name string, file []byte, ca *x509.Certificate, now time.Time) (*ExistingCRL, error) {
	ders, err := userinput.CRLs(name, file)
	if err != nil {
		return nil, err
	}
	var found *ExistingCRL
	var issuer pkix.Name
	for _, der := range ders {
		var list certificateList
		var tbs tbsCertList
		if unmarshalAll(der, &list) != nil || unmarshalAll(list.TBS.FullBytes, &tbs) != nil {
			return nil, fmt.Errorf("%s contains a malformed CRL", name)
		}
		issuer = pkix.Name{}
		issuer.FillFromRDNSequence(&tbs.Issuer)
		if issuer.String() != ca.Subject.String() && !hasSubject(ca, tbs.Issuer) || !list.signedBy(ca) {
			continue
		}
		if found != nil {
			return nil, fmt.Errorf("%s contains several CRLs of %q: pass only the newest full CRL", name, ca.Subject)
		}
		sum := sha256.Sum256(der)
		found = &ExistingCRL{Info: lifecycle.ImportedCRL{SHA256: sum[:]}, DER: der}
		if err := found.read(&tbs, now); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	if found == nil {
		return nil, fmt.Errorf("%s was not signed by the key of %q: its issuer is %q", name, ca.Subject, issuer)
	}
	return found, nil
}

func unmarshalAll[T any](der []byte, out *T) error {
	if rest, err := asn1.Unmarshal(der, out); err != nil || len(rest) > 0 {
		return errors.New("malformed DER")
	}
	return nil
}

// signedBy tries each algorithm, because crypto/x509 does not export its mapping from OIDs.
func (l *certificateList) signedBy(ca *x509.Certificate) bool {
	return slices.ContainsFunc([]x509.SignatureAlgorithm{
		x509.ECDSAWithSHA256, x509.SHA256WithRSA, x509.ECDSAWithSHA384, x509.SHA384WithRSA, x509.ECDSAWithSHA512, x509.SHA512WithRSA,
		x509.SHA256WithRSAPSS, x509.SHA384WithRSAPSS, x509.SHA512WithRSAPSS, x509.ECDSAWithSHA1, x509.SHA1WithRSA, x509.PureEd25519,
	}, func(alg x509.SignatureAlgorithm) bool {
		return ca.CheckSignature(alg, l.TBS.FullBytes, l.Signature.RightAlign()) == nil
	})
}

func (c *ExistingCRL) read(tbs *tbsCertList, now time.Time) error {
	switch {
	case len(tbs.Revoked) > lifecycle.MaxImportedCRLEntries:
		return fmt.Errorf("the CRL has %d entries and the limit is %d: export it without expired certificates", len(tbs.Revoked), lifecycle.MaxImportedCRLEntries)
	case tbs.ThisUpdate.After(now.Add(clockTolerance)):
		return fmt.Errorf("the CRL is not valid before %s: check the clocks", tbs.ThisUpdate.UTC().Format(time.RFC3339))
	case !tbs.NextUpdate.IsZero() && tbs.NextUpdate.Before(now):
		c.Expired = true
		c.Warnings = append(c.Warnings, "the CRL expired at "+tbs.NextUpdate.UTC().Format(time.RFC3339)+" and may lack later revocations")
	}
	c.Info.ThisUpdate, c.Info.Entries = crlInstant(tbs.ThisUpdate), uint64(len(tbs.Revoked))
	for _, e := range tbs.Extensions {
		if err := c.readExtension(e); err != nil {
			return err
		}
	}
	c.Entries = make([]lifecycle.CRLEntry, len(tbs.Revoked))
	for i, raw := range tbs.Revoked {
		var err error
		if c.Entries[i], err = readCRLEntry(raw.FullBytes); err != nil {
			return fmt.Errorf("entry %d: %w", i+1, err)
		}
	}
	return nil
}

// crlInstant converts a date. The state has no dates before 1970, and 0 means none.
func crlInstant(t time.Time) lifecycle.Instant {
	return min(max(lifecycle.Instant(t.UnixMilli()), 1), command.MaxInstant)
}

func (c *ExistingCRL) readExtension(e pkix.Extension) error {
	switch {
	case e.Id.Equal(oidCRLNumber):
		var n *big.Int
		if unmarshalAll(e.Value, &n) != nil || !n.IsUint64() || n.Uint64() > lifecycle.MaxImportedCRLNumber {
			return fmt.Errorf("the CRL number must be between 0 and %d", lifecycle.MaxImportedCRLNumber)
		}
		c.Info.Number = n.Uint64()
	case e.Id.Equal(oidDeltaCRL):
		return errors.New("this is a delta CRL: export a full CRL")
	case e.Id.Equal(oidFreshestCRL):
		c.Warnings = append(c.Warnings, "the CA also publishes delta CRLs: revocations that are only on those are not imported")
	case e.Id.Equal(oidIssuingPoint):
		return c.readIssuingPoint(e.Value)
	case e.Critical:
		return fmt.Errorf("the CRL has the unsupported critical extension %v", e.Id)
	}
	return nil
}

// readIssuingPoint rejects a CRL whose scope is limited (RFC 5280, section 5.2.5). It accepts
// onlyContainsUserCerts, which an issuing CA may set on its only CRL.
func (c *ExistingCRL) readIssuingPoint(der []byte) error {
	const distributionPoint, onlyUserCerts, indirectCRL = 0, 1, 4
	var fields []asn1.RawValue
	if err := unmarshalAll(der, &fields); err != nil {
		return fmt.Errorf("issuing distribution point: %w", err)
	}
	for _, f := range fields {
		switch f.Tag {
		case distributionPoint:
			c.points = fullNameURIs(f.Bytes)
		case onlyUserCerts:
			c.onlyUserCerts = true
		case indirectCRL:
			return errIndirectCRL
		default:
			return errors.New("the CRL covers only some certificates or reasons: export a full CRL")
		}
	}
	c.Warnings = append(c.Warnings, "the CRL has an issuing distribution point: if the CA partitions its CRLs, the other partitions are not imported")
	return nil
}

// fullNameURIs returns the URIs of a DistributionPointName.
func fullNameURIs(der []byte) (uris []string) {
	const uri = 6
	var names []asn1.RawValue
	if _, err := asn1.UnmarshalWithParams(der, &names, "tag:0"); err != nil {
		return nil // a name relative to the issuer
	}
	for _, name := range names {
		if name.Tag == uri {
			uris = append(uris, string(name.Bytes))
		}
	}
	return uris
}

// checkScope fails if the CRL would not list cert after its revocation (RFC 5280, section 6.3.3).
func (c *ExistingCRL) checkScope(cert *x509.Certificate) error {
	listed := func(point string) bool { return slices.Contains(c.points, point) }
	switch points := cert.CRLDistributionPoints; {
	case cert.IsCA && c.onlyUserCerts:
		return errors.New("the CRL does not cover CA certificates: remove this one from the input")
	case len(c.points) > 0 && len(points) > 0 && !slices.ContainsFunc(points, listed):
		return fmt.Errorf("its CRL is at %q, but the given CRL covers only %q: export a full CRL", points[0], c.points[0])
	}
	return nil
}

func readCRLEntry(der []byte) (lifecycle.CRLEntry, error) {
	var r revokedCertificate
	if unmarshalAll(der, &r) != nil || r.Serial.Tag != asn1.TagInteger {
		return lifecycle.CRLEntry{}, errors.New("malformed DER")
	}
	entry := lifecycle.CRLEntry{Serial: lifecycle.NewRawSerial(r.Serial.Bytes), At: crlInstant(r.At), Reason: lifecycle.Unspecified}
	for _, e := range r.Extensions {
		switch {
		case e.Id.Equal(oidReasonCode):
			var code asn1.Enumerated
			err := unmarshalAll(e.Value, &code)
			i := slices.IndexFunc(lifecycle.Reasons, func(r lifecycle.Reason) bool { return r.Code() == int(code) })
			if err != nil || i < 0 {
				return entry, fmt.Errorf("reason code %x is not valid on a full CRL", e.Value)
			}
			entry.Reason = lifecycle.Reasons[i]
		case e.Id.Equal(oidInvalidityDate):
			var at time.Time
			if err := unmarshalAll(e.Value, &at); err != nil {
				return entry, fmt.Errorf("invalidity date: %w", err)
			}
			entry.InvalidityAt = crlInstant(at)
		case e.Id.Equal(oidCertificateIssuer):
			return entry, errIndirectCRL
		case e.Critical:
			return entry, fmt.Errorf("unsupported critical extension %v", e.Id)
		}
	}
	return entry, entry.Serial.Check()
}
