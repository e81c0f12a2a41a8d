package pbe

import (
	"crypto"
	"crypto/hmac"
	"crypto/x509/pkix"
	"errors"
)

const oidPBMAC1 = "1.2.840.113549.1.5.14"

// digestHashes are the hash functions by their own OID.
var digestHashes = map[string]crypto.Hash{
	"1.3.14.3.2.26":          crypto.SHA1,
	"2.16.840.1.101.3.4.2.1": crypto.SHA256,
	"2.16.840.1.101.3.4.2.2": crypto.SHA384,
	"2.16.840.1.101.3.4.2.3": crypto.SHA512,
}

// MAC is the MacData of RFC 7292, or of RFC 9579 for PBMAC1.
type MAC struct {
	Digest struct {
		Algorithm pkix.AlgorithmIdentifier
		Value     []byte
	}
	Salt       []byte
	Iterations int `asn1:"optional,default:1"`
}

// Verify checks the MAC of a message.
func (m *MAC) Verify(message []byte, password string) error {
	sum, err := m.sum(message, password)
	if err == nil && !hmac.Equal(sum, m.Digest.Value) {
		return errors.New("the password is wrong, or the file is damaged")
	}
	return err
}

// Update computes the MAC of a new message with the same parameters.
func (m *MAC) Update(message []byte, password string) (err error) {
	m.Digest.Value, err = m.sum(message, password)
	return err
}

func (m *MAC) sum(message []byte, password string) ([]byte, error) {
	hash, key, err := m.key(password)
	if err != nil {
		return nil, err
	}
	mac := hmac.New(hash.New, key)
	mac.Write(message)
	return mac.Sum(nil), nil
}

func (m *MAC) key(password string) (hash crypto.Hash, key []byte, err error) {
	algorithm := m.Digest.Algorithm
	if hash = digestHashes[algorithm.Algorithm.String()]; hash != 0 {
		return hash, pkcs12Key(hash, forMAC, password, m.Salt, m.Iterations, hash.Size()), nil
	}
	if algorithm.Algorithm.String() != oidPBMAC1 {
		return 0, nil, unsupported(algorithm.Algorithm)
	}
	var params schemeParams
	if err := Unmarshal(algorithm.Parameters.FullBytes, &params); err != nil {
		return 0, nil, err
	}
	if hash = hmacHashes[params.Scheme.Algorithm.String()]; hash == 0 {
		return 0, nil, unsupported(params.Scheme.Algorithm)
	}
	key, err = params.deriveKey(password, 0)
	return hash, key, err
}
