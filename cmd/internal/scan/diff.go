package scan

import (
	"bytes"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

const hunkPrefix = "@@ -"

var hunkHeader = regexp.MustCompile(`^@@ -(\d+)(?:,\d+)? \+(\d+)`)

// binaryFiles reads the binary files of the diff in b.window[from:to]. It returns the window without
// its NUL bytes, with the corresponding offsets.
func (f *finder) binaryFiles(b *buffers, from, to int) (text []byte, textFrom, textTo int) {
	first := len(f.finds)
	f.hunks(b.window, from, to, true)
	offsets := []*int{&from}
	for i := first; i < len(f.finds); i++ {
		offsets = append(offsets, &f.finds[i].offset)
	}
	b.narrow = withoutNULs(b.narrow[:0], b.window, append(offsets, &to))
	return b.narrow, from, to
}

func (f *finder) binaryPatches(diff []byte, from, to int) {
	for f.offset = range lineStarts(diff, "GIT binary patch", from, to) {
		f.add(binaryPatch)
	}
}

// omittedFile reports the first file of a diff whose content git has left out, and whether there is one.
func (f *finder) omittedFile(text []byte, from, to int, l layer) bool {
	kind := Unreadable
	if l.depth > 0 { // a patch in an archive is not the output of the caller's git
		kind = Unopened
	}
	for f.offset = range lineStarts(text, "Binary files ", from, to) {
		f.add(Find{Kind: kind, Problem: "git omits the content of this and other binary or UTF-16 files; pass --text to git"})
		return true
	}
	return false
}

// hunks reassembles the binary files and the patch files whose hunks begin in diff[from:to].
// Other text can be read in place.
func (f *finder) hunks(diff []byte, from, to int, mayHaveNUL bool) {
	const sample = 128
	for start := range lineStarts(diff, hunkPrefix, from, to) {
		end, isPatch := hunkEnd(diff, start)
		hunk := diff[start:end]
		first, body, _ := bytes.Cut(hunk, []byte("\n"))
		hasNUL := mayHaveNUL && bytes.IndexByte(hunk, 0) >= 0
		if !isPatch && !hasNUL && utf8.Valid(body[:min(len(body), sample)]) {
			continue
		}
		firstLines := hunkHeader.FindSubmatch(first)
		if firstLines == nil {
			continue
		}
		f.offset = start
		if isPatch && end == len(diff) && len(hunk) >= lookahead { // it may continue after the window
			f.add(largePatch)
		}
		for i, side := range []byte{oldSide, newSide} {
			if data := hunkSide(body, side); data != nil {
				f.hunkContent(data, string(firstLines[i+1]) == "1", isPatch)
			}
		}
	}
}

// hunkContent reads one side of a hunk. atStart means that it includes the file's first line.
func (f *finder) hunkContent(data []byte, atStart, isPatch bool) {
	if atStart && containerOf(data[:min(len(data), headSize)]) != nil {
		f.nest(data)
		return
	}
	if atStart {
		f.binary(data)
	} else if bytes.IndexByte(data, 0) >= 0 && !isUTF16(data) {
		f.add(partialFile)
	}
	if isPatch {
		f.nest(data)
	}
}

// hunkEnd returns the start of the hunk after the one at diff[start], or the end of diff. isPatch
// reports whether the content has hunk headers of its own.
func hunkEnd(diff []byte, start int) (end int, isPatch bool) {
	for i := range occurrences(diff, hunkPrefix, start+len(hunkPrefix), len(diff)) {
		if diff[i-1] == '\n' {
			return i, isPatch
		}
		isPatch = isPatch || diff[i-2] == '\n'
	}
	return len(diff), isPatch
}

// nestedMarkers returns the markers and indentation before a run, if its line and the next look like
// part of a diff of a patch file. Otherwise, it returns nil. The items of a YAML list look the same.
func nestedMarkers(text []byte, run span) []byte {
	before := text[max(0, run.start-maxLineWidth):run.start]
	markers := before[bytes.LastIndexByte(before, '\n')+1:]
	if bytes.LastIndexAny(markers, "+-") < 1 || len(bytes.Trim(markers, "+- \t")) > 0 {
		return nil
	}
	if !bytes.HasPrefix(bytes.TrimLeft(text[run.end:], "\r\n"), markers) {
		return nil
	}
	return markers
}

// hunkSide returns one side of a hunk, or nil if that side has no lines of its own.
func hunkSide(body []byte, side byte) (data []byte) {
	var changed, included, unterminated bool
	for line := range bytes.Lines(body) {
		if !strings.ContainsRune(`+- \`, rune(line[0])) {
			break
		}
		if line[0] == '\\' && included { // "\ No newline at end of file"
			unterminated = true
		}
		changed = changed || line[0] == side
		included = line[0] == side || line[0] == ' '
		if included {
			data = append(data, line[1:]...)
			unterminated = false // the note was about a removed line, which a hook has filtered out
		}
	}
	if !changed {
		return nil
	}
	if unterminated {
		return bytes.TrimSuffix(data, []byte("\n"))
	}
	return data
}

var (
	partialFile = Find{Kind: Unopened, Problem: "the diff has only a part of this binary file; pass --unified=1000000 to git, or scan the repository"}
	largePatch  = Find{Kind: Unopened, Problem: "this patch file is too large to read within a diff; scan the file or the repository"}
	binaryPatch = Find{Kind: Unopened, Problem: "binary patches are not supported; pass --text to git, or scan the repository"}
)

// isKeystoreName is for files that a diff does not show enough of to recognize them by content.
func isKeystoreName(name string) bool {
	return slices.Contains([]string{".p12", ".pfx", ".jks", ".jceks", ".keystore", ".key", ".p8", ".pk8"}, strings.ToLower(path.Ext(name)))
}

// withoutNULs appends a diff to buffer without its NUL bytes, because any of its files may be in
// UTF-16. It adjusts the offsets, which must be positive and in ascending order.
func withoutNULs(buffer, diff []byte, offsets []*int) []byte {
	buffer = append(buffer, diff[0])
	done := 1
	for _, offset := range append(offsets, new(len(diff))) {
		n := len(buffer)
		buffer = append(buffer, diff[done:*offset]...)
		buffer = buffer[:n+len(dropNULs(buffer[n:]))]
		done, *offset = *offset, len(buffer)
	}
	return buffer
}
