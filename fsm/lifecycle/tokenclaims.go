package lifecycle

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// TokenClaims holds the claims of a verified token by name. The name of a nested claim is its
// path, joined with dots: kubernetes.io.serviceaccount.name. Login rules and profile rules both
// address claims this way.
type TokenClaims map[string]claimValues

type claimValues struct {
	values []string
	plain  bool // a top-level string, the only kind that exact rules match
}

// NewTokenClaims indexes a token's payload, which must have been decoded with json.Decoder.UseNumber.
//
// If several claims have the same name, a top-level one wins, and otherwise the name has no value.
func NewTokenClaims(issuer string, payload map[string]any) TokenClaims {
	claims := TokenClaims{}
	names := slices.Sorted(maps.Keys(payload))
	for _, name := range names {
		claims.addMembers(name, payload[name])
	}
	for _, name := range names {
		value := payload[name]
		if _, isList := value.([]any); isList && singleValued(issuer, name) {
			value = nil
		}
		_, plain := value.(string)
		claims[name] = claimValues{values: claimTexts(value), plain: plain}
	}
	return claims
}

func (t TokenClaims) addMembers(path string, value any) {
	object, _ := value.(map[string]any)
	for _, key := range slices.Sorted(maps.Keys(object)) {
		member := object[key]
		if len(path)+1+len(key) > maxClaimName {
			continue // no rule can refer to it
		}
		name := path + "." + key
		if _, ambiguous := t[name]; ambiguous {
			t[name] = claimValues{}
		} else {
			t[name] = claimValues{values: claimTexts(member)}
		}
		t.addMembers(name, member)
	}
}

// claimTexts returns a scalar, or the scalars in a list, as text.
func claimTexts(value any) (texts []string) {
	list, isList := value.([]any)
	if !isList {
		list = []any{value}
	}
	for _, element := range list {
		switch v := element.(type) {
		case string:
			texts = append(texts, v)
		case fmt.Stringer: // json.Number
			texts = append(texts, v.String())
		case bool:
			texts = append(texts, strconv.FormatBool(v))
		}
	}
	return texts
}

// Values returns the value of a claim, or each element if it is a list. The caller must not
// modify the result.
func (t TokenClaims) Values(name string) []string { return t[name].values }

// Text returns a top-level string claim, or "".
func (t TokenClaims) Text(name string) string {
	if c := t[name]; c.plain {
		return c.values[0]
	}
	return ""
}

// singleValued reports whether a list is ignored as the value of a claim. Rules that require
// different values of such a claim cannot match the same token.
func singleValued(issuer, name string) bool {
	return name == "sub" || slices.Contains(tenantClaims(issuer), name)
}

// StringClaims returns the claims of a token that has only these top-level strings.
func StringClaims(claims []Claim) TokenClaims {
	t := TokenClaims{}
	for _, c := range claims {
		t[c.Name] = claimValues{values: []string{c.Value}, plain: true}
	}
	return t
}

// Matches is MatchesToken for a token that has only top-level strings.
func (i Identity) Matches(claims []Claim) bool { return i.MatchesToken(StringClaims(claims)) }

// MatchesToken reports whether a token has all claims of the identity.
func (i Identity) MatchesToken(token TokenClaims) bool {
	for _, want := range i.Claims {
		got := token[want.Name]
		if !i.Extended && !got.plain || !slices.ContainsFunc(got.values, func(v string) bool { return i.accepts(want, v) }) {
			return false
		}
	}
	return true
}

func (i Identity) accepts(c Claim, value string) bool {
	if c.Has {
		c.Has = false
		return slices.ContainsFunc(strings.Split(value, " "), func(scope string) bool { return scope != "" && i.accepts(c, scope) })
	}
	if i.isPattern(c) {
		return match(c.Value, value)
	}
	return c.Value == value
}

func (i Identity) isPattern(c Claim) bool { return i.Extended && strings.Contains(c.Value, "*") }

// HasPattern reports whether a value of the identity contains a wildcard.
func (i Identity) HasPattern() bool { return slices.ContainsFunc(i.Claims, i.isPattern) }

// IndexClaim returns a claim that every matching token has literally, or the zero Claim if all
// values are patterns or scopes.
func (i Identity) IndexClaim() Claim {
	for _, c := range i.Claims {
		if !i.isPattern(c) && !c.Has {
			return c
		}
	}
	return Claim{}
}

// MeetsAt reports whether one token from issuer could match both identities. It may report true for
// patterns that are in fact disjoint.
func (i Identity) MeetsAt(issuer string, other Identity) bool {
	for _, a := range i.Claims {
		for _, b := range other.Claims {
			if a.Name != b.Name || a.Has || b.Has || i.Extended && other.Extended && !singleValued(issuer, a.Name) {
				continue // a list can contain both values
			}
			if !i.overlaps(a, other, b) {
				return false
			}
		}
	}
	return i.IDP == other.IDP
}

// overlaps reports whether one value could satisfy both a and the other identity's b.
func (i Identity) overlaps(a Claim, other Identity, b Claim) bool {
	switch {
	case !other.isPattern(b):
		return i.accepts(a, b.Value)
	case !i.isPattern(a):
		return other.accepts(b, a.Value)
	}
	x, _, _ := strings.Cut(a.Value, "*")
	y, _, _ := strings.Cut(b.Value, "*")
	return strings.HasPrefix(x, y) || strings.HasPrefix(y, x)
}
