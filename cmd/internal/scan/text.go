package scan

import (
	"bytes"
	"encoding/base64"
	"iter"
	"regexp"
	"strings"
)

// minRun is less than the length of any encoded key, token or signature.
const minRun = 40

type alphabet [256]bool

func newAlphabet(punctuation string) *alphabet {
	return alphabetOf("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789" + punctuation)
}

func alphabetOf(characters string) *alphabet {
	var a alphabet
	for _, c := range []byte(characters) {
		a[c] = true
	}
	return &a
}

var alphanumeric, stdBase64, urlBase64, anyBase64 = newAlphabet(""), newAlphabet("+/"), newAlphabet("-_"), newAlphabet("+/-_")

// end returns the end of the run of a's characters that begins at i.
func (a *alphabet) end(text []byte, i int) int {
	for i < len(text) && a[text[i]] {
		i++
	}
	return i
}

// start returns the start of the run that ends at i.
func (a *alphabet) start(text []byte, i int) int {
	for i > 0 && a[text[i-1]] {
		i--
	}
	return i
}

// bit returns 1 if c is in a. Combining bits avoids branches, which the processor could not predict.
func (a *alphabet) bit(c byte) (n byte) {
	if a[c] {
		n = 1
	}
	return n
}

// nextRun returns the start of the first run of minRun characters that begins in text[from:to], or -1.
// It tests each candidate from its end, and so skips most of an ordinary text.
func (a *alphabet) nextRun(text []byte, from, to int) int {
	to = min(to, len(text)-minRun+1)
	for from < to {
		b := (*[minRun]byte)(text[from:])
		if a.bit(b[32])&a.bit(b[33])&a.bit(b[34])&a.bit(b[35])&a.bit(b[36])&a.bit(b[37])&a.bit(b[38])&a.bit(b[39]) == 0 {
			from += 33 // a run that began earlier would include those eight bytes
			continue
		}
		if a.bit(b[24])&a.bit(b[25])&a.bit(b[26])&a.bit(b[27])&a.bit(b[28])&a.bit(b[29])&a.bit(b[30])&a.bit(b[31]) == 0 {
			from += 25
			continue
		}
		start := a.start(text[from:], minRun)
		if start == 0 {
			return from
		}
		from += start
	}
	return -1
}

// runs yields the runs of at least minRun characters that begin in text[from:to].
func (a *alphabet) runs(text []byte, from, to int) iter.Seq2[int, int] {
	return func(yield func(start, end int) bool) {
		for start := a.nextRun(text, from, to); start >= 0; {
			end := a.end(text, start+minRun)
			if !yield(start, end) {
				return
			}
			start = a.nextRun(text, end, to)
		}
	}
}

// occurrences yields each index of word that is in [from, to). It searches for a byte of word that is rare
// in source code, whereas bytes.Index would stop at every occurrence of the first.
func occurrences(text []byte, word string, from, to int) iter.Seq[int] {
	return func(yield func(int) bool) {
		rare := rareIndex(word)
		for to := min(to, len(text)-len(word)+1); from < to; from++ {
			i := bytes.IndexByte(text[from+rare:to+rare], word[rare])
			if i < 0 {
				return
			}
			from += i
			last := len(word) - 1
			if text[from+last] == word[last] && hasPrefix(text[from:], word[:last]) && !yield(from) {
				return
			}
		}
	}
}

func rareIndex(word string) int {
	for i := range len(word) {
		if c := word[i]; c == '@' || c == 'G' || c == '-' || c == 'q' {
			return i
		}
	}
	return 0
}

// lineStarts yields the occurrences of prefix that begin a line. from must be positive.
func lineStarts(text []byte, prefix string, from, to int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := range occurrences(text, prefix, from, to) {
			if text[i-1] == '\n' && !yield(i) {
				return
			}
		}
	}
}

type span struct{ start, end int }

func (s span) len() int { return s.end - s.start }

// text finds the objects that begin in text[from:to]. Calls must cover a window in ascending order.
func (f *finder) text(text []byte, from, to int) {
	for i := range occurrences(text, "BEGIN ", from, to) {
		f.armoredOpenPGP(text, i)
		if end, ok := f.pem(text, i); ok {
			f.pemBlocks = append(f.pemBlocks, span{i, end})
		}
	}
	for i := range occurrences(text, "kty", from, to) {
		if i >= f.ends.jwk {
			f.ends.jwk = f.jwk(text, f.ends.jwk, i)
		}
	}
	f.percentEncoded(text, from, to)
	f.escapedDigits(text, from, to)
	f.quotedPrintable(text, from, to)
	for start, end := range anyBase64.runs(text, max(from, f.ends.run), to) {
		f.run(text, start, end)
	}
}

