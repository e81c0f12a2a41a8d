package command

import (
	"fmt"
	"strings"
	"testing"
)

func TestLargeTrustSetNeedsFormat8(t *testing.T) {
	for _, n := range []int{MaxKIDs, MaxKIDs + 1, maxKIDsFormat8, maxKIDsFormat8 + 1} {
		set := LoadedSet{Key: "ci", Digest: "sha256:" + strings.Repeat("0", 64)}
		item := ConfirmationItem{Consumer: "fleet", Instance: "web"}
		for i := range uint64(n) {
			set.KIDs = append(set.KIDs, fmt.Sprintf("%042dA", i))
			item.Proven = append(item.Proven, i)
		}
		body := &RecordConfirmations{Sets: []LoadedSet{set}, Items: []ConfirmationItem{item}}
		_, errEncode := (&Command{Body: body}).Encode()
		if valid := n <= maxKIDsFormat8; (body.Check() == nil) != valid || (errEncode == nil) != valid {
			t.Errorf("%d kids: Check: %v, Encode: %v", n, body.Check(), errEncode)
		}
		if got := FormatOf(body); (got == Format8) != (n > MaxKIDs) {
			t.Errorf("%d kids need format %d", n, got)
		}
	}
}

func TestRowsMayHaveLongerListsThanCommands(t *testing.T) {
	versions := make([]uint64, MaxListItems+1)
	if err := Unmarshal(Marshal(versions), new([]uint64)); err != nil {
		t.Error(err)
	}
	if _, err := (&Command{Body: &Revoke{Key: "ci", Versions: versions}}).Encode(); err == nil {
		t.Error("encoded an entry that released nodes cannot read")
	}
}
