package keyfile

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/x509"
	"slices"
	"strings"

	"filippo.io/mldsa"
	pqx509 "filippo.io/mldsa/x509"
	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// SameKey reports whether two public keys are equal.
func SameKey(a, b crypto.PublicKey) bool {
	key, ok := a.(interface{ Equal(crypto.PublicKey) bool })
	return ok && key.Equal(b)
}

// publicKeyOf returns the key of a certificate, or nil if its type is unknown. Package x509 does not
// parse ML-DSA keys.
func publicKeyOf(c *x509.Certificate) crypto.PublicKey {
	if key, err := pqx509.ParsePKIXPublicKey(c.RawSubjectPublicKeyInfo); err == nil {
		return key
	}
	return c.PublicKey
}

func hasCertificates(blocks []userinput.Block) bool {
	return slices.ContainsFunc(blocks, func(b userinput.Block) bool {
		return strings.HasSuffix(b.Type, "CERTIFICATE") || b.Type == "PKCS7"
	})
}

// issued reports whether parent signed the certificate of another key. Unlike
// CheckSignatureFrom it accepts SHA-1, because it only determines the order.
func issued(parent, child *x509.Certificate) bool {
	if !bytes.Equal(parent.RawSubject, child.RawIssuer) || SameKey(publicKeyOf(parent), publicKeyOf(child)) {
		return false
	}
	if key, ok := publicKeyOf(parent).(*mldsa.PublicKey); ok {
		return mldsa.Verify(key, child.RawTBSCertificate, child.Signature, nil) == nil
	}
	return parent.CheckSignature(child.SignatureAlgorithm, child.RawTBSCertificate, child.Signature) == nil
}

// Chain returns the certificate of a key followed by its issuers, or nil if there are no
// certificates. It ignores unrelated ones, and prefers the issuer that expires last.
func Chain(name string, key crypto.PublicKey, certificates []*x509.Certificate) ([]*x509.Certificate, error) {
	if len(certificates) == 0 {
		return nil, nil
	}
	sorted := slices.SortedFunc(slices.Values(certificates), func(a, b *x509.Certificate) int {
		return cmp.Or(b.NotAfter.Compare(a.NotAfter), bytes.Compare(a.Raw, b.Raw))
	})
	var chain, rest []*x509.Certificate
	for _, c := range slices.CompactFunc(sorted, (*x509.Certificate).Equal) {
		if SameKey(key, publicKeyOf(c)) {
			chain = append(chain, c)
		} else {
			rest = append(rest, c)
		}
	}
	switch {
	case len(chain) == 0:
		return nil, &userinput.Error{Name: name, Cause: "has a certificate that does not match the key", Remedy: userinput.Described(certificates[0])}
	case len(chain) > 1:
		return nil, &userinput.Error{Name: name, Cause: "has several certificates for the key", Remedy: "pass only one of them, with its chain, in --public-key"}
	}
	for {
		last := chain[len(chain)-1]
		i := slices.IndexFunc(rest, func(c *x509.Certificate) bool { return issued(c, last) })
		if i < 0 {
			return chain, nil
		}
		chain = append(chain, rest[i])
		rest = slices.Delete(rest, i, i+1)
	}
}

// ParsePublic reads a public key (PEM, DER or OpenSSH), or one certificate chain in any order.
// The returned chain begins with the key's certificate, and is nil for a bare key.
func ParsePublic(name string, data []byte) (crypto.PublicKey, []*x509.Certificate, error) {
	blocks, err := userinput.Blocks(name, data)
	if err != nil || !hasCertificates(blocks) {
		key, err := parseBareKey(name, data)
		return key, nil, err
	}
	certificates, err := userinput.Certificates(name, data)
	if err != nil {
		return nil, nil, err
	}
	var key crypto.PublicKey
	for _, c := range certificates {
		if slices.ContainsFunc(certificates, func(child *x509.Certificate) bool { return issued(c, child) }) {
			continue
		}
		if key != nil && !SameKey(key, publicKeyOf(c)) {
			key = nil
			break
		}
		key = publicKeyOf(c)
	}
	if key == nil {
		return nil, nil, &userinput.Error{Name: name, Cause: "is not a single certificate chain", Remedy: "keep only the key's certificate and its issuers"}
	}
	chain, err := Chain(name, key, certificates)
	return key, chain, err
}

func parseBareKey(name string, data []byte) (crypto.PublicKey, error) {
	key, err := userinput.PublicKey(name, data)
	if err == nil {
		return key, nil
	}
	if sshKey, sshErr := userinput.SSHPublicKey(name, data); sshErr == nil {
		if key, ok := sshKey.(ssh.CryptoPublicKey); ok {
			return key.CryptoPublicKey(), nil
		}
	}
	return nil, err
}
