package scan

import (
	"bytes"
	"math/bits"
	"slices"

	"golang.org/x/crypto/cryptobyte"
)

// This file recognizes OpenPGP private keys (RFC 9580), which the scanner lists but does not read.

var openPGPKey = Find{Kind: Unsupported, Problem: "an OpenPGP private key is not compared with the cluster's keys; identify it with gpg"}

// Types of packets.
const (
	pgpSignature     = 2
	pgpSecretKey     = 5
	pgpPublicKey     = 6
	pgpSecretSubkey  = 7
	pgpTrust         = 12
	pgpUserID        = 13
	pgpPublicSubkey  = 14
	pgpUserAttribute = 17
)

var pgpKeyringPackets = []byte{pgpSignature, pgpSecretKey, pgpPublicKey, pgpSecretSubkey, pgpTrust, pgpUserID, pgpPublicSubkey, pgpUserAttribute}

// Public key algorithms.
const (
	pgpRSA         = 1
	pgpRSASignOnly = 3
	pgpElgamal     = 16
	pgpDSA         = 17
	pgpECDH        = 18
	pgpECDSA       = 19
	pgpEdDSALegacy = 22
	pgpEd25519     = 27
	pgpEd448       = 28
)

// readPGPHeader consumes the header of a packet, and reports whether the packet may be in a keyring.
func readPGPHeader(in *cryptobyte.String) (packetType byte, length int, ok bool) {
	const always, newFormat = 0x80, 0x40
	var first byte
	if !in.ReadUint8(&first) || first&always == 0 {
		return 0, 0, false
	}
	number := func(size int) (n int) {
		var b []byte
		ok = ok && in.ReadBytes(&b, size)
		for _, c := range b {
			n = n<<8 | int(c)
		}
		return n
	}
	ok = true
	if first&newFormat == 0 {
		packetType = first >> 2 & 15
		length = number(1 << (first & 3))
	} else {
		packetType = first & 63
		switch length = number(1); {
		case length == 255:
			length = number(4)
		case length >= 192:
			length = (length-192)<<8 + number(1) + 192
		}
	}
	return packetType, length, ok && slices.Contains(pgpKeyringPackets, packetType)
}

// beginsLikeOpenPGPKey tests only the type and version of the first packet.
func beginsLikeOpenPGPKey(head []byte) bool {
	in := cryptobyte.String(head)
	packetType, _, ok := readPGPHeader(&in)
	return ok && packetType == pgpSecretKey && len(in) > 0 && 2 <= in[0] && in[0] <= 6
}

// hasOpenPGPKey reports whether data is a keyring with a private key. The format has no magic number.
func hasOpenPGPKey(data []byte) bool {
	for in := cryptobyte.String(data); ; {
		var body []byte
		packetType, length, ok := readPGPHeader(&in)
		if !ok || !in.ReadBytes(&body, length) {
			return false
		}
		if packetType == pgpSecretKey || packetType == pgpSecretSubkey {
			return isPGPKeyPacket(body)
		}
	}
}

// isPGPKeyPacket validates enough of the public part to rule out random data.
func isPGPKeyPacket(in cryptobyte.String) bool {
	var version, algorithm byte
	if !in.ReadUint8(&version) || !in.Skip(4) || !in.ReadUint8(&algorithm) { // the creation time is between them
		return false
	}
	if version == 5 || version == 6 {
		const minSize, maxSize = 32, 8 << 10
		var size uint32 // of the public key
		return in.ReadUint32(&size) && minSize <= size && size <= maxSize && int(size) < len(in)
	}
	if version != 4 {
		return false
	}
	switch algorithm {
	case pgpRSA, pgpRSASignOnly, pgpElgamal, pgpDSA:
		hasFirstNumber := skipPGPNumber(&in)
		return hasFirstNumber && skipPGPNumber(&in)
	case pgpECDH, pgpECDSA, pgpEdDSALegacy:
		var curve cryptobyte.String
		return in.ReadUint8LengthPrefixed(&curve) && len(curve) <= 10 && skipPGPNumber(&in)
	case pgpEd25519:
		return in.Skip(32) && isPGPSecret(in, 32)
	case pgpEd448:
		return in.Skip(57) && isPGPSecret(in, 57)
	}
	return false
}

// skipPGPNumber consumes an integer, which begins with its exact number of bits.
func skipPGPNumber(in *cryptobyte.String) bool {
	var length uint16
	var digits []byte
	if !in.ReadUint16(&length) || length == 0 || !in.ReadBytes(&digits, (int(length)+7)/8) {
		return false
	}
	return 8*(len(digits)-1)+bits.Len8(digits[0]) == int(length)
}

// isPGPSecret reports whether b is a secret of the given size with its checksum, or an encrypted one.
func isPGPSecret(b []byte, size int) bool {
	const plain, aead, cfb, lastCipher = 0, 253, 254, 13
	if len(b) <= size {
		return false
	}
	if b[0] == plain {
		return len(b) == 1+size+2
	}
	return (b[0] == aead || b[0] == cfb) && b[1] <= lastCipher
}

// isGPGAgentKey recognizes the files in which GnuPG stores private keys, in private-keys-v1.d.
func isGPGAgentKey(data []byte) bool {
	if hasPrefix(data, "(11:private-key(") || hasPrefix(data, "(21:protected-private-key(") {
		return true
	}
	if !hasPrefix(data, "Created: ") && !hasPrefix(data, "Key: ") {
		return false
	}
	head := data[:min(len(data), headSize)]
	return bytes.Contains(head, []byte("Key: (private-key")) || bytes.Contains(head, []byte("Key: (protected-private-key"))
}

// armoredOpenPGP lists the private key whose word BEGIN is at text[begin]. Code may mention only the label.
func (f *finder) armoredOpenPGP(text []byte, begin int) {
	const maxHeaders = 1024
	if !hasPrefix(text[begin:], "BEGIN PGP PRIVATE KEY BLOCK-----") && !hasPrefix(text[begin:], "BEGIN PGP SECRET KEY BLOCK-----") {
		return
	}
	head := text[begin:min(len(text), begin+maxHeaders)]
	for start := range stdBase64.runs(head, 0, len(head)) {
		for shift := range 4 { // a diff's marker or an escape looks like base64
			if beginsLikeOpenPGPKey(decode(head[start+shift:][:16])) {
				f.offset = begin
				f.add(openPGPKey)
				return
			}
		}
	}
}
