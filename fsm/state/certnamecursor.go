package state

import (
	"encoding/base64"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// An ordinary cursor contains the next key of its index, and so, in the index of names, a name of the next
// certificate. A caller who may not read that certificate gets its serial number and the position of the
// name instead.
const nameCursorPrefix = "nth-name\x00"

// cursorAt returns the cursor that continues a search at a key of its index.
func (f *finder) cursorAt(r Reader, key string) (string, error) {
	raw := string(f.table) + "\x00" + key
	if f.table == TableCertNames && f.q.Visible != nil {
		serial := serialAt(key)
		c, err := f.v.readCertificate(r, serial)
		if err != nil {
			return "", err
		}
		if c == nil {
			return "", ErrCursor
		}
		name, _, _ := strings.Cut(key, "\x00")
		raw = nameCursorPrefix + number(uint64(slices.Index(c.Names(), name))) + string(serial[:])
	}
	return base64.RawURLEncoding.EncodeToString([]byte(raw)), nil
}

// resolveNameCursor converts a decoded result of cursorAt to the ordinary form.
func (v *View) resolveNameCursor(raw string) (string, error) {
	const numberBytes = 8
	rest, ok := strings.CutPrefix(raw, nameCursorPrefix)
	if !ok {
		return raw, nil
	}
	if len(rest) != numberBytes+len(lifecycle.Serial{}) {
		return "", ErrCursor
	}
	position, serial := parseNumber(rest[:numberBytes]), serialAt(rest)
	c, err := v.CertificateOrArchived(serial)
	if err != nil {
		return "", err
	}
	if c == nil || position >= uint64(len(c.Names())) {
		return "", ErrCursor
	}
	return string(TableCertNames) + "\x00" + c.Names()[position] + "\x00" + string(serial[:]), nil
}
