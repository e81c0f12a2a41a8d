package certfile

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"regexp"
	"slices"

	"github.com/chancery-project/chancery/cmd/internal/keyfile"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// A KeyChange replaces a private key.
type KeyChange struct {
	Old crypto.PublicKey
	New crypto.Signer
}

// keyBlock is pemBlock for an unencrypted private key.
var keyBlock = regexp.MustCompile(`(?m)^\x{FEFF}?([ \t]*)-----BEGIN (?:EC |RSA )?PRIVATE KEY-----([A-Za-z0-9+/=\s]*)-----END (?:EC |RSA )?PRIVATE KEY-----([ \t]*\r?\n)?`)

var errKeyNotFound = errors.New("the private key is stored in a form that cannot be edited")

// RenewKeyFile applies a renewal with a new key to the PEM or DER file of the old key. If the file
// has a copy of the certificate, that changes too.
func RenewKeyFile(data []byte, r Renewal) (out []byte, err error) {
	block, err := r.Key.substitute(data)
	certs, _ := userinput.Certificates("the file", data) // most key files have none
	switch {
	case err != nil:
	case block != nil:
		return block.Bytes, nil
	case r.Old != nil && slices.ContainsFunc(certs, r.Old.Equal):
		out, err = RenewPEM(data, r)
	default:
		out, err = r.Key.editPEM(data)
	}
	if err != nil {
		return nil, err
	}
	if key, err := userinput.PrivateKey("the file", out); err != nil || !keyfile.SameKey(key.Public(), r.Key.New.Public()) {
		return nil, errKeyNotFound
	}
	return out, nil
}

// editPEM replaces every block that has the old key. k may be nil.
func (k *KeyChange) editPEM(text []byte) (out []byte, err error) {
	if k == nil {
		return text, nil
	}
	copied := 0
	for _, at := range keyBlock.FindAllSubmatchIndex(text, -1) {
		der, err := base64.StdEncoding.DecodeString(string(bytes.Join(bytes.Fields(text[at[4]:at[5]]), nil)))
		if err != nil {
			return nil, errKeyNotFound
		}
		block, err := k.substitute(der)
		if err != nil {
			return nil, err
		}
		if block != nil {
			out, copied = appendLike(append(out, text[copied:at[2]]...), block, text, at), at[1]
		}
	}
	return append(out, text[copied:]...), nil
}

// substitute returns the new key in the encoding of der, or as PKCS#8 if its type does not fit that.
// It returns nil unless der is the old key.
func (k *KeyChange) substitute(der []byte) (block *pem.Block, err error) {
	sec1, sec1Err := x509.ParseECPrivateKey(der)
	pkcs1, pkcs1Err := x509.ParsePKCS1PrivateKey(der)
	pkcs8, _ := x509.ParsePKCS8PrivateKey(der) // nil after an error
	old, _ := pkcs8.(crypto.Signer)
	if sec1Err == nil {
		old = sec1
	} else if pkcs1Err == nil {
		old = pkcs1
	}
	if old == nil || !keyfile.SameKey(old.Public(), k.Old) {
		return nil, nil //nolint:nilnil // see above
	}
	if key, ok := k.New.(*rsa.PrivateKey); ok && pkcs1Err == nil {
		return &pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}, nil
	}
	if key, ok := k.New.(*ecdsa.PrivateKey); ok && sec1Err == nil {
		der, err = x509.MarshalECPrivateKey(key)
		return &pem.Block{Type: "EC PRIVATE KEY", Bytes: der}, err
	}
	der, err = x509.MarshalPKCS8PrivateKey(k.New)
	return &pem.Block{Type: "PRIVATE KEY", Bytes: der}, err
}
