package command

import "encoding/binary"

// PeekKind returns the kind of an entry without decoding or verifying it, or 0 if the bytes are not
// a command.
func PeekKind(entry []byte) Kind {
	if len(entry) < headerBytes || string(entry[:4]) != magic {
		return 0
	}
	return Kind(binary.BigEndian.Uint16(entry[5:]))
}
