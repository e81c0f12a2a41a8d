package userinput

import (
	"encoding/json"
	"testing"
)

func TestCheckEncoding(t *testing.T) {
	for text, good := range map[string]bool{
		`{"sub":"Jürgen"}`: true, `"\u00fc \n \\ud83d"`: true, `"\ud83d\ude00"`: true, `"a\uD83D\uDE00b\"c"`: true, `"\\"`: true, ``: true,
		"{\"sub\":\"J\xfcrgen\"}": false, `"\ud83d"`: false, `"\ude00\ud83d"`: false, `"\ud83dx"`: false, `"\\\ud83d"`: false, `"\ud83d\u0041"`: false,
	} {
		if err := CheckEncoding([]byte(text)); (err == nil) != good {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// FuzzCheckEncoding: what passes comes out of encoding/json as it went in.
func FuzzCheckEncoding(f *testing.F) {
	f.Add(`\ud83d\ude00`)
	f.Add(`\\ud83d`)
	f.Add("\xfc")
	f.Fuzz(func(t *testing.T, inner string) {
		var s string
		text := []byte(`"` + inner + `"`)
		if json.Unmarshal(text, &s) != nil || CheckEncoding(text) != nil {
			return
		}
		back, err := json.Marshal(s)
		var again string
		if err != nil || json.Unmarshal(back, &again) != nil || again != s {
			t.Errorf("%q became %q", inner, again)
		}
	})
}
