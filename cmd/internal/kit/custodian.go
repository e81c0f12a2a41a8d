package kit

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/cloudflare/circl/group"
	"github.com/cloudflare/circl/secretsharing"
	"golang.org/x/text/unicode/norm"
)

const maxCustodians = 16

// custodianName excludes the delimiters of labels and flags, and anything that could forge a prompt.
var custodianName = regexp.MustCompile(`^[\pL\pN][\pL\pM\pN .'@_-]{0,63}$`)

// sharing is the secret of a kit file, split among custodians. The file has it twice: in the clear to
// open the kit, and in the appendix, where it is authenticated. Only the latter is written again, so
// a ceremony cannot preserve a damaged or forged share of an absent custodian.
type sharing struct {
	Threshold int              `json:"threshold"`
	Shares    []encryptedShare `json:"shares"`
}

type encryptedShare struct {
	Custodian string `json:"custodian"`
	Data      []byte `json:"data"` // an age file that contains a storedShare
}

// storedShare is a Shamir share over the scalars of ristretto255.
type storedShare struct {
	ID    uint8  `json:"id"`
	Value []byte `json:"value"`
}

// A Share is one custodian's decrypted part of the secret.
type Share struct{ share secretsharing.Share }

// A Custodian is one of several people who together open a kit.
type Custodian struct{ Name, Passphrase string }

// Access specifies who opens a kit: anyone with Passphrase, or Threshold of the Custodians.
type Access struct {
	Passphrase string
	Threshold  int
	Custodians []Custodian
}

// CleanName returns a custodian's name as a kit stores it.
func CleanName(name string) string { return norm.NFC.String(strings.Join(strings.Fields(name), " ")) }

// SameName reports whether two names refer to the same custodian.
func SameName(a, b string) bool { return strings.EqualFold(CleanName(a), CleanName(b)) }

func checkNames(names []string) error {
	if len(names) > maxCustodians {
		return fmt.Errorf("a kit can have at most %d custodians", maxCustodians)
	}
	for i, name := range names {
		if !custodianName.MatchString(name) {
			return fmt.Errorf("the custodian's name %.80q is invalid: use up to 64 letters, digits, spaces and .'@_-, and start with a letter or digit", name)
		}
		if slices.ContainsFunc(names[:i], func(other string) bool { return SameName(name, other) }) {
			return fmt.Errorf("the custodian %s is listed twice", name)
		}
	}
	return nil
}

// Names returns the names of the custodians.
func (a Access) Names() []string {
	names := []string{}
	for _, c := range a.Custodians {
		names = append(names, c.Name)
	}
	return names
}

// Check validates the names and the threshold. It ignores the passphrases.
func (a Access) Check() error {
	switch n := len(a.Custodians); {
	case n == 0 && a.Threshold == 0:
	case n < 2:
		return errors.New("a kit needs one passphrase, or at least two custodians")
	case a.Threshold < 1 || a.Threshold > n:
		return fmt.Errorf("the threshold must be between 1 and the number of custodians, %d", n)
	}
	return checkNames(a.Names())
}

// NewKey returns a Key that gives this access. With custodians, it generates a new secret, so shares
// from earlier copies of the kit are useless with the new one.
func (a Access) NewKey() (Key, error) {
	if err := a.Check(); err != nil {
		return Key{}, err
	}
	if len(a.Custodians) == 0 {
		return PassphraseKey(a.Passphrase), nil
	}
	for i, c := range a.Custodians {
		for _, other := range a.Custodians[:i] {
			if PassphraseKey(c.Passphrase).IsPassphrase(other.Passphrase) {
				return Key{}, fmt.Errorf("%s and %s have the same passphrase, so either would count as two custodians: both must choose another", other.Name, c.Name)
			}
		}
	}
	secret := group.Ristretto255.RandomScalar(rand.Reader)
	shared := &sharing{Threshold: a.Threshold}
	for i, share := range secretsharing.New(rand.Reader, uint(a.Threshold-1), secret).Share(uint(len(a.Custodians))) {
		data, err := encryptShare(uint8(i+1), share.Value, a.Custodians[i].Passphrase)
		if err != nil {
			return Key{}, err
		}
		shared.Shares = append(shared.Shares, encryptedShare{a.Custodians[i].Name, data})
	}
	raw, err := secret.MarshalBinary()
	return Key{hex.EncodeToString(raw), shared}, err
}

