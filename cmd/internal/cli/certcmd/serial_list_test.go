package certcmd

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/userinput"
)

func TestValuesOnLine(t *testing.T) {
	expand := strings.NewReplacer(
		"S1", "01"+strings.Repeat("a1", 19), "S2", "01"+strings.Repeat("b2", 19), "S3", "01"+strings.Repeat("c3", 19),
		"IMPORTED", strings.Repeat("7d", 16), "TYPO", "O1"+strings.Repeat("f6", 19), "UUID", "01900000-0000-7000-8000-00000000000a",
	).Replace
	// A question mark follows a value that is only checked.
	for file, want := range map[string]string{
		"S1, S2, S3":                 "S1 S2 S3",
		"S1;S2;S3;":                  "S1 S2 S3",
		"S1\tS2\r\nS3\r\n":           "S1 S2 S3",
		"S1 S2 S3":                   "S1 S2 S3",
		"S1, S2; S3":                 "S1 S2 S3",
		`"S1","S2"`:                  "S1 S2",
		"S1\nS2,S3":                  "S1 S2 S3",
		"S1, S2 # not, S3":           "S1 S2",
		"serial\nS1,S2":              "S1 S2",
		"serial,name\n\"S1,S2\",web": "S1 S2",
		"serial,replaced_by\nS1,S2":  "S1",
		"S1,web.test,443":            "S1 443?",
		"S1,TYPO,web.test":           "S1 TYPO?",
		"S1,replaced by IMPORTED":    "S1 IMPORTED?",
		"1000,1001 1002":             "1000 1001 1002? 1001? 1002?",
		"S1,web,i-0123456789abcdef0": "S1",
		"S1,TYPO":                    "S1 TYPO",
		"S1,IMPORTED,S2":             "S1 IMPORTED S2",
		"IMPORTED,UUID":              "IMPORTED UUID?",
		"1000,1001,web":              "1000 1001?",
		"S1,web.test,S2":             "S1 S2?",
		"S1,replaced by S2":          "S1 S2?",
	} {
		items, err := userinput.List("list", []byte(expand(file)), "serial")
		if err != nil {
			t.Fatalf("%q: %v", file, err)
		}
		var got []string
		for _, item := range items {
			for _, value := range valuesOnLine(item) {
				if value.role == otherColumn {
					value.text += "?"
				}
				got = append(got, value.text)
			}
		}
		if strings.Join(got, " ") != expand(want) {
			t.Errorf("%q: got %q, want %s", file, got, want)
		}
	}
}
