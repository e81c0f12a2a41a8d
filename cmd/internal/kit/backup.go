package kit

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/state"
)

// ErrUnknownSigner means that the kit cannot tell whether a backup is authentic.
var ErrUnknownSigner = errors.New("the backup is not signed by a node that the kit knows, or that joined through one")

// VerifyBackup returns the member that signed a backup: its name if the kit knows it, or else its ID. Anyone can encrypt a file to
// the backup key, so only the signature shows that the backup is authentic. The signer must be a
// member at the last ceremony, or a founder before the first one, or have joined through one since.
func (k *Kit) VerifyBackup(i backup.Info) (node string, err error) {
	if k.ClusterID != "" && k.ClusterID != i.Cluster {
		return "", fmt.Errorf("the backup is of cluster %s (%s), but this kit belongs to cluster %s (%s)", i.Name, i.Cluster, k.Cluster, k.ClusterID)
	}
	trusted, since := k.trustedSigners()
	if len(trusted) == 0 {
		return "", fmt.Errorf("%w: this kit has had no ceremony, and so knows no nodes", ErrUnknownSigner)
	}
	if i.Signer == nil {
		return "", ErrUnknownSigner
	}
	signer := lifecycle.NodeID(sha256Hex(i.Signer.RawSubjectPublicKeyInfo))
	if !i.Lineage.Proves(i.Cluster, signer, trusted, since) {
		return "", ErrUnknownSigner
	}
	return cmp.Or(k.node(signer), "node "+signer.Short()), nil
}

// trustedSigners returns the keys that may sign backups and endorse nodes, and when that list was complete.
func (r *record) trustedSigners() (keys []lifecycle.NodeID, asOf lifecycle.Instant) {
	if r.ClusterID == "" {
		return r.Founders.Keys, r.Founders.LastJoin
	}
	for _, n := range r.Nodes {
		keys = append(keys, n.ID)
	}
	return keys, lifecycle.Instant(r.LastRequest.UnixMilli())
}

// BackupCheck is what a kit can recover from a backup.
type BackupCheck struct {
	RecoveryAdmin string   `json:"recovery_admin"` // the principal that can sign a restore
	Opened        []string `json:"opened"`         // key versions whose escrow copy the kit decrypted
	NotEscrowed   []string `json:"not_escrowed"`   // shared key versions without an escrow copy
	Failures      []string `json:"failures"`

	// SeparateEscrow has the versions among Failures whose escrow key neither a former kit nor an external
	// issuer has used. Their owners may have chosen that key.
	SeparateEscrow []string `json:"separate_escrow,omitempty"`
}

// CheckBackup reads a decrypted backup, and opens every escrow copy in it.
func (k *Kit) CheckBackup(r io.Reader) (*BackupCheck, error) {
	in, err := snapshot.NewReader(r)
	if err != nil {
		return nil, err
	}
	c, recovery := new(BackupCheck), k.Public().RecoveryKeySHA256()
	issuers := map[lifecycle.KeyID]*lifecycle.Issuer{}
	kitEscrows := map[string]bool{k.escrowSHA256(): true} // this kit's, and those that may be a former kit's
	var shared []*lifecycle.Version
	lost := newLostKeys()
	err = in.Rows(func(t state.Table, _ string, row []byte) error {
		if err := lost.addRow(t, row); err != nil {
			return err
		}
		switch t {
		case state.TablePrincipals:
			var p lifecycle.Principal
			if err := command.Unmarshal(row, &p); err != nil {
				return err
			}
			if p.RevokedAt == 0 && !p.SSOOnly && slices.Contains(p.Certs, recovery) && slices.Contains(p.Grants, lifecycle.Grant{Role: lifecycle.Admin, Keys: "*"}) {
				c.RecoveryAdmin = p.Name
			}
		case state.TableCluster:
			var cluster lifecycle.Cluster
			if err := command.Unmarshal(row, &cluster); err != nil {
				return err
			}
			if cluster.Kit != nil {
				kitEscrows[cluster.Kit.EscrowKeySHA256] = true
			}
			for _, hash := range cluster.FormerKitEscrow {
				kitEscrows[hash] = true
			}
		case state.TableIssuers:
			var is lifecycle.Issuer
			if err := command.Unmarshal(row, &is); err != nil {
				return err
			}
			issuers[is.Name] = &is
		case state.TableVersions:
			var v lifecycle.Version
			if err := command.Unmarshal(row, &v); err != nil {
				return err
			}
			if v.Shared != nil {
				shared = append(shared, &v)
			}
		}
		return nil
	})
	for _, v := range shared {
		if is := issuers[v.Key]; is != nil && is.Kind == lifecycle.ExternalIssuer {
			kitEscrows[v.Shared.EscrowKeyHash()] = true
		}
	}
	for _, v := range shared {
		c.addVersion(k, v, issuers[v.Key] != nil, !kitEscrows[v.Shared.EscrowKeyHash()])
	}
	c.Failures = append(c.Failures, lost.failures...)
	if c.RecoveryAdmin == "" {
		c.Failures = append(c.Failures, "no admin has the kit's recovery key: run chancery cluster set-kit --kit kit.pub")
	}
	return c, err
}

func (c *BackupCheck) addVersion(k *Kit, v *lifecycle.Version, isCA, separateEscrow bool) {
	name := fmt.Sprintf("%s version %d", v.Key, v.Number)
	switch {
	case v.Shared.KID == "" || v.ErasesKeys() || v.Distrusts() || v.State == lifecycle.Destroyed:
	case v.Shared.Escrow == nil:
		c.NotEscrowed = append(c.NotEscrowed, name)
	case v.State == lifecycle.Deactivated && !isCA && v.Shared.EscrowKeyHash() != k.escrowSHA256(): // it never signs again
	default:
		if _, err := k.openEscrow(v.Shared.Escrow, v.Shared.KID); err != nil {
			c.Failures = append(c.Failures, fmt.Sprintf("the kit cannot open the escrow copy of %s: %v", name, err))
			if separateEscrow {
				c.SeparateEscrow = append(c.SeparateEscrow, name)
			}
		} else {
			c.Opened = append(c.Opened, name)
		}
	}
}
