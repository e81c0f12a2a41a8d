package userinput

import (
	"bytes"
	"crypto"
	"crypto/sha3"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"

	"filippo.io/mldsa"
)

// mldsaParameters has the parameter sets by OID (RFC 9881 section 2).
var mldsaParameters = map[string]mldsa.Parameters{
	"2.16.840.1.101.3.4.3.17": mldsa.MLDSA44(),
	"2.16.840.1.101.3.4.3.18": mldsa.MLDSA65(),
	"2.16.840.1.101.3.4.3.19": mldsa.MLDSA87(),
}

// MLDSAParameters returns the parameter set that a JOSE algorithm name such as ML-DSA-65 specifies.
func MLDSAParameters[T ~string](alg T) (mldsa.Parameters, bool) {
	for _, params := range mldsaParameters {
		if params.String() == string(alg) {
			return params, true
		}
	}
	return mldsa.Parameters{}, false
}

var errNotMLDSA = errors.New("not an ML-DSA key")

// mldsaError is a clause that describes what is wrong with an ML-DSA key.
type mldsaError string

func (e mldsaError) Error() string { return "ML-DSA key " + string(e) }

// parseMLDSA reads a PKCS #8 key with a seed (RFC 9881 section 6). Unlike filippo.io/mldsa/x509, it
// accepts the form that also has the expanded key, because OpenSSL writes that by default.
func parseMLDSA(der []byte) (crypto.Signer, error) {
	var info struct {
		Version   int
		Algorithm pkix.AlgorithmIdentifier
		Key       []byte
	}
	_, err := asn1.Unmarshal(der, &info)
	params, ok := mldsaParameters[info.Algorithm.Algorithm.String()]
	if err != nil || !ok {
		return nil, errNotMLDSA
	}
	if len(info.Algorithm.Parameters.FullBytes) > 0 {
		return nil, mldsaError("whose algorithm identifier has parameters")
	}
	var both struct{ Seed, Expanded []byte }
	if len(info.Key) == mldsa.PrivateKeySize { // OpenSSL's bare-seed, which predates the RFC
		both.Seed = info.Key
	} else if rest, err := asn1.UnmarshalWithParams(info.Key, &both.Seed, "tag:0"); err != nil || len(rest) > 0 {
		if rest, err := asn1.Unmarshal(info.Key, &both); err != nil || len(rest) > 0 {
			return nil, mldsaError("without its seed")
		}
	}
	key, err := mldsa.NewPrivateKey(params, both.Seed)
	if err != nil {
		return nil, mldsaError(fmt.Sprintf("whose seed has %d bytes instead of %d", len(both.Seed), mldsa.PrivateKeySize))
	}
	if both.Expanded != nil && !expands(key.PublicKey(), both.Expanded) {
		return nil, mldsaError("whose seed does not belong to its expanded key")
	}
	return key, nil
}

// expands reports whether an expanded private key belongs to public. Such a key starts with rho,
// K and tr, and tr is the hash of the public key (FIPS 204, algorithms 6 and 24).
func expands(public *mldsa.PublicKey, expanded []byte) bool {
	const trOffset, trSize = 64, 64
	size := map[mldsa.Parameters]int{mldsa.MLDSA44(): 2560, mldsa.MLDSA65(): 4032, mldsa.MLDSA87(): 4896}[public.Parameters()] // table 2
	return len(expanded) == size && bytes.Equal(expanded[trOffset:trOffset+trSize], sha3.SumSHAKE256(public.Bytes(), trSize))
}
