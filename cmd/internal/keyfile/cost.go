package keyfile

import (
	"encoding/asn1"
	"encoding/json"
	"fmt"
	"strings"

	"golang.org/x/crypto/cryptobyte"
	tags "golang.org/x/crypto/cryptobyte/asn1"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// Limits on key derivation. A file chooses its own parameters, and the libraries accept any.
const (
	maxIterations = 10_000_000
	maxScryptCost = 1 << 23 // N * r * p; at most 1 GiB of memory
	maxDepth      = 24      // PKCS#12 nests its parameters about 16 levels deep
)

const (
	oidPBKDF2    = "1.2.840.113549.1.5.12"
	oidPKCS12PBE = "1.2.840.113549.1.12.1." // prefix
	oidScrypt    = "1.3.6.1.4.1.11591.4.11"
)

// Limits bound one key derivation.
type Limits struct {
	Iterations int // of PBKDF2 and PKCS#12
	ScryptCost int // N * r * p, of which each unit takes up to 128 bytes
}

var parseLimits = Limits{Iterations: maxIterations, ScryptCost: maxScryptCost}

// Allow reports whether the visible parameters of a PKCS#8, PKCS#12 or cosign key are within l.
func (l Limits) Allow(content []byte) bool {
	var box cosignBox
	if json.Unmarshal(content, &box) == nil {
		return l.scryptAffordable(box.KDF.Params.N, box.KDF.Params.R, box.KDF.Params.P)
	}
	return l.checkCost("", content) == nil
}

func tooCostly(name string) error {
	return &userinput.Error{Name: name, Cause: "has excessive key derivation parameters",
		Remedy: fmt.Sprintf("export it with at most %d iterations, or 1 GiB for scrypt", maxIterations)}
}

func (l Limits) scryptAffordable(n, r, p int) bool {
	const minN = 1 << 10 // with less, scrypt's other buffers could exceed the limit
	return min(n, r, p) > 0 && max(n, minN) <= l.ScryptCost/r/p
}

// checkCost rejects a PKCS#8 or PKCS#12 structure whose key derivation exceeds the limits.
func (l Limits) checkCost(name string, der cryptobyte.String) error {
	if !l.algorithmsAffordable(der, maxDepth) {
		return tooCostly(name)
	}
	// The iteration count of a PKCS#12 MAC is not part of an AlgorithmIdentifier.
	var pfx, mac cryptobyte.String
	if der.ReadASN1(&pfx, tags.SEQUENCE) && pfx.SkipASN1(tags.INTEGER) && pfx.SkipASN1(tags.SEQUENCE) &&
		pfx.ReadASN1(&mac, tags.SEQUENCE) && mac.SkipASN1(tags.SEQUENCE) && !l.iterationsAffordable(mac) {
		return tooCostly(name)
	}
	return nil
}

// iterationsAffordable checks parameters that begin with a salt and an iteration count.
func (l Limits) iterationsAffordable(params cryptobyte.String) bool {
	if !params.SkipASN1(tags.OCTET_STRING) || !params.PeekASN1Tag(tags.INTEGER) {
		return true
	}
	var n int
	return params.ReadASN1Integer(&n) && n <= l.Iterations
}

// algorithmsAffordable checks every AlgorithmIdentifier in der, including those in DER that is
// nested in an OCTET STRING.
func (l Limits) algorithmsAffordable(der cryptobyte.String, depth int) bool {
	var oid asn1.ObjectIdentifier
	var params cryptobyte.String
	if rest := der; rest.ReadASN1ObjectIdentifier(&oid) && rest.ReadASN1(&params, tags.SEQUENCE) {
		switch id := oid.String(); {
		case id == oidPBKDF2, strings.HasPrefix(id, oidPKCS12PBE):
			return l.iterationsAffordable(params)
		case id == oidScrypt:
			var n, r, p int
			return params.SkipASN1(tags.OCTET_STRING) && params.ReadASN1Integer(&n) && params.ReadASN1Integer(&r) &&
				params.ReadASN1Integer(&p) && l.scryptAffordable(n, r, p)
		}
	}
	var element cryptobyte.String
	var tag tags.Tag
	for depth > 0 && der.ReadAnyASN1(&element, &tag) {
		if (tag == tag.Constructed() || tag == tags.OCTET_STRING) && !l.algorithmsAffordable(element, depth-1) {
			return false
		}
	}
	return true
}
