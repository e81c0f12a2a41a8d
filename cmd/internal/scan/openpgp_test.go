package scan

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// pgpKeyPacket returns an Ed25519 key as GnuPG 2.2 exports it, with a user ID.
func pgpKeyPacket(packetType byte) string {
	key := newEd25519().(ed25519.PrivateKey)
	body := "\x04\x6b\x3c\x00\x08\x16\x09\x2b\x06\x01\x04\x01\xda\x47\x0f\x01\x01\x07\x40" + string(key[32:])
	if packetType != pgpPublicKey {
		body += "\x00\x01\x00\x80" + string(key[1:32]) + "\x00\x00"
	}
	return string([]byte{0x80 | packetType<<2, byte(len(body))}) + body + "\xb4\x0da@example.com"
}

func pgpArmor(label, packets string) string {
	return "-----BEGIN PGP " + label + "-----\nComment: test\n\n" + folded(base64Of(packets), 64) + "=XGpj\n-----END PGP " + label + "-----\n"
}

func isOpenPGPKey(f Find) bool { return f.Kind == Unsupported }

func TestOpenPGPPrivateKeys(t *testing.T) {
	secret, public := pgpKeyPacket(pgpSecretKey), pgpKeyPacket(pgpPublicKey)
	rsa := "\x04time\x01\x08\x00" + string(rsaTestKey().N.Bytes()) + "\x00\x11\x01\x00\x01" + strings.Repeat("s", 700)
	inputs := map[string]string{
		"after a public key": public + secret,
		"subkey":             public + pgpKeyPacket(pgpSecretSubkey),
		"gpg-agent":          "Created: 20260102T030405\nKey: (private-key (ecc (curve Ed25519)",
		"older gpg-agent":    "(21:protected-private-key(3:rsa",
	}
	for name, packets := range map[string]string{
		"EdDSA":      secret,
		"RSA":        "\x95" + string(binary.BigEndian.AppendUint16(nil, uint16(len(rsa)))) + rsa,
		"new format": "\xc5" + string(binary.BigEndian.AppendUint16(nil, uint16(len(rsa)-192+192<<8))) + rsa,
		"Ed25519":    "\xc5\x49\x04time\x1b" + strings.Repeat("p", 32) + "\x00" + strings.Repeat("s", 34),
		"version 6":  "\xc5\x4b\x06time\x1b\x00\x00\x00\x20" + strings.Repeat("p", 32) + "\x00" + strings.Repeat("s", 32),
	} {
		inputs[name] = packets
		inputs[name+" in a Secret"] = inSecret(packets)
		inputs[name+" in base64"] = wrapped(packets)
		inputs[name+" in a tar"] = tarOf("k", packets)
		inputs[name+" in a diff"] = inDiff(packets)
		for encoding, encode := range encodings {
			inputs[name+", armored, "+encoding] = encode(pgpArmor("PRIVATE KEY BLOCK", packets))
		}
	}
	for name, input := range inputs {
		if finds := scanAll(t, input); !slices.ContainsFunc(finds, isOpenPGPKey) || slices.ContainsFunc(finds, isSkipped) {
			t.Errorf("%s: found %+v in %q", name, finds, input)
		}
	}
}

func TestOtherOpenPGPData(t *testing.T) {
	public := pgpKeyPacket(pgpPublicKey)
	for _, input := range []string{
		public, inSecret(public), pgpArmor("PUBLIC KEY BLOCK", public),
		`const label = "-----BEGIN PGP PRIVATE KEY BLOCK-----"`,
		"-----BEGIN PGP PRIVATE KEY BLOCK-----\n\n" + strings.Repeat("x", 64) + "\n-----END PGP PRIVATE KEY BLOCK-----\n",
	} {
		if finds := scanAll(t, input); len(finds) > 0 {
			t.Errorf("found %+v in %q", finds, input)
		}
	}
	random := rand.NewChaCha8([32]byte{})
	noise := make([]byte, 256)
	for range 20_000 {
		must(random.Read(noise))
		if data := bytes.Join([][]byte{[]byte("\x94\xff\x04"), noise}, nil); hasOpenPGPKey(data) {
			t.Errorf("%x passes as a key", data)
		}
	}
}
