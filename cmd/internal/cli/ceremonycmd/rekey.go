package ceremonycmd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/chancery-project/chancery/cmd/guard"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/fsm/osfile"
)

func newCmdRekey() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "rekey",
		Summary: "change the kit's passphrase or custodians, offline",
		Description: `
			The command encrypts the kit with a new passphrase. With --new-custodian, each custodian
			chooses a passphrase instead, and any --threshold of them open the kit. List everyone who
			stays or joins. The kit is replaced only after the new file has been opened.

			Old copies of the kit still open with the old passphrases, and contain the same keys.
			Destroy them. If a copy has leaked, rekeying does not help: replace the kit.`,
		Examples: []string{
			"chancery ceremony rekey --kit kit",
			"chancery ceremony rekey --kit kit --threshold 2 --new-custodian alice --new-custodian bob --new-custodian carol",
		},
		Flags: []cmdutil.Flag{
			custody.KitFlag().Required(),
			custody.KitPasswordFlag(),
			custody.CustodianFlag(),
			cmdutil.PasswordFile("new-password-file", "read the new passphrase from `FILE` instead of prompting"),
			cmdutil.StringSlice("new-custodian", "give a share to the custodian `NAME[=FILE]`, whose new passphrase is in FILE or is prompted for"),
			cmdutil.Int("threshold", "require `M` of the new custodians to open the kit", 0),
		},
		Sentence: "Changed the passphrase or custodians of {name}",
		Run:      runRekey,
	}
}

// rekeyResult is the output of ceremony rekey.
type rekeyResult struct {
	Kit        string   `json:"kit"`
	Threshold  int      `json:"threshold"` // 0 with one passphrase
	Custodians []string `json:"custodians"`
	Warnings   []string `json:"warnings"`
}

func runRekey(s *cmdutil.Session) error {
	s.NoTimeout()
	if err := guard.Secrets(); err != nil {
		return err
	}
	next, err := parseNewAccess(s)
	if err != nil {
		return err
	}
	// Report a bad file, or the lack of a terminal, before anyone types a passphrase.
	if err := next.read(s, func(p custody.PassphraseSource) bool { return p.File != "" || !s.Interactive() }); err != nil {
		return err
	}
	path, lock, err := lockKit(s.String("kit"))
	if err != nil {
		return err
	}
	defer lock.Close() // it is empty
	k, old, err := custody.OpenKit(s)
	if err != nil {
		return err
	}
	if old.HasCustodians() && len(next.Custodians) == 0 {
		s.Notef("warning: one passphrase will replace the kit's custodians; to keep custodians, list them with --new-custodian")
	}
	if err := next.read(s, func(p custody.PassphraseSource) bool { return p.File == "" }); err != nil {
		return err
	}
	if old.IsPassphrase(next.Passphrase) {
		return cmdutil.Usagef("the new passphrase is the same as the current one: choose another")
	}
	key, err := next.NewKey()
	if err != nil {
		return cmdutil.Usagef("%v", err)
	}
	verified := false
	err = saveKit(path, k, key, func(f *os.File) error {
		written, err := os.ReadFile(f.Name())
		if err == nil {
			err = k.Verify(written, next.Access)
		}
		if err == nil {
			err = s.Err() // interrupted
		}
		verified = err == nil
		return err
	})
	switch {
	case err != nil && verified:
		return fmt.Errorf("%w; the kit may have been replaced, so keep the old and the new passphrases, and run the command again", err)
	case err != nil:
		return fmt.Errorf("%w; the kit is unchanged, and you can run the command again", err)
	}
	if err := s.Print(describeRekey(s, next.Access, removeUnfinished(path))); err != nil {
		return fmt.Errorf("the kit now needs the new passphrases, but the result could not be printed: %w", err)
	}
	return nil
}

// newAccess is a kit.Access whose passphrases are yet to be read.
type newAccess struct {
	kit.Access
	sources []custody.PassphraseSource // one for each custodian, or one for the kit
}

func parseNewAccess(s *cmdutil.Session) (*newAccess, error) {
	sources, err := custody.CustodianSources(s, "new-custodian")
	switch {
	case err != nil:
		return nil, err
	case len(sources) > 0 && s.IsSet("new-password-file"):
		return nil, cmdutil.Usagef("--new-password-file and --new-custodian cannot be used together")
	case len(sources) > 0 != s.IsSet("threshold"):
		return nil, cmdutil.Usagef("--threshold and --new-custodian must be used together")
	case len(sources) == 0:
		return &newAccess{sources: []custody.PassphraseSource{custody.KitSource(s, "new-password-file")}}, nil
	}
	a := &newAccess{kit.Access{Threshold: s.Int("threshold")}, sources}
	for _, p := range sources {
		a.Custodians = append(a.Custodians, kit.Custodian{Name: p.Owner})
	}
	if err := a.Check(); err != nil {
		return nil, cmdutil.Usagef("%v", err)
	}
	return a, nil
}

// read fills in the passphrases of the selected sources.
func (a *newAccess) read(s *cmdutil.Session, selected func(custody.PassphraseSource) bool) (err error) {
	for i, p := range a.sources {
		switch {
		case !selected(p):
		case len(a.Custodians) == 0:
			a.Passphrase, err = p.ReadNew(s)
		default:
			a.Custodians[i].Passphrase, err = p.ReadNew(s)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// removeUnfinished deletes the hidden files that killed commands have left beside the kit, because
// they open with earlier passphrases. The caller must hold the kit's lock.
func removeUnfinished(path string) error {
	dir, prefix := filepath.Dir(path), "."+filepath.Base(path)+osfile.TempInfix
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if err == nil && strings.HasPrefix(e.Name(), prefix) {
			err = os.Remove(filepath.Join(dir, e.Name()))
		}
	}
	return err
}

func describeRekey(s *cmdutil.Session, a kit.Access, cleanup error) output.View {
	name := s.String("kit")
	r := rekeyResult{Kit: name, Threshold: a.Threshold, Custodians: a.Names(), Warnings: []string{
		"old copies of the kit still open with the old passphrase or custodians, and contain the same keys: destroy them",
		"if a copy has leaked, rekeying does not help: replace the kit, as docs/operations/lost-kit.md describes",
	}}
	opens := "the new passphrase"
	if n := len(r.Custodians); n > 0 {
		opens = fmt.Sprintf("%d of %d custodians: %s", r.Threshold, n, strings.Join(r.Custodians, ", "))
		if r.Threshold == n {
			r.Warnings = append(r.Warnings, "the kit needs every custodian, so one forgotten passphrase makes it useless")
		}
	}
	if cleanup != nil {
		r.Warnings = append(r.Warnings, "a hidden old copy may remain beside the kit: "+cleanup.Error())
	}
	v := output.View{Value: r, Names: []string{name}}
	v.AddField("kit", name+" has changed: replace its other copies")
	v.AddField("opens with", opens)
	for _, w := range r.Warnings {
		v.AddField("warning", w)
	}
	v.Summary = s.Summary(name)
	v.Summary.AddSentence("Replace its other copies.")
	v.Summary.AddRows(output.View{Rows: v.Rows[1:]})
	return v
}
