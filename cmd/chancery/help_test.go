//go:build !clientonly && !windows

package main

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
)

// TestHelpExamples runs the steps of chancery help examples on an empty cluster, as a new user would.
func TestHelpExamples(t *testing.T) {
	testenv.Tool(t, "openssl")
	testenv.Tool(t, "ssh-keygen")
	liveStories(t, "testdata/help")
}
