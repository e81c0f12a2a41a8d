package state

import (
	"encoding/binary"
	"errors"
)

// blockBytes is the size at which a block ends. A lookup decompresses one block.
const blockBytes = 64 << 10

// encodeBlock encodes the first n rows, as many as fill one block. Each key and each row is
// preceded by its length as a varint.
func encodeBlock(rows []archivedRow) (block []byte, n int) {
	for ; n < len(rows) && len(block) < blockBytes; n++ {
		block = append(binary.AppendUvarint(block, uint64(len(rows[n].key))), rows[n].key...)
		block = append(binary.AppendUvarint(block, uint64(len(rows[n].row))), rows[n].row...)
	}
	return block, n
}

var errBlock = errors.New("malformed archive block")

// decodeBlock returns the rows of a block. They share its memory.
func decodeBlock(block []byte) (rows []archivedRow, err error) {
	for len(block) > 0 {
		var fields [2][]byte
		for i := range fields {
			size, n := binary.Uvarint(block)
			if n <= 0 || size > uint64(len(block)-n) {
				return nil, errBlock
			}
			end := n + int(size)
			fields[i], block = block[n:end:end], block[end:]
		}
		rows = append(rows, archivedRow{string(fields[0]), fields[1]})
	}
	return rows, nil
}
