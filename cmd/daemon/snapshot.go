package daemon

import (
	"context"
	"io"
	"time"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// writeSignedSnapshot writes what `chancery snapshot save` downloads.
func (d *Daemon) writeSignedSnapshot(ctx context.Context, w io.Writer) error {
	signer := backup.SnapshotSigner{Node: d.config.NodeName, Key: d.files.key.Signer(), Leaf: d.cert.Leaf(), At: lifecycle.Instant(time.Now().UnixMilli())}
	return signer.Write(w, func(w io.Writer) error { return d.node.WriteSnapshot(ctx, w) })
}
