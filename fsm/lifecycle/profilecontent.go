package lifecycle

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Extension is a custom X.509 extension whose value the profile sets. It has either DER or Text.
type Extension struct {
	OID      string `cbor:"1,keyasint" json:"oid" toml:"oid"`
	Critical bool   `cbor:"2,keyasint,omitempty" json:"critical,omitempty" toml:"critical,omitempty"`
	DER      string `cbor:"3,keyasint,omitempty" json:"der,omitempty" toml:"der,omitempty"`   // hexadecimal
	Text     string `cbor:"4,keyasint,omitempty" json:"text,omitempty" toml:"text,omitempty"` // encoded as a UTF8String
}

// HasVariables reports whether the extension's value depends on the requester.
func (e Extension) HasVariables() bool { return MentionsVariable(e.Text) }

// MentionsVariable reports whether a text of a profile contains {requester} or {claim:NAME}.
func MentionsVariable(text string) bool {
	return strings.Contains(text, "{requester}") || strings.Contains(text, "{claim:")
}

// SubordinateCA makes a profile issue CA certificates for keys outside the cluster.
type SubordinateCA struct {
	PathLen int             `cbor:"1,keyasint,omitempty" json:"path_len" toml:"path_len"`
	Names   NameConstraints `cbor:"2,keyasint,omitempty" json:"constraints" toml:"constraints"`

	// Requesters are the names of the principals that may use the profile without being an admin of
	// the issuer. From Format 6 on.
	Requesters []string `cbor:"3,keyasint,omitempty" json:"requesters,omitempty" toml:"requesters,omitempty"`
}

// Lists reports whether p is one of the Requesters. An account that a team lead created never is,
// because the lead chooses its name and holds its credentials. c and p may be nil.
func (c *SubordinateCA) Lists(p *Principal) bool {
	return c != nil && p != nil && p.Team == "" && slices.Contains(c.Requesters, p.Name)
}

// CriticalOptions restrict the use of an SSH user certificate.
type CriticalOptions struct {
	ForceCommand   string   `cbor:"1,keyasint,omitempty" json:"force_command,omitempty" toml:"force_command,omitempty"`
	SourceAddress  []string `cbor:"2,keyasint,omitempty" json:"source_address,omitempty" toml:"source_address,omitempty"` // empty = any
	VerifyRequired bool     `cbor:"3,keyasint,omitempty" json:"verify_required,omitempty" toml:"verify_required,omitempty"`
}

// Limits of the content of certificates.
const (
	// MaxCertificateNames limits the names of one kind. Before format 5 the limit is MaxNamesInList.
	MaxCertificateNames = 256

	maxExtensions     = 16
	maxExtensionBytes = 4096 // of der or text
	maxCommandBytes   = 1024
)

// Options returns the profile's critical options, which are zero if it has none.
func (p *ProfileTerms) Options() CriticalOptions {
	if p.CriticalOptions == nil {
		return CriticalOptions{}
	}
	return *p.CriticalOptions
}

// Format5Field returns the name of a field that is set and that older formats lack, or "".
func (p *ProfileTerms) Format5Field() string {
	inRules := func(set func(NameRule) bool) bool { return slices.ContainsFunc(p.Names, set) }
	switch {
	case p.Store != nil:
		return "store = false"
	case len(p.Subject) > 0 || inRules(func(r NameRule) bool { return len(r.Subject) > 0 }):
		return "subject"
	case len(p.Policies) > 0 || inRules(func(r NameRule) bool { return len(r.Policies) > 0 }):
		return "policies"
	case len(p.UPNs) > 0 || inRules(func(r NameRule) bool { return len(r.UPNs) > 0 }):
		return "upns"
	case len(p.Extensions) > 0 || inRules(func(r NameRule) bool { return len(r.Extensions) > 0 }):
		return "extensions"
	case len(p.URIs) > 0:
		return "uris"
	case inRules(func(r NameRule) bool { return r.Variables }):
		return "a rule with variables"
	case p.CA != nil:
		return "ca"
	case p.CriticalOptions != nil:
		return "critical_options"
	}
	return ""
}

