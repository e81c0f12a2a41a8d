package userinput

import (
	"strings"
	"testing"
)

// Whatever the bytes: no panic, an error that names the file, and the same blocks when
// they are written out and read again.
func FuzzBlocks(f *testing.F) {
	p := newPapers(f)
	for _, b := range savings(armoured(p.web, p.ca) + p.ecKey) {
		f.Add(b)
	}
	f.Add(p.web.Raw)
	pq := newMLDSAFile(f)
	f.Add(pq.encode(signatureAlgorithm(18), seedOnly(pq.key.Bytes())))
	f.Add(pq.encode(signatureAlgorithm(18), seedAndExpanded(pq.key.Bytes(), pq.expanded)))
	f.Fuzz(func(t *testing.T, b []byte) {
		if key, err := PrivateKey("file", b); err == nil && key.Public() == nil {
			t.Fatal("a private key without a public key")
		}
		blocks, err := Blocks("file", b)
		if err != nil {
			if !strings.Contains(err.Error(), "file") {
				t.Fatalf("an error without the file: %v", err)
			}
			return
		}
		var out string
		for _, block := range blocks {
			if block.Line > 0 {
				out += armour(block.Type, block.DER)
			}
		}
		again, err := Blocks("file", []byte(out))
		if out != "" && (err != nil || len(again) != len(blocks)) {
			t.Fatalf("%d blocks, written out and read again %d: %v", len(blocks), len(again), err)
		}
	})
}

func FuzzList(f *testing.F) {
	f.Add([]byte("serial;names\r\n\"01\";a\r\n"))
	f.Add([]byte("sep=,\n01 # x\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		items, err := List("file", b, "serial")
		if err == nil && len(items) == 0 {
			t.Fatal("neither a value nor an error")
		}
		for i, item := range items {
			if item.Value == "" || item.Line < 1 || i > 0 && item.Line < items[i-1].Line {
				t.Fatalf("item %d: %+v", i, item)
			}
		}
	})
}

func FuzzJSON(f *testing.F) {
	f.Add([]byte(`{"name":"a","rules":[{"verb":"b","needs":2}]}`))
	f.Add([]byte(`{"every":30,"free":[[1]]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		if err := JSON("file", b, new(sample)); err != nil && !strings.Contains(err.Error(), "file") {
			t.Fatalf("an error without the file: %v", err)
		}
	})
}

func FuzzTime(f *testing.F) {
	f.Add("Dec  8 09:30:15 2026 GMT")
	f.Fuzz(func(t *testing.T, s string) {
		at, err := Time(s)
		if err != nil {
			return
		}
		if again, err := Time(at.Format("2006-01-02T15:04:05.999999999Z07:00")); err != nil || !again.Equal(at) {
			t.Fatalf("%q is %v, and that is %v, %v", s, at, again, err)
		}
	})
}
