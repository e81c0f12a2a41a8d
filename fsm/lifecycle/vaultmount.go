package lifecycle

import (
	"fmt"
	"strings"
)

const (
	maxVaultMounts    = 256
	maxVaultMountPath = 255
)

// VaultMount splits an entry of Settings.VaultMounts, such as shop/pki_int=corp. The target is an
// issuer, an SSH key, or a pattern of transit keys.
func VaultMount(entry string) (path, target string) {
	path, target, _ = strings.Cut(entry, "=")
	return path, target
}

// CheckVaultMounts validates VaultMounts. The targets do not have to exist.
func (s Settings) CheckVaultMounts() error {
	if len(s.VaultMounts) > maxVaultMounts {
		return fmt.Errorf("vault_mounts must have at most %d entries, got %d", maxVaultMounts, len(s.VaultMounts))
	}
	seen := map[string]bool{}
	for _, entry := range s.VaultMounts {
		path, target := VaultMount(entry)
		first, _, _ := strings.Cut(path, "/")
		switch {
		case target == "" || !isMountPath(path):
			return fmt.Errorf("vault_mounts: %.80q must be PATH=NAME, such as shop/pki_int=corp, without a leading or trailing slash", entry)
		case first == "sys" || first == "auth":
			return fmt.Errorf("vault_mounts: paths below %s are reserved", first)
		case seen[path]:
			return fmt.Errorf("vault_mounts: %s is listed twice", path)
		}
		if err := checkPattern("key", target); err != nil {
			return fmt.Errorf("vault_mounts: %w", err)
		}
		seen[path] = true
	}
	return nil
}

func isMountPath(path string) bool {
	for segment := range strings.SplitSeq(path, "/") {
		if strings.Trim(segment, ".") == "" || strings.Trim(segment, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_.") != "" {
			return false
		}
	}
	return len(path) <= maxVaultMountPath
}

// CheckMountable fails unless every node that signs with k uses the same key pair. Vault's clients
// retrieve one public key or CA certificate, and would reject the other nodes' signatures.
func (k *Key) CheckMountable() error {
	if k.Custody == Distributed {
		return fmt.Errorf("%s has a different key pair on each node, but Vault's clients expect one: run chancery key rotate %[1]s --custody shared", k.ID)
	}
	return nil
}