func encryptShare(id uint8, value group.Scalar, passphrase string) ([]byte, error) {
	raw, err := value.MarshalBinary()
	if err != nil {
		return nil, err
	}
	plain, err := json.Marshal(storedShare{id, raw})
	if err != nil {
		return nil, err
	}
	return encrypt(plain, passphrase)
}

// Threshold returns how many custodians open the kit, or 0 if it has one passphrase.
func (f *File) Threshold() int {
	if f.sharing == nil {
		return 0
	}
	return f.sharing.Threshold
}

// Custodians returns the names of the kit's custodians.
func (f *File) Custodians() (names []string) {
	if f.sharing != nil {
		for _, share := range f.sharing.Shares {
			names = append(names, share.Custodian)
		}
	}
	return names
}

// OpenShare decrypts a custodian's share.
func (f *File) OpenShare(c Custodian) (Share, error) {
	i := slices.IndexFunc(f.Custodians(), func(name string) bool { return SameName(name, c.Name) })
	if i < 0 {
		return Share{}, fmt.Errorf("%s is not a custodian of %s", c.Name, f.name)
	}
	plain, _, err := decrypt(f.sharing.Shares[i].Data, c.Passphrase)
	defer clear(plain)
	if errors.Is(err, ErrWrongPassphrase) {
		return Share{}, fmt.Errorf("the share of %s cannot be decrypted: %w", c.Name, err)
	}
	var stored storedShare
	value := group.Ristretto255.NewScalar()
	if err != nil || json.Unmarshal(plain, &stored) != nil || stored.ID == 0 || value.UnmarshalBinary(stored.Value) != nil {
		return Share{}, f.damaged("the share of " + c.Name + " is invalid; use another custodian, or another copy of the kit")
	}
	return Share{secretsharing.Share{ID: group.Ristretto255.NewScalar().SetUint64(uint64(stored.ID)), Value: value}}, nil
}

// OpenShared decrypts a kit with at least Threshold shares, all of which must be correct. The Key
// encrypts it again for all custodians.
func (f *File) OpenShared(opened []Share) (*Kit, Key, error) {
	threshold := f.Threshold()
	if threshold == 0 || len(opened) < threshold {
		return nil, Key{}, fmt.Errorf("%s cannot be opened with %d shares", f.name, len(opened))
	}
	mismatch := f.damaged("these shares, the threshold and the keys do not belong together; use other custodians, or another copy of the kit")
	var shares []secretsharing.Share
	for _, s := range opened {
		// Recover panics on a repeated ID.
		if slices.ContainsFunc(shares, func(other secretsharing.Share) bool { return other.ID.IsEqual(s.share.ID) }) {
			return nil, Key{}, mismatch
		}
		shares = append(shares, s.share)
	}
	var secret group.Scalar
	for i := range len(shares) - threshold + 1 {
		recovered, err := secretsharing.Recover(uint(threshold-1), shares[i:i+threshold])
		if err != nil || secret != nil && !secret.IsEqual(recovered) {
			return nil, Key{}, mismatch
		}
		secret = recovered
	}
	raw, err := secret.MarshalBinary()
	if err != nil {
		return nil, Key{}, err
	}
	k, key, err := f.Open(hex.EncodeToString(raw))
	if errors.Is(err, ErrWrongPassphrase) || err == nil && key.sharing == nil {
		return nil, Key{}, mismatch
	}
	return k, key, err
}

// Intact reports whether the file still has the threshold, names and shares that it was written
// with. key must have opened it.
func (f *File) Intact(key Key) bool { return reflect.DeepEqual(f.sharing, key.sharing) }

// Verify checks that data is a file of this kit, and that every passphrase in a works.
func (k *Kit) Verify(data []byte, a Access) error {
	f, err := Parse("the new kit", data)
	if err != nil {
		return err
	}
	got, key, err := f.openAs(a)
	if err != nil {
		return err
	}
	have, err1 := got.encode(nil)
	defer clear(have)
	want, err2 := k.encode(nil)
	defer clear(want)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	if !bytes.Equal(have, want) || !f.Intact(key) || f.Threshold() != a.Threshold {
		return errors.New("the new kit differs from what was written")
	}
	return nil
}

// openAs decrypts the kit with all passphrases in a.
func (f *File) openAs(a Access) (*Kit, Key, error) {
	if len(a.Custodians) == 0 {
		return f.Open(a.Passphrase)
	}
	var shares []Share
	for _, c := range a.Custodians {
		share, err := f.OpenShare(c)
		if err != nil {
			return nil, Key{}, err
		}
		shares = append(shares, share)
	}
	return f.OpenShared(shares)
}
