package pki

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Names are the names in a certificate (RFC 5280 section 4.2.1.6).
type Names struct {
	DNS    []string // A-labels, lower case; the first label may be "*"
	IPs    []string
	URIs   []string
	Emails []string
	UPNs   []string // Microsoft user principal names
}

// Empty reports whether there are no names.
func (n *Names) Empty() bool { return len(n.DNS)+len(n.IPs)+len(n.URIs)+len(n.Emails)+len(n.UPNs) == 0 }

func (n Names) all() []string { return slices.Concat(n.DNS, n.IPs, n.URIs, n.Emails, n.UPNs) }

// Plus returns the names of both.
func (n Names) Plus(more Names) Names {
	return Names{DNS: slices.Concat(n.DNS, more.DNS), IPs: slices.Concat(n.IPs, more.IPs), URIs: slices.Concat(n.URIs, more.URIs),
		Emails: slices.Concat(n.Emails, more.Emails), UPNs: slices.Concat(n.UPNs, more.UPNs)}
}

// withoutRootDots removes the trailing dot of absolute DNS names, which certificates do not have.
func (n Names) withoutRootDots() Names {
	n.DNS = slices.Clone(n.DNS)
	for i, name := range n.DNS {
		n.DNS[i] = strings.TrimSuffix(name, ".")
	}
	return n
}

// ErrName is wrapped by every refusal of a name.
var ErrName = errors.New("name in the certificate")

// An InvalidNameError refuses names that no profile could allow. It wraps ErrName.
type InvalidNameError struct {
	Names string // the name in quotes, or a description of several
	Cause error
}

func (e *InvalidNameError) Error() string {
	return fmt.Sprintf("%v: %s: %v", ErrName, e.Names, e.Cause)
}

func (e *InvalidNameError) Unwrap() error { return ErrName }

// Normalize converts each name to its only accepted form, removes duplicates and keeps the
// order. It refuses invalid names.
func (n Names) Normalize() (out Names, err error) {
	for _, l := range []struct {
		in   []string
		out  *[]string
		form func(string) (string, error)
	}{{n.DNS, &out.DNS, normalDNS}, {n.IPs, &out.IPs, normalIP}, {n.URIs, &out.URIs, normalURI}, {n.Emails, &out.Emails, normalEmail},
		{n.UPNs, &out.UPNs, normalUPN}} {
		if len(l.in) > lifecycle.MaxCertificateNames {
			return out, &InvalidNameError{fmt.Sprintf("%d of one kind", len(l.in)), fmt.Errorf("at most %d are allowed", lifecycle.MaxCertificateNames)}
		}
		for _, s := range l.in {
			if l.out == &out.DNS && n.repeats(s) {
				continue
			}
			name := "" // names that are too long are refused without parsing them
			err := fmt.Errorf("%d bytes; allowed are 1 to %d", len(s), lifecycle.MaxNameTextBytes)
			if s != "" && len(s) <= lifecycle.MaxNameTextBytes {
				name, err = l.form(s)
			}
			if err != nil {
				return out, &InvalidNameError{fmt.Sprintf("%.80q", s), err}
			}
			if !slices.Contains(*l.out, name) {
				*l.out = append(*l.out, name)
			}
		}
	}
	spiffe := 0
	for _, u := range out.URIs {
		if strings.HasPrefix(u, "spiffe:") {
			spiffe++
		}
	}
	if spiffe > 1 {
		return out, &InvalidNameError{fmt.Sprintf("%d SPIFFE ids", spiffe), errors.New("a certificate has one at most")}
	}
	return out, nil
}

// NormalForms returns the other spellings that a name has in a certificate, if it is requested as any
// kind of name. A selector must match them as well as the name itself, which may be a common name or
// an SSH user name. In the name, '*' matches any characters.
func NormalForms(name string) (forms []string) {
	add := func(form string) {
		if form != name {
			forms = appendNew(forms, form)
		}
	}
	one := []string{name}
	for _, n := range []Names{{DNS: one}, {IPs: one}, {URIs: one}, {Emails: one}, {UPNs: one}} {
		if normal, err := n.withoutRootDots().Normalize(); err == nil {
			add(normal.all()[0])
		}
	}
	switch rule := NormalRules([]lifecycle.NameRule{{DNS: one, Emails: one}})[0]; {
	case !strings.Contains(name, "*"):
	case strings.Contains(name, "@"):
		add(rule.Emails[0])
	case !strings.ContainsAny(name, ":/ ") && !strings.HasSuffix(rule.DNS[0], "*"): // "*." must not become "*"
		add(rule.DNS[0])
	}
	return forms
}

