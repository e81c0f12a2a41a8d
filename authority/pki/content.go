package pki

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// fixedNames returns the alternative names that the profile adds to the requester's certificates.
func (p *Profile) fixedNames(r Requester) (n Names, err error) {
	for _, l := range []struct {
		kind patternKind
		in   []string
		out  *[]string
	}{{uriPattern, p.Terms.URIs, &n.URIs}, {emailPattern, p.Terms.UPNs, &n.UPNs}} {
		for _, text := range l.in {
			values, err := r.expand(l.kind, text)
			if err != nil {
				return n, err
			}
			*l.out = append(*l.out, values...)
		}
	}
	return n.Normalize()
}

// fixedSubject returns the attributes that the profile adds to the requester's certificates.
func (p *Profile) fixedSubject(r Requester) (s Subject, err error) {
	for _, text := range p.Terms.Subject {
		a, err := parseAttribute(text)
		if err != nil {
			return nil, err
		}
		values, err := r.expand(subjectPattern, a.Value)
		if err != nil {
			return nil, err
		}
		if a.isCommonName() && len(values) > 1 {
			return nil, fmt.Errorf("%w: %q has %d values, but a certificate has one common name", ErrName, text, len(values))
		}
		for _, value := range values {
			s = appendNew(s, Attribute{a.OID, value})
		}
	}
	return s, nil
}

func appendNew[S ~[]T, T comparable](list S, more ...T) S {
	for _, e := range more {
		if !slices.Contains(list, e) {
			list = append(list, e)
		}
	}
	return list
}

func without[S ~[]T, T comparable](list, other S) S {
	return slices.DeleteFunc(slices.Clone(list), func(e T) bool { return slices.Contains(other, e) })
}

// subjectPatterns returns the patterns that the requester's rule has for one type of attribute.
func (o *Order) subjectPatterns(oid string) (patterns []string) {
	for _, text := range o.rule().Subject {
		if a, err := parseAttribute(text); err == nil && a.OID == oid {
			patterns = append(patterns, a.Value)
		}
	}
	return patterns
}

// rule returns the requester's rule, or one that allows nothing.
func (o *Order) rule() *lifecycle.NameRule {
	if rule := ruleFor(o.Profile.Terms.Names, o.Requester); rule != nil {
		return rule
	}
	return &lifecycle.NameRule{}
}

func (o *Order) allowsAttribute(a Attribute) bool {
	return slices.ContainsFunc(o.subjectPatterns(a.OID), func(pattern string) bool {
		return o.Requester.matches(subjectPattern, o.rule().Variables, pattern, a.Value)
	})
}

// subject combines the fixed attributes, the allowed ones of the request, and the common name.
func (o *Order) subject(fixed Subject, commonName string) (Subject, error) {
	cn := Attribute{oidCommonName, commonName}
	var s Subject
	for _, a := range o.Request.Subject {
		patterns := o.subjectPatterns(a.OID)
		switch {
		case a == cn, !a.isCommonName() && (slices.Contains(fixed, a) || o.allowsAttribute(a)):
			s = appendNew(s, a)
		case a.isCommonName() && commonName != "" && SameName(a.Value, commonName):
			s = appendNew(s, cn)
		case slices.Contains(o.Request.required.subject, a), !a.isCommonName() && len(patterns) > 0:
			allowed := "no value"
			if len(patterns) > 0 {
				allowed = strings.Join(patterns, ", ")
			}
			return nil, fmt.Errorf("%w: profile %s does not allow %s the subject attribute %.80q: its rule allows %s for %s%s",
				ErrName, o.Profile.Name, o.Requester.Name, a, allowed, a.kind().name, o.Requester.claimHint(patterns))
		}
	}
	if len(without(fixed, s)) > 0 {
		s = appendNew(slices.Clone(fixed), s...)
	}
	if commonName != "" {
		s = appendNew(s, cn)
	}
	return s, nil
}

// addPolicies adds the fixed policies and the allowed ones of the request.
func (o *Order) addPolicies(t *x509.Certificate) error {
	policies := appendNew([]string(nil), o.Profile.Terms.Policies...)
	for _, oid := range o.Request.Policies {
		if slices.Contains(o.rule().Policies, oid) {
			policies = appendNew(policies, oid)
		}
	}
	if missing := without(o.Request.required.policies, policies); len(missing) > 0 {
		return o.Profile.refusef("profile %s does not allow %s the policy %s: add it to policies in the requester's rule", o.Profile.Name, o.Requester.Name, missing[0])
	}
	for _, text := range policies {
		oid, err := parsePolicy(text)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrOrder, err)
		}
		t.Policies = append(t.Policies, oid)
	}
	return nil
}

