package keycmd

import (
	"cmp"
	"slices"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func existingKeyAlgorithmFlag() cmdutil.Flag {
	return cmdutil.AlgorithmFlag(lifecycle.Algorithms...).Default("").DefaultText("from the key; RS256 for RSA")
}

func kidFlag() cmdutil.Flag {
	return cmdutil.String("kid", "keep `KID` as the key ID in JWTs and the JWKS; 'none' selects the key's thumbprint")
}

// keepJOSEHeader gives an existing key the kid and algorithm that its verifiers already know.
func keepJOSEHeader(s *cmdutil.Session, k *wire.CreateKey, source *custody.Source) {
	k.Alg = cmp.Or(k.Alg, lifecycle.Algorithm(source.Header.Alg))
	switch kid := s.String("kid"); {
	case kid == "" && k.Purpose.SignsTokens():
		k.Sharing.KID = source.Header.KID
	case kid != "none":
		k.Sharing.KID = kid
	}
}

func newCmdKeyImport() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "import",
		Args:    "NAME",
		Summary: "import a private key from a file",
		Description: `
			The command encrypts the key and sends a copy to each signing node. The file may be
			password-protected, and may include the key's certificate chain. The file can be up to 1
			MiB.

			To copy the key to a new node later, you will need the original file or a recovery copy
			(see --escrow). To import a CA, use 'chancery issuer create --file'.`,
		Examples: []string{
			"chancery key import apt --purpose artifact --file key.pem --owner release@example.com --reason 'sign packages'",
			"chancery key import win --purpose code --file win.pfx --password-file pw --owner release@example.com --reason 'sign installers'",
		},
		Flags: newKeyFlags(slices.Concat([]cmdutil.Flag{
			custody.FileFlag().Required(),
			custody.PasswordFlag(),
			custody.PublicKeyFlag(),
			existingKeyAlgorithmFlag(),
			kidFlag().DefaultText("from a JWK"),
			custody.HoldersFlag(),
			custody.ThroughHostFlag(),
		}, custody.EscrowFlags())),
		Mutates:  true,
		Sentence: "Imported key {name}",
		Run:      createKey,
	}
}

func newCmdKeyAdopt() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "adopt",
		Args:    "NAME",
		Summary: "register a private key that is already in an HSM",
		Description: `
			Each signing node looks for the private key in its own HSM. Every node that finds the
			key can then sign with it. The private key must be non-extractable. Chancery never
			modifies or erases an adopted key.`,
		Examples: []string{
			"chancery key adopt win --purpose code --object 'pkcs11:object=bought' --public-key chain.pem --owner release@example.com --reason 'sign installers'",
		},
		Flags: newKeyFlags([]cmdutil.Flag{
			custody.ObjectFlag().Required(),
			custody.PublicKeyFlag().Required(),
			existingKeyAlgorithmFlag(),
			kidFlag(),
			cmdutil.StringSlice("node", "search only the HSM of `NODE`").List().Complete(cmdutil.NodeNames),
		}),
		Mutates:  true,
		Sentence: "Adopted key {name}",
		Run:      createKey,
	}
}
