package pki

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Profile describes certificates of one kind.
type Profile struct {
	Name    string
	Version uint64 // 0 = built in
	Terms   lifecycle.ProfileTerms
	Hash    [sha256.Size]byte // identifies it in the log
}

// NewProfile returns the profile with these terms.
func NewProfile(name string, version uint64, terms lifecycle.ProfileTerms) *Profile {
	return &Profile{Name: name, Version: version, Terms: terms, Hash: command.ProfileHash(name, &terms)}
}

// ErrProfile is what every refusal of a profile wraps.
var ErrProfile = errors.New("profile")

// builtin are the profiles that exist in every cluster.
var builtin = func() map[string]*Profile {
	out := map[string]*Profile{}
	for name, t := range compose.BuiltinProfiles() {
		out[name] = NewProfile(name, 0, t)
	}
	return out
}()

// Builtin returns the built-in profile with this name, nil if there is none.
func Builtin(name string) *Profile { return builtin[name] }

// Builtins returns the names of the built-in profiles for users, sorted.
func Builtins() (names []string) {
	for name := range builtin {
		if name != lifecycle.ProfileOCSP {
			names = append(names, name)
		}
	}
	sort.Strings(names)
	return names
}

// MaxProfileBytes is the largest accepted profile file.
const MaxProfileBytes = 64 << 10

// CheckProfile checks the texts of a profile. Its error says what to change.
func CheckProfile(t *lifecycle.ProfileTerms) error {
	if err := checkProfile(t); err != nil {
		return fmt.Errorf("%w: %w", ErrProfile, err)
	}
	return nil
}

func checkProfile(t *lifecycle.ProfileTerms) error {
	if err := t.Check(); err != nil {
		return err
	}
	check, checkContent := checkUsages, checkFixedContent
	if (&Profile{Terms: *t}).ForSSH() {
		check, checkContent = checkSSHProfile, checkSSHContent
	} else if t.CA != nil {
		check = checkCAProfile
	}
	if err := cmp.Or(checkLiteralFields(t), check(t), checkContent(t)); err != nil {
		return err
	}
	for _, k := range t.Keys {
		if !slices.Contains(KeyTypes, k) {
			return fmt.Errorf("keys: %q is unknown: choose from %s", k, strings.Join(KeyTypes, ", "))
		}
	}
	if t.OCSPNoCheck && !slices.Contains(t.ExtendedUsage, "OCSPSigning") {
		return errors.New("ocsp_no_check is for OCSP responders: add OCSPSigning to extended_usage, or leave it out")
	}
	if LacksRules(t) {
		return errors.New(`it has no rules, so every request would be refused: add a [[names]] table, for example with requester = "role:operator"`)
	}
	for i := range t.Names {
		if err := cmp.Or(checkRule(&t.Names[i]), checkRuleContent(t, &t.Names[i])); err != nil {
			return fmt.Errorf("rule %d for names: %w", i+1, err)
		}
	}
	return nil
}

// LacksRules reports whether a profile is meant for requests that need no name pattern, but has
// no rule that admits a requester. Earlier releases stored such profiles.
func LacksRules(t *lifecycle.ProfileTerms) bool {
	return len(t.Names) == 0 && (t.NamesOptional || t.CommonName == "request" || t.CA != nil)
}

func checkUsages(t *lifecycle.ProfileTerms) error {
	for _, u := range t.Usage {
		if usages[u] == 0 && caUsages[u] != 0 {
			return fmt.Errorf("usage %q requires a [ca] table: add one, or choose from %s", u, known(usages))
		}
		if usages[u] == 0 {
			return fmt.Errorf("usage %q: choose from %s, or for SSH certificates %s or %s", u, known(usages), usageSSHLogin, usageSSHHost)
		}
	}
	if err := checkExtendedUsages(t.ExtendedUsage); err != nil {
		return err
	}
	if !t.Stored() && !onlyTLS(t) {
		return errors.New("store = false requires an extended_usage of only serverAuth or clientAuth, and no contentCommitment: other certificates may be verified after they expire")
	}
	return nil
}

