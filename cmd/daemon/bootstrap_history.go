package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/cluster/guard"
)

// keyPairLabel matches the label of a key pair that Chancery has created: KEY/VERSION.
var keyPairLabel = regexp.MustCompile(`^[^/\s]+/[0-9]+$`)

// findHistory describes evidence outside the data directory that this node has belonged to a
// cluster, or returns "". It waits until the key store works.
func findHistory(ctx context.Context, c Config, log *slog.Logger) (evidence string, _ error) {
	ks, err := c.awaitKeyStore(ctx, log,
		func(open openRemote) (hsm.KeyStore, error) { return c.openKeyStoreOfDataDir(ctx, open, log) },
		func(ks hsm.KeyStore) (err error) { evidence, err = readHistory(ctx, c, ks, log); return err })
	if err != nil {
		return "", err
	}
	return evidence, ks.Close()
}

func readHistory(ctx context.Context, c Config, ks hsm.KeyStore, log *slog.Logger) (string, error) {
	objects, err := ks.Inventory(ctx)
	if err != nil {
		return "", fmt.Errorf("list the key store: %w", err)
	}
	for _, o := range objects {
		if keyPairLabel.MatchString(o.Label) {
			log.Info("the key store has a key pair of an earlier cluster", "label", o.Label, "cka_id", o.ID.String())
			return "the key store has key pairs", nil
		}
	}
	if store := c.guardStore(ks); store != nil {
		switch _, err := store.Load(ctx); {
		case err == nil:
			return "the rollback guard has a record", nil
		case !errors.Is(err, guard.ErrNone) && !errors.Is(err, hsm.ErrNoNotes):
			return "", fmt.Errorf("read the rollback guard: %w", err)
		}
	}
	if c.Backup.Dir == "" {
		return "", nil
	}
	file, err := backup.WrittenBy(c.Backup.Dir, c.NodeName)
	if err != nil && c.defaultBackupDir { // status reports it once the node runs
		log.Warn("look for backups of an earlier cluster", "err", err)
		return "", nil
	}
	if file == "" {
		return "", err
	}
	return "backup.dir has its backups", nil
}