// run reads text[start:end], which consists of the digits of either base64 alphabet.
func (f *finder) run(text []byte, start, end int) {
	f.offset, f.ends.run = start, end
	f.tokens(text, start, end)
	f.jwt(text, start)
	for ; len(f.pemBlocks) > 0 && f.pemBlocks[0].start < start; f.pemBlocks = f.pemBlocks[1:] {
		f.ends.pem = max(f.ends.pem, f.pemBlocks[0].end)
	}
	unread := start >= f.ends.pem
	if unread {
		f.backslashEscaped(text, span{start, end})
	}
	if run := text[start:end]; bytes.IndexByte(run, '-') < 0 && bytes.IndexByte(run, '_') < 0 {
		if unread {
			f.base64(text, start, end, start == f.start && text[start-1] != '\n')
		}
		return
	}
	f.fragment = unread && f.base64URL(text[start:end])
	for start, end := range stdBase64.runs(text[:end], start, end) {
		if start >= f.ends.pem {
			f.base64(text, start, end, false)
		}
	}
	f.fragment = false
}

// marker returns the first byte of the line that contains text[i], or 0 if that is far away.
func marker(text []byte, i int) byte {
	from := max(0, i-256)
	if n := bytes.LastIndexByte(text[from:i], '\n'); n >= 0 {
		return text[from+n+1]
	}
	return 0
}

// The sides of a unified diff. Text may or may not be one, so every reading is tried.
const (
	notDiff = 0
	oldSide = '-'
	newSide = '+'
)

func otherSide(side, marker byte) bool {
	return side == oldSide && marker == newSide || side == newSide && marker == oldSide
}

// linesOf yields the lines that belong to a side, without their markers. The first line is incomplete,
// and has no marker.
func linesOf(text []byte, side byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		first := true
		for line := range bytes.Lines(text) {
			if !first && otherSide(side, line[0]) {
				continue
			} else if !first && side != notDiff && line[0] == side {
				line = line[1:]
			}
			if first = false; !yield(line) {
				return
			}
		}
	}
}

var (
	pemBegin  = regexp.MustCompile(`^BEGIN ([A-Z0-9 ]{0,30}(?:KEY|CERTIFICATE|PKCS7|PKCS12|CMS))-----`)
	dekInfo   = regexp.MustCompile(`DEK-Info: *[\w-]+,[[:xdigit:]]+`)
	ansiColor = regexp.MustCompile(`\x1b\[[0-9;]*m`)
	unescaper = strings.NewReplacer(`\\r`, "", `\\n`, "\n", `\r`, "", `\n`, "\n", `\t`, " ", `\/`, "/", `\u002B`, "+", `\u002b`, "+", `\u003d`, "=", `\u003D`, "=",
		"&#13;", "", "&#xD;", "", "&#10;", "\n", "&#xA;", "\n")
)

// pem reads the block whose word BEGIN is at text[begin]. It returns the block's end, and whether it
// has understood the block.
func (f *finder) pem(text []byte, begin int) (end int, ok bool) {
	m := pemBegin.FindSubmatch(text[begin:min(begin+64, len(text))])
	if m == nil {
		return 0, false
	}
	f.offset = begin
	label, start, damaged := string(m[1]), begin+len(m[0]), false
	var previous []byte
	var readings pemReadings
	first := len(f.finds)
	for _, side := range []byte{notDiff, oldSide, newSide} {
		body := pemBody(text, start, side)
		size := len(body)
		if bytes.IndexByte(body, '\x1b') >= 0 {
			body = ansiColor.ReplaceAll(body, nil)
		}
		if body == nil || side != notDiff && !bytes.Contains(body, []byte{'\n', oldSide}) && !bytes.Contains(body, []byte{'\n', newSide}) {
			continue
		}
		data, dek := pemData(body, side)
		if !bytes.Equal(data, previous) && f.block(label, dek, data) {
			end, ok = max(end, start+size), true
		} else if !ok && side == notDiff && f.embeddedBlock(label, dek, body) {
			end, ok = start+size, true
		}
		previous = data
		if data, dek := markupData(body, side); data != nil && !bytes.Equal(data, previous) {
			if f.markupBlock(label, dek, data, first) {
				end, ok = max(end, start+size), true
			}
		}
		readings.note(side, body, f.finds[first:])
		// Code may mention both labels, and a diff may omit the middle of a block.
		for range stdBase64.runs(body, 0, len(body)) {
			damaged = !bytes.Contains(body, []byte("\n@@ "))
			break
		}
	}
	f.finds = f.finds[:first+len(readings.withoutWrongReadings(f.finds[first:]))]
	if !ok && damaged && strings.HasSuffix(label, "PRIVATE KEY") {
		f.add(Find{Kind: Unreadable, Problem: "a private key is damaged, or in an unsupported encoding"})
	}
	return end, ok
}

