package keyfile

import (
	"crypto"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"testing"
	"time"

	"filippo.io/mldsa"
	pqx509 "filippo.io/mldsa/x509"
	"github.com/youmark/pkcs8"
)

func newMLDSA(t testing.TB) *mldsa.PrivateKey {
	t.Helper()
	key, err := mldsa.GenerateKey(mldsa.MLDSA44())
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func akp(alg string, public, seed []byte) []byte {
	encode := base64.RawURLEncoding.EncodeToString
	return fmt.Appendf(nil, `{"kty":"AKP","alg":%q,"kid":"2027","pub":%q,"priv":%q}`, alg, encode(public), encode(seed))
}

func TestParseAKP(t *testing.T) {
	key := newMLDSA(t)
	public, seed := key.PublicKey().Bytes(), key.Bytes()
	good := akp("ML-DSA-44", public, seed)
	for _, text := range [][]byte{good, fmt.Appendf(nil, `{"keys":[%s]}`, good)} {
		file, err := Parse(t.Context(), "key.json", text, nil)
		if h := HeaderOf(text); err != nil || !key.Equal(file.Key) || h != (JOSEHeader{"2027", "ML-DSA-44"}) {
			t.Errorf("header %+v, error %v", h, err)
		}
	}
	for _, c := range []struct {
		text []byte
		want string
	}{
		{akp("ML-DSA-44", public, seed[1:]), "seed of 32 bytes"},
		{akp("ML-DSA-44", public, nil), "seed of 32 bytes"},
		{akp("ML-DSA-44", public[1:], seed), "is damaged"},
		{akp("ML-DSA-44", newMLDSA(t).PublicKey().Bytes(), seed), "is damaged"},
		{akp("ML-DSA-65", public, seed), "is damaged"},
		{akp("ES256", public, seed), "must be ML-DSA-44"},
		{[]byte(`{"kty":"AKP","alg":"ML-DSA-44","pub":"AA"}`), "contains no private key"},
	} {
		_, err := Parse(t.Context(), "key.json", c.text, nil)
		wantError(t, err, c.want)
	}
}

// encryptedMLDSA returns an ML-DSA-44 key with any seed, in PBES2 with AES-256-CBC.
func encryptedMLDSA(t testing.TB, seed []byte) []byte {
	t.Helper()
	marshal := func(v any) []byte {
		der, err := asn1.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return der
	}
	identifier := func(oid asn1.ObjectIdentifier, parameters any) pkix.AlgorithmIdentifier {
		return pkix.AlgorithmIdentifier{Algorithm: oid, Parameters: asn1.RawValue{FullBytes: marshal(parameters)}}
	}
	plaintext := marshal(struct {
		Version   int
		Algorithm pkix.AlgorithmIdentifier
		Key       []byte
	}{0, pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{2, 16, 840, 1, 101, 3, 4, 3, 17}}, append([]byte{0x80, byte(len(seed))}, seed...)})
	kdf, salt, iv := pkcs8.PBKDF2Opts{IterationCount: 2, HMACHash: crypto.SHA256}, make([]byte, 8), make([]byte, 16)
	secret, kdfParameters, err := kdf.DeriveKey([]byte(testPassword), salt, 32)
	if err != nil {
		t.Fatal(err)
	}
	ciphertext, err := pkcs8.AES256CBC.Encrypt(secret, iv, plaintext)
	if err != nil {
		t.Fatal(err)
	}
	scheme := []pkix.AlgorithmIdentifier{identifier(kdf.OID(), kdfParameters), identifier(pkcs8.AES256CBC.OID(), iv)}
	return pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: marshal(struct {
		Algorithm pkix.AlgorithmIdentifier
		Data      []byte
	}{identifier(asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 13}, scheme), ciphertext})})
}

func TestParseEncryptedMLDSA(t *testing.T) {
	key := newMLDSA(t)
	data := encryptedMLDSA(t, key.Bytes())
	if file, err := Parse(t.Context(), "key.pem", data, password(testPassword)); err != nil || !key.Equal(file.Key) {
		t.Errorf("got a %T and error %v", file.Key, err)
	}
	_, err := Parse(t.Context(), "key.pem", data, password("wrong"))
	wantError(t, err, "cannot be decrypted")
	_, err = Parse(t.Context(), "key.pem", encryptedMLDSA(t, key.Bytes()[1:]), password(testPassword))
	wantError(t, err, "key.pem holds an ML-DSA key whose seed has 31 bytes")
}

// mldsaCertificate returns a certificate for key, signed by issuerKey.
func mldsaCertificate(t *testing.T, subject string, key *mldsa.PrivateKey, issuer string, issuerKey *mldsa.PrivateKey) []byte {
	t.Helper()
	must := func(der []byte, err error) []byte {
		if err != nil {
			t.Fatal(err)
		}
		return der
	}
	alg := pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{2, 16, 840, 1, 101, 3, 4, 3, 17}}
	tbs := must(asn1.Marshal(struct {
		Serial    int
		Algorithm pkix.AlgorithmIdentifier
		Issuer    pkix.RDNSequence
		Validity  []time.Time
		Subject   pkix.RDNSequence
		Key       asn1.RawValue
	}{1, alg, pkix.Name{CommonName: issuer}.ToRDNSequence(), []time.Time{time.Unix(0, 0).UTC(), time.Unix(1, 0).UTC()},
		pkix.Name{CommonName: subject}.ToRDNSequence(), asn1.RawValue{FullBytes: must(pqx509.MarshalPKIXPublicKey(key.PublicKey()))}}))
	signature := must(issuerKey.Sign(nil, tbs, &mldsa.Options{}))
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: must(asn1.Marshal([]any{
		asn1.RawValue{FullBytes: tbs}, alg, asn1.BitString{Bytes: signature, BitLength: 8 * len(signature)},
	}))})
}

func TestMLDSACertificates(t *testing.T) {
	root, key := newMLDSA(t), newMLDSA(t)
	certificates := append(mldsaCertificate(t, "root", root, "root", root), mldsaCertificate(t, "leaf", key, "root", root)...)
	file, err := Parse(t.Context(), "key.pem", append(encryptedMLDSA(t, key.Bytes()), certificates...), password(testPassword))
	if err != nil {
		t.Fatal(err)
	}
	if chain, err := Chain("key.pem", file.Key.Public(), file.Certificates); err != nil || subjects(chain) != "leaf root" {
		t.Errorf("Chain = %q, %v", subjects(chain), err)
	}
	_, err = Chain("key.pem", newMLDSA(t).Public(), file.Certificates)
	wantError(t, err, "does not match the key")
	if public, chain, err := ParsePublic("chain.pem", certificates); err != nil || !SameKey(public, key.Public()) || subjects(chain) != "leaf root" {
		t.Errorf("ParsePublic = %T, %q, %v", public, subjects(chain), err)
	}
}