func checkExtendedUsages(names []string) error {
	if slices.Contains(names, compose.AnyPurpose) {
		if len(names) > 1 {
			return fmt.Errorf("extended usage %q cannot be combined with others: remove it, or list it alone", compose.AnyPurpose)
		}
		return nil
	}
	for _, name := range names {
		if _, err := extendedUsage(name); err != nil {
			return err
		}
	}
	return nil
}

func onlyTLS(t *lifecycle.ProfileTerms) bool {
	other := func(usage string) bool { return usage != "serverAuth" && usage != "clientAuth" }
	return len(t.ExtendedUsage) > 0 && !slices.ContainsFunc(t.ExtendedUsage, other) && !slices.Contains(t.Usage, "contentCommitment")
}

// usages are the bits of KeyUsage that a leaf may have, see RFC 5280 section 4.2.1.3.
var usages = map[string]x509.KeyUsage{
	"digitalSignature":  x509.KeyUsageDigitalSignature,
	"contentCommitment": x509.KeyUsageContentCommitment,
	"keyEncipherment":   x509.KeyUsageKeyEncipherment,
	"dataEncipherment":  x509.KeyUsageDataEncipherment,
	"keyAgreement":      x509.KeyUsageKeyAgreement,
}

// extendedUsages are the extended key usages by their name in RFC 5280. anyExtendedKeyUsage
// is not allowed, because OpenSSL accepts it for no purpose: see compose.AnyPurpose instead.
var extendedUsages = map[string]x509.ExtKeyUsage{
	"serverAuth":      x509.ExtKeyUsageServerAuth,
	"clientAuth":      x509.ExtKeyUsageClientAuth,
	"codeSigning":     x509.ExtKeyUsageCodeSigning,
	"emailProtection": x509.ExtKeyUsageEmailProtection,
	"timeStamping":    x509.ExtKeyUsageTimeStamping,
	"OCSPSigning":     x509.ExtKeyUsageOCSPSigning,
}

// extendedUsage parses a name or an object identifier with dots. Exactly one of the results
// is set.
func extendedUsage(s string) (u extended, err error) {
	if known, ok := extendedUsages[s]; ok {
		return extended{known: known, named: true}, nil
	}
	parts := strings.Split(s, ".")
	for _, p := range parts {
		n, err := strconv.ParseUint(p, 10, 31)
		if err != nil || p != strconv.FormatUint(n, 10) {
			return u, fmt.Errorf("extended usage %q: choose from %s, or write an object identifier such as 1.3.6.1.5.5.7.3.17", s, known(extendedUsages))
		}
		u.oid = append(u.oid, int(n))
	}
	if len(parts) < 3 || u.oid[0] > 2 || u.oid[0] < 2 && u.oid[1] > 39 || u.oid.Equal(asn1.ObjectIdentifier{2, 5, 29, 37, 0}) {
		return u, fmt.Errorf("extended usage %q is no object identifier of one purpose", s)
	}
	return u, nil
}

// addPurposes adds extended key usages, which the caller has validated, to a template.
func addPurposes(t *x509.Certificate, names []string) {
	for _, name := range names {
		if u, err := extendedUsage(name); err == nil && u.named {
			t.ExtKeyUsage = append(t.ExtKeyUsage, u.known)
		} else if err == nil {
			t.UnknownExtKeyUsage = append(t.UnknownExtKeyUsage, u.oid)
		}
	}
}

// extended is one extended key usage.
type extended struct {
	known x509.ExtKeyUsage
	named bool
	oid   asn1.ObjectIdentifier
}

func known[V any](m map[string]V) string {
	var names []string
	for n := range m {
		names = append(names, n)
	}
	sort.Strings(names)
	return strings.Join(names, ", ")
}
