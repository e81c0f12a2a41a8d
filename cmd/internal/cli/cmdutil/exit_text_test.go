package cmdutil

import "testing"

func TestMergeAttempts(t *testing.T) {
	got := mergeAttempts([]string{
		"n1:7600: dial tcp n1:7600: connect: connection refused",
		"n2:7600: no leader is known",
		"n3:7600: dial tcp n3:7600: connect: connection refused",
	})
	if want := "n1:7600 and n3:7600: connection refused; n2:7600: no leader is known"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
