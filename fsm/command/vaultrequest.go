package command

import "strings"

// vaultSuffix replaces 24 of the random bits of a request ID.
const vaultSuffix = "7a0175"

// VaultRequestID marks a UUIDv7 as the ID of a request to the Vault API. A certificate's row has no
// other record of the protocol. Any caller can choose such an ID, so it must not grant anything.
func VaultRequestID(id string) string { return id[:len(id)-len(vaultSuffix)] + vaultSuffix }

// IsVaultRequestID reports whether id is a result of VaultRequestID.
func IsVaultRequestID(id string) bool { return strings.HasSuffix(id, vaultSuffix) }
