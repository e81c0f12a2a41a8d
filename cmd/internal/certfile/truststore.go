package certfile

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"

	"software.sslmate.com/src/go-pkcs12"

	"github.com/chancery-project/chancery/cmd/internal/certfile/internal/pbe"
)

// TrustStore returns a PKCS#12 file in which Java trusts each of the roots. Like Java's own cacerts,
// it has no password, so it opens with any. Java would silently find no roots in an encrypted file
// if its password were not configured.
func TrustStore(roots []*x509.Certificate) ([]byte, error) {
	entries := make([]pkcs12.TrustStoreEntry, len(roots))
	for i, root := range roots {
		// Java keeps one entry for each alias, and two roots can have the same subject.
		fingerprint := sha256.Sum256(root.Raw)
		entries[i] = pkcs12.TrustStoreEntry{Cert: root, FriendlyName: fmt.Sprintf("root-%x", fingerprint[:8])}
	}
	return pkcs12.Passwordless.EncodeTrustStoreEntries(entries, "")
}

// IsTrustStore reports whether der is a PKCS#12 file that has only certificates and no password.
func IsTrustStore(der []byte) bool {
	var file pfx
	var infos []dataInfo // an encrypted safe does not fit this type
	if pbe.Unmarshal(der, &file) != nil || file.MAC.Digest.Value != nil || pbe.Unmarshal(file.AuthSafe.Content, &infos) != nil {
		return false
	}
	return !slices.ContainsFunc(infos, func(info dataInfo) bool {
		var certificates []certBag // nor does a bag with a key fit this one
		return pbe.Unmarshal(info.Content, &certificates) != nil ||
			slices.ContainsFunc(certificates, func(bag certBag) bool { return !bag.Type.Equal(oidCertBag) })
	})
}
