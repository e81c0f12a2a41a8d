package custody

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/guard"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/kit"
)

// KitFlag selects the file for OpenKit.
func KitFlag() cmdutil.Flag {
	return cmdutil.InputFile("kit", "use the keys in the kit `FILE` from 'chancery ceremony init'")
}

// KitPasswordFlag supplies the passphrase for OpenKit.
func KitPasswordFlag() cmdutil.Flag {
	return cmdutil.PasswordFile("password-file", "read the kit's passphrase from `FILE` instead of prompting")
}

// CustodianFlag supplies the custodians' passphrases for OpenKit.
func CustodianFlag() cmdutil.Flag {
	return cmdutil.StringSlice("custodian", "open the kit as the custodian `NAME[=FILE]`, whose passphrase is in FILE or is prompted for")
}

// OpenKit decrypts the file of KitFlag, and also returns the key that encrypts it again. It first
// disables core dumps for the rest of the process.
func OpenKit(s *cmdutil.Session) (*kit.Kit, kit.Key, error) {
	if err := guard.Secrets(); err != nil {
		return nil, kit.Key{}, err
	}
	name := s.String("kit")
	data, err := s.ReadFile(name, kit.MaxSize)
	if err != nil {
		return nil, kit.Key{}, err
	}
	f, err := kit.Parse(name, data)
	switch {
	case err != nil:
		return nil, kit.Key{}, err
	case f.Threshold() > 0:
		return openShared(s, f)
	case s.IsSet("custodian"):
		return nil, kit.Key{}, cmdutil.Usagef("%s has one passphrase and no custodians: omit --custodian, or use a newer copy of the kit", name)
	}
	passphrase, err := readPassword(s, "Passphrase", name)
	if err != nil {
		return nil, kit.Key{}, err
	}
	return f.Open(passphrase)
}

func openShared(s *cmdutil.Session, f *kit.File) (*kit.Kit, kit.Key, error) {
	name := s.String("kit")
	needs := fmt.Sprintf("%s needs %d of its custodians (%s)", name, f.Threshold(), strings.Join(f.Custodians(), ", "))
	var shares []kit.Share
	var err error
	switch {
	case s.IsSet("password-file"):
		err = cmdutil.Usagef("%s: replace --password-file with --custodian NAME=FILE for each", needs)
	case s.IsSet("custodian"):
		shares, err = readShares(s, f, needs)
	default:
		shares, err = promptShares(s, f, needs)
	}
	if err != nil {
		return nil, kit.Key{}, err
	}
	k, key, err := f.OpenShared(shares)
	if err == nil && !f.Intact(key) {
		s.Notef("warning: a share, a name or the threshold in %s is damaged or was changed; the next chancery ceremony run or rekey repairs the file", name)
	}
	return k, key, err
}

// readShares opens the share of every custodian in CustodianFlag.
func readShares(s *cmdutil.Session, f *kit.File, needs string) (shares []kit.Share, err error) {
	sources, err := CustodianSources(s, "custodian")
	if err != nil {
		return nil, err
	}
	var present []string
	for _, p := range sources {
		same := func(name string) bool { return kit.SameName(name, p.Owner) }
		if !slices.ContainsFunc(f.Custodians(), same) {
			return nil, cmdutil.Usagef("%s is not a custodian: %s", p.Owner, needs)
		}
		if slices.ContainsFunc(present, same) {
			return nil, cmdutil.Usagef("the custodian %s is listed twice: %s", p.Owner, needs)
		}
		present = append(present, p.Owner)
	}
	if len(present) < f.Threshold() {
		return nil, cmdutil.Usagef("%s, but got %d: add --custodian for each", needs, len(present))
	}
	for _, p := range sources {
		passphrase, err := p.read(s, "Passphrase of "+p.Owner+": ")
		if err != nil {
			return nil, err
		}
		share, err := f.OpenShare(kit.Custodian{Name: p.Owner, Passphrase: passphrase})
		if err != nil {
			return nil, err
		}
		shares = append(shares, share)
	}
	return shares, nil
}

// promptShares prompts one custodian after another until it has enough shares. It repeats a prompt
// after a mistake, so that the others need not type again.
func promptShares(s *cmdutil.Session, f *kit.File, needs string) (shares []kit.Share, err error) {
	if !s.Interactive() {
		return nil, cmdutil.Usagef("%s: add --custodian NAME=FILE for each, or run the command in a terminal", needs)
	}
	fmt.Fprintln(s.ErrOut, output.Sanitize(needs))
	for names := f.Custodians(); len(shares) < f.Threshold(); {
		if len(shares)+len(names) < f.Threshold() {
			return nil, cmdutil.Usagef("%s, but too few are present", needs)
		}
		passphrase, err := Prompt(s, "Passphrase of "+names[0]+" (Enter if absent): ", needs)
		if err != nil {
			return nil, err
		}
		if passphrase != "" {
			share, err := f.OpenShare(kit.Custodian{Name: names[0], Passphrase: passphrase})
			if err != nil {
				fmt.Fprintln(s.ErrOut, output.Sanitize(err.Error()))
				continue
			}
			shares = append(shares, share)
		}
		names = names[1:]
	}
	return shares, nil
}

// ReadDocument reads a public kit file, a request or a response into d.
func ReadDocument[D kit.Document](s *cmdutil.Session, name string, d D) (kit.Fingerprint, error) {
	data, err := s.ReadFile(name, kit.MaxDocumentSize)
	if err != nil {
		return "", err
	}
	return kit.Unmarshal(name, data, d)
}
