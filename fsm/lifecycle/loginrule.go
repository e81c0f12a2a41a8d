package lifecycle

import (
	"fmt"
	"strings"
)

// exactKeyword follows the provider in a rule that is not Extended. It cannot be mistaken for a
// claim, because claim names contain no spaces.
const exactKeyword = "exact"

// ParseRule reads an identity as a user writes it. The result is Extended, unless the rule has
// the form "PROVIDER exact CLAIM=VALUE ...".
func ParseRule(s string) (Identity, error) {
	provider, rest, _ := strings.Cut(strings.TrimSpace(s), " ")
	rest, exact := strings.CutPrefix(strings.TrimLeft(rest, " "), exactKeyword+" ")
	i, err := ParseIdentity(provider + " " + rest)
	i.Extended = !exact
	return i, err
}

// Rule returns the text that ParseRule reads as this identity.
func (i Identity) Rule() string {
	if i.Extended {
		return i.String()
	}
	return i.IDP + " " + exactKeyword + strings.TrimPrefix(i.String(), i.IDP)
}

// Exact returns the identity with exact matching.
func (i Identity) Exact() Identity {
	i.Extended = false
	return i
}

// CheckTypos rejects a new rule that is valid but almost certainly not what its author meant.
// Apply does not call it, so it may change between releases.
func (i Identity) CheckTypos() error {
	for _, c := range i.Claims {
		if cause := typoIn(c); cause != "" {
			return fmt.Errorf("%s=%s %s", c.Name, c.Value, cause)
		}
	}
	return nil
}

func typoIn(c Claim) string {
	v := c.Value
	beforeEquals, _, hasEquals := strings.Cut(v, "=") // CN=a,OU=b is a valid value
	switch {
	case v == "":
		return "has an empty value"
	case strings.ContainsAny(c.Name[len(c.Name)-1:], "!~<>*^"), v[0] == '=', v[0] == '~', v[0] == '^':
		return "uses an unknown operator: write CLAIM=VALUE, with * as a wildcard"
	case strings.HasSuffix(v, ","), hasEquals && strings.ContainsAny(beforeEquals, ",;&"):
		return "looks like several claims: separate them with spaces"
	case v[0] == '\'' && strings.HasSuffix(v, "'"):
		return "has single quotes: use double quotes"
	case v[0] == '[' && strings.HasSuffix(v, "]"):
		return "looks like a list: specify one element"
	case v[0] == '<' && strings.HasSuffix(v, ">"), strings.HasPrefix(v, "$"), strings.Contains(v, "${"):
		return "contains a placeholder: replace it with the value"
	}
	return ""
}
