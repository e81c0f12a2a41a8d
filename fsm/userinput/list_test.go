package userinput

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"
)

func TestList(t *testing.T) {
	for name, file := range map[string]string{
		"a value on a line":        "\naa bb\ncc\n",
		"comments and line ends":   "# all of web, \"old\"\r\naa bb # first\r\ncc\r\n",
		"quotes":                   "\n\"aa bb\"\n'cc'\n",
		"a column":                 "serial,names\naa bb,\"a.test, b.test\"\ncc,\n",
		"another column":           "names;Serial Number;status\na.test;aa bb;good\nb.test;cc;good\n",
		"tabs, a mark":             "\ufeffSERIAL\tnames\naa bb\ta.test\ncc\tb.test\n",
		"Excel's separator":        "sep=;\naa bb;a,b,c\ncc;\n",
		"text cells of a sheet":    "serial,names\n\"=\"\"aa bb\"\"\",x\n'cc,y\n",
		"no heading, more columns": "\naa bb,x\ncc,y\n",
		"rows of commas":           "serial,names\naa bb,x\ncc,y\n,\n,,\n",
	} {
		items, err := List("f", []byte(file), "serial", "serial number")
		if err != nil || !slices.EqualFunc(items, []string{"aa bb", "cc"}, func(i Item, v string) bool { return i.Value == v }) {
			t.Errorf("%s: %v, %v", name, items, err)
			continue
		}
		if items[0].Line != 2 || items[1].Line != 3 {
			t.Errorf("%s: lines %d and %d, want 2 and 3", name, items[0].Line, items[1].Line)
		}
	}
	if items, err := List("f", inUTF16(binary.LittleEndian, "serial\r\naa\r\n", true), "serial"); err != nil || len(items) != 1 || items[0] != (Item{Line: 2, Value: "aa"}) {
		t.Errorf("UTF-16: %v, %v", items, err)
	}
}

func TestListRefuses(t *testing.T) {
	for _, c := range []struct {
		file string
		line int
		want string
	}{
		{"", 0, "lists nothing"}, {"\n# none\n", 0, "lists nothing"}, {"serial,names\n", 0, "lists nothing"},
		{"names,serial\na.test,aa\nb.test\n", 3, "nothing in column 2"}, {"aa\n\xff\n", 2, "not UTF-8"},
	} {
		_, err := List("f", []byte(c.file), "serial")
		refused(t, c.file, err, c.line, c.want)
	}
}

// A long list takes memory in proportion: a value does not keep its line.
func TestListKeepsValuesOnly(t *testing.T) {
	items, err := List("f", []byte(strings.Repeat("aa,"+strings.Repeat("x", 1000)+"\n", 1000)))
	if err != nil || len(items) != 1000 || items[999] != (Item{Line: 1000, Value: "aa", Rest: strings.Repeat("x", 1000)}) {
		t.Fatalf("%d items, %v", len(items), err)
	}
}
