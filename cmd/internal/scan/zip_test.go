package scan

import (
	"archive/zip"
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
