package certcmd

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/userinput"
)

func TestSerialsOnLine(t *testing.T) {
	expand := strings.NewReplacer(
		"S1", "01"+strings.Repeat("a1", 19), "S2", "01"+strings.Repeat("b2", 19), "S3", "01"+strings.Repeat("c3", 19),
		"IMPORTED", strings.Repeat("7d", 16), "SHA256", strings.Repeat("e5", 32), "TRUNCATED", "01"+strings.Repeat("f6", 18),
	).Replace
	const refused = "refused"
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
		"S1,web.test,443,SHA256":     "S1",
		"S1,TRUNCATED":               "S1 TRUNCATED",
		"IMPORTED,S2,IMPORTED":       "IMPORTED S2 IMPORTED",
		"1000,1001,100A":             "1000 1001 100A",
		"1000,web.test":              "1000",
		"1000,443":                   refused,
		"S1,web.test,S2":             refused,
		"S1,replaced by S2":          refused,
		"IMPORTED,web.test,IMPORTED": refused,
	} {
		items, err := userinput.List("list", []byte(expand(file)), "serial")
		if err != nil {
			t.Fatalf("%q: %v", file, err)
		}
		var got []string
		for _, item := range items {
			serials, err := serialsOnLine(item)
			if err != nil {
				serials = []string{refused}
			}
			got = append(got, serials...)
		}
		if strings.Join(got, " ") != expand(want) {
			t.Errorf("%q: got %q, want %s", file, got, want)
		}
	}
}
