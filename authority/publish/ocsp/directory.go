package ocsp

import (
	"crypto/sha1" //nolint:gosec // RFC 6960 names issuers by it; see Hash
	"crypto/sha256"
	"crypto/sha512"
	"fmt"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/cryptobyte/asn1"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// Directory finds issuing instances by the hashes in CertIDs. It is immutable; a new CA
// certificate needs a new Directory.
type Directory struct {
	found map[issuerHash]string
	byKey map[issuerHash]caKey // without the name
}

// issuerHash contains both hashes with the length of SHA-256. Shorter ones are padded, and
// longer ones are cut.
type issuerHash struct {
	hash      Hash
	name, key [32]byte
}

// caKey is the public key of an instance.
type caKey struct {
	kid  string
	bits []byte
}

func newDirectory() *Directory {
	return &Directory{found: map[issuerHash]string{}, byKey: map[issuerHash]caKey{}}
}

// add adds an instance under the hashes of its subject and its public key.
func (d *Directory) add(kid string, subject, key []byte) {
	put := func(hash Hash, nameHash, keyHash []byte) {
		h := issuerHash{hash: hash}
		copy(h.key[:], keyHash)
		d.byKey[h] = caKey{kid, key}
		copy(h.name[:], nameHash)
		d.found[h] = kid
	}
	name1, key1 := sha1.Sum(subject), sha1.Sum(key) //nolint:gosec // see Hash
	put(SHA1, name1[:], key1[:])
	name256, key256 := sha256.Sum256(subject), sha256.Sum256(key)
	put(SHA256, name256[:], key256[:])
	name384, key384 := sha512.Sum384(subject), sha512.Sum384(key)
	put(SHA384, name384[:], key384[:])
	name512, key512 := sha512.Sum512(subject), sha512.Sum512(key)
	put(SHA512, name512[:], key512[:])
}

// Issuer is an instance that has signed certificates.
type Issuer struct {
	KID         string
	Certificate []byte // DER of its CA certificate
}

// NewDirectory makes a Directory. An instance may have several certificates.
func NewDirectory(issuers []Issuer) (*Directory, error) {
	d := newDirectory()
	for _, i := range issuers {
		ca, err := userinput.ParseCertificate(i.Certificate)
		if err != nil {
			return nil, fmt.Errorf("read the CA certificate of %s: %w", i.KID, err)
		}
		key, err := publicKeyBits(ca.RawSubjectPublicKeyInfo)
		if err != nil {
			return nil, fmt.Errorf("read the CA certificate of %s: %w", i.KID, err)
		}
		d.add(i.KID, ca.RawSubject, key)
	}
	return d, nil
}

// Find returns the kid of the instance that a CertID names; false if it is unknown.
func (d *Directory) Find(id *CertID) (kid string, ok bool) {
	if d == nil || id.Hash == OtherHash {
		return "", false
	}
	h := issuerHash{hash: id.Hash}
	copy(h.name[:], id.NameHash)
	copy(h.key[:], id.KeyHash)
	kid, ok = d.found[h]
	return kid, ok
}

// publicKeyBits returns the content of subjectPublicKey without its first byte. CertIDs and
// responder ids hash it.
func publicKeyBits(spki []byte) ([]byte, error) {
	in := cryptobyte.String(spki)
	var info, algorithm cryptobyte.String
	var bits []byte
	if !in.ReadASN1(&info, asn1.SEQUENCE) || !info.ReadASN1(&algorithm, asn1.SEQUENCE) || !info.ReadASN1BitStringAsBytes(&bits) {
		return nil, fmt.Errorf("no SubjectPublicKeyInfo")
	}
	return bits, nil
}