// Format6Field is Format5Field for format 6.
func (p *ProfileTerms) Format6Field() string {
	switch {
	case p.MaxKeyLifetime != 0:
		return "max_key_lifetime"
	case p.CA == nil:
	case len(p.CA.Requesters) > 0:
		return "ca.requesters"
	}
	return ""
}

// HasBraces reports whether Variables affects the meaning of the rule.
func (r *NameRule) HasBraces() bool {
	return slices.ContainsFunc(slices.Concat(r.DNS, r.URIs, r.Emails, r.Logins, r.UPNs, r.Subject), hasBrace)
}

func hasBrace(pattern string) bool { return strings.Contains(pattern, "{") }

// checkContent validates the sizes of the fields that format 5 added.
func (p *ProfileTerms) checkContent() error {
	options := p.Options()
	if err := cmp.Or(CheckNames("subject attribute", p.Subject), CheckNames("policy OID", p.Policies), CheckNames("uri", p.URIs),
		CheckNames("upn", p.UPNs), CheckNames("source_address", options.SourceAddress)); err != nil {
		return err
	}
	if len(options.ForceCommand) > maxCommandBytes || !Printable(options.ForceCommand) {
		return fmt.Errorf("force_command must have at most %d bytes and no control characters", maxCommandBytes)
	}
	if MentionsVariable(options.ForceCommand) {
		return fmt.Errorf("force_command cannot contain variables: %q would be signed literally", options.ForceCommand)
	}
	if len(p.Extensions) > maxExtensions {
		return fmt.Errorf("the profile has %d extensions: at most %d are allowed", len(p.Extensions), maxExtensions)
	}
	for _, e := range p.Extensions {
		if err := CheckNames("extension OID", []string{e.OID}); err != nil {
			return err
		}
		if value := e.DER + e.Text; len(value) > maxExtensionBytes || !Printable(value) {
			return fmt.Errorf("the value of extension %s must have at most %d bytes and no control characters", e.OID, maxExtensionBytes)
		}
	}
	if p.CA == nil {
		return nil
	}
	if !p.Stored() {
		return fmt.Errorf("CA certificates are always stored: remove store = false")
	}
	if p.CA.PathLen < 0 || p.CA.PathLen >= maxPathLen {
		return fmt.Errorf("ca.path_len must be between 0 and %d, got %d", maxPathLen-1, p.CA.PathLen)
	}
	for _, l := range p.CA.Names.lists() {
		if err := CheckNames("name constraint", l); err != nil {
			return err
		}
	}
	for _, name := range p.CA.Requesters {
		if err := CheckPrincipalName(name); err != nil {
			return fmt.Errorf("ca.requesters takes exact names, not patterns or roles: %w", err)
		}
	}
	return CheckNames("CA requester", p.CA.Requesters)
}

// widensContent is the part of Widens for the fields that format 5 added.
func (p *ProfileTerms) widensContent(old *ProfileTerms) bool {
	lostCritical := slices.ContainsFunc(old.Extensions, func(e Extension) bool { return e.Critical && !slices.Contains(p.Extensions, e) })
	return !within(p.Subject, old.Subject) || !within(p.Policies, old.Policies) || !within(p.URIs, old.URIs) || !within(p.UPNs, old.UPNs) ||
		!within(p.Extensions, old.Extensions) || lostCritical || p.CA.widens(old.CA) || p.Options().widens(old.Options())
}

// intersectContent is the part of Intersect for the fields that format 5 added. It changes p.
func (p *ProfileTerms) intersectContent(limit *ProfileTerms) {
	p.Subject, p.Policies = Intersect(p.Subject, limit.Subject), Intersect(p.Policies, limit.Policies)
	p.URIs, p.UPNs = Intersect(p.URIs, limit.URIs), Intersect(p.UPNs, limit.UPNs)
	p.Extensions = slices.DeleteFunc(slices.Clone(p.Extensions), func(e Extension) bool { return !e.Critical && !slices.Contains(limit.Extensions, e) })
	if limit.CriticalOptions != nil {
		p.CriticalOptions = new(p.Options().intersect(limit.Options()))
	}
	if p.CA != nil && limit.CA != nil {
		p.CA = p.CA.intersect(limit.CA)
	}
}

