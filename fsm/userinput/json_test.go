package userinput

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
)

// span reads itself, as durations do.
type span string

func (s *span) UnmarshalText(b []byte) error {
	if !strings.HasSuffix(string(b), "d") {
		return fmt.Errorf("%q has no unit", b)
	}
	*s = span(b)
	return nil
}

func (span) Example() string { return "30d" }

type sample struct {
	Name  string          `json:"name"`
	Every span            `json:"every"`
	Count int             `json:"count"`
	Rules []rule          `json:"rules"`
	Free  json.RawMessage `json:"free"`
}

type rule struct {
	Verb  string `json:"verb"`
	Needs uint8  `json:"needs"`
}

func TestJSON(t *testing.T) {
	const plain = "{\r\n \"name\": \"Zoë\", \"every\": \"30d\", \"rules\": [{\"verb\":\"a\",\"needs\":2}], \"free\": {\"A\":1,\"a\":[1,{\"a\":1}]}}\r\n"
	for name, b := range map[string][]byte{"UTF-8": []byte(plain), "a mark": []byte("\ufeff" + plain), "UTF-16": inUTF16(binary.LittleEndian, plain, true)} {
		var got sample
		if err := JSON("f", b, &got); err != nil || got.Name != "Zoë" || got.Every != "30d" || got.Rules[0].Needs != 2 {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

func TestJSONRefuses(t *testing.T) {
	for _, c := range []struct {
		file string
		line int
		want string
	}{
		{"", 0, "f is empty"},
		{" \n", 0, "f is empty"},
		{"{\n\"name\": \"a\",\n}", 2, "remove the extra comma"},
		{"{\n'name': 1}", 2, "straight double quotes"},
		{"{\n\u201cname\u201d: 1}", 2, "straight double quotes"},
		{"{\n\"name\": yes}", 2, "straight double quotes"},
		{"{\n// a\n}", 2, "JSON has no comments"},
		{"{\"name\":\"a\"\n\"count\":1}", 2, "a comma is missing"},
		{"{\"name\":\"a\n\"}", 1, "no closing quote"},
		{"{\"name\":\"a\"", 0, "ends in the middle"},
		{"{}\n{}", 2, "something after the end"},
		{"{\"name\":\"a\",\n\"name\":\"b\"}", 2, `the name "name" for the second time`},
		{"{\"free\":{\"x\":1,\n\"x\":2}}", 2, `the name "free.x" for the second time`},
		{"{\"name\":\"a\",\n\"nam\":\"b\"}", 2, `has the unknown field "nam"`},
		{"{\"rules\":[{},\n{\"verp\":\"b\"}]}", 2, `has the unknown field "rules[1].verp"`},
		{"{\n\"every\": 30}", 2, `has a number in "every", where a value like "30d" belongs`},
		{"{\n\"every\": \"30\"}", 2, `is wrong in "every": "30" has no unit`},
		{"{\"rules\":[\n{\"needs\":\"2\"}]}", 2, `has a string in "rules[0].needs", where a whole number belongs`},
		{"{\"rules\":\n{}}", 2, `has an object in "rules", where a list belongs`},
		{"{\"rules\":[{\"needs\":\n300}]}", 2, `has a number in "rules[0].needs" that is out of range`},
		{`{"count":1.5}`, 1, `has a number in "count" that is not a whole number`},
		{`{"name":"C:\keys"}`, 1, `a backslash is written \\`},
		{`{"name":"\ud83d"}`, 1, "half of a character"},
		{`{"name":"a","Name":"b"}`, 1, `the name "Name" for the second time`},
		{"[1]", 1, "has a list, where an object belongs"},
	} {
		err := JSON("f", []byte(c.file), new(sample))
		refused(t, c.file, err, c.line, c.want)
		if err != nil && (strings.Contains(err.Error(), "sample") || strings.Contains(err.Error(), "Go ")) {
			t.Errorf("%q: the error speaks of Go: %v", c.file, err)
		}
	}
}

func TestJSONExplainsInvalidBase64(t *testing.T) {
	var v struct {
		Digest []byte `json:"digest"`
	}
	err := JSON("file", []byte(`{"digest":"ab_-"}`), &v)
	if err == nil || !strings.Contains(err.Error(), `in "digest": illegal base64 data`) {
		t.Errorf("got %v, want an error about base64", err)
	}
}

func TestJSONErrorsOmitValues(t *testing.T) {
	for _, file := range []string{
		`{"count":"s3cret"}`, `{"name":73313}`, `{"count":7331.3}`, `{"name":"s3cret","name":"s3cret"}`,
		`{"name":"\ud83ds3cret"}`, `{"name":s3cret}`, `{"nam":"s3cret"}`, `{"rules":["s3cret"]}`,
	} {
		err := JSON("f", []byte(file), new(sample))
		if err == nil || strings.Contains(err.Error(), "s3c") || strings.Contains(err.Error(), "7331") {
			t.Errorf("%s: got %v, want an error without the value", file, err)
		}
	}
}

// The library's defaults differ from encoding/json in each of these cases.
func TestJSONMatchesStandardLibrary(t *testing.T) {
	type values struct {
		rule
		Text     string
		Every    span
		Bytes    []byte
		Array    [2]byte
		Duration time.Duration
		Quoted   bool `json:",string"`
		Any      any
		Pointer  *rule
		List     []rule
		Map      map[string]rule
		Raw      json.RawMessage
	}
	filled := func() *values {
		return &values{rule: rule{"a", 1}, Text: "b", Every: "1d", Pointer: &rule{"c", 2}, List: []rule{{"d", 3}}, Map: map[string]rule{"e": {"f", 4}}}
	}
	for _, file := range []string{
		`{"verb":null,"Text":null,"Every":null,"Pointer":null,"List":null,"Map":null,"Raw":null}`,
		`{"Pointer":{"needs":9},"List":[{"needs":9}],"Map":{"e":{"needs":9},"g":{}}}`,
		`{"VERB":"x","text":"y","pointer":{"Needs":9}}`,
		`{"Bytes":"aG\nk=","Array":[1],"Duration":5,"Quoted":"true"}`,
		`{"Bytes":[1,2],"List":[],"Any":[1,1e3,12345678901234567890,{"a":null}],"Raw":[ 1.0, "\u0061" ]}`,
	} {
		got, want := filled(), filled()
		if err := json.Unmarshal([]byte(file), want); err != nil {
			t.Fatal(err)
		}
		if err := JSON("f", []byte(file), got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v, want %+v", file, got, err, want)
		}
	}
}
