package certfile

import (
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/cmd/internal/certfile/internal/pbe"
	"github.com/chancery-project/chancery/fsm/userinput"
)

var (
	oidData           = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 7, 1}
	oidEncryptedData  = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 7, 6}
	oidKeyBag         = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 12, 10, 1, 1}
	oidShroudedKeyBag = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 12, 10, 1, 2}
	oidCertBag        = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 12, 10, 1, 3}
	oidX509           = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 22, 1}
	oidLocalKeyID     = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 21}
	oidJavaTrusted    = asn1.ObjectIdentifier{2, 16, 840, 1, 113894, 746875, 1, 1}
)

// The structures of RFC 7292, as far as they lead to the certificates and the key.
type (
	pfx struct {
		Version  int
		AuthSafe dataInfo
		MAC      pbe.MAC `asn1:"optional"`
	}
	dataInfo struct {
		Type    asn1.ObjectIdentifier
		Content []byte `asn1:"tag:0,explicit"`
	}
	encryptedInfo struct {
		Type    asn1.ObjectIdentifier
		Content struct {
			Version   int
			Encrypted pbe.EncryptedContent
		} `asn1:"tag:0,explicit"`
	}
	keyBag struct {
		Type       asn1.ObjectIdentifier
		Value      asn1.RawValue   `asn1:"tag:0,explicit"`
		Attributes []asn1.RawValue `asn1:"set,optional"`
	}
	shroudedKey struct {
		Scheme     pkix.AlgorithmIdentifier
		Ciphertext []byte
	}
	certBag struct {
		Type       asn1.ObjectIdentifier
		Value      dataInfo        `asn1:"tag:0,explicit"`
		Attributes []asn1.RawValue `asn1:"set,optional"`
	}
)

// A safe is one SafeContents, with the DER of each of its bags.
type safe struct {
	bags      []asn1.RawValue
	encrypted *encryptedInfo // nil = plain
}

// A slot is the place of a certificate that a renewal may replace.
type slot struct {
	safe, bag  int
	attributes []asn1.RawValue
}

// RenewPKCS12 applies a renewal to a PKCS#12 file. New certificates get the attributes of those that
// they replace, which keeps their alias and the link to the key. A new key gets the attributes and
// the encryption of the old one. All other bags are copied byte for byte, and keys are never decrypted.
//
// The file sets the cost of key derivation, so the caller must have read it with keyfile.Parse.
func RenewPKCS12(der []byte, password string, r Renewal) ([]byte, error) {
	store, err := openPKCS12(der, password)
	if err != nil {
		return nil, err
	}
	safes := store.safes
	slots, certs, err := findSlots(safes)
	if err != nil {
		return nil, err
	}
	substitutes, err := r.substitutes(certs)
	if err != nil {
		return nil, err
	}
	changed := map[int]bool{}
	for i, at := range slices.Backward(slots) { // so that the earlier indexes stay valid
		if slices.Equal(substitutes[i], certs[i:i+1]) {
			continue
		}
		bags, err := at.fill(certs[i], substitutes[i])
		if err != nil {
			return nil, err
		}
		safes[at.safe].bags, changed[at.safe] = slices.Replace(safes[at.safe].bags, at.bag, at.bag+1, bags...), true
	}
	if r.Key != nil {
		i, err := replaceKey(safes, r.Key.New, password)
		if err != nil {
			return nil, err
		}
		changed[i] = true
	}
	return store.marshal(changed, password)
}

// A pkcs12File is a file whose MAC has been verified and whose safes have been decrypted.
type pkcs12File struct {
	pfx
	infos []asn1.RawValue // the encoding of each safe
	safes []safe
}

func openPKCS12(der []byte, password string) (*pkcs12File, error) {
	f, err := parsePKCS12(der)
	if err != nil {
		return nil, err
	}
	if !f.hasMAC() {
		return nil, errors.New("it has no MAC")
	}
	if err := f.MAC.Verify(f.AuthSafe.Content, password); err != nil {
		return nil, err
	}
	return f, f.openSafes(password)
}

// parsePKCS12 neither verifies nor decrypts the file.
func parsePKCS12(der []byte) (*pkcs12File, error) {
	f := new(pkcs12File)
	if err := errors.Join(pbe.Unmarshal(der, &f.pfx), pbe.Unmarshal(f.AuthSafe.Content, &f.infos)); err != nil {
		return nil, err
	}
	return f, nil
}

func (f *pkcs12File) hasMAC() bool { return f.MAC.Digest.Value != nil }

func (f *pkcs12File) openSafes(password string) error {
	f.safes = make([]safe, len(f.infos))
	for i, info := range f.infos {
		if err := f.safes[i].open(info, password); err != nil {
			return err
		}
	}
	return nil
}

// marshal encodes the safes whose indexes are in changed, and copies the others.
func (f *pkcs12File) marshal(changed map[int]bool, password string) (der []byte, err error) {
	for i := range changed {
		if f.infos[i].FullBytes, err = f.safes[i].seal(password); err != nil {
			return nil, err
		}
	}
	if f.AuthSafe.Content, err = asn1.Marshal(f.infos); err != nil {
		return nil, err
	}
	if f.hasMAC() {
		if err := f.MAC.Update(f.AuthSafe.Content, password); err != nil {
			return nil, err
		}
	}
	return asn1.Marshal(f.pfx)
}

