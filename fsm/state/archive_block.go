package state

import (
	"encoding/binary"
	"errors"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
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

// pieceBytes is the size of the rows that hold a block in the state. Two fit into one page of the
// state file. Larger rows need consecutive pages, so they would grow a fragmented file.
const pieceBytes = 1980

func blockPrefix(id lifecycle.ArchiveID, n uint64) string { return archiveKey(id) + "b" + number(n) }

func pieceKey(prefix string, piece int) string {
	return prefix + string([]byte{byte(piece >> 8), byte(piece)})
}

func (x *tx) stageBlock(id lifecycle.ArchiveID, n uint64, block []byte) {
	for i, piece := range slices.Collect(slices.Chunk(block, pieceBytes)) {
		x.coldAdd(TableArchiveBlocks, pieceKey(blockPrefix(id, n), i), piece)
	}
}

func (x *tx) dropBlock(id lifecycle.ArchiveID, n uint64) {
	prefix := blockPrefix(id, n)
	for i := 0; x.coldGet(TableArchiveBlocks, pieceKey(prefix, i)) != nil; i++ {
		x.coldDrop(TableArchiveBlocks, pieceKey(prefix, i))
	}
}

func stagedBlock(r Reader, id lifecycle.ArchiveID, n uint64) (block []byte) {
	prefix := blockPrefix(id, n)
	r.Ascend(TableArchiveBlocks, prefix, func(key string, piece []byte) bool {
		if !strings.HasPrefix(key, prefix) {
			return false
		}
		block = append(block, piece...)
		return true
	})
	return block
}
