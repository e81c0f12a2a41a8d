//go:build extended && cgo && !nopkcs11 && !clientonly && !windows

package main

import "testing"

func TestRemoveCompromisedNode(t *testing.T) {
	liveStories(t, "testdata/compromised", "--keystore", "pkcs11")
}
