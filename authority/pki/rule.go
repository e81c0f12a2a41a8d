package pki

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Requester is the principal that requests a certificate.
type Requester struct {
	Name  string // of the principal
	Roles []lifecycle.Role
	Claim func(name string) []string // of its identity provider's token; nil if it has none

	Person lifecycle.PersonID // who logged in as the principal; "" = no single sign-on
}

// rolePrefix begins a rule for everybody with a role.
const rolePrefix = compose.RolePrefix

// ruleFor returns the first rule of the profile that applies to the requester, nil if there
// is none.
func ruleFor(rules []lifecycle.NameRule, r Requester) *lifecycle.NameRule {
	for i := range rules {
		who := rules[i].Requester
		if role, ok := strings.CutPrefix(who, rolePrefix); ok {
			if slices.Contains(r.Roles, lifecycle.Role(role)) {
				return &rules[i]
			}
		} else if glob(who, r.Name, "") {
			return &rules[i]
		}
	}
	return nil
}

// RuleWarnings reports the rules that never apply, because an earlier one covers their requesters.
func RuleWarnings(rules []lifecycle.NameRule) (warnings []string) {
	for i, rule := range rules {
		first := slices.IndexFunc(rules[:i], func(earlier lifecycle.NameRule) bool {
			if strings.HasPrefix(rule.Requester, rolePrefix) {
				return earlier.Requester == rule.Requester || strings.Trim(earlier.Requester, "*") == ""
			}
			return glob(earlier.Requester, rule.Requester, "") // only a wildcard matches a wildcard
		})
		if first >= 0 {
			warnings = append(warnings, fmt.Sprintf("rule %d for %q never applies, because rule %d for %q comes first: merge them, or change their order",
				i+1, rule.Requester, first+1, rules[first].Requester))
		}
	}
	return warnings
}

// DormantPatterns returns the patterns of stored rules that match more once the profile is set again.
// Earlier releases stored patterns without normalizing them.
func DormantPatterns(rules []lifecycle.NameRule) (patterns []string) {
	all := func(r lifecycle.NameRule) []string { return slices.Concat(r.DNS, r.IPs, r.URIs, r.Emails, r.UPNs) }
	for i, normal := range NormalRules(rules) {
		patterns = append(patterns, without(all(rules[i]), all(normal))...)
	}
	return patterns
}

// allow returns an error for the first name that the requester may not have. A requester
// without a rule is refused even if it requests no name: the key usage alone has value.
func allow(profile string, rules []lifecycle.NameRule, r Requester, n *Names) error {
	rule := ruleFor(rules, r)
	if rule == nil {
		return fmt.Errorf("%w: profile %s has no rule that gives %s a certificate: choose another profile with --profile, or have an admin add a rule with chancery profile set %s --file FILE", ErrName, profile, r.Name, profile)
	}
	for _, l := range []struct {
		kind    string
		names   []string
		allowed []string
		syntax  patternKind
	}{{"DNS name", n.DNS, rule.DNS, dnsPattern}, {"IP address", n.IPs, rule.IPs, ipPattern},
		{"URI", n.URIs, rule.URIs, uriPattern}, {"email address", n.Emails, rule.Emails, emailPattern}, {"UPN", n.UPNs, rule.UPNs, emailPattern}} {
		for _, name := range l.names {
			ok := slices.ContainsFunc(l.allowed, func(pattern string) bool { return r.matches(l.syntax, rule.Variables, pattern, name) })
			if !ok && strings.HasPrefix(name, "*") {
				return fmt.Errorf("%w: profile %s does not give %s the %s %s: only a rule with %q does, no pattern gives a wildcard", ErrName, profile, r.Name, l.kind, name, exactly+name)
			}
			if !ok {
				return fmt.Errorf("%w: profile %s does not give %s the %s %s: its rule for %q allows %s%s", ErrName, profile, r.Name, l.kind, name, rule.Requester, cmp.Or(strings.Join(l.allowed, ", "), "none of this kind"), r.claimHint(l.allowed))
			}
		}
	}
	return nil
}

// Allows returns why the profile does not allow a requester these names, nil if it does.
func (p *Profile) Allows(r Requester, n Names) error {
	names, err := n.Normalize()
	if err != nil {
		return err
	}
	fixed, err := p.fixedNames(r)
	if err != nil {
		return err
	}
	return p.allowBeyond(fixed, r, names)
}

// allowBeyond checks the names that the profile does not add by itself.
func (p *Profile) allowBeyond(fixed Names, r Requester, n Names) error {
	n.URIs, n.UPNs = without(n.URIs, fixed.URIs), without(n.UPNs, fixed.UPNs)
	return allow(p.Name, p.Terms.Names, r, &n)
}

// exactly marks a pattern without wildcards. Only such a pattern allows a wildcard name.
const exactly = "="

// matchDNS compares label by label: "*" matches one label, and "**" at the beginning any
// number.
func matchDNS(pattern, name string) bool {
	if exact, ok := strings.CutPrefix(pattern, exactly); ok {
		return exact == name
	}
	if strings.HasPrefix(name, "*") {
		return false // a wildcard name needs a rule that names it explicitly
	}
	p, n := strings.Split(pattern, "."), strings.Split(name, ".")
	if p[0] == "**" {
		tail := len(p) - 1
		if len(n) <= tail {
			return false
		}
		p, n = p[1:], n[len(n)-tail:]
	}
	if len(p) != len(n) {
		return false
	}
	for i := range p {
		if !glob(p[i], n[i], "") {
			return false
		}
	}
	return true
}