func (s *safe) open(info asn1.RawValue, password string) (err error) {
	var plain dataInfo
	switch kind := typeOf(info); {
	case kind.Equal(oidData):
		err = pbe.Unmarshal(info.FullBytes, &plain)
	case kind.Equal(oidEncryptedData):
		s.encrypted = new(encryptedInfo)
		if err = pbe.Unmarshal(info.FullBytes, s.encrypted); err == nil {
			plain.Content, err = s.encrypted.Content.Encrypted.Decrypt(password)
		}
	default:
		err = fmt.Errorf("unsupported content type %v", kind)
	}
	if err != nil {
		return err
	}
	return pbe.Unmarshal(plain.Content, &s.bags)
}

func (s *safe) seal(password string) ([]byte, error) {
	content, err := asn1.Marshal(s.bags)
	if err != nil {
		return nil, err
	}
	if s.encrypted == nil {
		return asn1.Marshal(dataInfo{oidData, content})
	}
	if err := s.encrypted.Content.Encrypted.Encrypt(content, password); err != nil {
		return nil, err
	}
	return asn1.Marshal(*s.encrypted)
}

// replaceKey replaces the only private key, and returns the index of its safe.
func replaceKey(safes []safe, key crypto.Signer, password string) (index int, err error) {
	var found []*asn1.RawValue
	for i, s := range safes {
		for j, raw := range s.bags {
			if isKeyBag(raw) {
				index, found = i, append(found, &s.bags[j])
			}
		}
	}
	var bag keyBag
	if len(found) != 1 || pbe.Unmarshal(found[0].FullBytes, &bag) != nil {
		return 0, errKeyNotFound
	}
	value, err := x509.MarshalPKCS8PrivateKey(key)
	if err == nil && bag.Type.Equal(oidShroudedKeyBag) {
		value, err = encryptLike(bag.Value.Bytes, value, password)
	}
	if err != nil {
		return 0, err
	}
	bag.Value.FullBytes, bag.Value.Bytes = nil, value // an explicit RawValue includes its tag
	found[0].FullBytes, err = asn1.Marshal(bag)
	return index, err
}

func isKeyBag(bag asn1.RawValue) bool {
	kind := typeOf(bag)
	return kind.Equal(oidKeyBag) || kind.Equal(oidShroudedKeyBag)
}

// encryptLike returns an EncryptedPrivateKeyInfo with the scheme of old.
func encryptLike(old, pkcs8 []byte, password string) ([]byte, error) {
	var key shroudedKey
	if err := pbe.Unmarshal(old, &key); err != nil {
		return nil, err
	}
	content := pbe.EncryptedContent{Scheme: key.Scheme}
	if err := content.Encrypt(pkcs8, password); err != nil {
		return nil, err
	}
	return asn1.Marshal(shroudedKey{content.Scheme, content.Ciphertext})
}

// findSlots returns the X.509 certificates, except Java's trusted certificate entries, which are
// not part of the key's chain even if they are in it too.
func findSlots(safes []safe) (slots []slot, certs []*x509.Certificate, err error) {
	for i, s := range safes {
		for j, raw := range s.bags {
			var bag certBag
			if !typeOf(raw).Equal(oidCertBag) || pbe.Unmarshal(raw.FullBytes, &bag) != nil || !bag.Value.Type.Equal(oidX509) ||
				bag.has(oidJavaTrusted) && !bag.has(oidLocalKeyID) {
				continue
			}
			cert, err := userinput.ParseCertificate(bag.Value.Content)
			if err != nil {
				return nil, nil, err
			}
			slots, certs = append(slots, slot{i, j, bag.Attributes}), append(certs, cert)
		}
	}
	return slots, certs, nil
}

func (b *certBag) has(attribute asn1.ObjectIdentifier) bool {
	return slices.ContainsFunc(b.Attributes, func(a asn1.RawValue) bool { return typeOf(a).Equal(attribute) })
}

// fill returns the bags that replace the slot's. Its attributes stay with old if that is among the
// certificates, and otherwise go to the first one.
func (s slot) fill(old *x509.Certificate, certs []*x509.Certificate) (bags []asn1.RawValue, err error) {
	bags = make([]asn1.RawValue, len(certs))
	for i, c := range certs {
		bag := certBag{Type: oidCertBag, Value: dataInfo{oidX509, c.Raw}}
		if i == max(0, slices.Index(certs, old)) {
			bag.Attributes = s.attributes
		}
		if bags[i].FullBytes, err = asn1.Marshal(bag); err != nil {
			return nil, err
		}
	}
	return bags, nil
}

// typeOf returns the OID with which a ContentInfo, SafeBag or Attribute begins, or nil.
func typeOf(sequence asn1.RawValue) (oid asn1.ObjectIdentifier) {
	if _, err := asn1.Unmarshal(sequence.Bytes, &oid); err != nil {
		return nil
	}
	return oid
}
