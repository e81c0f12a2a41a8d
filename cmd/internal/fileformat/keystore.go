package fileformat

import (
	"bytes"
	"slices"
	"unicode/utf8"

	"github.com/chancery-project/chancery/fsm/userinput"
)

const (
	magicJKS   = "\xfe\xed\xfe\xed"
	magicJCEKS = "\xce\xce\xce\xce"

	pkcs12Version = "\x02\x01\x03"
	pkcs7Arc      = "\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07" // the prefix of PKCS#7's content types

	sequenceTag = 0x30
	longForm    = 0x80 // of an ASN.1 length
)

// IsKeystore reports whether the file is a keystore or a trust store. Only its password would show
// whether it has a private key.
func (f File) IsKeystore() bool { return f.keystore }

// isKeystore recognizes JKS, JCEKS and PKCS#12 by their first bytes. Other keystores, such as Bouncy
// Castle's, have no magic number, so unidentified binary content counts if the name implies a keystore.
func (f File) isKeystore(head []byte) bool {
	if f.Format == JKS || f.Format == PKCS12 {
		return true
	}
	blocks, _ := userinput.Blocks(f.Name, head) // nil after an error
	if slices.ContainsFunc(blocks, func(b userinput.Block) bool { return beginsPKCS12(b.DER) }) {
		return true // in base64, as Azure Key Vault and CI secrets store it
	}
	implied := impliedBy(f.Name)
	namedLikeKeystore := slices.Contains(implied, PKCS12) || slices.Contains(implied, BKS)
	return namedLikeKeystore && f.Format == Unknown && !utf8.Valid(head)
}

// beginsPKCS12 reports whether head is the beginning of a PFX (RFC 7292, section 4), in DER or BER.
func beginsPKCS12(head []byte) bool {
	authSafe, ok := bytes.CutPrefix(enterSequence(head), []byte(pkcs12Version))
	return ok && bytes.HasPrefix(enterSequence(authSafe), []byte(pkcs7Arc))
}

// enterSequence returns what follows the header of an ASN.1 SEQUENCE, or nil. Unlike a parser, it accepts
// an indefinite length and content that is cut off.
func enterSequence(b []byte) []byte {
	if len(b) < 2 || b[0] != sequenceTag {
		return nil
	}
	header := 2
	if b[1] > longForm {
		header += int(b[1] - longForm)
	}
	return b[min(header, len(b)):]
}
