package certfile

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"fmt"
	"slices"

	"software.sslmate.com/src/go-pkcs12"

	"github.com/chancery-project/chancery/cmd/internal/certfile/internal/pbe"
	"github.com/chancery-project/chancery/cmd/internal/keyfile"
)

// TrustStore returns a PKCS#12 file in which Java trusts each of the roots. Like Java's own cacerts,
// it has no password, so it opens with any. Java would silently find no roots in an encrypted file
// if its password were not configured.
func TrustStore(roots []*x509.Certificate) ([]byte, error) {
	entries := make([]pkcs12.TrustStoreEntry, len(roots))
	for i, root := range roots {
		entries[i] = pkcs12.TrustStoreEntry{Cert: root, FriendlyName: rootAlias(root)}
	}
	return pkcs12.Passwordless.EncodeTrustStoreEntries(entries, "")
}

// rootAlias returns the alias of a new entry. Java keeps one entry for each alias, and two roots can
// have the same subject.
func rootAlias(root *x509.Certificate) string {
	fingerprint := sha256.Sum256(root.Raw)
	return fmt.Sprintf("root-%x", fingerprint[:8])
}

// IsTrustStore reports whether der is a file as TrustStore writes it. Such a file has no password, no
// key, and no entry that another program has added.
func IsTrustStore(der []byte) bool {
	if keyfile.CheckCost("the file", der) != nil {
		return false
	}
	store, err := openTrustStore(der, nil)
	if err != nil {
		return false
	}
	for _, s := range store.safes {
		for _, raw := range s.bags {
			cert, _ := certificateIn(raw)
			if cert == nil || !bytes.Contains(raw.FullBytes, encodeUTF16(rootAlias(cert))) {
				return false
			}
		}
	}
	return true
}

// A trustStore is an open PKCS#12 file without keys.
type trustStore struct {
	*pkcs12File
	password string
}

// openTrustStore opens a PKCS#12 file that has one of the passwords, or none. The caller must have
// checked the cost of opening it.
func openTrustStore(der []byte, passwords []string) (trustStore, error) {
	file, err := parsePKCS12(der)
	if err != nil {
		return trustStore{}, err
	}
	store := trustStore{pkcs12File: file}
	if file.hasMAC() {
		i := slices.IndexFunc(passwords, func(password string) bool { return file.MAC.Verify(file.AuthSafe.Content, password) == nil })
		if i < 0 {
			return trustStore{}, ErrPassword
		}
		store.password = passwords[i]
	}
	if err := file.openSafes(store.password); err != nil {
		return trustStore{}, err
	}
	if slices.ContainsFunc(file.safes, func(s safe) bool { return slices.ContainsFunc(s.bags, isKeyBag) }) {
		return trustStore{}, ErrHasKey
	}
	return store, nil
}

// certificateIn returns the certificate in a bag, or nil, and whether Java trusts it.
func certificateIn(raw asn1.RawValue) (cert *x509.Certificate, trusted bool) {
	var bag certBag
	if !typeOf(raw).Equal(oidCertBag) || pbe.Unmarshal(raw.FullBytes, &bag) != nil {
		return nil, false
	}
	return parseTrusted(bag.Value.Content), bag.has(oidJavaTrusted)
}

// editPKCS12 keeps the file's password and encryption, and copies the bags that stay byte for byte.
func (c RootChange) editPKCS12(der []byte) ([]byte, error) {
	if len(der) == 0 {
		return TrustStore(c.Add)
	}
	if err := keyfile.CheckCost("the file", der); err != nil {
		return nil, err
	}
	store, err := openTrustStore(der, c.passwords())
	if err != nil {
		return nil, err
	}
	changed := map[int]bool{}
	var certs []*x509.Certificate
	for i, s := range store.safes {
		var kept []asn1.RawValue
		for _, raw := range s.bags {
			cert, trusted := certificateIn(raw)
			if cert != nil && c.Revoked(cert) {
				changed[i] = true
				continue
			}
			if cert != nil && trusted {
				certs = append(certs, cert)
			}
			kept = append(kept, raw)
		}
		store.safes[i].bags = kept
	}
	if missing := c.missingFrom(certs); len(missing) > 0 {
		bags, err := trustedBags(missing)
		if err != nil {
			return nil, err
		}
		if len(store.safes) == 0 {
			store.safes, store.infos = make([]safe, 1), make([]asn1.RawValue, 1)
		}
		last := len(store.safes) - 1
		store.safes[last].bags = append(store.safes[last].bags, bags...)
		changed[last] = true
	}
	if len(changed) == 0 {
		return der, nil
	}
	return store.marshal(changed, store.password)
}

// trustedBags returns the bags that TrustStore writes for the roots.
func trustedBags(roots []*x509.Certificate) ([]asn1.RawValue, error) {
	der, err := TrustStore(roots)
	if err != nil {
		return nil, err
	}
	store, err := openTrustStore(der, nil)
	if err != nil {
		return nil, err
	}
	return store.safes[0].bags, nil
}
