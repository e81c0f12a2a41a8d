// Package krl encodes the parts of OpenSSH's key revocation lists (PROTOCOL.krl) that Chancery
// uses, and parses them again.
package krl

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"

	"golang.org/x/crypto/cryptobyte"
)

const (
	header = "SSHKRL\n\x00" + "\x00\x00\x00\x01" // magic and format version

	sectionCertificates = 1
	sectionExplicitKeys = 2
	sectionSerials      = 0x20
	sectionKeyIDs       = 0x23
)

// List is a key revocation list. Public keys are in the SSH wire format.
type List struct {
	Version   uint64
	Generated uint64 // Unix time
	Comment   string
	CAs       []Certificates
	Keys      [][]byte
}

// Certificates has the revoked certificates of one CA key.
type Certificates struct {
	CA      []byte
	Serials []uint64 // never 0: OpenSSH would reject the whole list
	KeyIDs  [][]byte
}

// Merge adds the entries of other to l.
func (l *List) Merge(other *List) {
	l.Keys = append(l.Keys, other.Keys...)
	for _, add := range other.CAs {
		i := slices.IndexFunc(l.CAs, func(c Certificates) bool { return bytes.Equal(c.CA, add.CA) })
		if i < 0 {
			i, l.CAs = len(l.CAs), append(l.CAs, Certificates{CA: add.CA})
		}
		c := &l.CAs[i]
		c.Serials, c.KeyIDs = append(c.Serials, add.Serials...), append(c.KeyIDs, add.KeyIDs...)
	}
}

// Marshal encodes the list without duplicate entries.
func (l *List) Marshal() []byte {
	b := binary.BigEndian.AppendUint64([]byte(header), l.Version)
	b = binary.BigEndian.AppendUint64(b, l.Generated)
	b = binary.BigEndian.AppendUint64(b, 0) // flags
	b = appendString(appendString(b, nil), []byte(l.Comment))
	for _, c := range l.CAs {
		if len(c.Serials)+len(c.KeyIDs) == 0 {
			continue
		}
		serials := make([]byte, 0, 8*len(c.Serials))
		for _, s := range slices.Compact(slices.Sorted(slices.Values(c.Serials))) {
			serials = binary.BigEndian.AppendUint64(serials, s)
		}
		body := appendString(appendString(nil, c.CA), nil)
		body = appendSection(body, sectionSerials, serials)
		body = appendSection(body, sectionKeyIDs, marshalSet(c.KeyIDs))
		b = appendSection(b, sectionCertificates, body)
	}
	return appendSection(b, sectionExplicitKeys, marshalSet(l.Keys))
}

func marshalSet(items [][]byte) (b []byte) {
	seen := make(map[string]bool, len(items))
	for _, item := range items {
		if !seen[string(item)] {
			seen[string(item)], b = true, appendString(b, item)
		}
	}
	return b
}

func appendSection(b []byte, kind byte, body []byte) []byte {
	if len(body) == 0 {
		return b
	}
	return appendString(append(b, kind), body)
}

func appendString(b, s []byte) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(s))), s...)
}

// Parse decodes a list. It rejects the section types that Marshal does not write.
func Parse(b []byte) (*List, error) {
	rest, ok := bytes.CutPrefix(b, []byte(header))
	l, in := new(List), cryptobyte.String(rest)
	var reserved, comment []byte
	if !ok || !in.ReadUint64(&l.Version) || !in.ReadUint64(&l.Generated) || !in.Skip(8) ||
		!readString(&in, &reserved) || !readString(&in, &comment) || !readSections(in, l.readSection) {
		return nil, errors.New("malformed or unsupported key revocation list")
	}
	l.Comment = string(comment)
	return l, nil
}

func (l *List) readSection(kind byte, in cryptobyte.String) bool {
	if kind != sectionCertificates {
		return kind == sectionExplicitKeys && readSet(in, &l.Keys)
	}
	var c Certificates
	var reserved []byte
	ok := readString(&in, &c.CA) && readString(&in, &reserved) && readSections(in, c.readSection)
	l.CAs = append(l.CAs, c)
	return ok
}

func (c *Certificates) readSection(kind byte, in cryptobyte.String) bool {
	if kind != sectionSerials {
		return kind == sectionKeyIDs && readSet(in, &c.KeyIDs)
	}
	for !in.Empty() {
		var serial uint64
		if !in.ReadUint64(&serial) || serial == 0 {
			return false
		}
		c.Serials = append(c.Serials, serial)
	}
	return true
}

func readSections(in cryptobyte.String, read func(kind byte, body cryptobyte.String) bool) bool {
	for !in.Empty() {
		var kind byte
		var body []byte
		if !in.ReadUint8(&kind) || !readString(&in, &body) || !read(kind, body) {
			return false
		}
	}
	return true
}

func readSet(in cryptobyte.String, out *[][]byte) bool {
	for !in.Empty() {
		var item []byte
		if !readString(&in, &item) {
			return false
		}
		*out = append(*out, item)
	}
	return true
}

func readString(in *cryptobyte.String, out *[]byte) bool {
	var n uint32
	return in.ReadUint32(&n) && in.ReadBytes(out, int(n))
}