// addCustomExtensions adds the fixed extensions, and then the allowed ones of the request.
func (o *Order) addCustomExtensions(t *x509.Certificate) error {
	add := func(e pkix.Extension, err error) error {
		if err != nil {
			return fmt.Errorf("%w: %w", ErrOrder, err)
		}
		if !slices.ContainsFunc(t.ExtraExtensions, func(other pkix.Extension) bool { return other.Id.Equal(e.Id) }) {
			t.ExtraExtensions = append(t.ExtraExtensions, e)
		}
		return nil
	}
	for _, e := range o.Profile.Terms.Extensions {
		expanded, err := o.Requester.expandExtension(e)
		if err != nil {
			return err
		}
		if err := add(fixedExtension(expanded)); err != nil {
			return err
		}
	}
	for _, e := range o.Request.Extensions {
		if !slices.Contains(o.rule().Extensions, e.OID) {
			continue
		}
		if err := add(e.custom()); err != nil {
			return err
		}
	}
	return nil
}

// ForOwnKey adapts the profile to a key of the cluster, whose certificate has no requester.
func (p *Profile) ForOwnKey() *Profile {
	own := *p
	t := &own.Terms
	t.NamesOptional, t.CommonName, t.URIs, t.UPNs = true, "request", nil, nil
	t.Names = []lifecycle.NameRule{{Requester: "*"}} // the certificate was authorized with its key
	t.Subject = slices.DeleteFunc(slices.Clone(t.Subject), func(text string) bool {
		a, err := parseAttribute(text)
		return err != nil || a.isCommonName() || variable.MatchString(a.Value)
	})
	t.Extensions = slices.DeleteFunc(slices.Clone(t.Extensions), lifecycle.Extension.HasVariables)
	return &own
}

// checkFixedContent validates what an X.509 profile adds to every certificate.
func checkFixedContent(t *lifecycle.ProfileTerms) error {
	if t.CriticalOptions != nil {
		return errors.New("critical_options requires usage = [\"ssh-login\"]")
	}
	if err := checkFixedSubject(t); err != nil {
		return err
	}
	for _, l := range []struct {
		kind      patternKind
		list      []string
		normalize func(string) (string, error)
	}{{uriPattern, t.URIs, normalURI}, {emailPattern, t.UPNs, normalUPN}} {
		err := checkPatterns(l.kind, l.list, func(name string) error {
			if strings.Contains(name, "*") {
				return errors.New("a fixed name cannot be a pattern: move it to a [[names]] rule")
			}
			_, err := l.normalize(name)
			return err
		})
		if err != nil {
			return err
		}
	}
	var seen []string
	for _, e := range t.Extensions {
		if _, err := fixedExtension(e); err != nil {
			return err
		}
		if err := checkText(e); err != nil {
			return err
		}
		if slices.Contains(seen, e.OID) {
			return fmt.Errorf("extension %s is listed twice", e.OID)
		}
		seen = append(seen, e.OID)
	}
	return checkPolicies(t.Policies)
}

func checkFixedSubject(t *lifecycle.ProfileTerms) error {
	hasCommonName := t.CommonName == "first" || t.CommonName == "request"
	for _, text := range t.Subject {
		a, err := parseAttribute(text)
		if err != nil {
			return err
		}
		value, err := withoutVariables(a.Value)
		if err != nil {
			return err
		}
		if strings.Contains(value, "*") {
			return fmt.Errorf("fixed subject attribute %q cannot be a pattern: move it to a [[names]] rule", text)
		}
		if _, err := a.stringTag(); err != nil && value == a.Value {
			return err
		}
		if a.isCommonName() && hasCommonName {
			return errors.New("the common name has two sources: keep one CN in subject, or common_name")
		}
		hasCommonName = hasCommonName || a.isCommonName()
	}
	return nil
}

func checkPolicies(policies []string) error {
	for _, oid := range policies {
		if _, err := parsePolicy(oid); err != nil {
			return fmt.Errorf("policies: %w", err)
		}
	}
	return nil
}

// checkRuleContent validates the subject attributes, policies and extensions that a rule allows.
func checkRuleContent(t *lifecycle.ProfileTerms, r *lifecycle.NameRule) error {
	for _, text := range r.Subject {
		a, err := parseAttribute(text)
		if err != nil {
			return err
		}
		if _, err := withoutVariables(a.Value); err != nil {
			return err
		}
		if a.isCommonName() && t.CommonName != "request" {
			return fmt.Errorf("%q requires common_name = \"request\"", text)
		}
	}
	for _, oid := range r.Extensions {
		if err := checkCustomOID(oid); err != nil {
			return err
		}
	}
	return checkPolicies(r.Policies)
}
