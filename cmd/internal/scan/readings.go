package scan

import (
	"bytes"
	"slices"
)

// pemReadings tracks which reading of a PEM block has produced which finds. The block is read as plain
// text and as each side of a diff, and the wrong readings of an encrypted key look like a locked one.
type pemReadings struct {
	sideOf       map[*Find]byte
	hasBothSides bool // the block is in a diff that replaces one key with another
}

// note assigns the new finds of a block to the side that was just read from body.
func (r *pemReadings) note(side byte, body []byte, finds []candidate) {
	r.hasBothSides = r.hasBothSides || (bytes.Contains(body, []byte{'\n', oldSide}) && bytes.Contains(body, []byte{'\n', newSide}))
	for _, c := range finds {
		if _, known := r.sideOf[c.Find]; c.Find != nil && !known {
			if r.sideOf == nil {
				r.sideOf = map[*Find]byte{}
			}
			r.sideOf[c.Find] = side
		}
	}
}

// withoutWrongReadings removes the problems of the other readings from a block's finds, if one has yielded
// a private key. Each side of a replacement has its own key, and so retains its problem.
func (r *pemReadings) withoutWrongReadings(finds []candidate) []candidate {
	yieldsKey := map[byte]bool{}
	for _, c := range finds {
		if c.Find != nil && c.Kind == PrivateKey {
			yieldsKey[r.sideOf[c.Find]] = true
		}
	}
	if len(yieldsKey) == 0 {
		return finds
	}
	return slices.DeleteFunc(finds, func(c candidate) bool {
		if c.Find == nil || c.Kind != Unreadable {
			return false
		}
		side := r.sideOf[c.Find]
		return !yieldsKey[side] && (side == notDiff || !r.hasBothSides)
	})
}
