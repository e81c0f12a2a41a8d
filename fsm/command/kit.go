package command

import (
	"cmp"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// RecoveryAdmin returns the principal with which a kit authorizes a restore.
func RecoveryAdmin(kit *lifecycle.Kit) PrincipalRecord {
	return PrincipalRecord{
		Name:   lifecycle.RecoveryAdminName,
		Kind:   lifecycle.Person,
		Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}},
		Certs:  []string{kit.RecoveryKeySHA256},
	}
}

func checkKit(kit *lifecycle.Kit) error {
	if kit == nil {
		return nil
	}
	return cmp.Or(size("escrow key", len(kit.EscrowKey), 0, MaxSPKIBytes), kit.Check())
}