// SearchForms is NormalForms for a search pattern. In a pattern such as *bücher*, it also converts a label
// beside the outer wildcards. Punycode has no substrings, so those forms match only the whole label.
func SearchForms(pattern string) []string {
	forms := NormalForms(pattern)
	labels := strings.Split(strings.Trim(pattern, "*"), ".")
	converted := make([]bool, len(labels))
	for i, label := range labels {
		if ascii, err := hostToASCII(label); err == nil && ascii != strings.ToLower(label) {
			labels[i] = ascii
			converted[i] = true
		}
	}
	if !slices.Contains(converted, true) {
		return forms
	}
	prefixes, suffixes := []string{""}, []string{""}
	if strings.HasPrefix(pattern, "*") {
		prefixes = []string{"*"}
		if converted[0] {
			prefixes = []string{"", "*.", "*@"}
		}
	}
	if strings.HasSuffix(pattern, "*") {
		suffixes = []string{"*"}
		if converted[len(labels)-1] {
			suffixes = []string{"", ".*"}
		}
	}
	for _, prefix := range prefixes {
		for _, suffix := range suffixes {
			forms = appendNew(forms, prefix+strings.Join(labels, ".")+suffix)
		}
	}
	return forms
}

// SameName reports whether a and b are spellings of one name.
func SameName(a, b string) bool {
	spellings := append(NormalForms(a), a)
	return slices.ContainsFunc(append(NormalForms(b), b), func(s string) bool { return slices.Contains(spellings, s) })
}

// repeats reports whether a DNS name is an IP address that is also requested as an address.
// Old tools write both, because old browsers needed it.
func (n *Names) repeats(dns string) bool {
	a, err := netip.ParseAddr(dns)
	return err == nil && slices.ContainsFunc(n.IPs, func(s string) bool {
		b, err := netip.ParseAddr(s)
		return err == nil && a.Unmap() == b.Unmap()
	})
}

// normalDNS returns the A-label form in lower case.
func normalDNS(s string) (string, error) {
	host, wild := strings.CutPrefix(s, "*.")
	ascii, err := hostToASCII(host)
	if err != nil {
		return "", invalidHostError(host)
	}
	ascii = strings.ToLower(ascii)
	if len(ascii) > 253 {
		return "", errors.New("longer than 253 characters")
	}
	labels := strings.Split(ascii, ".")
	for _, l := range labels {
		if !isLabel(l) {
			return "", invalidHostError(host)
		}
	}
	if last := labels[len(labels)-1]; strings.Trim(last, "0123456789") == "" {
		return "", errors.New("ends in a number, as IP addresses do: ask for it as an IP address (--ip)")
	}
	if wild {
		if len(labels) < 2 {
			return "", errors.New("a wildcard below a single label covers too much")
		}
		return "*." + ascii, nil
	}
	return ascii, nil
}

// invalidHostError explains why host, which follows any wildcard label, is not a DNS name.
func invalidHostError(host string) error {
	const allowed = "only letters, digits, hyphens and dots are allowed"
	forbidden := strings.IndexFunc(host, func(r rune) bool {
		if r < utf8.RuneSelf {
			return !strings.ContainsRune(alphanumeric+upperCase+"-.", r)
		}
		return unicode.IsSpace(r) || !unicode.IsPrint(r)
	})
	_, notAddress := netip.ParseAddr(host)
	var cause string
	switch {
	case notAddress == nil:
		cause = "it is an IP address: ask for it as one (--ip)"
	case strings.Contains(host, "://"):
		cause = "it is a URL, but " + allowed + ": give only its host"
	case strings.ContainsAny(host, ",;"):
		cause = "it is a list, but " + allowed + ": give each name separately"
	case portSuffix.MatchString(host):
		cause = "it has a port, but " + allowed + ": omit the port"
	case strings.Contains(host, "_"):
		cause = "it has an underscore, but " + allowed
	case strings.Contains(host, "*"):
		cause = "'*' stands alone and first, as in *.example.org; after it, " + allowed
	case forbidden >= 0:
		r, _ := utf8.DecodeRuneInString(host[forbidden:])
		cause = fmt.Sprintf("it has the character %+q, but %s", r, allowed)
	case !isASCII(host) || strings.Contains(strings.ToLower(host), "xn--"):
		cause = "it is not a valid internationalized name (IDNA), or has an invalid label: " + labelRule
	default:
		cause = labelRule
	}
	return errors.New("no host name: " + cause)
}

