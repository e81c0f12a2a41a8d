package command

import (
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Statement returns the text that each of the checkpoint's voters signs in NodeNamespace.
func (c *RecordCheckpoint) Statement(cluster *lifecycle.Cluster) []byte {
	return fmt.Appendf(nil, "chancery-checkpoint/1\ncluster: %s\nepoch: %d\nindex: %d\nlog: %d %x\nstate: %x\n",
		cluster.ID, cluster.Epoch, c.MarkIndex, c.LogSize, c.Root, c.Digest)
}
