package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/authority/hsm"
)

// IdentityProtection describes how a node stores its secrets, for `keystore check`.
type IdentityProtection struct {
	Enabled   bool     `json:"enabled"`         // keystore.protect_identity
	Encrypted int      `json:"encrypted_files"` // secret files in data_dir
	Plaintext int      `json:"plaintext_files"`
	Warnings  []string `json:"-"`

	AwaitsBackup bool `json:"awaits_backup,omitempty"` // see encryptIdentityLater
}

// CheckIdentityProtection verifies that ks can protect and decrypt the identity of a stopped node.
// It changes neither.
func CheckIdentityProtection(ctx context.Context, c Config, ks hsm.KeyStore, report *hsm.Report) (out IdentityProtection, err error) {
	out.Enabled = c.KeyStore.ProtectIdentity && (report.IdentityKey || !c.identityUnset)
	var cannotEncrypt error
	if out.Enabled {
		if !report.IdentityKey {
			cannotEncrypt = fmt.Errorf("%w: %s", errNoIdentityKey, report.IdentityKeyWhy)
		}
		out.Warnings = c.diskExposesKeyStore(report)
	}
	if !founded(c.DataDir) {
		return out, cannotEncrypt
	}
	p, err := lockNodeFiles(c)
	if err != nil {
		return out, err
	}
	defer func() { err = errors.Join(err, p.dir.Close()) }()
	encrypted, plaintext, err := p.store.ListSecrets()
	out.Encrypted, out.Plaintext = len(encrypted), len(plaintext)
	if err != nil || len(encrypted) == 0 {
		out.AwaitsBackup = out.Enabled && c.identityUnset
		return out, cmp.Or(err, cannotEncrypt)
	}
	out.Enabled = c.KeyStore.ProtectIdentity
	if _, err := p.loadIdentityKeys(ctx, c, ks, encrypted); err != nil {
		return out, err
	}
	if out.Enabled && !report.IdentityKey {
		out.Warnings = append(out.Warnings, "the identity's encryption key can be read from the token without the PIN, so encrypt the volume of data_dir: "+report.IdentityKeyWhy)
	}
	return out, p.loadIdentity()
}

// diskExposesKeyStore returns the ways in which a copy of the disk also opens the key store.
func (c *Config) diskExposesKeyStore(report *hsm.Report) (warnings []string) {
	for _, product := range []string{"SoftHSM", "NSS"} {
		if strings.Contains(report.Model, product) {
			warnings = append(warnings, product+" stores its token in files, so a copy of this machine's disk defeats protect_identity: use a hardware token")
		}
	}
	if file := c.secretFile(); hostFileSystems.same(file, c.DataDir) {
		warnings = append(warnings, fmt.Sprintf("%s unlocks the key store and is on the same file system as data_dir, so a copy of the disk includes it: "+
			"move it to another device, or pass it as an encrypted systemd credential", file))
	}
	return warnings
}
