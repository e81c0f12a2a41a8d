package scan

import (
	"bytes"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

var hunkHeader = regexp.MustCompile(`^@@ -(\d+)(?:,\d+)? \+(\d+)`)

// binaryFiles reads the binary files of the diff in b.window[from:to]. It returns the window without
// its NUL bytes, with the corresponding offsets.
func (f *finder) binaryFiles(b *buffers, from, to int) (text []byte, textFrom, textTo int) {
	first := len(f.finds)
	f.binaryHunks(b.window, from, to, true)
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

// binaryHunks reassembles the binary files whose hunks begin in diff[from:to].
func (f *finder) binaryHunks(diff []byte, from, to int, mayHaveNUL bool) {
	const header, sample = "@@ -", 128
	beginsAsText := func(body []byte) bool { return utf8.Valid(body[:min(len(body), sample)]) }
	for start := range lineStarts(diff, header, from, to) {
		first, body, _ := bytes.Cut(diff[start:], []byte("\n"))
		if !mayHaveNUL && beginsAsText(body) { // saves the search for its end
			continue
		}
		for next := range lineStarts(diff, header, start+1, len(diff)) {
			body = diff[start+len(first)+1 : next]
			break
		}
		if beginsAsText(body) && bytes.IndexByte(first, 0) < 0 && bytes.IndexByte(body, 0) < 0 {
			continue
		}
		firstLines := hunkHeader.FindSubmatch(first)
		if firstLines == nil {
			continue
		}
		f.offset = start
		for i, side := range []byte{oldSide, newSide} {
			data := hunkSide(body, side)
			isBinary := bytes.IndexByte(data, 0) >= 0 && !isUTF16(data)
			switch atStart := string(firstLines[i+1]) == "1"; {
			case atStart && containerOf(data[:min(len(data), headSize)]) != nil:
				f.nest(data)
			case atStart:
				f.binary(data)
			case isBinary:
				f.add(partialFile)
			}
		}
	}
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
