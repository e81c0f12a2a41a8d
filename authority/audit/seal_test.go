package audit

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
)

var sealTime = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func sealAt(j *Journal, at time.Time) error {
	return j.Seal(context.Background(), SealOptions{Now: func() (time.Time, error) { return at, nil }})
}

func seal(t testing.TB, j *Journal) {
	t.Helper()
	if err := sealAt(j, sealTime); err != nil {
		t.Fatal(err)
	}
}

// signatures returns the records of n signatures, 10 ms apart. One in 500 is by the key "rare".
func signatures(n int) (records []Record) {
	random := rand.New(rand.NewPCG(1, 2))
	for i := range n {
		r := Record{At: sealTime.Add(time.Duration(i-n) * 10 * time.Millisecond), Kind: SignIntent, Verb: "key.sign", Allowed: true,
			Principal: fmt.Sprint("ci-", i%3), Key: "busy", Version: 1, KID: strings.Repeat("b", 43), Index: 40,
			Remote:    fmt.Sprint("10.0.0.7:", 40000+random.IntN(32)),
			RequestID: fmt.Sprintf("01900000-%04x-7%03x-8%03x-%012x", i&0xffff, random.IntN(1<<12), random.IntN(1<<12), random.Uint64N(1<<48)),
			Digest:    fmt.Sprintf("%016x%016x%016x%016x", random.Uint64(), random.Uint64(), random.Uint64(), random.Uint64())}
		if i%500 == 7 {
			r.Key, r.KID, r.Principal, r.Detail = "rare", strings.Repeat("r", 43), `a "quoted\" caller\`, `,"key":"busy" ü`+"\n"
		}
		records = append(records, r)
		r.Kind = SignReleased
		records = append(records, r)
	}
	return records
}

func appendAll(t testing.TB, j *Journal, records []Record, batch int) {
	t.Helper()
	for part := range slices.Chunk(records, batch) {
		if _, err := j.AppendBatch(t.Context(), part); err != nil {
			t.Fatal(err)
		}
	}
}

// busyJournal returns a journal with four closed segments of three blocks each.
func busyJournal(t testing.TB) *Journal {
	j := open(t, t.TempDir(), Options{SegmentBytes: 600 << 10, Clock: func() time.Time { return sealTime }})
	appendAll(t, j, signatures(3000), 101)
	return j
}

// smallJournal returns a journal with three closed segments and one open segment.
func smallJournal(t testing.TB, dir string, d disk) *Journal {
	j := open(t, dir, Options{SegmentBytes: 2000, Clock: func() time.Time { return sealTime }, disk: d})
	if j.Head().Seq == 0 {
		appendAll(t, j, signatures(9), 5)
	}
	return j
}

func sealedPaths(dir string) []string {
	return must(filepath.Glob(filepath.Join(dir, "*"+sealedSuffix)))
}

func allLines(t testing.TB, dir string) []byte {
	t.Helper()
	var b bytes.Buffer
	for _, name := range must(SegmentNames(dir)) {
		r := must(OpenSegment(dir, name))
		var err error
		if size, _, sealed := r.Sealed(); sealed {
			_, err = b.ReadFrom(io.NewSectionReader(r, 0, size))
		} else {
			err = r.Copy(&b)
		}
		if err := errors.Join(err, r.Close()); err != nil {
			t.Fatal(err)
		}
	}
	return b.Bytes()
}

func queryAll(j *Journal, f Filter) (entries []Entry, err error) {
	for e, err := range j.Query(f) {
		if err != nil {
			return entries, err
		}
		entries = append(entries, e)
	}
	return entries, nil
}

func TestSealKeepsEveryLine(t *testing.T) {
	j := busyJournal(t)
	before, report := allLines(t, j.dir), must(Verify(j.dir))
	seal(t, j)
	if got := len(sealedPaths(j.dir)); got != report.Segments-1 || got < 3 {
		t.Fatalf("%d of %d segments are sealed", got, report.Segments)
	}
	if plain := must(filepath.Glob(filepath.Join(j.dir, "*"+segmentSuffix))); len(plain) != 1 {
		t.Errorf("plain segments: %v, want only the open one", plain)
	}
	if !bytes.Equal(allLines(t, j.dir), before) {
		t.Error("sealing changed the lines")
	}
	if got, err := Verify(j.dir, j.Head()); err != nil || got != report {
		t.Errorf("Verify() = %+v, %v, want %+v", got, err, report)
	}
	if err := j.CheckSealed(t.Context(), 0); err != nil {
		t.Error(err)
	}

	stored := must(os.ReadFile(sealedPaths(j.dir)[0]))
	f := must(readSealed("first", bytes.NewReader(stored), int64(len(stored))))
	if perSignature := 2 * len(stored) / int(f.lastSeq()); perSignature > 200 {
		t.Errorf("a sealed signature takes %d bytes", perSignature)
	}
	stream := must(zstd.NewReader(bytes.NewReader(stored)))
	defer stream.Close()
	if lines := bytes.Count(must(io.ReadAll(stream)), []byte("\n")); uint64(lines) != f.lastSeq() {
		t.Errorf("a plain zstd decoder reads %d lines, want %d", lines, f.lastSeq())
	}
}

func TestSealKeepsQueryResults(t *testing.T) {
	j := busyJournal(t)
	filters := []Filter{
		{}, {Key: "rare"}, {Key: "busy", Limit: 3, AfterSeq: 1800}, {Key: "absent"}, {Key: "rar"}, {KID: strings.Repeat("r", 43)},
		{Key: "busy", Version: 2}, {Principal: "ci-1"}, {Principal: `a "quoted\" caller\`}, {Node: "n1", Limit: 1}, {Node: "n2"},
		{Since: sealTime.Add(-20 * time.Second), Until: sealTime.Add(-19 * time.Second)}, {Key: "rare", Since: sealTime.Add(-15 * time.Second)},
	}
	filters = append(filters, Filter{RequestID: must(queryAll(j, Filter{Key: "rare"}))[0].RequestID})
	var want [][]Entry
	for _, f := range filters {
		want = append(want, must(queryAll(j, f)))
	}
	seal(t, j)
	for i, f := range filters {
		if got := must(queryAll(j, f)); !reflect.DeepEqual(got, want[i]) {
			t.Errorf("%+v: %d records after sealing, %d before", f, len(got), len(want[i]))
		}
	}
}

func TestQueryDuringSealing(t *testing.T) {
	j := busyJournal(t)
	var seq uint64
	for e, err := range j.Query(Filter{}) {
		if seq++; err != nil || e.Seq != seq {
			t.Fatalf("record %d: %d, %v", seq, e.Seq, err)
		}
		if seq == 1 {
			seal(t, j)
		}
	}
	if seq != j.Head().Seq {
		t.Errorf("read %d of %d records", seq, j.Head().Seq)
	}
}

func TestUnsettledInSealedSegments(t *testing.T) {
	j := open(t, t.TempDir(), Options{SegmentBytes: 2000})
	announce := func(serial string) Record {
		return Record{Kind: SignIntent, Key: "corp", KID: "k", Detail: CertificateDetail(serial, sealTime, "")}
	}
	appendAll(t, j, slices.Concat([]Record{announce("01"), announce("02"), SettledUpTo(1)}, signatures(5), []Record{announce("03")}, signatures(5)), 1)
	seal(t, j)
	var got []string
	for e, err := range j.Unsettled() {
		if err != nil {
			t.Fatal(err)
		}
		serial, _, _ := e.Certificate()
		got = append(got, serial)
	}
	if !slices.Equal(got, []string{"02", "03"}) {
		t.Errorf("unsettled certificates: %v", got)
	}
}

func TestSealLeavesBrokenSegment(t *testing.T) {
	j := smallJournal(t, t.TempDir(), nil)
	first := filepath.Join(j.dir, segmentName(1))
	altered := bytes.Replace(must(os.ReadFile(first)), []byte("10.0.0.7"), []byte("10.0.0.8"), 2)
	altered = bytes.Replace(altered, []byte("10.0.0.8"), []byte("10.0.0.7"), 1) // not the first record of its group
	replaceFile(t, first, altered)
	for range 2 {
		if err := sealAt(j, sealTime); !errors.Is(err, ErrBroken) {
			t.Errorf("Seal() = %v, want ErrBroken", err)
		}
	}
	if !bytes.Equal(must(os.ReadFile(first)), altered) || len(sealedPaths(j.dir)) != 2 {
		t.Errorf("want the altered segment untouched and the others sealed, got %v", sealedPaths(j.dir))
	}
}

// replaceFile changes a file, and its modification time even on a file system with coarse times.
func replaceFile(t testing.TB, path string, content []byte) {
	t.Helper()
	if err := errors.Join(os.WriteFile(path, content, 0o600), os.Chtimes(path, sealTime, sealTime)); err != nil {
		t.Fatal(err)
	}
}

// forgeSummary edits the summary of a sealed file and corrects its checksums.
func forgeSummary(edit func(*summary, []group) []group) func([]byte) []byte {
	return func(stored []byte) []byte {
		f := must(readSealed("forged", bytes.NewReader(stored), int64(len(stored))))
		f.Groups = must(marshalGroups(edit(&f.summary, must(f.groups(&Filter{})))))
		blocks := stored[:f.end().offset]
		frame := must(zstd.NewWriter(nil)).EncodeAll(must(f.marshal()), nil)
		return slices.Concat(blocks, summaryFrame(frame, crc32.Checksum(blocks, castagnoli)))
	}
}

func TestDamagedSealedFileIsReported(t *testing.T) {
	flip := func(at func(size int) int) func([]byte) []byte {
		return func(b []byte) []byte { b[at(len(b))] ^= 1; return b }
	}
	for name, damage := range map[string]func([]byte) []byte{
		"missing":   nil,
		"empty":     func([]byte) []byte { return nil },
		"truncated": func(b []byte) []byte { return b[:len(b)/2] },
		"block":     flip(func(int) int { return 30 }),
		"summary":   flip(func(size int) int { return size - 40 }),
		"checksum":  flip(func(size int) int { return size - 1 }),
		"hidden key": forgeSummary(func(_ *summary, groups []group) []group {
			return slices.DeleteFunc(groups, func(g group) bool { return g.Key == "busy" })
		}),
		"wrong count":  forgeSummary(func(_ *summary, groups []group) []group { groups[1].Released++; return groups }),
		"earlier time": forgeSummary(func(s *summary, groups []group) []group { s.Blocks[0].MaxAt--; return groups }),
	} {
		for index := range 3 {
			t.Run(fmt.Sprint(name, "/", index), func(t *testing.T) {
				j := smallJournal(t, t.TempDir(), nil)
				want := allLines(t, j.dir)
				name := must(SegmentNames(j.dir))[index]
				original := must(os.ReadFile(filepath.Join(j.dir, name)))
				seal(t, j)
				path := sealedPaths(j.dir)[index]
				if damage != nil {
					replaceFile(t, path, damage(must(os.ReadFile(path))))
				} else if err := os.Remove(path); err != nil {
					t.Fatal(err)
				}

				_, queryErr := queryAll(j, Filter{Key: "busy"})
				_, offlineErr := Verify(j.dir)
				closeJournal(t, j)
				j = smallJournal(t, j.dir, nil) // the node still starts
				_, onlineErr := j.Verify(t.Context(), func(*Entry) {})
				for what, err := range map[string]error{"Query": queryErr, "Verify": offlineErr, "Journal.Verify": onlineErr, "CheckSealed": j.CheckSealed(t.Context(), 0)} {
					if !errors.Is(err, ErrBroken) {
						t.Errorf("%s = %v, want ErrBroken", what, err)
					}
				}

				// A decrypted backup repairs it.
				replaceFile(t, filepath.Join(j.dir, name), original)
				seal(t, j)
				if err := j.CheckSealed(t.Context(), 0); err != nil || len(sealedPaths(j.dir)) != 3 || !bytes.Equal(allLines(t, j.dir), want) {
					t.Errorf("after the repair: %v, %v", sealedPaths(j.dir), err)
				}
			})
		}
	}
}

func TestIncompleteCopyDoesNotReplaceSealedFile(t *testing.T) {
	j := smallJournal(t, t.TempDir(), nil)
	first := filepath.Join(j.dir, segmentName(1))
	lines := bytes.SplitAfter(must(os.ReadFile(first)), []byte("\n"))
	seal(t, j)
	sealed := must(os.ReadFile(first + sealedSuffix))
	replaceFile(t, first, bytes.Join(lines[:3], nil))
	if err := sealAt(j, sealTime); !errors.Is(err, ErrBroken) || !bytes.Equal(must(os.ReadFile(first+sealedSuffix)), sealed) {
		t.Errorf("Seal() = %v, want ErrBroken and an unchanged file", err)
	}
}

func TestOpenContinuesAfterLastSealedSegment(t *testing.T) {
	j := smallJournal(t, t.TempDir(), nil)
	seal(t, j)
	closeJournal(t, j)
	if err := os.Remove(filepath.Join(j.dir, must(SegmentNames(j.dir))[3])); err != nil {
		t.Fatal(err)
	}
	j = smallJournal(t, j.dir, nil)
	appendN(t, j, 1)
	if r, err := Verify(j.dir, j.Head()); err != nil || r.Records != 16 {
		t.Errorf("Verify() = %+v, %v", r, err)
	}
}

func FuzzSealedFile(f *testing.F) {
	j := smallJournal(f, f.TempDir(), nil)
	seal(f, j)
	stored := must(os.ReadFile(sealedPaths(j.dir)[0]))
	file := must(readSealed("seed", bytes.NewReader(stored), int64(len(stored))))
	encoder := must(zstd.NewWriter(nil))
	f.Add(stored[:file.end().offset], file.encoded)
	// The fuzzer edits the summary before compression, because checksums would reject everything else.
	f.Fuzz(func(t *testing.T, blocks, encoded []byte) {
		stored := slices.Concat(blocks, summaryFrame(encoder.EncodeAll(encoded, nil), crc32.Checksum(blocks, castagnoli)))
		for _, input := range [][]byte{stored, binary.LittleEndian.AppendUint64(slices.Clip(blocks), uint64(len(encoded)))} {
			lines, err := Unseal("fuzz", bytes.NewReader(input))
			if err == nil {
				_, err = io.Copy(io.Discard, lines)
			}
			if err != nil && !errors.Is(err, ErrBroken) {
				t.Errorf("unexpected error: %v", err)
			}
		}
	})
}

// BenchmarkSeal reports the cost of sealing one signature, including the check of the new file.
func BenchmarkSeal(b *testing.B) {
	const count = 16_000
	j := open(b, b.TempDir(), Options{SegmentBytes: maxSegmentBytes})
	appendAll(b, j, signatures(count), 400)
	plain := allLines(b, j.dir)
	var out bytes.Buffer
	var buf blockBuffer
	b.ReportAllocs()
	for b.Loop() {
		out.Reset()
		if err := compressSegment(&out, bytes.NewReader(plain), "bench", 0, func() error { return nil }); err != nil {
			b.Fatal(err)
		}
		f := must(readSealed("bench", bytes.NewReader(out.Bytes()), int64(out.Len())))
		for i := range f.Blocks {
			must(f.expand(i, &buf))
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/count, "ns/signature")
	b.ReportMetric(float64(out.Len())/count, "B/signature")
}
