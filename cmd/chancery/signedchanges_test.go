//go:build !clientonly && !windows

package main

import "testing"

func TestSignedChanges(t *testing.T) {
	liveStories(t, "testdata/signedchanges")
}

func TestTokenKeys(t *testing.T) {
	liveStories(t, "testdata/tokenkeys")
}
