package spelling

import "testing"

func TestNearest(t *testing.T) {
	known := []string{"create", "rotate", "revoke", "resume", "list"}
	for typed, want := range map[string]string{"creat": "create", "rvoke": "revoke", "lsit": "list", "rot": "rotate", "xyz": "", "frobnicate": ""} {
		if got := Nearest(typed, known); got != want {
			t.Errorf("%q: %q, want %q", typed, got, want)
		}
	}
}

func TestDistance(t *testing.T) {
	for typed, want := range map[string]int{"seal": 0, "sael": 1, "sel": 1, "seals": 1, "deal": 1, "sale": 2, "laes": 4, "unseal": 2} {
		if got := Distance(typed, "seal"); got != want {
			t.Errorf("%q: %d, want %d", typed, got, want)
		}
	}
}
