package kit

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"

	"filippo.io/age"
	"filippo.io/age/armor"
	"golang.org/x/text/unicode/norm"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// maxWorkFactor limits the memory that a damaged file can make scrypt use to 1 GiB.
const maxWorkFactor = 20

// workFactor is the scrypt cost of a new file, as a power of two. Tests lower it.
var workFactor = 18

// ErrWrongPassphrase means that age rejected a passphrase. A changed salt has the same effect.
var ErrWrongPassphrase = errors.New("the passphrase is wrong, or this copy of the kit is damaged")

// title precedes a kit with custodians. Older releases report that such a file "is not a kit",
// instead of blaming the passphrase, because it does not start with an age header.
const title = `This Chancery kit has custodians. Open it with a release that has the command
"chancery ceremony rekey". Older releases report that it is not a kit.
`

// filePart matches a label or an age block, in text whose white space is single spaces.
var filePart = regexp.MustCompile(`\[ ?(threshold|custodian|keys) ?(?:: ?([^\[\]]*?) ?)?\]|` + armor.Header + `([^-\[]*)`)

// A File is a kit that has not been decrypted. docs/reference/recovery.md describes the format.
type File struct {
	name    string
	body    []byte   // an age file
	sharing *sharing // nil without custodians; not authenticated
}

// Parse finds the parts of a kit file. It ignores white space and other text, which a kit gains when
// it is printed, mailed or pasted. It also ignores a share without a valid label, so that the other
// custodians can still open the kit. name is used in errors.
func Parse(name string, data []byte) (*File, error) {
	text, err := userinput.Normalize(name, data)
	if err != nil && !errors.Is(err, userinput.ErrEmpty) { // an empty file has no blocks
		return nil, err
	}
	var (
		blocks, bodies [][]byte
		shared         sharing
		label, value   string
	)
	const maxParts = 8 * maxCustodians
	parts := filePart.FindAllSubmatch(bytes.Join(bytes.Fields(text), []byte(" ")), maxParts)
	for _, part := range parts {
		if part[1] != nil {
			if label, value = string(part[1]), string(part[2]); label == "threshold" {
				shared.Threshold, _ = strconv.Atoi(value) // an invalid number fails the check below
			}
			continue
		}
		// A block that is cut short here fails to decrypt later.
		block, _ := base64.StdEncoding.AppendDecode(nil, bytes.ReplaceAll(part[3], []byte(" "), nil))
		blocks = append(blocks, block)
		switch {
		case label == "keys":
			bodies = append(bodies, block)
		case label == "custodian" && custodianName.MatchString(value):
			shared.Shares = append(shared.Shares, encryptedShare{value, block})
		}
		label = ""
	}
	f := &File{name: name}
	switch labeled := len(bodies)+len(shared.Shares) > 0; {
	case len(blocks) == 0:
		return nil, &userinput.Error{Name: name, Cause: "is not a kit", Remedy: "use the file that chancery ceremony init created, without .pub"}
	case len(parts) == maxParts, len(bodies) > 1, len(blocks) > 1 && !labeled:
		return nil, &userinput.Error{Name: name, Cause: "contains more than one kit", Remedy: "save each in its own file"}
	case len(blocks) == 1 && shared.Threshold == 0:
		f.body = blocks[0]
		return f, nil
	case len(bodies) == 0:
		return nil, f.damaged("its [keys] section is missing; use another copy of the kit")
	case shared.Threshold < 1 || shared.Threshold > len(shared.Shares):
		return nil, f.damaged("its [threshold] line is wrong, or shares are missing; use another copy of the kit")
	}
	f.body, f.sharing = bodies[0], &shared
	if err := checkNames(f.Custodians()); err != nil {
		return nil, f.damaged(err.Error() + "; use another copy of the kit")
	}
	return f, nil
}

func (f *File) damaged(remedy string) error {
	return &userinput.Error{Name: f.name, Cause: "is damaged", Remedy: remedy}
}

