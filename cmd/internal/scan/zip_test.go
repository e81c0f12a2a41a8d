package scan

import (
	"archive/zip"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// The descriptor of a nested archive can state its own offset in the outer member by chance.
func TestZipMemberContainsDescriptor(t *testing.T) {
	const checksum, size = "\x01\x02\x03\x04", "\x04\x00\x00\x00"
	key := newECDSA()
	content := "data" + zipDescriptor + checksum + size + size + "more data"
	input := zipOf(zip.Store, "first", content, "key.gz", gzipped(pkcs8PEM(key)))
	checkFound(t, "second member", input, PrivateKey, key)
}

// withSigningBlock inserts a block with one value before the directory, as apksigner does.
func withSigningBlock(archive string, padding int, value string) string {
	field := func(n int) string { return string(binary.LittleEndian.AppendUint64(nil, uint64(n))) }
	pair := field(4+len(value)) + "\x1a\x87\x09\x71" + value
	size := field(len(pair) + 24)
	directory := binary.LittleEndian.Uint32([]byte(archive[len(archive)-6:]))
	return archive[:directory] + strings.Repeat("\x00", padding) + size + pair + size + "APK Sig Block 42" + archive[directory:]
}

func TestAPKSigningBlock(t *testing.T) {
	key, inBlock := newEd25519(), newEd25519()
	text := pkcs8PEM(key)
	for name, archive := range map[string]string{"sized": rawZip(0, zip.Store, text), "descriptor": zipOf(zip.Deflate, "k", text)} {
		for _, padding := range []int{0, 1, 4095, 16383} {
			for _, size := range []int{256, 4088, 1 << 16} {
				input := withSigningBlock(archive, padding, fmt.Sprintf("%*s", size-36, pkcs8PEM(inBlock)))
				name := fmt.Sprintf("%s, padding %d, size %d", name, padding, size)
				checkFound(t, name, input, PrivateKey, key)
				checkFound(t, name, input, PrivateKey, inBlock)
			}
		}
		input := withSigningBlock(archive, 3, "signature")
		damaged := []string{strings.Replace(input, "Block 42", "Block 43", 1), strings.Replace(input, "signature", "signatures", 1)}
		for n := len(zipMember); n < strings.Index(input, zipDirectory)+len(zipDirectory); n++ {
			damaged = append(damaged, input[:n])
		}
		for _, input := range damaged {
			if !slices.ContainsFunc(scanAll(t, input), isSkipped) {
				t.Errorf("%s: %q passes silently", name, input)
			}
		}
	}
}
