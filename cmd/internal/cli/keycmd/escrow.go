package keycmd

import (
	"crypto"
	"crypto/rsa"
	"errors"
	"fmt"
	"slices"

	pqx509 "filippo.io/mldsa/x509"

	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/keyfile"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/userinput"
)

const formatEscrow = "escrow"

// exportEscrow implements key export --format escrow. It never overwrites a file, which may be
// the only copy of another version's envelope.
func exportEscrow(s *cmdutil.Session) error {
	out := s.String("out")
	switch {
	case s.IsSet("kid") || s.IsSet("node"):
		return cmdutil.Usagef("--format escrow does not support --kid or --node; select the key with --version")
	case out == "" && cmdutil.IsTerminal(s.Out):
		return cmdutil.Usagef("an escrow envelope is binary: add --out FILE")
	}
	c, err := s.Client()
	if err != nil {
		return err
	}
	sealed, err := c.Escrow(s.Ctx, s.Arg(0), s.Uint64("version"))
	if err != nil {
		return err
	}
	return s.WriteFile(out, sealed, cmdutil.SecretMode)
}

func newCmdKeyRewrap() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "rewrap",
		Args:    "REQUEST",
		Summary: "encrypt a shared key for a new node, offline",
		Description: `
			REQUEST is the file from 'chancery key share --request'. That file contains the node's
			transport key, which is a single-use public key. The command reads the shared key from
			--file, decrypts it in memory, and encrypts it with the transport key. The command does
			not contact the cluster.

			The command prints the ID of the node that signed the public key in REQUEST. Before you
			upload the encrypted key, compare that ID with the receiving node's ID. To get the
			receiving node's ID, run 'chancery keystore check --id' on that node. If the IDs
			differ, an attacker may have replaced REQUEST to obtain the shared key.`,
		Examples: []string{
			"chancery key rewrap n4.req --file root.escrow --escrow-key escrow.key --out n4.env",
			"chancery key rewrap n4.req --file ca.p12 --out n4.env",
		},
		Flags: []cmdutil.Flag{
			cmdutil.BinaryFile("file", "read the key from `FILE`: its recovery (escrow) copy, or the file that you imported").Required(),
			cmdutil.InputFile("escrow-key", "decrypt the escrow copy with the private key in `FILE`"),
			custody.PasswordFlag(),
			cmdutil.OutputFile("out", "write the encrypted key to `FILE`").Required(),
		},
		Sentence: "Encrypted {name}",
		Run:      runKeyRewrap,
	}
}

func runKeyRewrap(s *cmdutil.Session) error {
	file, out := s.String("file"), s.String("out")
	inputs := []string{file, s.String("escrow-key"), s.String("password-file")}
	if slices.ContainsFunc(inputs, func(in string) bool { return cmdutil.SameFile(in, out) }) {
		return cmdutil.Usagef("--out would overwrite the input file %s", out)
	}
	request, err := readTransferFile(s, s.Arg(0))
	if err != nil {
		return err
	}
	if err := client.VerifyTransportKey(&request.Transfer); err != nil {
		return err
	}
	key, err := readSharedKey(s, file, s.String("escrow-key"))
	if err != nil {
		return err
	}
	if want, err := pqx509.ParsePKIXPublicKey(request.PublicKey); err != nil || !keyfile.SameKey(want, key.Public()) {
		return &userinput.Error{Name: file, Cause: fmt.Sprintf("does not contain the key of %s version %d", request.Key, request.Version)}
	}
	if request.Envelope, err = envelope.Seal(request.TransportKey, key); err != nil {
		return err
	}
	return writeTransferFile(s, out, request, fmt.Sprintf("chancery key share %s --node %s --envelope %s", request.Key, request.Node, shell.Quote(out)))
}

// readSharedKey reads an escrow envelope, or a key file if escrowKeyName is empty.
func readSharedKey(s *cmdutil.Session, name, escrowKeyName string) (crypto.Signer, error) {
	if escrowKeyName == "" {
		file, err := custody.ReadKey(s, name)
		if errors.As(err, new(custody.FormatError)) {
			return nil, fmt.Errorf("%w (an escrow envelope requires --escrow-key)", err)
		}
		return file.Key, err
	}
	sealed, err := s.ReadFile(name, envelope.MaxSize)
	if err != nil {
		return nil, err
	}
	file, err := custody.ReadKey(s, escrowKeyName)
	if err != nil {
		return nil, err
	}
	escrowKey, ok := file.Key.(*rsa.PrivateKey)
	if !ok {
		return nil, &userinput.Error{Name: escrowKeyName, Cause: "is not an RSA key, so it cannot be the escrow key"}
	}
	key, err := envelope.Open(escrowKey, sealed)
	if err != nil {
		return nil, &userinput.Error{Name: name, Cause: "cannot be opened with " + escrowKeyName, Remedy: err.Error()}
	}
	return key, nil
}
