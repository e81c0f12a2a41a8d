package signcmd

import (
	"bytes"
	"encoding/asn1"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// signature is the content of a signature file, in any supported format.
type signature struct {
	bytes []byte
	jws   string // a JWS without its payload; then bytes is empty
	kid   string // the key pair that signed, if the file names it
}

// parseSignature reads a signature in all formats that tools write. An unknown format is an
// error and not a failed verification, because a damaged file says nothing about the signer.
func parseSignature(name string, b []byte) (signature, error) {
	unknown := &userinput.Error{Name: name, Cause: "holds no signature in a supported format",
		Remedy: "use DER or raw bytes, optionally as base64, base64url, hex or PEM, or a JWS or JSON bundle"}
	text, err := userinput.Text(name, b)
	if err != nil || strings.ContainsFunc(text, func(r rune) bool { return r > '~' }) {
		for _, raw := range [][]byte{b, bytes.TrimSuffix(bytes.TrimSuffix(b, []byte("\n")), []byte("\r"))} {
			if isSignature(raw) {
				return signature{bytes: raw}, nil
			}
		}
		unknown.Cause += fmt.Sprintf(", and no signature has its length of %d bytes", len(b))
		return signature{}, unknown
	}
	text = strings.TrimSpace(text)
	switch {
	case text == "":
		return signature{}, &userinput.Error{Name: name, Cause: "is empty"}
	case text[0] == '{':
		var printed printedSignature
		if err := userinput.JSON(name, b, new(json.RawMessage)); err != nil {
			return signature{}, err
		}
		if json.Unmarshal([]byte(text), &printed) == nil {
			if sig := printed.signature(); sig.jws != "" || isSignature(sig.bytes) {
				return sig, nil
			}
		}
		return signature{}, unknown
	case strings.Contains(text, "-----BEGIN "):
		blocks, err := userinput.Blocks(name, b)
		if err != nil {
			return signature{}, err
		}
		if len(blocks) == 1 && isSignature(blocks[0].DER) {
			return signature{bytes: blocks[0].DER}, nil
		}
		return signature{}, unknown
	}
	text = strings.Trim(strings.Join(strings.Fields(digestLine.ReplaceAllString(text, "")), ""), `"'`)
	if parts := strings.Split(text, "."); len(parts) == 3 && strings.HasPrefix(text, "ey") {
		// --in names the payload, so a payload inside the token is ignored.
		return signature{jws: parts[0] + ".." + parts[2]}, nil
	}
	if raw := cmdutil.DecodeHex(text); isSignature(raw) {
		return signature{bytes: raw}, nil
	}
	digits := strings.TrimRight(strings.NewReplacer("-", "+", "_", "/").Replace(text), "=")
	if raw, err := base64.RawStdEncoding.DecodeString(digits); err == nil && isSignature(raw) {
		return signature{bytes: raw}, nil
	}
	return signature{}, unknown
}

// digestLine is the text that `openssl dgst -hex` prints before a signature.
var digestLine = regexp.MustCompile(`^[A-Za-z0-9-]+\([^)]*\) ?= ?`)

// isSignature reports whether b has the form of a signature: r and s in DER, or the length of
// r||s, of Ed25519, of ML-DSA or of an RSA modulus.
func isSignature(b []byte) bool {
	var ecdsa struct{ R, S *big.Int }
	if rest, err := asn1.Unmarshal(b, &ecdsa); err == nil && len(rest) == 0 {
		return true
	}
	const es256, es384, rsa2048, rsa4096 = 64, 96, 256, 512
	return len(b) == es256 || len(b) == es384 || len(b) >= rsa2048 && len(b) <= rsa4096 && len(b)%32 == 0 || isMLDSA(b)
}

// isMLDSA reports whether sig has the length of an ML-DSA signature. Other signatures are shorter.
func isMLDSA(sig []byte) bool {
	return slices.ContainsFunc(lifecycle.Algorithms, func(alg lifecycle.Algorithm) bool {
		params, ok := userinput.MLDSAParameters(alg)
		return ok && len(sig) == params.SignatureSize()
	})
}

// printedSignature has the fields to read from the bundle of `sign --bundle`, from the output
// of `sign -o json`, and from a JWS in the flattened JSON form (RFC 7515 section 7.2.2).
type printedSignature struct {
	Signature json.RawMessage `json:"signature"` // in a bundle, this is the answer
	JWS       string          `json:"jws"`
	KID       string          `json:"kid"`
	Protected string          `json:"protected"`
}

func (p printedSignature) signature() signature {
	var answer printedSignature
	if json.Unmarshal(p.Signature, &answer) == nil && (answer.Signature != nil || answer.JWS != "") {
		return answer.signature()
	}
	var text string
	if p.Signature != nil && json.Unmarshal(p.Signature, &text) != nil {
		return signature{}
	}
	if p.Protected != "" {
		return signature{jws: p.Protected + ".." + text}
	}
	raw, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return signature{}
	}
	return signature{bytes: raw, jws: p.JWS, kid: p.KID}
}
