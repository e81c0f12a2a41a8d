package scan

import (
	"bytes"
	"encoding/base64"
	"iter"
)

// base64 decodes the run text[start:end] if it may encode an object, a container or text. cut means
// that the window may have cut off the start of the run.
//
// Lines may be parts of one value or separate values, so both readings are tried.
func (f *finder) base64(text []byte, start, end int, cut bool) {
	shifts := 1
	if cut || !alphanumeric[text[start]] || lastByte(text[:start]) == '\\' { // a diff's marker or an escape looks like base64
		shifts = 4
	}
	previousEnd := f.ends.wrapped
	for limit := start + shifts; start < limit; start++ {
		if !plausible(text[start:]) {
			continue
		}
		digits, last := text[start:end], end
		if end >= previousEnd { // unwrapping from every line would take quadratic time
			digits, last = unwrap(text, start, end)
			f.ends.wrapped = max(f.ends.wrapped, last)
		}
		if hasPrefix(digits, "AAAA") && isRevokedHost(text, start) {
			continue
		}
		if start >= max(f.ends.joined, previousEnd) {
			if joined, joinedEnd := joinLines(text, start, end); len(joined) > len(digits) {
				f.ends.joined = joinedEnd
				f.decoded(decode(joined), isEscape(text[joinedEnd:]))
			}
		}
		data := decode(digits)
		ok := f.decoded(data, last <= previousEnd || last < f.ends.joined || isEscape(text[last:]))
		if !ok && last > end && data[0] == 0 { // a word may follow an SSH key
			ok = f.binary(decode(text[start:end]))
		}
		if ok && hasPrefix(bytes.TrimLeft(text[last:min(last+32, len(text))], "=+- \r\n"), "Private-Lines:") {
			f.add(Find{Kind: Unreadable, Problem: "a private key is in PuTTY's format; convert it with puttygen -O private-openssh"})
		}
	}
}

// base64URL decodes a run in the URL-safe alphabet, and reports whether it may encode anything.
func (f *finder) base64URL(run []byte) bool {
	run = bytes.TrimLeft(run, "+-") // a diff's marker
	if len(run) < minRun || urlBase64.end(run, 0) < len(run) || !bytes.ContainsAny(run, "-_") {
		return false
	}
	if !plausible([]byte(toStdBase64.Replace(string(run[:16])))) {
		return false
	}
	f.decoded(decode([]byte(toStdBase64.Replace(string(run)))), false)
	return true
}

// decoded reads the result of a decoding, and reports whether it is a binary object. See layer for fragment.
func (f *finder) decoded(data []byte, fragment bool) bool {
	defer func(outer bool) { f.fragment = outer }(f.fragment)
	f.fragment = f.fragment || fragment
	if f.binary(data) {
		return true
	}
	f.nest(data)
	return false
}

// isRevokedHost reports whether text[i] is in a line with which known_hosts distrusts a key.
func isRevokedHost(text []byte, i int) bool {
	line := text[max(0, i-1024):i]
	line = bytes.TrimLeft(line[bytes.LastIndexByte(line, '\n')+1:], "+- \t")
	if !hasPrefix(line, "@revoked") {
		return false
	}
	fields := bytes.Fields(line) // the marker, the hosts and the key's type
	return len(fields) == 3 && string(fields[0]) == "@revoked"
}

// plausible reports whether digits begin like DER, a Java keystore, an SSH or OpenPGP key, a container or text.
func plausible(digits []byte) bool {
	head := make([]byte, 12)
	_, _ = base64.RawStdEncoding.Decode(head, digits[:16]) // all digits are valid
	printable, other := 0, 0
	for _, c := range head {
		switch {
		case ' ' <= c && c <= '~', c == '\n', c == '\r', c == '\t':
			printable++
		case c != 0:
			other++
		}
	}
	switch {
	case printable >= 4 && other <= 3:
		return true
	case head[0] != 0 && other == 0: // a short name in a tar header
		return true
	case head[0] == 0x30:
		return head[1]&^3 == 0x80 || head[2] == 0x02 || head[2] == 0x30
	}
	return isJavaKeystore(head) || isZlib(head) || beginsLikeOpenPGPKey(head) || containerOf(head) != nil
}

