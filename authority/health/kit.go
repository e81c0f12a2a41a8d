package health

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	codeKitCannotRestore Code = "kit_cannot_restore"
	codeKitUnknown       Code = "kit_unknown"
	codeRootRetired      Code = "root_retired"
)

const replaceKitGuide = "docs/operations/lost-kit.md"

// kitAccess reports a kit that cannot decrypt the next backup, or authorize its restore.
func (p *problems) kitAccess() {
	c := p.View.Cluster()
	if c.Kit == nil || c.KitIsReplaced() { // see kitMissing
		return
	}
	// The hint omits the recorded keys. They come from a ceremony's response, and must not become a grant.
	const hint = recordKitHint + "; to move to a new kit: " + replaceKitGuide
	if !slices.Contains(p.View.RestoreKeys(), c.Kit.RecoveryKeySHA256) {
		p.add(warning, codeKitCannotRestore, "", hint, "the kit cannot authorize a restore: no admin of all keys has its recovery key")
	}
	if !kitIsRecipient(c) {
		p.add(warning, codeKitCannotRestore, "", hint, "the kit cannot decrypt new backups: the setting backup lacks its recipient")
	}
}

func kitIsRecipient(c *lifecycle.Cluster) bool {
	return c.Settings.Backup != nil && slices.Contains(c.Settings.Backup.Recipients, c.Kit.BackupRecipient)
}

// kitEscrow reports the versions that a restore would need, and whose escrow copy the kit cannot
// open. Those with a separate escrow key may be intended, so it reports them only if notices is true.
func (p *problems) kitEscrow(notices bool) {
	kit := p.View.Cluster().Kit
	for _, escrowed := range p.Keys.ceremony.Keys {
		ver := escrowed.Version
		if kit == nil || ver.Shared.EscrowKeyHash() == kit.EscrowKeySHA256 || p.hasSeparateEscrow(ver) != notices {
			continue
		}
		p.record(Problem{Code: codeKitCannotRestore, Key: ver.Key, Hint: p.escrowHint(ver, kit),
			Message: fmt.Sprintf("the kit cannot restore %s version %d, which has another escrow key", ver.Key, ver.Number)}, string(ver.Key), "")
	}
}

// hasSeparateEscrow reports whether nothing suggests that a former kit had the escrow key of a version.
// A kit that was replaced before it was recorded is known only by its external issuers: its root
// signed them, or they have moved to the current kit's escrow key.
func (p *problems) hasSeparateEscrow(ver *lifecycle.Version) bool {
	c := p.View.Cluster()
	if slices.Contains(c.FormerKitEscrow, ver.Shared.EscrowKeyHash()) {
		return false
	}
	sameEscrow := func(other *lifecycle.Version) bool {
		return other.Shared != nil && slices.Equal(other.Shared.EscrowKey, ver.Shared.EscrowKey)
	}
	return !slices.ContainsFunc(p.View.CACerts(""), func(ca *lifecycle.CACert) bool { // also expired ones
		if len(ca.Above) == 0 || !slices.ContainsFunc(p.View.Versions(ca.Issuer), sameEscrow) {
			return false
		}
		current := p.View.Key(ca.Issuer).Sharing
		return current != nil && current.EscrowKeyHash() == c.Kit.EscrowKeySHA256 || signedByAKit(ExternalCA{Certificate: ca})
	})
}

// escrowHint returns the next step in replacing a version that has another escrow key.
func (c Cluster) escrowHint(ver *lifecycle.Version, kit *lifecycle.Kit) string {
	k := c.View.Key(ver.Key)
	switch {
	case c.View.Cluster().KitIsReplaced():
		return recordNewestKitHint
	case !kitIsRecipient(c.View.Cluster()): // the recorded kit may be the one that is being replaced
		return "give the kit its access back, or finish the move to a new kit: " + replaceKitGuide
	case k.Sharing != nil && k.Sharing.EscrowKeyHash() != kit.EscrowKeySHA256:
		rotate := rotateHint(k) + " --custody shared"
		for _, id := range k.Sharing.Nodes {
			if n := c.View.Node(id); n.Status != lifecycle.Removed {
				rotate += " --node " + n.Name
			}
		}
		if len(kit.EscrowKey) == 0 {
			rotate += " --escrow escrow.pub, with the file from cluster bootstrap --kit"
		}
		return rotate + "; this changes the public key: " + replaceKitGuide
	case ver.Number == k.Active:
		return "finish its rotation: chancery rotation show " + string(k.ID)
	}
	return fmt.Sprintf("when nothing depends on it: chancery key revoke %s --version %d --reason superseded --distrust", k.ID, ver.Number)
}

// retiredRoots reports the revoked CAs that their root will never list on its CRL.
func (p *problems) retiredRoots() {
	all := p.Keys.ceremony
	for _, ca := range all.CAs {
		if cert := ca.Certificate; p.underRetiredRoot(all, ca) && ca.Revocation != cert.Revocation && p.Now <= cert.NotAfter {
			p.add(warning, codeRootRetired, string(cert.Issuer), "remove that root from every trust store: "+replaceKitGuide+"#retire-the-old-kit",
				"%s version %d is revoked, but verifiers that still trust the root of a former kit accept it until %s", cert.Issuer, cert.Version, cert.NotAfter)
		}
	}
}

// underRetiredRoot reports whether a former kit's root signed ca, and every CA below that root is
// revoked. No ceremony is due for such a root.
func (c Cluster) underRetiredRoot(all Ceremony, ca ExternalCA) bool {
	if ca.Revocation == nil || !c.underFormerRoot(ca) {
		return false
	}
	root := rootKeyHash(ca)
	return !slices.ContainsFunc(all.CAs, func(other ExternalCA) bool { return other.Revocation == nil && rootKeyHash(other) == root })
}

// SignedByFormerKit reports whether ca is below the root of a kit that has been replaced.
func (c Cluster) SignedByFormerKit(ca *lifecycle.CACert) bool {
	return c.underFormerRoot(ExternalCA{Version: c.View.Version(ca.Issuer, ca.Version), Certificate: ca})
}

// underFormerRoot reports whether a kit other than the recorded one signed ca. A kit without a root
// shows that only by its escrow key.
func (c Cluster) underFormerRoot(ca ExternalCA) bool {
	kit, shared := c.View.Cluster().Kit, ca.Version.Shared
	if kit == nil || !signedByAKit(ca) || rootKeyHash(ca) == kit.RootKeySHA256 {
		return false
	}
	return kit.RootKeySHA256 != "" || shared != nil && shared.EscrowKeyHash() != kit.EscrowKeySHA256
}

func signedByAKit(ca ExternalCA) bool {
	if rootKeyHash(ca) == "" {
		return false
	}
	cert, err := pki.ParseCA(ca.Certificate.DER)
	return err == nil && mayBeFromKit(cert)
}

// rootKeyHash identifies the key that signed ca as lifecycle.Kit does, or returns "" if it is unknown.
func rootKeyHash(ca ExternalCA) string {
	if ca.Certificate == nil || len(ca.Certificate.Above) == 0 {
		return ""
	}
	parent, err := lifecycle.ReadCertificate(ca.Certificate.Above[0])
	if err != nil {
		return ""
	}
	return fmt.Sprintf("%x", sha256.Sum256(parent.SPKI))
}
