package keycmd

import (
	"bytes"
	"fmt"
	"sync"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/fileformat"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdKeyExport() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "export",
		Args:    "NAME",
		Summary: "export a key's public keys",
		Description: `
			By default, the command exports every public key that verifiers should currently accept.
			PEM and the ssh format list the active key first, and DER has only that key.

			Without --format, an existing file keeps its format, and a name such as keys.json or
			revoked.krl chooses it. Otherwise an SSH CA gets the ssh format, for sshd's
			TrustedUserCAKeys, a key for JWTs gets a JWKS, and any other key gets PEM.

			OpenSSL and cosign read only one key. If each node has its own key pair, select one with
			--kid or --node, or get all of them with --format.

			If the key was created with --escrow, an admin can export its encrypted recovery copy
			with --format=escrow. To decrypt the copy, you need the private escrow key.`,
		Examples: []string{
			"chancery key export release --out release.pub",
			"chancery key export ci --out ci.jwks",
			"chancery key export ci --node n1 > n1.pem",
			"chancery key export people > people.pub",
			"chancery key export root --format escrow --out root.escrow",
		},
		Flags: []cmdutil.Flag{
			cmdutil.Enum("format", "write the keys in `FORMAT`", "pem", "der", "jwks", "ssh", "krl", formatEscrow).
				DefaultText("chosen by the file, or else by the key's purpose"),
			cmdutil.Uint64("version", "export only version `N`").Query(wire.QueryVersion),
			cmdutil.String("kid", "export only the public key whose ID is `KID`; the first 8 characters are enough").Query(wire.QueryKID),
			cmdutil.String("node", "export only the public keys of `NODE`").
				Query(wire.QueryNode).Complete(cmdutil.NodeNames),
			cmdutil.OutputFile("out", "write to `FILE`").DefaultText("stdout"),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Run:      exportKey,
	}
}

// exportFormats has the names of the formats in --format and in the API.
var exportFormats = map[fileformat.Format]string{
	fileformat.PEM: "pem", fileformat.DER: "der", fileformat.JWKS: "jwks", fileformat.OpenSSH: "ssh", fileformat.KRL: "krl",
}

func exportKey(s *cmdutil.Session) error {
	if s.String("format") == formatEscrow {
		return exportEscrow(s)
	}
	options, err := s.Filters()
	if err != nil {
		return err
	}
	lookUpKey := sync.OnceValues(func() (*wire.Key, error) {
		return cmdutil.Call(s, cmdutil.WithArg((*client.Client).Key, s.Arg(0)))
	})
	format, err := chooseExportFormat(s, lookUpKey)
	if err != nil {
		return err
	}
	selectsKeyPair := s.String("kid") != "" || s.String("node") != ""
	if format == fileformat.DER && s.String("kid") == "" {
		key, err := lookUpKey()
		if err != nil {
			return err
		}
		version := s.Uint64("version")
		if version == 0 && key.ActiveVersion != 0 {
			version = key.ActiveVersion
			options = append(options, client.Query(wire.QueryVersion, output.Number(version)))
		}
		if err := requireOneKeyPair(key, version); err != nil && !selectsKeyPair && s.String("format") == "" {
			return err
		}
	}
	options = append(options, client.Query(wire.QueryFormat, exportFormats[format]))
	content, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Export, s.Arg(0)), options...)
	if err != nil {
		return err
	}
	if format == fileformat.PEM && countPEM(content) > 1 && !selectsKeyPair && !wantsSeveralKeys(s) {
		key, err := lookUpKey()
		if err != nil {
			return err
		}
		if err := requireOneKeyPair(key, s.Uint64("version")); err != nil {
			return err
		}
	}
	return s.WriteFile(s.String("out"), content, 0o644)
}

func chooseExportFormat(s *cmdutil.Session, lookUpKey func() (*wire.Key, error)) (fileformat.Format, error) {
	out := fileformat.Output{
		Name:      s.String("out"),
		Supported: []fileformat.Format{fileformat.PEM, fileformat.DER, fileformat.JWKS, fileformat.OpenSSH, fileformat.KRL},
		Purpose: func() (lifecycle.Purpose, error) {
			key, err := lookUpKey()
			if err != nil {
				return "", err
			}
			return key.Purpose, nil
		},
	}
	for format, name := range exportFormats {
		if name == s.String("format") {
			out.Flag = format
		}
	}
	return s.ChooseFormat(out)
}

func countPEM(text []byte) int { return bytes.Count(text, []byte("-----BEGIN ")) }

// wantsSeveralKeys reports whether the user has chosen a list of keys, now or in an earlier export. A
// job that refreshes such a file must keep removing revoked keys from it.
func wantsSeveralKeys(s *cmdutil.Session) bool {
	if s.String("format") != "" {
		return true
	}
	if fileformat.Inspect(s.String("out")).Format != fileformat.PEM {
		return false
	}
	text, err := s.ReadFile(s.String("out"), userinput.MaxCertificateFile)
	return err == nil && countPEM(text) > 1
}

// requireOneKeyPair fails if a verifier that reads only the first key would reject the signatures of some
// nodes. If version is 0, it checks the active version and the later ones.
func requireOneKeyPair(key *wire.Key, version uint64) error {
	for _, v := range key.Versions {
		selected := v.Version == version || (version == 0 && v.Version >= key.ActiveVersion)
		if !selected || !v.InTrustSet {
			continue
		}
		kids := map[wire.Text]bool{}
		for _, i := range v.Instances {
			if i.Condition != lifecycle.InstanceBad && i.Condition != lifecycle.Pending {
				kids[i.KID] = true
			}
		}
		if len(kids) > 1 {
			return &cmdutil.Error{
				Cause: cmdutil.Usagef("version %d of %s has %d key pairs, one for each node, but OpenSSL and cosign read only one: select it with --kid, or export all with --format jwks or --format pem",
					v.Version, key.Name, len(kids)),
				ErrorInfo: cmdutil.ErrorInfo{Hint: fmt.Sprintf("to give all nodes the same key pair: chancery key rotate %s --custody shared", key.Name)},
			}
		}
	}
	return nil
}
