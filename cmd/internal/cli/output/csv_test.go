package output

import (
	"bytes"
	"encoding/csv"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func csvOf(t *testing.T, v View, forSpreadsheet bool) [][]string {
	t.Helper()
	var b bytes.Buffer
	if err := WriteCSV(&b, v, forSpreadsheet); err != nil {
		t.Fatal(err)
	}
	text, marked := strings.CutPrefix(b.String(), ByteOrderMark)
	if marked != forSpreadsheet {
		t.Errorf("a byte-order mark: %v, for a spreadsheet: %v", marked, forSpreadsheet)
	}
	rows, err := csv.NewReader(strings.NewReader(text)).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	return rows
}

// TestCSV: own ids stay as they are, what somebody else wrote is no formula, and nothing is
// taken for a date.
func TestCSV(t *testing.T) {
	const kid = "-qq3Z4tGx"
	v := View{Header: []string{"KID", "OWNER", "INSTANCES", "LEFT"}, Splits: map[string]Split{"INSTANCES": {"/", "instances_ready", "instances"}}}
	for _, owner := range []string{"=1+1", "-2+3", "+1", "@x", " =1", "＝1+1", "\x1b]0;x", "-", "-5", "team"} {
		v.AddRow(kid, kid, owner, "3/3", "-")
	}
	want := []string{"'=1+1", "'-2+3", "+1", "'@x", "' =1", "'＝1+1", "\ufffd]0;x", "-", "-5", "team"}
	for _, forSpreadsheet := range []bool{false, true} {
		rows := csvOf(t, v, forSpreadsheet)
		if got := strings.Join(rows[0], ","); got != "kid,owner,instances_ready,instances,left" {
			t.Errorf("head: %s", got)
		}
		shown := kid
		if forSpreadsheet {
			shown = "'" + kid
		}
		for i, row := range rows[1:] {
			if row[0] != shown || row[1] != want[i] || row[2] != "3" || row[3] != "3" || row[4] != "-" {
				t.Errorf("row %d: %q, want the owner %q", i, row, want[i])
			}
		}
	}
	pairs := View{}
	pairs.AddField("kid", kid)
	pairs.AddField("owner", "=1")
	if rows := csvOf(t, pairs, false); rows[1][1] != kid || rows[2][1] != "'=1" {
		t.Errorf("%q", rows)
	}
	events := EventsView(nil, []wire.Event{{ID: "1-12"}})
	if rows := csvOf(t, events, false); !strings.Contains(strings.Join(rows[0], ","), ",epoch,index,kid") || rows[1][7] != "1" || rows[1][8] != "12" {
		t.Errorf("%q", rows)
	}
}

// TestTOMLOutput: it is read back as what it was.
func TestTOMLOutput(t *testing.T) {
	terms := lifecycle.ProfileTerms{Usage: []string{"digitalSignature"}, Keys: []string{"P-256"}, MaxValidity: 90 * lifecycle.Day, DefaultValidity: lifecycle.Day,
		Names: []lifecycle.NameRule{{Requester: "role:admin", DNS: []string{"**"}}, {Requester: "*"}}}
	var b bytes.Buffer
	if err := WriteTOML(&b, terms); err != nil {
		t.Fatal(err)
	}
	var back lifecycle.ProfileTerms
	if _, err := toml.Decode(b.String(), &back); err != nil || back.MaxValidity != terms.MaxValidity || len(back.Names) != 2 || back.Names[0].DNS[0] != "**" {
		t.Errorf("%v: %+v from\n%s", err, back, b.String())
	}
	b.Reset()
	if err := WriteTOML(&b, map[string]any{"none": nil, "number": 3, "list": []any{nil, 1}}); err != nil || b.String() != "list = [1]\nnumber = 3\n" {
		t.Errorf("%v: %q", err, b.String())
	}
}

// TestJSONOutput: a terminal obeys nothing in it, and a program reads the same text.
func TestJSONOutput(t *testing.T) {
	var b bytes.Buffer
	if err := WriteJSON(&b, map[string]string{"name": "a\x1b[2J\u009b1m\u202eJürgen\u007f"}); err != nil {
		t.Fatal(err)
	}
	if want := `{
  "name": "a\u001b[2J\u009b1m\u202eJürgen\u007f"
}
`; b.String() != want {
		t.Errorf("%q", b.String())
	}
}

func TestCSVEscapesUserTextInIdentifierColumns(t *testing.T) {
	for _, text := range []string{"=1+1", "@SUM", "-A1", "-2+3+4+5+6", "+A1/B1234"} {
		v := View{}
		v.AddField("kid", text)
		v.AddField("request", text)
		if rows := csvOf(t, v, false); rows[1][1] != "'"+text || rows[2][1] != "'"+text {
			t.Errorf("%s: got %q", text, rows)
		}
	}
}