// whyNoHost returns a clause with the cause if commonName was probably meant as a DNS name, or "".
func whyNoHost(commonName string) string {
	_, err := normalDNS(strings.TrimSuffix(commonName, "."))
	if err == nil || !strings.Contains(commonName, ".") || strings.ContainsAny(commonName, " @") {
		return ""
	}
	return ": " + strings.TrimPrefix(err.Error(), "no host name: ")
}

const labelRule = "labels have 1 to 63 letters, digits and hyphens, no hyphen at an end, and not two as the third and fourth characters"

var portSuffix = regexp.MustCompile(`:[0-9]+$`)

// Characters of names.
const (
	alphanumeric = "abcdefghijklmnopqrstuvwxyz0123456789"
	upperCase    = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
)

func isLabel(l string) bool {
	return l != "" && len(l) <= 63 && strings.Trim(l, "-") == l && strings.Trim(l, alphanumeric+"-") == ""
}

func normalIP(s string) (string, error) {
	a, err := netip.ParseAddr(s)
	if err != nil || a.Zone() != "" {
		return "", errors.New("no IP address")
	}
	if a = a.Unmap(); a.IsUnspecified() || a.IsMulticast() {
		return "", errors.New("no address of one machine")
	}
	return a.String(), nil
}

func normalURI(s string) (string, error) {
	for i := 0; i < len(s); i++ {
		if s[i] <= ' ' || s[i] >= 0x7f {
			return "", errors.New("a URI has visible ASCII characters only: use percent encoding")
		}
	}
	u, err := url.Parse(s)
	switch {
	case err == nil && u.Opaque != "" && !strings.Contains(s, "://") && !slices.Contains([]string{"spiffe", "http", "https"}, u.Scheme):
		return u.String(), nil // no pattern of an earlier release matches it, because they all contain "://"
	case err != nil || u.Scheme == "" || u.Host == "" || u.Opaque != "":
		return "", errors.New("not an absolute URI, such as spiffe://example.org/service or urn:example:service")
	case u.User != nil:
		return "", errors.New("a URI with a user")
	}
	u.Scheme, u.Host = strings.ToLower(u.Scheme), strings.ToLower(u.Host)
	if u.Scheme == "spiffe" {
		return u.String(), checkSPIFFE(u)
	}
	return u.String(), nil
}

// checkSPIFFE checks a URI against the SPIFFE-ID standard, section 2.
func checkSPIFFE(u *url.URL) error {
	if strings.Trim(u.Host, alphanumeric+"-._") != "" {
		return errors.New("a SPIFFE trust domain has lower-case letters, digits and . - _")
	}
	if u.RawQuery != "" || u.ForceQuery || u.Fragment != "" {
		return errors.New("a SPIFFE id has no query and no fragment")
	}
	if u.Path == "" {
		return nil
	}
	for seg := range strings.SplitSeq(u.Path[1:], "/") {
		if seg == "" || seg == "." || seg == ".." || strings.Trim(seg, alphanumeric+upperCase+"-._") != "" || u.RawPath != "" {
			return errors.New("the path of a SPIFFE id has segments of letters, digits, dots, hyphens and underscores, none of them empty, one dot or two")
		}
	}
	return nil
}

func normalEmail(s string) (string, error) {
	local, domain, ok := strings.Cut(s, "@")
	if !ok || local == "" || len(local) > 64 || strings.HasPrefix(local, ".") || strings.HasSuffix(local, ".") || strings.Contains(local, "..") {
		return "", errors.New("no email address")
	}
	if strings.Trim(local, alphanumeric+upperCase+"!#$%&'*+-/=?^_`{|}~.") != "" {
		return "", errors.New("no plain ASCII email address")
	}
	host, err := normalDNS(domain)
	if err != nil {
		return "", fmt.Errorf("no email address, because of its domain: %w", err)
	}
	if strings.HasPrefix(host, "*") {
		return "", errors.New("no email address: its domain is no host name")
	}
	return local + "@" + host, nil
}
