package kit

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// Record returns what a cluster stores about the kit.
func (p *Public) Record() (lifecycle.Kit, error) {
	k := lifecycle.Kit{RecoveryKeySHA256: p.RecoveryKeySHA256(), BackupRecipient: p.BackupRecipient, EscrowKeySHA256: sha256Hex(p.EscrowKey), EscrowKey: p.EscrowKey}
	if p.Root != nil {
		root, err := userinput.ParseCertificate(p.Root)
		if err != nil {
			return k, fmt.Errorf("root: %w", err)
		}
		k.RootKeySHA256 = sha256Hex(root.RawSubjectPublicKeyInfo)
	}
	return k, nil
}

// MissingAccess returns why the kit cannot decrypt a cluster's backups, or authorize their restore.
func (p *Public) MissingAccess(access *wire.RestoreAccess) (reasons []string) {
	if !slices.Contains(access.AdminKeys, p.RecoveryKeySHA256()) {
		reasons = append(reasons, "no admin of all keys has its recovery key")
	}
	if !slices.Contains(access.BackupRecipients, p.BackupRecipient) {
		reasons = append(reasons, "the setting backup lacks its recipient")
	}
	return reasons
}

// reviewRestore warns about everything that the kit could not restore.
func (p *Plan) reviewRestore() {
	if access := p.request.Restore; access != nil {
		for _, reason := range p.kit.Public().MissingAccess(access) {
			p.warnf("this kit cannot restore the cluster, because %s: run chancery cluster set-kit --kit kit.pub", reason)
		}
	}
	const maxNamed = 10
	var foreign []string
	for _, key := range p.request.Keys {
		if key.EscrowKeySHA256 != p.kit.escrowSHA256() {
			foreign = append(foreign, fmt.Sprintf("%s version %d", key.Key, key.Version))
		}
	}
	if len(foreign) > 0 {
		p.warnf("this kit cannot restore versions with another escrow key (%d in all): %s; run chancery status after the delivery",
			len(foreign), strings.Join(foreign[:min(len(foreign), maxNamed)], ", "))
	}
}
