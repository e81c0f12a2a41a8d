package certfile

import (
	"bytes"
	"crypto/sha1"
	"crypto/x509"
	"errors"
	"slices"
	"time"

	"golang.org/x/crypto/cryptobyte"
)

// A JKS or JCEKS file is a magic number, a version, a count of entries, the entries, and a digest.
const (
	jksVersion            = 2
	jksTrustedCertificate = 2 // the tag of an entry; the others have keys
)

var errDamagedJKS = errors.New("it is a damaged or unsupported Java keystore")

// editJKS copies the entries that stay byte for byte. Debian's cacerts has this format.
func (c RootChange) editJKS(data []byte) ([]byte, error) {
	if len(data) < sha1.Size {
		return nil, errDamagedJKS
	}
	body, digest := data[:len(data)-sha1.Size], data[len(data)-sha1.Size:]
	in := cryptobyte.String(body)
	var magic, version, count uint32
	if !in.ReadUint32(&magic) || !in.ReadUint32(&version) || version != jksVersion || !in.ReadUint32(&count) {
		return nil, errDamagedJKS
	}
	var entries [][]byte
	var certs []*x509.Certificate
	for range count {
		entry := in
		der, err := readJKSEntry(&in)
		if err != nil {
			return nil, err
		}
		if cert := parseTrusted(der); cert != nil {
			if c.Revoked(cert) {
				continue
			}
			certs = append(certs, cert)
		}
		entries = append(entries, entry[:len(entry)-len(in)])
	}
	missing := c.missingFrom(certs)
	if len(c.Add) > 0 && len(missing) == 0 && len(entries) == int(count) {
		return data, nil // which needs no password
	}
	passwords := c.passwords()
	i := slices.IndexFunc(passwords, func(password string) bool { return bytes.Equal(jksDigest(body, password), digest) })
	if i < 0 {
		return nil, ErrPassword
	}

	var out cryptobyte.Builder
	out.AddUint32(magic)
	out.AddUint32(version)
	out.AddUint32(uint32(len(entries) + len(missing)))
	out.AddBytes(slices.Concat(entries...))
	for _, root := range missing {
		addJKSEntry(&out, root)
	}
	body, err := out.Bytes()
	if err != nil {
		return nil, err
	}
	return append(body, jksDigest(body, passwords[i])...), nil
}

// readJKSEntry returns the certificate of the next entry.
func readJKSEntry(in *cryptobyte.String) (der []byte, err error) {
	var tag, size uint32
	var created uint64
	var alias, certificateType cryptobyte.String
	if !in.ReadUint32(&tag) {
		return nil, errDamagedJKS
	}
	if tag != jksTrustedCertificate {
		return nil, ErrHasKey
	}
	if !in.ReadUint16LengthPrefixed(&alias) || !in.ReadUint64(&created) || !in.ReadUint16LengthPrefixed(&certificateType) ||
		!in.ReadUint32(&size) || !in.ReadBytes(&der, int(size)) {
		return nil, errDamagedJKS
	}
	return der, nil
}

func addJKSEntry(out *cryptobyte.Builder, root *x509.Certificate) {
	addString := func(text string) {
		out.AddUint16LengthPrefixed(func(b *cryptobyte.Builder) { b.AddBytes([]byte(text)) })
	}
	out.AddUint32(jksTrustedCertificate)
	addString(rootAlias(root))
	out.AddUint64(uint64(time.Now().UnixMilli()))
	addString("X.509")
	out.AddUint32(uint32(len(root.Raw)))
	out.AddBytes(root.Raw)
}

// jksDigest returns the checksum with which Java verifies the password.
func jksDigest(body []byte, password string) []byte {
	sum := sha1.Sum(slices.Concat(encodeUTF16(password), []byte("Mighty Aphrodite"), body))
	return sum[:]
}
