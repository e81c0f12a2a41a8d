package signcmd

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/chancery-project/chancery/transport/wire"
)

// maxSignatureFile is larger than any signature, including a JWS with its payload.
const maxSignatureFile = 1 << 20

var (
	base64Signature = regexp.MustCompile(`^[A-Za-z0-9+/]{64,}={0,2}\s*$`)
	compactJWS      = regexp.MustCompile(`^eyJ[\w-]+\.[\w-]*\.[\w-]+\s*$`)
)

// signatureFormat returns the format of sign --out without --format, or "" for the key's binary format.
// An existing signature keeps its format, because something reads it.
func signatureFormat(out string) string {
	if out == "" {
		return wire.FormatBase64
	}
	var existing []byte
	if info, err := os.Stat(out); err == nil && info.Mode().IsRegular() && info.Size() <= maxSignatureFile {
		existing, _ = os.ReadFile(out) // a file that cannot be read shows no format
	}
	switch {
	case base64Signature.Match(existing):
		return wire.FormatBase64
	case compactJWS.Match(existing), len(existing) == 0 && strings.EqualFold(filepath.Ext(out), ".jws"):
		return wire.FormatJWS
	}
	return ""
}
