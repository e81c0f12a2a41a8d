package certfile

import (
	"context"
	"encoding/asn1"
	"errors"

	"github.com/chancery-project/chancery/cmd/internal/certfile/internal/pbe"
	"github.com/chancery-project/chancery/cmd/internal/keyfile"
)

// PKCS12Contents returns the DER of every certificate and private key in a PKCS#12 file. Unlike
// keyfile.Parse, it accepts trust stores, several keys, and files without a MAC. Each bag can require a
// key derivation, so it checks ctx between them.
func PKCS12Contents(ctx context.Context, name string, der []byte, password string) (contents [][]byte, err error) {
	var file struct {
		Version  int
		AuthSafe dataInfo
		MAC      pbe.MAC `asn1:"optional"`
	}
	var infos []asn1.RawValue
	if err := errors.Join(keyfile.CheckCost(name, der), pbe.Unmarshal(der, &file), pbe.Unmarshal(file.AuthSafe.Content, &infos)); err != nil {
		return nil, err
	}
	// The MAC is not verified. It proves nothing about the keys, and a wrong password fails below.
	for _, info := range infos {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		var s safe
		if err := s.open(info, password); err != nil {
			return nil, err
		}
		for _, raw := range s.bags {
			if err := ctx.Err(); err != nil {
				return nil, err
			}
			if err := keyfile.CheckCost(name, raw.FullBytes); err != nil { // the safe may have hidden the parameters
				return nil, err
			}
			content, err := bagContent(raw, password)
			if err != nil {
				return nil, err
			}
			if content != nil {
				contents = append(contents, content)
			}
		}
	}
	return contents, nil
}

// bagContent returns the certificate or private key in a bag, or nil for other bags.
func bagContent(raw asn1.RawValue, password string) ([]byte, error) {
	var cert certBag
	var key keyBag
	var shrouded shroudedKey
	switch kind := typeOf(raw); {
	case kind.Equal(oidCertBag):
		err := pbe.Unmarshal(raw.FullBytes, &cert)
		return cert.Value.Content, err
	case kind.Equal(oidKeyBag):
		err := pbe.Unmarshal(raw.FullBytes, &key)
		return key.Value.Bytes, err
	case kind.Equal(oidShroudedKeyBag):
		if err := errors.Join(pbe.Unmarshal(raw.FullBytes, &key), pbe.Unmarshal(key.Value.Bytes, &shrouded)); err != nil {
			return nil, err
		}
		der, err := (&pbe.EncryptedContent{Scheme: shrouded.Scheme, Ciphertext: shrouded.Ciphertext}).Decrypt(password)
		if err == nil {
			err = pbe.Unmarshal(der, new(asn1.RawValue)) // a wrong password can yield valid padding
		}
		return der, err
	}
	return nil, nil
}
