package scan

import (
	"bytes"
	"compress/zlib"
	"crypto/sha1"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func inZlib(s string) string {
	var b bytes.Buffer
	w := zlib.NewWriter(&b)
	must(io.WriteString(w, s))
	must(0, w.Close())
	return b.String()
}

func blob(s string) string { return fmt.Sprintf("blob %d\x00%s", len(s), s) }

func looseObject(s string) string { return inZlib(blob(s)) }

func sha1Of(s string) string { return string(new(sha1.Sum([]byte(s)))[:]) }

func varint(n int) string { return string(binary.AppendUvarint(nil, uint64(n))) }

func packed(kind objectType, base, data string) string {
	return varint(len(data)>>4<<7|int(kind)<<4|len(data)&15) + base + inZlib(data)
}

func packOf(entries ...string) string {
	pack := string(binary.BigEndian.AppendUint32([]byte("PACK\x00\x00\x00\x02"), uint32(len(entries)))) + strings.Join(entries, "")
	return pack + sha1Of(pack)
}

// deltaPack splits a short text between a delta and the base that follows it.
func deltaPack(text string) string {
	base, rest := text[:len(text)/2], text[len(text)/2:]
	delta := varint(len(base)) + varint(len(text)) + "\x90" + varint(len(base)) + varint(len(rest)) + rest
	return packOf(packed(idDelta, sha1Of(blob(base)), delta), packed(gitBlob, "", base))
}

func TestDeltaBeforeItsBase(t *testing.T) {
	key := newEd25519()
	text := pkcs8PEM(key)
	for _, input := range []string{deltaPack(text), gzipped(deltaPack(text))} {
		finds := scanAll(t, input)
		if !has(finds, PrivateKey, key) || !finds[0].History || finds[0].File != fmt.Sprintf("blob %x", sha1Of(blob(text))) {
			t.Errorf("found %+v, want the key in its blob", finds)
		}
	}
}

func TestEvictedBaseIsReadAgain(t *testing.T) {
	key := newEd25519()
	text := pkcs8PEM(key)
	extend := func(from, to int) string {
		return packed(idDelta, sha1Of(blob(text[:from])), varint(from)+varint(to)+"\x90"+varint(from)+varint(to-from)+text[from:to])
	}
	large := packed(gitBlob, "", strings.Repeat(" ", maxPackCache))
	checkFound(t, "pack", packOf(packed(gitBlob, "", text[:40]), extend(40, 60), large, extend(60, len(text))), PrivateKey, key)
}

func TestBadPacks(t *testing.T) {
	base, id := packed(gitBlob, "", "a"), sha1Of(blob("a"))
	for name, input := range map[string]string{
		"own base":         packOf(packed(offsetDelta, "\x00", "\x00\x00")),
		"base before pack": packOf(packed(offsetDelta, "\x7f", "\x00\x00")),
		"missing base":     packOf(packed(idDelta, id, "\x01\x00")),
		"huge result":      packOf(base, packed(idDelta, id, "\x01"+varint(1<<30))),
		"copy beyond base": packOf(base, packed(idDelta, id, "\x01\x02\x90\x02")),
		"pack in a pack":   packOf(packed(gitBlob, "", packOf(base))),
		"wrong count":      strings.Replace(packOf(base), "\x00\x01", "\x00\x00", 1),
	} {
		if finds := scanAll(t, input); !slices.ContainsFunc(finds, isSkipped) {
			t.Errorf("%s: found %+v, want it skipped", name, finds)
		}
	}
}

// FuzzDelta reaches the instructions, which compression hides from FuzzContainers.
func FuzzDelta(f *testing.F) {
	f.Add("base", "\x04\x05\x91\x01\x03\x02ab")
	key := newEd25519()
	planted := packed(gitBlob, "", pkcs8PEM(key))
	f.Fuzz(func(t *testing.T, base, delta string) {
		finds := scanAll(t, packOf(packed(gitBlob, "", base), packed(idDelta, sha1Of(blob(base)), delta), planted))
		if !has(finds, PrivateKey, key) && !slices.ContainsFunc(finds, isSkipped) {
			t.Errorf("the key after the delta %q was missed silently", delta)
		}
	})
}

func TestPackHasOnlyItsOwnAllowance(t *testing.T) {
	mebibyte := strings.Repeat(" ", 1<<20)
	trees := slices.Repeat([]string{packed(gitTree, "", mebibyte)}, 90)
	finds := scanAll(t, tarOf("long", mebibyte, "bomb", packOf(trees...)))
	if len(finds) != 1 || !strings.Contains(finds[0].Problem, string(errBomb)) {
		t.Errorf("after a long member: found %+v, want the pack skipped", finds)
	}
	noise := make([]byte, 1<<19)
	must(rand.NewChaCha8([32]byte{}).Read(noise))
	if finds := scanAll(t, packOf(append(trees, packed(gitTree, "", string(noise)))...)); len(finds) > 0 {
		t.Errorf("in a larger pack: found %+v, want nothing skipped", finds)
	}
}

func TestDeltasExhaustTheAllowance(t *testing.T) {
	const size = 1 << 16 // what the instruction 0x80 copies
	p := &pack{w: &walk{ctx: t.Context(), source: &countingReader{}, excess: baseExpansion - size}}
	base, delta := object{gitBlob, make([]byte, size)}, []byte(varint(size)+varint(size)+"\x80")
	for range deltaDiscount {
		must(p.patch(base, delta))
	}
	if _, err := p.patch(base, delta); !errors.Is(err, errBomb) {
		t.Errorf("got %v, want %v", err, errBomb)
	}
}
