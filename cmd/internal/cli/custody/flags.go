// Package custody has the flags and the import flow that the commands for shared keys and
// shared issuers have in common.
package custody

import (
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// EscrowFlags declares --escrow and --no-escrow.
func EscrowFlags() []cmdutil.Flag {
	return []cmdutil.Flag{
		cmdutil.InputFile("escrow", "encrypt the key's recovery copy with the RSA public key in `FILE`, which the cluster's kit then cannot open"),
		cmdutil.Bool("no-escrow", "do not keep a recovery copy of the key"),
	}
}

// FileFlag selects the private key to import.
func FileFlag() cmdutil.Flag {
	return cmdutil.InputFile("file", "import the private key in `FILE` (PEM, DER, JWK, OpenSSH or PKCS#12)")
}

// PasswordFlag is the flag that ReadKey uses for an encrypted file.
func PasswordFlag() cmdutil.Flag {
	return cmdutil.PasswordFile("password-file", "read the key file's password from `FILE` instead of prompting")
}

// ThroughHostFlag allows a plaintext key in a node's memory.
func ThroughHostFlag() cmdutil.Flag {
	return cmdutil.Bool("through-host", "let a node briefly hold an Ed25519 key unencrypted in memory, if its HSM cannot import the key in encrypted form")
}

// ObjectFlag selects the private key to adopt.
func ObjectFlag() cmdutil.Flag {
	return cmdutil.String("object", "find the key in the HSM by its PKCS#11 `URI`, such as pkcs11:object=LABEL, or by its AWS KMS key ARN")
}

// PublicKeyFlag supplies the public half of an imported or adopted key.
func PublicKeyFlag() cmdutil.Flag {
	return cmdutil.InputFile("public-key", "read the key's certificate chain or public key from `FILE`")
}

// IssuerFlags declares every flag that Load reads.
func IssuerFlags() []cmdutil.Flag {
	return append(EscrowFlags(), FileFlag(), PasswordFlag(), ThroughHostFlag(), ObjectFlag(), PublicKeyFlag())
}

// HoldersFlag selects the nodes that hold a shared key.
func HoldersFlag() cmdutil.Flag {
	return cmdutil.StringSlice("node", "store the key only on `NODE`").List().Complete(cmdutil.NodeNames)
}

// splitNodes expands comma-separated names.
func splitNodes(values []string) []string {
	return strings.Fields(strings.ReplaceAll(strings.Join(values, " "), ",", " "))
}

// checkFlags rejects combinations in which a flag would have no effect.
func checkFlags(s *cmdutil.Session, shared bool) error {
	imported, adopted := s.IsSet("file"), s.IsSet("object")
	escrow, noEscrow := s.IsSet("escrow"), s.Bool("no-escrow")
	switch {
	case imported && adopted:
		return cmdutil.Usagef("--file and --object cannot be used together")
	case escrow && noEscrow:
		return cmdutil.Usagef("--escrow and --no-escrow cannot be used together")
	case !imported && slices.ContainsFunc([]string{"password-file", "through-host"}, s.IsSet):
		return cmdutil.Usagef("--password-file and --through-host require --file")
	case adopted && !s.IsSet("public-key"):
		return cmdutil.Usagef("--object requires --public-key FILE")
	case adopted && escrow:
		return cmdutil.Usagef("--escrow cannot be used with --object: an adopted key never leaves its HSM")
	case imported || adopted:
		return nil
	case s.IsSet("public-key"):
		return cmdutil.Usagef("--public-key requires --file or --object")
	case !shared && (escrow || noEscrow):
		return cmdutil.Usagef("--escrow and --no-escrow require --custody shared")
	}
	return nil
}
