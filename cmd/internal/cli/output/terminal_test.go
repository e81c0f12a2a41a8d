package output

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

var testNow = time.Date(2030, 6, 1, 12, 0, 0, 0, time.UTC)

func render(t rapid.TB, terminal Terminal, v View) string {
	t.Helper()
	var b strings.Builder
	terminal.w = &b
	terminal.now = func() time.Time { return testNow }
	if err := terminal.Print(v); err != nil {
		t.Fatal(err)
	}
	if err := terminal.PrintOmitted(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestRelativeTimes(t *testing.T) {
	for offset, want := range map[time.Duration]string{
		0:                          "now",
		time.Second:                "in 1 second",
		-90 * time.Second:          "90 seconds ago",
		time.Hour - time.Second:    "in 1 hour",
		-2 * time.Hour:             "2 hours ago",
		24*time.Hour - time.Second: "in 24 hours",
		30*day - time.Minute:       "in 30 days",
		10 * year:                  "in 10 years",
		200 * year:                 "in the year 2230",
	} {
		if got := relativeTo(testNow, testNow.Add(offset)); got != want {
			t.Errorf("%v: got %q, want %q", offset, got, want)
		}
	}
}

func TestWrapKeepsCommandsWhole(t *testing.T) {
	text := "start it, or run: chancery key revoke ci --comment 'lost, and stolen' --plan; then chancery status will show it"
	want := []string{"start it, or run:", "chancery key revoke ci --comment 'lost, and stolen' --plan;", "then chancery status", "will show it"}
	if got := wrap(text, 22); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNamesKeepTheirCase(t *testing.T) {
	for text, want := range map[string]string{"n3 is down": "n3 is down", "billing has no owner": "billing has no owner", "the key is lost": "The key is lost", "read the file": "Read the file"} {
		if got := capitalize(text); got != want {
			t.Errorf("capitalize(%q) = %q", text, got)
		}
	}
}

func TestSeverityHasASymbolAndAColor(t *testing.T) {
	v := View{Summary: &Summary{Status: Failed, Sentence: "It failed."}}
	for _, c := range []struct {
		terminal Terminal
		want     string
	}{
		{Terminal{}, "X It failed.\n"},
		{Terminal{unicode: true}, "✗ It failed.\n"},
		{Terminal{unicode: true, color: true}, "\x1b[31m✗\x1b[0m It failed.\n"},
	} {
		if got := render(t, c.terminal, v); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestControlCharactersStayText(t *testing.T) {
	const hostile = "a\x1b[2Jb\rc\u202ed\u009be"
	table := View{Header: []string{"NAME", "STATE"}, Rows: [][]string{{hostile, hostile}}}
	summary := &Summary{
		Sentence: hostile, Fields: []Field{{hostile, hostile}}, RequestID: hostile + "1", ToDo: []string{hostile},
		Messages: []Message{{Text: hostile, Details: []string{hostile}}}, Next: Step{"Next", hostile}, Table: &table,
	}
	for _, v := range []View{table, {Rows: table.Rows}, {Text: hostile}, {Summary: summary}} {
		if got := render(t, Terminal{width: 80}, v); strings.ContainsFunc(got, hidden) {
			t.Errorf("control characters in %q", got)
		}
	}
	if line, _ := new(Terminal).ProgressLine(hostile, 0, 0); strings.ContainsFunc(line, hidden) {
		t.Errorf("control characters in %q", line)
	}
}

func TestDataIsNotWrappedOrColored(t *testing.T) {
	key := "ssh-ed25519 " + strings.Repeat("A", 68) + " alice on her laptop"
	terminal := Terminal{width: 40, color: true}
	if got := render(t, terminal, View{Text: key + "\n"}); got != key+"\n" {
		t.Errorf("text became %q", got)
	}
	if got := render(t, terminal, View{Rows: [][]string{{"key", key}}}); !strings.Contains(got, key) {
		t.Errorf("a field became %q", got)
	}
}

func TestNarrowTable(t *testing.T) {
	v := View{
		Header: []string{"NAME", "KID", "NOTE", "UNTIL", "STATE"},
		Rows:   [][]string{{"署名-release", "0123456789", "-", "2030-06-04T12:00:00Z", "active"}, {"ci", "9876543210", "-", "-", "revoked"}},
	}
	for width, want := range map[int]string{
		80: "NAME          KID         NOTE  UNTIL      STATE\n" +
			"署名-release  0123456789  -     in 3 days  active\n" +
			"ci            9876543210  -     -          revoked\n",
		40: "NAME          UNTIL      STATE\n" +
			"署名-release  in 3 days  active\n" +
			"ci            -          revoked\n" +
			"Add -o wide to see KID.\n",
		25: "NAME          UNTIL\n" +
			"署名-release  in 3 days\n" +
			"  state:  active\n" +
			"ci            -\n" +
			"  state:  revoked\n" +
			"Add -o wide to see KID.\n",
	} {
		if got := render(t, Terminal{width: width}, v); got != want {
			t.Errorf("at %d columns:\n%s\nwant:\n%s", width, got, want)
		}
	}
}

// A table fits whenever its words do, and shows each of them whole.
func TestTablesFitAndLoseNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		width := rapid.IntRange(50, 140).Draw(t, "width")
		header := []string{"NAME", "SERIAL", "STATE", "DETAIL", "REASON"}[:rapid.IntRange(1, 5).Draw(t, "columns")]
		cell := rapid.StringMatching(`([0-9]{1,36} ){0,4}[0-9]{1,36}`)
		rows := rapid.SliceOfN(rapid.SliceOfN(cell, len(header), len(header)), 1, 3).Draw(t, "rows")
		got := render(t, Terminal{width: width}, View{Header: header, Rows: rows})
		for line := range strings.SplitSeq(got, "\n") {
			if len(line) > width {
				t.Fatalf("%q is wider than %d", line, width)
			}
		}
		shown := strings.Fields(got)
		for _, word := range strings.Fields(strings.Join(slices.Concat(rows...), " ")) {
			i := slices.Index(shown, word)
			if i < 0 {
				t.Fatalf("%q is missing from:\n%s", word, got)
			}
			shown = slices.Delete(shown, i, i+1)
		}
	})
}

func TestProgressLine(t *testing.T) {
	line, width := (&Terminal{width: 34}).ProgressLine("scanning the files", 1, 4)
	if want := "#####---------------  25% scannin"; line != want || width != len(want) {
		t.Errorf("got %q with width %d, want %q", line, width, want)
	}
}
