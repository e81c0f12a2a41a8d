package state

import (
	"github.com/chancery-project/chancery/fsm/command"
)

// checkArchiveRelease requires a signature from each voter that is said to have the file, because
// the state holds the only other copy. releaseArchive requires that they are a majority.
func (x *tx) checkArchiveRelease(c *command.ReleaseArchive) Outcome {
	a := x.archive(c.ID)
	if a == nil {
		return refuse(IllegalTransition, c.ID.String(), "there is no such archive file")
	}
	return x.checkAllSigned(c.Voters, command.ArchiveStatement(x.Cluster(), a), c.Kind())
}
