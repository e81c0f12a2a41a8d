//go:build extended && cgo && !nopkcs11 && !clientonly && !windows

package main

import "testing"

func TestProtectIdentity(t *testing.T) {
	liveStories(t, "testdata/protectidentity", "--keystore", "pkcs11")
}