const (
	maxLineWidth = 256
	maxSeparator = 1024
)

// joinLines joins the run text[start:end] with the runs that continue it, whatever separates them, as in
// source code or a structured log. It returns their end.
func joinLines(text []byte, start, end int) ([]byte, int) {
	digits, line := text[start:end:end], span{start, end}
	side := marker(text, start)
	var separator []byte
	for width := minRun; width <= line.len() && line.len() <= maxLineWidth; {
		if hasPrefix(text[line.end:], "=") || isEscape(text[line.end:]) {
			break
		}
		next, ok := nextLine(text, line, separator, side)
		if !ok {
			break
		}
		digits = append(digits, text[next.start:next.end]...)
		separator = text[line.end:next.start]
		width, line = line.len(), next
	}
	return digits, line.end
}

// nextLine selects the word that continues a line of base64: one that follows the previous separator
// or is long, or else, for a short last line, the one whose surroundings are most like the line's.
func nextLine(text []byte, line span, separator []byte, side byte) (best span, ok bool) {
	bestScore := -1
	for word := range wordsAfter(text, line.end, side) {
		if word.len() > maxLineWidth {
			break
		}
		isLong := word.len() >= minRun && lowerHex.end(text, word.start) < word.end // a log may have a container's ID
		if isLong || bytes.Equal(text[line.end:word.start], separator) {
			return word, true
		}
		if score := similarity(text, line, word); score > bestScore {
			best, bestScore = word, score
		}
	}
	return best, bestScore >= 0
}

// wordsAfter yields the runs of base64 from text[i] to the end of the next line, or to a PEM boundary.
func wordsAfter(text []byte, i int, side byte) iter.Seq[span] {
	return func(yield func(span) bool) {
		breaks := 0
		for limit := min(len(text), i+maxSeparator); i < limit && breaks < 2; i++ {
			isMarker := text[i-1] == '\n' && text[i] == newSide && side == newSide
			switch {
			case text[i] == '\n':
				breaks++
			case hasPrefix(text[i:], "-----"):
				return
			case stdBase64[text[i]] && text[i-1] != '\\' && !isMarker:
				word := span{i, stdBase64.end(text, i)}
				isOperator := len(bytes.Trim(text[i:word.end], "+/")) == 0
				if !isOperator && !yield(word) {
					return
				}
				i = word.end - 1
			}
		}
	}
}

// similarity counts the bytes around b that equal those around a, which precedes it.
func similarity(text []byte, a, b span) int {
	const reach = 16
	before := 0
	for before < min(reach, a.start) && text[a.start-before-1] == text[b.start-before-1] {
		before++
	}
	rest := bytes.TrimLeft(text[b.end:min(len(text), b.end+reach)], "=")
	after := 0
	for after < len(rest) && rest[after] == text[a.end+after] {
		after++
	}
	return before + after
}

// unwrap joins the run text[start:end] with the lines that continue it, and returns their end.
func unwrap(text []byte, start, end int) ([]byte, int) {
	const minWidth, maxWidth = 60, 80
	digits, width := text[start:end:end], end-start
	if width < minWidth || width > maxWidth {
		return digits, end
	}
	side, markers := marker(text, start), nestedMarkers(text, span{start, end})
	for n := width; n == width; {
		rest := bytes.TrimPrefix(text[end:], []byte("\r"))
		rest, ok := bytes.CutPrefix(rest, []byte("\n"))
		if !ok {
			rest, ok = bytes.CutPrefix(rest, []byte(`\n`))
		} else if markers != nil {
			rest, ok = bytes.CutPrefix(rest, markers)
		} else if side == oldSide || side == newSide {
			rest, ok = bytes.CutPrefix(rest, []byte{side})
		}
		rest = bytes.TrimLeft(rest, " \t")
		if n = stdBase64.end(rest, 0); !ok || n == 0 || n > width {
			break
		}
		digits, end = append(digits, rest[:n]...), len(text)-len(rest)+n
	}
	return digits, end
}