func (o CriticalOptions) widens(old CriticalOptions) bool {
	return old.ForceCommand != "" && o.ForceCommand != old.ForceCommand || old.VerifyRequired && !o.VerifyRequired ||
		permitsMore(o.SourceAddress, old.SourceAddress, sameText)
}

func (o CriticalOptions) intersect(limit CriticalOptions) CriticalOptions {
	return CriticalOptions{ForceCommand: cmp.Or(o.ForceCommand, limit.ForceCommand), VerifyRequired: o.VerifyRequired || limit.VerifyRequired,
		SourceAddress: intersectPermitted(o.SourceAddress, limit.SourceAddress, sameText)}
}

func (c *SubordinateCA) widens(old *SubordinateCA) bool {
	if c == nil || old == nil {
		return c != old
	}
	n, o := &c.Names, &old.Names
	return c.PathLen > old.PathLen || !within(c.Requesters, old.Requesters) ||
		permitsMore(n.PermittedDNS, o.PermittedDNS, coversSubdomain) || permitsMore(n.PermittedIPs, o.PermittedIPs, sameText) ||
		permitsMore(n.PermittedEmails, o.PermittedEmails, sameText) || permitsMore(n.PermittedURIs, o.PermittedURIs, sameText) ||
		!within(o.ExcludedDNS, n.ExcludedDNS) || !within(o.ExcludedIPs, n.ExcludedIPs) ||
		!within(o.ExcludedEmails, n.ExcludedEmails) || !within(o.ExcludedURIs, n.ExcludedURIs)
}

func (c *SubordinateCA) intersect(limit *SubordinateCA) *SubordinateCA {
	n, l := &c.Names, &limit.Names
	return &SubordinateCA{PathLen: min(c.PathLen, limit.PathLen), Requesters: Intersect(c.Requesters, limit.Requesters), Names: NameConstraints{
		PermittedDNS:    intersectPermitted(n.PermittedDNS, l.PermittedDNS, coversSubdomain),
		PermittedIPs:    intersectPermitted(n.PermittedIPs, l.PermittedIPs, sameText),
		PermittedEmails: intersectPermitted(n.PermittedEmails, l.PermittedEmails, sameText),
		PermittedURIs:   intersectPermitted(n.PermittedURIs, l.PermittedURIs, sameText),
		ExcludedDNS:     unite(n.ExcludedDNS, l.ExcludedDNS),
		ExcludedIPs:     unite(n.ExcludedIPs, l.ExcludedIPs),
		ExcludedEmails:  unite(n.ExcludedEmails, l.ExcludedEmails),
		ExcludedURIs:    unite(n.ExcludedURIs, l.ExcludedURIs),
	}}
}

// permitsMore compares allowlists in which an empty list permits everything.
func permitsMore(list, old []string, covers func(wide, narrow string) bool) bool {
	return len(old) > 0 && (len(list) == 0 || lost(list, old, covers))
}

// intersectPermitted intersects such lists. It returns list if they have nothing in common.
func intersectPermitted(list, limit []string, covers func(wide, narrow string) bool) []string {
	if len(list) == 0 {
		return limit
	}
	if both := IntersectFunc(list, limit, covers); len(both) > 0 {
		return both
	}
	return list
}

func unite(list, more []string) []string {
	return append(slices.Clone(list), slices.DeleteFunc(slices.Clone(more), func(s string) bool { return slices.Contains(list, s) })...)
}

func sameText(a, b string) bool { return a == b }

func coversSubdomain(wide, narrow string) bool {
	return narrow == wide || strings.HasSuffix(narrow, "."+strings.TrimPrefix(wide, "."))
}
