package pki

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/net/idna"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A pattern may contain the variables {requester} and {claim:NAME}. A variable that is the whole
// pattern is compared in the normal form of its kind of name. Anywhere else, its value is substituted only if it has no character
// with a meaning at that position, so it can neither be a wildcard nor add a label or segment.
var variable = regexp.MustCompile(`\{(?:requester|claim:[^{}]+)\}`)

// maxExpansions bounds the combinations of list claims in one pattern. Further ones match nothing.
const maxExpansions = 1024

// patternKind selects the syntax of a pattern.
type patternKind uint8

const (
	dnsPattern patternKind = iota
	ipPattern
	uriPattern
	emailPattern // also UPNs
	loginPattern
	subjectPattern // the value of an attribute
	textPattern    // the text of an extension
)

func (k patternKind) match(pattern, name string) bool {
	switch k {
	case dnsPattern:
		return matchDNS(pattern, name)
	case ipPattern:
		return matchIP(pattern, name)
	case uriPattern:
		return matchURI(pattern, name)
	case emailPattern:
		return matchEmail(pattern, name)
	}
	return glob(pattern, name, "")
}

// wholeVariable returns the variable that makes up the whole pattern. In a DNS pattern a bare
// variable is one label, so there it needs the prefix "=".
func (k patternKind) wholeVariable(pattern string) (string, bool) {
	ok := true
	if k == dnsPattern {
		pattern, ok = strings.CutPrefix(pattern, exactly)
	}
	return pattern, ok && pattern != "" && variable.FindString(pattern) == pattern
}

// normalize returns a name as a request for it would be normalized. An invalid name stays as it is.
func (k patternKind) normalize(name string) string {
	var n Names
	switch k {
	case dnsPattern:
		n.DNS = []string{name}
	case uriPattern:
		n.URIs = []string{name}
	case emailPattern:
		n.UPNs = []string{name} // every email address is a valid UPN, with the same normal form
	default:
		return name
	}
	normal, err := n.withoutRootDots().Normalize()
	if err != nil || k != uriPattern && !sameHost(name, normal.all()[0]) {
		return name
	}
	return normal.all()[0]
}

// sameHost reports whether the host in a name differs from its normal form only by ASCII case, a root
// dot or Punycode. IDNA also maps lookalikes, which an identity provider takes for different names.
func sameHost(name, normal string) bool {
	host := func(s string) string {
		return lifecycle.IndexName(strings.TrimSuffix(s[strings.Index(s, "@")+1:], "."))
	}
	decoded, err := idna.Lookup.ToUnicode(host(normal))
	return host(name) == host(normal) || err == nil && host(name) == decoded
}

// subjectClaim is never normalized. It is an opaque ID, so two spellings are two people.
const subjectClaim = "{claim:sub}"

// accepts reports whether value is plain text after prefix. literal is the pattern without variables.
func (k patternKind) accepts(literal, prefix, value string) bool {
	_, authority, hasHost := strings.Cut(prefix, "://")
	switch {
	case strings.Trim(value, ".") == "":
		return false
	case k == dnsPattern, k == uriPattern && hasHost && !strings.Contains(authority, "/"), k == emailPattern && strings.Contains(prefix, "@"):
		return strings.Trim(value, alphanumeric+"-") == ""
	case k == textPattern:
		// A repository or a branch has slashes. Quotes, commas and the like could add a field to the text.
		isPath := !slices.Contains(strings.Split(value, "/"), "..")
		return isPath && strings.Trim(value, alphanumeric+upperCase+"-_./@+") == ""
	case k == subjectPattern:
		plain := func(r rune) bool {
			return unicode.Is(unicode15, r) && (unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune(" -_.", r))
		}
		return strings.TrimFunc(value, plain) == "" && (!strings.Contains(value, ".") || !strings.Contains(literal, "."))
	}
	return strings.Trim(value, alphanumeric+upperCase+"-_.") == ""
}

// values returns the values of a variable.
func (r Requester) values(v string) []string {
	name, isClaim := strings.CutPrefix(v[1:len(v)-1], "claim:")
	switch {
	case !isClaim:
		return []string{r.Name}
	case r.Claim == nil:
		return nil
	}
	return r.Claim(name)
}

// names returns the values of a variable that is a whole name.
func (r Requester) names(k patternKind, v string) []string {
	values := slices.Clone(r.values(v))
	if v != subjectClaim {
		for i := range values {
			values[i] = k.normalize(values[i])
		}
	}
	return values
}

