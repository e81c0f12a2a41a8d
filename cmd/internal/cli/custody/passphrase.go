package custody

import (
	"context"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/cmd/internal/scan"
)

// minPassphrase is the minimum length of a kit's passphrase, in characters.
const minPassphrase = 12

// A PassphraseSource is a file that contains a passphrase, or else the terminal.
type PassphraseSource struct {
	Owner string // a custodian, or "the kit"
	File  string // empty for the terminal
	Flag  string // how to specify File, for errors
}

// KitSource returns the source that a flag for the kit's single passphrase selects.
func KitSource(s *cmdutil.Session, flag string) PassphraseSource {
	return PassphraseSource{Owner: "the kit", File: s.String(flag), Flag: "--" + flag + " FILE"}
}

// CustodianSources parses a repeatable flag whose values are NAME or NAME=FILE.
func CustodianSources(s *cmdutil.Session, flag string) (sources []PassphraseSource, err error) {
	for _, value := range s.StringSlice(flag) {
		name, file, hasFile := strings.Cut(value, "=")
		if name = kit.CleanName(name); name == "" || hasFile && file == "" {
			return nil, cmdutil.Usagef("--%s must be NAME=FILE, or NAME to prompt for the passphrase", flag)
		}
		sources = append(sources, PassphraseSource{Owner: name, File: file, Flag: "--" + flag + " NAME=FILE"})
	}
	return sources, nil
}

func (p PassphraseSource) read(s *cmdutil.Session, prompt string) (string, error) {
	if p.File != "" {
		return readPasswordFile(s, p.File)
	}
	return Prompt(s, prompt, p.Owner+" needs a passphrase: add "+p.Flag)
}

// ReadNew reads a new passphrase. On a terminal, the user types it twice.
func (p PassphraseSource) ReadNew(s *cmdutil.Session) (string, error) {
	passphrase, err := p.read(s, "New passphrase for "+p.Owner+": ")
	if err != nil {
		return "", err
	}
	if !utf8.ValidString(passphrase) {
		return "", cmdutil.Usagef("the new passphrase for %s is not UTF-8, so it could not be typed on another machine: save its file as UTF-8, or use a UTF-8 terminal", p.Owner)
	}
	if isPublicKey(passphrase) {
		return "", cmdutil.Usagef("the new passphrase for %s is a public key, so anyone who has that key could open the kit: a kit is encrypted with passphrases, not to recipients; choose a secret passphrase", p.Owner)
	}
	if utf8.RuneCountInString(passphrase) < minPassphrase {
		s.Notef("warning: the passphrase has fewer than %d characters, so someone who steals the kit could guess it (passphrase for %s)", minPassphrase, p.Owner)
	}
	if p.File != "" {
		return passphrase, nil
	}
	again, err := p.read(s, "Repeat the passphrase: ")
	if err == nil && (again != passphrase || again == "") {
		err = cmdutil.Usagef("the passphrases are empty or differ: run the command again")
	}
	return passphrase, err
}

// publicKeyText matches an age recipient, and the first line of a key that was pasted at a prompt.
var publicKeyText = regexp.MustCompile(`\bage1[a-z0-9]{58,}|BEGIN [A-Z0-9 ]*(?:PUBLIC KEY|CERTIFICATE)`)

func isPublicKey(passphrase string) bool {
	public := publicKeyText.MatchString(passphrase)
	_ = new(scan.Scanner).Scan(context.Background(), strings.NewReader(passphrase), func(f scan.Find) error { // neither the reader nor this fails
		public = public || f.Kind == scan.PublicKey || f.Kind == scan.Certificate
		return nil
	})
	return public
}