// formatFile returns the content of a kit file. Without custodians, that is one armored age file.
func formatFile(body []byte, s *sharing) ([]byte, error) {
	var file bytes.Buffer
	var errs []error
	writeBlock := func(block []byte) {
		w := armor.NewWriter(&file)
		_, err := w.Write(block)
		errs = append(errs, err, w.Close())
	}
	if s != nil {
		fmt.Fprintf(&file, "%s\n[threshold: %d]\n", title, s.Threshold)
		for _, share := range s.Shares {
			fmt.Fprintf(&file, "\n[custodian: %s]\n", share.Custodian)
			writeBlock(share.Data)
		}
		file.WriteString("\n[keys]\n")
	}
	writeBlock(body)
	if file.Len() > MaxSize {
		return nil, fmt.Errorf("the kit would be larger than %d bytes, so it could not be opened again", MaxSize)
	}
	return file.Bytes(), errors.Join(errs...)
}

// encrypt returns a binary age file.
func encrypt(plain []byte, passphrase string) ([]byte, error) {
	return encryptWithCost(plain, passphrase, workFactor)
}

func encryptWithCost(plain []byte, passphrase string, cost int) ([]byte, error) {
	recipient, err := age.NewScryptRecipient(passphrase)
	if err != nil {
		return nil, err
	}
	recipient.SetWorkFactor(cost)
	var file bytes.Buffer
	w, err := age.Encrypt(&file, recipient)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(plain)
	err = errors.Join(err, w.Close())
	return file.Bytes(), err
}

// decrypt opens a binary age file. Keyboards and editors differ in how they encode accents, so it
// also tries the passphrase in NFC and NFD. It returns the form that matched.
func decrypt(file []byte, passphrase string) (plain []byte, matched string, err error) {
	if passphrase == "" {
		return nil, "", ErrWrongPassphrase
	}
	forms := []string{passphrase, norm.NFC.String(passphrase), norm.NFD.String(passphrase)}
	for i, form := range forms {
		if slices.Contains(forms[:i], form) {
			continue
		}
		identity, err := age.NewScryptIdentity(form)
		if err != nil {
			return nil, "", err
		}
		identity.SetMaxWorkFactor(maxWorkFactor)
		r, err := age.Decrypt(bytes.NewReader(file), identity)
		if _, wrong := errors.AsType[*age.NoIdentityMatchError](err); wrong {
			continue
		} else if err != nil {
			return nil, "", err
		}
		plain, err = io.ReadAll(r)
		return plain, form, err
	}
	return nil, "", ErrWrongPassphrase
}

// Open decrypts a kit without custodians. The Key encrypts it again.
func (f *File) Open(passphrase string) (*Kit, Key, error) {
	plain, matched, err := decrypt(f.body, passphrase)
	defer clear(plain)
	if errors.Is(err, ErrWrongPassphrase) {
		return nil, Key{}, fmt.Errorf("%s cannot be decrypted: %w", f.name, err)
	} else if err != nil {
		return nil, Key{}, f.damaged("use another copy of the kit")
	}
	k, shared, err := decodeKit(f.name, plain)
	return k, Key{matched, shared}, err
}

// A Key encrypts a kit file. With custodians, it includes all their encrypted shares, so the kit can
// be written again in the absence of some.
type Key struct {
	passphrase string // with custodians, the secret that they share
	sharing    *sharing
}

// PassphraseKey returns the Key of a kit without custodians.
func PassphraseKey(passphrase string) Key { return Key{passphrase: passphrase} }

// HasCustodians reports whether the key is split among custodians.
func (k Key) HasCustodians() bool { return k.sharing != nil }

// IsPassphrase reports whether passphrase alone opens what the key encrypts.
func (k Key) IsPassphrase(passphrase string) bool {
	return norm.NFC.String(k.passphrase) == norm.NFC.String(passphrase)
}