// substitute returns the pattern once for each combination of acceptable values.
func (r Requester) substitute(k patternKind, pattern string) []string {
	literal, done, at := variable.ReplaceAllString(pattern, ""), []string{""}, 0
	for _, span := range variable.FindAllStringIndex(pattern, -1) {
		values := r.values(pattern[span[0]:span[1]])
		var next []string
		for _, prefix := range done {
			prefix += pattern[at:span[0]]
			for _, value := range values {
				if len(next) < maxExpansions && k.accepts(literal, prefix, value) {
					next = append(next, prefix+value)
				}
			}
		}
		done, at = next, span[1]
	}
	for i := range done {
		done[i] += pattern[at:]
	}
	return done
}

// matches reports whether a pattern of a rule allows the requester a name.
func (r Requester) matches(k patternKind, variables bool, pattern, name string) bool {
	if !variables || !strings.Contains(pattern, "{") {
		return k.match(pattern, name)
	}
	if v, ok := k.wholeVariable(pattern); ok {
		return slices.Contains(r.names(k, v), name) && (k != dnsPattern || !strings.HasPrefix(name, "*"))
	}
	return slices.ContainsFunc(r.substitute(k, pattern), func(p string) bool { return k.match(p, name) })
}

// expand returns the texts that a fixed value of a profile has for the requester.
func (r Requester) expand(k patternKind, text string) ([]string, error) {
	var out []string
	if v, ok := k.wholeVariable(text); ok {
		out = r.names(k, v)
	} else {
		out = r.substitute(k, text)
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("%w: the profile requires %q, but a variable has no usable value for %s%s", ErrName, text, r.Name, r.claimHint([]string{text}))
	}
	return out, nil
}

// UsesClaims reports whether the profile's content, or the names that it allows r, depend on claims.
func (p *Profile) UsesClaims(r Requester) bool {
	patterns := slices.Concat(p.Terms.Subject, p.Terms.URIs, p.Terms.UPNs)
	for _, e := range p.Terms.Extensions {
		patterns = append(patterns, e.Text)
	}
	if rule := ruleFor(p.Terms.Names, r); rule != nil && rule.Variables {
		patterns = slices.Concat(patterns, rule.DNS, rule.URIs, rule.Emails, rule.UPNs, rule.Subject)
	}
	return mentionsClaim(patterns)
}

func mentionsClaim(patterns []string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return strings.Contains(p, "{claim:") })
}

// claimHint explains why patterns with claims cannot match, or returns "".
func (r Requester) claimHint(patterns []string) string {
	if r.Claim != nil || !mentionsClaim(patterns) {
		return ""
	}
	return "; the request has no claims: send a valid token of the identity provider, as a principal that no team lead created"
}

// withoutVariables returns the pattern with a letter for each variable, for syntax checks.
func withoutVariables(pattern string) (string, error) {
	text := variable.ReplaceAllString(pattern, "x")
	if strings.ContainsAny(text, "{}") {
		return "", fmt.Errorf("%q has an unknown variable: use {requester} or {claim:NAME}", pattern)
	}
	return text, nil
}

// placeholder matches what is meant as a variable in free text, where braces also occur in JSON and GUIDs.
var placeholder = regexp.MustCompile(`\{\s*[A-Za-z_][\w.]*\s*(?::[^{}]*)?\}|(?i:\{\s*(?:requester|claim))`)

// checkText refuses the text of an extension if it has a variable that would not be replaced.
func checkText(e lifecycle.Extension) error {
	if unknown := placeholder.FindString(variable.ReplaceAllString(e.Text, "-")); unknown != "" {
		return fmt.Errorf("the text of extension %s has an unknown variable at %q: use {requester} or {claim:NAME}, or der for literal braces", e.OID, unknown)
	}
	return nil
}

// checkLiteralFields refuses variables in the fields that neither replace them, nor have a syntax that excludes them.
func checkLiteralFields(t *lifecycle.ProfileTerms) error {
	type field struct {
		name   string
		values []string
	}
	var fields []field
	for _, rule := range t.Names {
		fields = append(fields, field{"names.requester", []string{rule.Requester}})
	}
	for _, usage := range t.ExtendedUsage {
		name, _, _ := strings.Cut(usage, "=")
		fields = append(fields, field{"the name of an extended_usage", []string{name}})
	}
	if t.CA != nil {
		n := &t.CA.Names
		fields = append(fields, field{"permitted_emails", n.PermittedEmails}, field{"excluded_emails", n.ExcludedEmails},
			field{"excluded_dns", n.ExcludedDNS}, field{"excluded_uris", n.ExcludedURIs})
	}
	for _, f := range fields {
		if i := slices.IndexFunc(f.values, placeholder.MatchString); i >= 0 {
			return fmt.Errorf("%s cannot contain variables: %q would be used literally", f.name, f.values[i])
		}
	}
	return nil
}
