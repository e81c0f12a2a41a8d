package cpu

import "testing"

func TestWithSpares(t *testing.T) {
	for _, test := range []struct {
		name              string
		procs, processors int
		setting           string
		want              int
	}{
		{"small machine", 2, 2, "", 4},
		{"large machine", 8, 8, "", 8},
		{"container limit", 2, 64, "", 2},
		{"operator's setting", 2, 2, "2", 2},
	} {
		if got := withSpares(test.procs, test.processors, test.setting); got != test.want {
			t.Errorf("%s: got %d, want %d", test.name, got, test.want)
		}
	}
}
