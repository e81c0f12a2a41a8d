package userinput

import (
	"bytes"
	"encoding/asn1"
	"encoding/base64"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Block is one object of a PEM file (RFC 7468), or the only one of a DER file.
type Block struct {
	Type string // the label: CERTIFICATE
	DER  []byte
	Line int // where it begins, 0 = a DER file

	encrypted bool // by the headers of RFC 1421, as older versions of openssl write them
}

var (
	// begin matches the first line of a block anywhere in a line, so that spaces or quotes
	// before it do not hide the block.
	begin = regexp.MustCompile(`-----BEGIN ([A-Z0-9][A-Z0-9 .#]*)-----`)
	// damaged matches a line outside of blocks that was probably meant to begin or end one.
	damaged = regexp.MustCompile(`(?im)^[^\w\n#]*(BEGIN|END) ?[A-Z0-9 ]*(CERTIFICATE|REQUEST|KEY|CRL|PKCS7|CMS|PARAMETERS)[^\w\n]*$`)
	header  = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9-]*: `)
)

// Blocks returns the blocks of a PEM file, or the content of a DER file as one block. It
// skips text around the blocks. A block that it cannot read is an error: with the next block
// instead, the caller would use something that the user did not mean.
func Blocks(name string, b []byte) ([]Block, error) {
	if der := sequence(b); der != nil {
		return []Block{{Type: labelOf(der), DER: der}}, nil
	}
	if len(b) > 0 && b[0] == derSequence && (bytes.IndexByte(b, 0) >= 0 || !utf8.Valid(b)) {
		return nil, &Error{Name: name, Cause: "is DER that is cut off or damaged", Remedy: "copy the file anew"}
	}
	b, err := looseText(name, b)
	if err != nil {
		return nil, err
	}
	if len(bytes.TrimSpace(b)) == 0 {
		return nil, &Error{Name: name, Cause: "is empty"}
	}
	var all []Block
	s := string(b)
	for at, line := 0, 1; ; {
		m := begin.FindStringSubmatchIndex(s[at:])
		if m == nil {
			if err := noneDamaged(name, s[at:], line); err != nil {
				return nil, err
			}
			break
		}
		between, rest, label := s[at:at+m[0]], s[at+m[1]:], s[at+m[2]:at+m[3]]
		if err := noneDamaged(name, between, line); err != nil {
			return nil, err
		}
		line += strings.Count(between, "\n")
		if strings.HasPrefix(strings.TrimSpace(between[strings.LastIndexByte(between, '\n')+1:]), "#") {
			at += m[1] // commented out
			continue
		}
		end := "-----END " + label + "-----"
		body, _, ended := strings.Cut(rest, end)
		if !ended || strings.Contains(body, "-----BEGIN ") {
			return nil, &Error{Name: name, Line: line, Cause: "begins a " + label + " that has no end", Remedy: "the line " + end + " is missing or damaged"}
		}
		block, err := decodeBlock(name, body, label, line)
		if err != nil {
			return nil, err
		}
		all = append(all, block)
		at, line = at+m[1]+len(body)+len(end), line+strings.Count(body, "\n")
	}
	if len(all) == 0 {
		if der := bare(s); der != nil {
			return []Block{{Type: labelOf(der), DER: der}}, nil
		}
	}
	return all, nil
}

// noneDamaged refuses text between blocks that contains a damaged first or last line of a
// block.
func noneDamaged(name, text string, line int) error {
	m := damaged.FindStringIndex(text)
	if m == nil {
		return nil
	}
	return &Error{Name: name, Line: line + strings.Count(text[:m[0]], "\n"), Cause: fmt.Sprintf("has the damaged line %.60q", strings.TrimSpace(text[m[0]:m[1]])),
		Remedy: "a block stands between a line like -----BEGIN CERTIFICATE----- and one like -----END CERTIFICATE-----, with five hyphens on each side"}
}

// decodeBlock decodes the text between the first and the last line of a block.
func decodeBlock(name, body, label string, line int) (Block, error) {
	block := Block{Type: label, Line: line}
	var err error
	if block.DER, err = base64.StdEncoding.DecodeString(body); err == nil && len(block.DER) > 0 { // the decoder ignores line ends
		return block, nil
	}
	// Configuration files and JSON contain a block in one line, with escaped line ends.
	body = strings.NewReplacer(`\r`, "", `\n`, "\n").Replace(body)
	var digits strings.Builder
	at, inHeader := line-1, false
	for text := range strings.Lines(body) {
		at++
		text = strings.TrimSpace(text)
		if digits.Len() == 0 && (header.MatchString(text) || inHeader && text != "") {
			inHeader = true // until an empty line
			block.encrypted = block.encrypted || strings.HasPrefix(text, "Proc-Type:") && strings.Contains(text, "ENCRYPTED")
			continue
		}
		inHeader = false
		for _, r := range text {
			switch {
			case r >= 'A' && r <= 'Z', r >= 'a' && r <= 'z', r >= '0' && r <= '9', r == '+', r == '/', r == '=':
				digits.WriteRune(r)
			case !unicode.IsSpace(r):
				return block, &Error{Name: name, Line: at, Cause: fmt.Sprintf("has %q inside of a %s", r, label), Remedy: "copy the file anew"}
			}
		}
	}
	if block.DER, err = base64.StdEncoding.DecodeString(digits.String()); err != nil || len(block.DER) == 0 {
		return block, &Error{Name: name, Line: line, Cause: "begins a " + label + " that is damaged or cut off", Remedy: "copy the file anew"}
	}
	return block, nil
}

// bare decodes base64 without the PEM lines around it, as web forms and some tools return it.
func bare(s string) []byte {
	der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(s), ""))
	if err != nil {
		return nil
	}
	return sequence(der)
}

// derSequence is the first byte of all DER values that this package reads.
const derSequence = 0x30

// sequence returns the DER SEQUENCE in b, nil if b is something else. It ignores a line end
// after it, which some editors add.
func sequence(b []byte) []byte {
	if len(b) == 0 || b[0] != derSequence {
		return nil
	}
	var v asn1.RawValue
	rest, err := asn1.Unmarshal(b, &v)
	if err != nil || len(bytes.TrimRight(rest, "\r\n")) > 0 {
		return nil
	}
	return v.FullBytes
}
