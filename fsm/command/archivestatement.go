package command

import (
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// ArchiveStatement returns the text that a node signs, in NodeNamespace, once it has a sealed
// archive file on disk.
func ArchiveStatement(cluster *lifecycle.Cluster, a *lifecycle.Archive) []byte {
	return fmt.Appendf(nil, "chancery-archive/1\ncluster: %s\nepoch: %d\nfile: %s\nmanifest-sha256: %x\n", cluster.ID, cluster.Epoch, a.ID, a.Hash)
}
