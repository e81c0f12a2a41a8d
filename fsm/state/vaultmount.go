package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func checkVaultFormat(format uint64, s lifecycle.Settings) Outcome {
	if format < command.Format7 && len(s.VaultMounts) > 0 {
		return refuse(FormatTooLow, "", "vault_mounts requires format %d, and the cluster is at %d: upgrade every node, then run chancery cluster raise-format", command.Format7, format)
	}
	return Outcome{}
}

// checkVaultMounts checks only new mounts, so that a key created after its mount blocks no other
// change of the settings. The listener checks the key again for each request.
func (x *tx) checkVaultMounts(row *lifecycle.Cluster, next lifecycle.Settings) Outcome {
	if o := checkVaultFormat(row.Format, next); !o.OK() {
		return o
	}
	for _, entry := range next.VaultMounts {
		_, target := lifecycle.VaultMount(entry)
		if k := x.Key(lifecycle.KeyID(target)); k != nil && !slices.Contains(row.Settings.VaultMounts, entry) {
			if err := k.CheckMountable(); err != nil {
				return refuse(Invalid, target, "vault_mounts: %v", err)
			}
		}
	}
	return Outcome{}
}