// embeddedBlock reads a body whose lines are followed by other words, as in a structured log.
func (f *finder) embeddedBlock(label string, dek, body []byte) bool {
	if bytes.Contains(body, []byte{'\n', oldSide}) && bytes.Contains(body, []byte{'\n', newSide}) {
		return false // the lines of two keys would be mixed
	}
	for start, end := range stdBase64.runs(body, 0, len(body)) {
		if lastByte(body[:start]) == '\\' {
			start++
		}
		if lowerHex.end(body, start) < end {
			digits, _ := joinLines(body, start, end)
			return f.block(label, dek, decode(digits))
		}
	}
	return false
}

// pemBody returns the text up to the END line of a side, or nil.
func pemBody(text []byte, start int, side byte) []byte {
	const maxBoundaries = 6 // keeps the work linear
	text = text[:min(len(text), start+lookahead)]
	for i, n := start, 0; n < maxBoundaries; n++ {
		next := bytes.Index(text[i:], []byte("-----"))
		if next < 0 {
			break
		}
		rest := bytes.TrimLeft(text[i+next:], "-")
		if bytes.HasPrefix(rest, []byte("END ")) && !otherSide(side, marker(text, i+next)) {
			return text[start : i+next]
		} else if bytes.HasPrefix(rest, []byte("BEGIN ")) && !otherSide(side, marker(text, i+next)) {
			break
		}
		i = len(text) - len(rest)
	}
	return nil
}

// pemData decodes a body. It takes the last word of each line, which drops indentation, quotes, comment
// signs and the timestamps of a log. dek is the DEK-Info header of an encrypted key.
func pemData(body []byte, side byte) (data, dek []byte) {
	var digits []byte
	for line := range linesOf(body, side) {
		if bytes.ContainsAny(line, `\&`) {
			line = []byte(unescaper.Replace(string(line)))
		}
		if bytes.Contains(line, []byte("DEK-Info")) {
			dek = dekInfo.Find(line)
		}
		if bytes.IndexByte(body, '\n') < 0 && bytes.IndexByte(line, '\n') < 0 { // an unquoted shell variable has spaces for line breaks
			line = bytes.ReplaceAll(line, []byte(" "), []byte("\n"))
		}
		for len(line) > 0 && len(digits) < lookahead {
			var part []byte
			var complete bool
			if part, line, complete = bytes.Cut(line, []byte("\n")); !complete && len(digits) > 0 && stdBase64.end(part, 0) < len(bytes.TrimRight(part, "=")) {
				break // the prefix of the END line
			}
			if bytes.Contains(part, []byte("-----")) || bytes.Contains(part, []byte("Proc-Type")) || bytes.Contains(part, []byte("DEK-Info")) {
				continue
			}
			part = bytes.TrimRight(part, " \t\r")
			if before, ok := bytes.CutSuffix(part, []byte("+")); ok && !stdBase64[lastByte(before)] { // concatenated strings
				part = before
			}
			end := len(bytes.TrimRightFunc(part, func(r rune) bool { return r > 'z' || !stdBase64[r] }))
			digits = append(digits, part[stdBase64.start(part, end):end]...)
		}
	}
	return decode(digits), dek
}

func lastByte(b []byte) byte {
	if len(b) == 0 {
		return 0
	}
	return b[len(b)-1]
}

// decode returns as much as digits, which are base64 without padding, encode.
func decode(digits []byte) []byte {
	if len(digits)%4 == 1 {
		digits = digits[:len(digits)-1]
	}
	data, _ := base64.RawStdEncoding.AppendDecode(nil, digits) // all digits are valid
	return data
}
