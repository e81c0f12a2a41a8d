package krl

import (
	"bytes"
	"reflect"
	"testing"
)

func FuzzParse(f *testing.F) {
	want := &List{Version: 7, Generated: 8, Comment: "c", Keys: [][]byte{[]byte("key")},
		CAs: []Certificates{{CA: []byte("ca"), Serials: []uint64{1, 2}, KeyIDs: [][]byte{[]byte("id")}}}}
	seed := want.Marshal()
	if got, err := Parse(seed); err != nil || !reflect.DeepEqual(got, want) {
		f.Fatalf("got %+v, %v; want %+v", got, err, want)
	}
	for n := range len(seed) + 1 {
		f.Add(seed[:n])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		l, err := Parse(b)
		if err != nil {
			return
		}
		if again, err := Parse(l.Marshal()); err != nil || !bytes.Equal(again.Marshal(), l.Marshal()) {
			t.Fatalf("%+v does not survive a round trip: %v", l, err)
		}
	})
}
