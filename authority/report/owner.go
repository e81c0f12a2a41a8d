package report

import (
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"
)

// An OwnerSpelling is an owner in the form that Resembles compares. Use it only for warnings: filters
// and hand-overs match owners exactly.
type OwnerSpelling struct {
	compact   string   // in one case and Unicode form, without blanks and invisible characters
	addresses []string // its email addresses, in the same form
}

// SpellingOf prepares an owner, or the name of a principal, for comparisons.
func SpellingOf(owner string) OwnerSpelling {
	visible := strings.Map(func(r rune) rune {
		if unicode.Is(unicode.Cf, r) {
			return -1
		}
		return r
	}, owner)
	folded := norm.NFKC.String(cases.Fold().String(norm.NFKC.String(visible)))
	s := OwnerSpelling{compact: strings.Join(strings.Fields(folded), "")}
	for word := range strings.FieldsFuncSeq(folded, separatesAddresses) {
		if word = strings.Trim(word, ".'"); strings.Index(word, "@") > 0 {
			s.addresses = append(s.addresses, word)
		}
	}
	return s
}

func separatesAddresses(r rune) bool {
	return !unicode.In(r, unicode.Letter, unicode.Mark, unicode.Number) && !strings.ContainsRune("@.-_+%'", r)
}

// Resembles reports whether other may mean the same owner: it differs at most in case, blanks or Unicode form, or
// has one of the same email addresses. A bare name, such as carol, also resembles an owner with carol@example.com.
func (s OwnerSpelling) Resembles(other OwnerSpelling) bool {
	return s.compact == other.compact || slices.ContainsFunc(other.addresses, func(address string) bool {
		return slices.Contains(s.addresses, address) || strings.HasPrefix(address, s.compact+"@")
	})
}
