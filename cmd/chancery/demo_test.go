//go:build !clientonly && !windows

package main

import "testing"

func TestDevDemo(t *testing.T) {
	liveStories(t, "testdata/demo", "--demo")
}
