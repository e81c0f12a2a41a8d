// Package cbom describes keys and CA certificates as a cryptographic bill of materials in
// CycloneDX 1.6.
package cbom

import (
	"cmp"
	"crypto/sha256"
	"encoding/pem"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/google/uuid"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// New returns an empty bill of materials.
func New(now time.Time) *BOM {
	return &BOM{
		Format: "CycloneDX", SpecVersion: "1.6", SerialNumber: uuid.New().URN(), Version: 1,
		Metadata:   metadata{Timestamp: wire.AsTime(now)},
		Components: []component{},
		refs:       map[string]bool{},
	}
}

// add appends c unless it is there already, and returns its reference.
func (b *BOM) add(c component) string {
	if !b.refs[c.Ref] {
		b.refs[c.Ref], c.Type = true, "cryptographic-asset"
		b.Components = append(b.Components, c)
	}
	return c.Ref
}

// AddKey adds each key pair of k's versions, and their algorithms. The holders of a shared key have
// one key pair.
func (b *BOM) AddKey(k *wire.Key) error {
	for _, v := range k.Versions {
		alg, bits := k.Alg, k.Bits
		if v.Alg != "" {
			alg, bits = v.Alg, v.Bits
		}
		algorithm, err := b.addAlgorithm(alg, bits)
		if err != nil {
			return fmt.Errorf("key %s: %w", k.Name, err)
		}
		for _, i := range v.Instances {
			if i.KID == "" { // not generated yet
				continue
			}
			state := v.State
			if i.Condition == lifecycle.InstanceBad {
				state = lifecycle.Compromised
			}
			properties := []property{{"chancery:owner", k.Owner}, {"chancery:purpose", string(k.Purpose)}, {"chancery:algorithm", string(alg)}}
			for _, holder := range v.Instances {
				if holder.KID == i.KID && holder.Condition != lifecycle.Erased {
					properties = append(properties, property{"chancery:node", holder.Node})
				}
			}
			b.add(component{
				Ref: keyRef(k.Name, v.Version, string(i.KID)), Name: k.Name, Version: strconv.FormatUint(v.Version, 10), Description: k.BusinessReason,
				Properties: properties,
				Crypto: cryptoProperties{AssetType: "related-crypto-material", Key: &keyProperties{
					Type: "private-key", ID: string(i.KID), State: state, AlgorithmRef: algorithm, Size: bits, ActivationDate: v.ActivatedAt,
				}},
			})
		}
	}
	return nil
}

func keyRef(name string, version uint64, kid string) string {
	return fmt.Sprintf("key/%s/%d/%s", name, version, kid)
}

// algorithms has the quantum security categories of FIPS 204 section 4, and 0 for classical algorithms.
var algorithms = map[lifecycle.Algorithm]algorithmProperties{
	lifecycle.ES256:   {Curve: "secp256r1"},
	lifecycle.ES384:   {Curve: "secp384r1"},
	lifecycle.EdDSA:   {Curve: "Ed25519"},
	lifecycle.RS256:   {Padding: "pkcs1v15"},
	lifecycle.PS256:   {Padding: "other"}, // CycloneDX 1.6 has no value for PSS
	lifecycle.MLDSA44: {ParameterSet: "44", QuantumLevel: 2},
	lifecycle.MLDSA65: {ParameterSet: "65", QuantumLevel: 3},
	lifecycle.MLDSA87: {ParameterSet: "87", QuantumLevel: 5},
}

func (b *BOM) addAlgorithm(alg lifecycle.Algorithm, bits int) (ref string, err error) {
	p, ok := algorithms[alg]
	if !ok {
		return "", fmt.Errorf("the security level of algorithm %q is unknown: use a newer version of chancery", alg)
	}
	name := string(alg)
	if bits != 0 {
		p.ParameterSet = strconv.Itoa(bits)
		name += "-" + p.ParameterSet
	}
	return b.addSignatureAlgorithm(name, p), nil
}

func (b *BOM) addSignatureAlgorithm(name string, p algorithmProperties) (ref string) {
	p.Primitive, p.Functions = "signature", []string{"sign", "verify"}
	return b.add(component{Ref: "algorithm/" + name, Name: name, Crypto: cryptoProperties{AssetType: "algorithm", Algorithm: &p}})
}

// AddIssuer adds an issuer's CA certificates and cross-certificates. Call AddKey for its key first.
func (b *BOM) AddIssuer(is *wire.Issuer) error {
	for _, i := range is.Instances {
		if err := b.addCertificate(is, i, i.PEM, i.Revocation); err != nil {
			return err
		}
	}
	for _, cross := range is.CrossCertificates {
		n := slices.IndexFunc(is.Instances, func(i wire.IssuerInstance) bool { return i.Version == cross.Version && i.PEM != "" })
		if n < 0 {
			continue
		}
		if err := b.addCertificate(is, is.Instances[n], cross.PEM, cross.Revocation); err != nil {
			return err
		}
	}
	return nil
}

func (b *BOM) addCertificate(is *wire.Issuer, subject wire.IssuerInstance, text string, revoked *wire.CertRevocation) error {
	block, _ := pem.Decode([]byte(text))
	if block == nil { // not issued yet
		return nil
	}
	cert, err := userinput.ParseCertificate(block.Bytes)
	if err != nil {
		return fmt.Errorf("read a CA certificate of %s: %w", is.Name, err)
	}
	p := &certificateProperties{
		Subject: userinput.FormatName(cert.Subject), Issuer: userinput.FormatName(cert.Issuer), Format: "X.509",
		NotBefore: wire.AsTime(cert.NotBefore), NotAfter: wire.AsTime(cert.NotAfter),
		// A cluster accepts only classical signatures on CA certificates.
		SignatureAlgorithmRef: b.addSignatureAlgorithm(cert.SignatureAlgorithm.String(), algorithmProperties{}),
	}
	if ref := keyRef(is.Name, subject.Version, subject.KID); b.refs[ref] { // it may be newer than the key that was read
		p.KeyRef = ref
	}
	properties := []property{{"chancery:owner", is.Owner}, {"chancery:issuer", is.Name}, {"chancery:algorithm", is.Alg}, {"chancery:serial", fmt.Sprintf("%x", cert.SerialNumber.Bytes())}}
	if revoked != nil {
		properties = append(properties, property{"chancery:revoked", revoked.At.String()})
	}
	b.add(component{
		Ref: fmt.Sprintf("certificate/%s/%x", is.Name, sha256.Sum256(cert.Raw)), Name: cmp.Or(cert.Subject.CommonName, is.Name), Properties: properties,
		Crypto: cryptoProperties{AssetType: "certificate", Certificate: p},
	})
	return nil
}