func matchIP(pattern, name string) bool {
	prefix, err := netip.ParsePrefix(pattern)
	if err != nil {
		return false
	}
	addr, err := netip.ParseAddr(name)
	return err == nil && prefix.Contains(addr)
}

// matchURI compares URIs: "*" matches any text without a slash, and "**" any text. The scheme
// must be equal. In a URI without a host, such as a URN, "*" also stops at a colon.
func matchURI(pattern, name string) bool {
	scheme, _, hasHost := strings.Cut(pattern, "://")
	if !hasHost {
		return !strings.Contains(name, "://") && glob(pattern, name, "/:")
	}
	return strings.HasPrefix(name, scheme+"://") && glob(pattern, name, "/")
}

// matchEmail compares addresses: "*" matches any text without an at sign.
func matchEmail(pattern, name string) bool { return glob(pattern, name, "@") }

// glob matches "*" with any text without the bytes in stop, and "**" with any text. Its time
// is proportional to the product of the lengths, which are bounded.
func glob(pattern, s, stop string) bool {
	reach := make([]bool, len(s)+1) // reach[i]: the pattern so far matches s[:i]
	reach[0] = true
	for p := 0; p < len(pattern); p++ {
		next := make([]bool, len(s)+1)
		if pattern[p] != '*' {
			for i := 0; i < len(s); i++ {
				next[i+1] = reach[i] && s[i] == pattern[p]
			}
			reach = next
			continue
		}
		limit := stop
		if p+1 < len(pattern) && pattern[p+1] == '*' {
			limit, p = "", p+1
		}
		open := false
		for i := 0; i <= len(s); i++ {
			if i > 0 && strings.IndexByte(limit, s[i-1]) >= 0 {
				open = false
			}
			open = open || reach[i]
			next[i] = open
		}
		reach = next
	}
	return reach[len(s)]
}

// checkRule checks the patterns of a rule. Its error says what to change.
func checkRule(r *lifecycle.NameRule) error {
	if role, ok := strings.CutPrefix(r.Requester, rolePrefix); ok {
		if _, err := lifecycle.ParseGrant(role); err != nil {
			return err
		}
	}
	for _, p := range r.IPs {
		if prefix, err := netip.ParsePrefix(p); err != nil || prefix != prefix.Masked() {
			return fmt.Errorf("ip range %q: write an address, or an address range without host bits, as in 10.0.0.0/8", p)
		}
	}
	return cmp.Or(checkPatterns(dnsPattern, r.DNS, checkDNSPattern), checkPatterns(uriPattern, r.URIs, checkURIPattern),
		checkPatterns(loginPattern, r.Logins, checkLoginPattern), checkPatterns(emailPattern, r.Emails, checkEmailPattern),
		checkPatterns(emailPattern, r.UPNs, checkEmailPattern))
}

// A patternError is an error that quotes the pattern it is about.
type patternError struct {
	kind, pattern string
	err           error
}

func (e *patternError) Error() string {
	return fmt.Sprintf("%s pattern %q: %v", e.kind, e.pattern, e.err)
}

func (e *patternError) Unwrap() error { return e.err }

// checkPatterns calls check for each pattern, with its variables replaced. Its error quotes the
// pattern as it was written.
func checkPatterns(kind patternKind, patterns []string, check func(string) error) error {
	for _, p := range patterns {
		if _, whole := kind.wholeVariable(p); whole {
			continue
		}
		text, err := withoutVariables(p)
		if err != nil {
			return err
		}
		if scheme, _, _ := strings.Cut(p, ":"); kind == uriPattern && strings.Contains(scheme, "{") {
			return fmt.Errorf("%q has a variable in its scheme", p)
		}
		err = check(text)
		if invalid, ok := errors.AsType[*patternError](err); ok && invalid.pattern == p {
			return err
		} else if err != nil {
			return fmt.Errorf("%q: %w", p, err)
		}
	}
	return nil
}

func checkURIPattern(p string) error {
	scheme, rest, _ := strings.Cut(p, ":")
	if scheme == "" || strings.Contains(scheme, "*") || strings.TrimPrefix(rest, "//") == "" {
		return &patternError{"uri", p, errors.New("begin with a scheme, as in spiffe://example.org/* or urn:example:*")}
	}
	return nil
}

func checkLoginPattern(p string) error {
	if err := lifecycle.CheckLogin(strings.ReplaceAll(p, "*", "x")); err != nil {
		return &patternError{"login", p, fmt.Errorf("write a login, in which '*' stands for any letters: %w", err)}
	}
	return nil
}

func checkEmailPattern(p string) error {
	if strings.Count(p, "@") != 1 {
		return &patternError{"email", p, errors.New("write *@example.org")}
	}
	return nil
}

func checkDNSPattern(p string) error {
	if exact, ok := strings.CutPrefix(p, exactly); ok {
		if n, err := normalDNS(exact); err != nil || n != exact {
			return &patternError{"dns", p, errors.New("after '=' stands one name, as in =*.web.example.org")}
		}
		return nil
	}
	for i, l := range strings.Split(p, ".") {
		if l == "**" && i == 0 {
			continue
		}
		if strings.Contains(l, "**") || !isLabel(strings.ReplaceAll(l, "*", "x")) {
			return &patternError{"dns", p, errors.New("write labels of letters, digits and hyphens, in which '*' stands for letters, and ** in front for any number of labels, as in **.example.org")}
		}
	}
	return nil
}
