package scan

import (
	"bytes"
	"encoding/hex"
	"html"
	"regexp"
	"slices"
)

// decodeQuotedPrintable is like mime/quotedprintable, but retains what is invalid, because the end of the
// encoded text is not known.
func decodeQuotedPrintable(text []byte) []byte {
	data := make([]byte, 0, len(text))
	for {
		before, rest, found := bytes.Cut(text, []byte("="))
		data = append(data, before...)
		switch {
		case !found:
			return data
		case hasPrefix(rest, "\n"):
			text = rest[1:]
		case hasPrefix(rest, "\r\n"):
			text = rest[2:]
		case len(rest) >= 2 && anyHex[rest[0]] && anyHex[rest[1]]:
			data, _ = hex.AppendDecode(data, rest[:2]) // both digits are valid
			text = rest[2:]
		default:
			data = append(data, '=')
			text = rest
		}
	}
}

// quotedPrintable decodes the parts of mails whose header is in text[from:to]. A line break may split
// any word there. The result is a fragment, because it may include what follows the part.
func (f *finder) quotedPrintable(text []byte, from, to int) {
	const header, encoding = "-Encoding: ", "quoted-printable"
	for i := range occurrences(text, encoding, from, to) {
		if i < len(header) || !bytes.EqualFold(text[i-len(header):i], []byte(header)) || i < f.ends.quoted {
			continue
		}
		part := text[i:min(len(text), i+lookahead)]
		part, _, _ = bytes.Cut(part, []byte(header))
		f.ends.quoted = i + len(part)
		side := marker(text, i)
		if side != oldSide && side != newSide {
			side = notDiff
		}
		// What needs no decoding is reported first, with its own line.
		offset := min(f.ends.quoted, to)
		f.finds = append(f.finds, candidate{data: decodeQuotedPrintable(joinSide(part, side)), offset: offset, fragment: true})
	}
}

func joinSide(text []byte, side byte) []byte {
	return bytes.Join(slices.Collect(linesOf(text, side)), nil)
}

var htmlTag = regexp.MustCompile(`</?[a-zA-Z][^<>]*>`)

// markupData is pemData for a body in HTML, in quoted-printable, or in both. It returns nil for a body
// without any sign of those.
func markupData(body []byte, side byte) (data, dek []byte) {
	unpadded := bytes.TrimRight(body, "=+- \t\r\n")
	if bytes.IndexByte(unpadded, '=') < 0 && bytes.IndexByte(body, '&') < 0 && bytes.IndexByte(body, '<') < 0 {
		return nil, nil
	}
	text := htmlTag.ReplaceAll(decodeQuotedPrintable(joinSide(body, side)), []byte("\n"))
	return pemData([]byte(html.UnescapeString(string(text))), notDiff)
}

// markupBlock is block for the result of markupData. f.finds[first:] are the block's other readings. Any
// reading may turn a valid key into noise, so this one reports a problem only if the others found nothing.
// If it succeeds, it removes their reports of damage.
func (f *finder) markupBlock(label string, dek, data []byte, first int) bool {
	before := len(f.finds)
	if !f.block(label, dek, data) {
		return false
	}
	if !slices.ContainsFunc(f.finds[before:], func(c candidate) bool { return c.Problem != "" }) {
		rest := slices.DeleteFunc(f.finds[first:], func(c candidate) bool { return c.Problem == damagedDER })
		f.finds = f.finds[:first+len(rest)]
	} else if before > first {
		f.finds = f.finds[:before]
	}
	return true
}
