package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// readKit returns the public kit file beside cluster.admin_cert, or nil if there is none.
func (c Cluster) readKit() (*kit.Public, error) {
	public, err := kit.ReadPublic(filepath.Join(filepath.Dir(c.AdminCert), kit.PublicFileName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return public, err
}

// addKit puts a kit, and backups that only the kit decrypts, in a cluster's first entry. It does
// nothing if public is nil.
func addKit(genesis *command.Init, public *kit.Public) error {
	if public == nil {
		return nil
	}
	record, err := public.Record()
	if err != nil {
		return fmt.Errorf("record the kit: %w", err)
	}
	genesis.Kit = &record
	genesis.Settings.Backup = &lifecycle.Backup{
		Every:      lifecycle.DefaultBackupEvery,
		Keep:       lifecycle.DefaultBackupKeep,
		Recipients: []string{public.BackupRecipient},
	}
	return nil
}
