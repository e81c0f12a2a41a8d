package state

import (
	"bytes"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// keepArchives requires that sealed archive files keep their hashes.
func (c *Continuity) keepArchives(v *View) error {
	all, err := v.Archives()
	for _, old := range all {
		if old.Stage != lifecycle.ArchiveOpen {
			c.add(old.Rev, finalRow{id: rowID{TableArchives, archiveKey(old.ID)}, required: true, holds: func(row []byte) bool {
				var now lifecycle.Archive
				return command.Unmarshal(row, &now) == nil && bytes.Equal(now.Hash, old.Hash)
			}})
		}
	}
	return err
}

// archivedLog checks the required log hashes that the other state has archived.
//
// If the other state has archived events that this node never saw, only the largest subtrees can be
// compared. That is plausible only if this node has been away for about EventGrace.
func (c *Continuity) archivedLog(base LogBase) error {
	if base.Size > c.logSize && !c.longAway {
		return errForkedLog
	}
	theirs := edgeIndexes(base.Size)
	for _, index := range edgeIndexes(c.logSize) {
		i, ok := c.byRow[rowID{TableLogHashes, number(uint64(index))}]
		if !ok || uint64(index) >= storedHashes(base.Size) {
			continue
		}
		if at := slices.Index(theirs, index); at >= 0 && !c.rules[i].holds(base.Edge[at][:]) {
			return errForkedLog
		}
		c.rules[i].required = false
	}
	return nil
}
