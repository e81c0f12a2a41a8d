package lifecycle

import (
	"errors"
	"fmt"
)

// NameRule says which names certain requesters may have in a certificate. An empty list
// allows no name of its kind.
type NameRule struct {
	Requester string   `cbor:"1,keyasint" json:"requester" toml:"requester"`                         // name or pattern of a principal, or "role:<role>"; "*" = anybody who may issue
	DNS       []string `cbor:"2,keyasint,omitempty" json:"dns,omitempty" toml:"dns,omitempty"`       // patterns; '*' matches one label, "**" any number
	IPs       []string `cbor:"3,keyasint,omitempty" json:"ips,omitempty" toml:"ips,omitempty"`       // CIDR
	URIs      []string `cbor:"4,keyasint,omitempty" json:"uris,omitempty" toml:"uris,omitempty"`     // patterns
	Emails    []string `cbor:"5,keyasint,omitempty" json:"emails,omitempty" toml:"emails,omitempty"` // patterns
	Logins    []string `cbor:"6,keyasint,omitempty" json:"logins,omitempty" toml:"logins,omitempty"` // patterns; for SSH certificates of people, from Format 4 on

	// From Format 5 on.
	Subject    []string `cbor:"7,keyasint,omitempty" json:"subject,omitempty" toml:"subject,omitempty"`        // TYPE=pattern
	UPNs       []string `cbor:"8,keyasint,omitempty" json:"upns,omitempty" toml:"upns,omitempty"`              // patterns
	Policies   []string `cbor:"9,keyasint,omitempty" json:"policies,omitempty" toml:"policies,omitempty"`      // OIDs
	Extensions []string `cbor:"10,keyasint,omitempty" json:"extensions,omitempty" toml:"extensions,omitempty"` // OIDs; the request supplies the value
	Variables  bool     `cbor:"11,keyasint,omitempty" json:"variables,omitempty" toml:"variables,omitempty"`   // false = braces in patterns are literal, as in earlier formats
}

// ProfileTerms describe the content of certificates of one kind, and who may have which names
// in them. Package authority/pki interprets the texts.
type ProfileTerms struct {
	Usage           []string     `cbor:"1,keyasint" json:"usage" toml:"usage"`                                                 // RFC 5280 names: digitalSignature, keyEncipherment, ...; ssh-login or ssh-host for SSH certificates
	ExtendedUsage   []string     `cbor:"2,keyasint,omitempty" json:"extended_usage,omitempty" toml:"extended_usage,omitempty"` // serverAuth, clientAuth, codeSigning, OCSPSigning, ...; for SSH permit-pty, permit-port-forwarding, ...
	Keys            []string     `cbor:"3,keyasint" json:"keys" toml:"keys"`                                                   // P-256, P-384, Ed25519, RSA-2048, RSA-3072, RSA-4096
	DefaultValidity Milliseconds `cbor:"4,keyasint" json:"default_validity" toml:"default_validity"`
	MaxValidity     Milliseconds `cbor:"5,keyasint" json:"max_validity" toml:"max_validity"`
	Backdate        Milliseconds `cbor:"6,keyasint,omitempty" json:"backdate" toml:"backdate"`                                 // how far NotBefore is in the past
	CommonName      string       `cbor:"7,keyasint,omitempty" json:"common_name,omitempty" toml:"common_name,omitempty"`       // "none" (default), "first" DNS name, or "request"
	Names           []NameRule   `cbor:"8,keyasint,omitempty" json:"names,omitempty" toml:"names,omitempty"`                   // the first rule that matches the requester is used
	NamesOptional   bool         `cbor:"9,keyasint,omitempty" json:"names_optional,omitempty" toml:"names_optional,omitempty"` // a certificate may have no subject alternative name
	NoRevocation    bool         `cbor:"10,keyasint,omitempty" json:"no_revocation,omitempty" toml:"no_revocation,omitempty"`  // noRevAvail instead of CRL and OCSP URLs
	OCSPNoCheck     bool         `cbor:"11,keyasint,omitempty" json:"ocsp_no_check,omitempty" toml:"ocsp_no_check,omitempty"`  // RFC 6960 section 4.2.2.2.1
	Store           *bool        `cbor:"12,keyasint,omitempty" json:"store,omitempty" toml:"store,omitempty"`                  // nil = true; from Format 5 on

	// Content of every certificate, from Format 5 on.
	Subject         []string         `cbor:"13,keyasint,omitempty" json:"subject,omitempty" toml:"subject,omitempty"` // TYPE=value
	URIs            []string         `cbor:"14,keyasint,omitempty" json:"uris,omitempty" toml:"uris,omitempty"`
	UPNs            []string         `cbor:"15,keyasint,omitempty" json:"upns,omitempty" toml:"upns,omitempty"`
	Policies        []string         `cbor:"16,keyasint,omitempty" json:"policies,omitempty" toml:"policies,omitempty"` // OIDs
	Extensions      []Extension      `cbor:"17,keyasint,omitempty" json:"extensions,omitempty" toml:"extensions,omitempty"`
	CA              *SubordinateCA   `cbor:"18,keyasint,omitempty" json:"ca,omitempty" toml:"ca,omitempty"` // nil = end-entity certificates
	CriticalOptions *CriticalOptions `cbor:"19,keyasint,omitempty" json:"critical_options,omitempty" toml:"critical_options,omitempty"`

	// MaxKeyLifetime limits how long a key is certified again, from its first certificate to the
	// expiry of its last. 0 = no limit. From Format 6 on.
	MaxKeyLifetime Milliseconds `cbor:"20,keyasint,omitempty" json:"max_key_lifetime,omitempty" toml:"max_key_lifetime,omitempty"`
}

// KeyTooOld reports whether a further certificate until notAfter exceeds MaxKeyLifetime for a key
// that was first certified at since. since is 0 for a new key.
func (p *ProfileTerms) KeyTooOld(since, notAfter Instant) bool {
	return p.MaxKeyLifetime != 0 && since != 0 && notAfter > since.Add(p.MaxKeyLifetime)
}

// allowsOlderKeys reports whether p certifies a key for longer than limit does.
func (p *ProfileTerms) allowsOlderKeys(limit *ProfileTerms) bool {
	return limit.MaxKeyLifetime != 0 && (p.MaxKeyLifetime == 0 || p.MaxKeyLifetime > limit.MaxKeyLifetime)
}

// Stored reports whether the state records the profile's certificates.
func (p *ProfileTerms) Stored() bool { return p.Store == nil || *p.Store }

// MaxUnstoredValidity is the longest max_validity of a profile with store = false.
const MaxUnstoredValidity = 7 * Day

// Profile is a stored profile. It replaces a built-in one with the same name.
type Profile struct {
	Rev          uint64 `cbor:"1,keyasint"`
	Name         string `cbor:"2,keyasint"`
	Version      uint64 `cbor:"3,keyasint"` // 1 for the first with this name; the count continues after it is removed
	ProfileTerms `cbor:"4,keyasint"`
	Set          Origin `cbor:"5,keyasint"`
	Hash         []byte `cbor:"6,keyasint"`           // command.ProfileHash, which identifies it in certificates
	Dropped      bool   `cbor:"7,keyasint,omitempty"` // removed, and kept only for its Version; a built-in one with this name is used again
}

// Profiles for certificates of the cluster itself. They are built in and cannot be replaced.
const (
	ProfileCA   = "ca"
	ProfileOCSP = "ocsp"
)

// Profiles for SSH certificates. They are built in and can be replaced.
const (
	ProfileSSHLogin = "ssh-login"
	ProfileSSHHost  = "ssh-host"
)

// Limits of a profile.
const (
	maxNameRules    = 64
	maxUsages       = 32
	maxCertValidity = 10 * 366 * Day // of a leaf certificate; that of a CA certificate is a setting of its issuer
	maxBackdate     = Day
)

// Check validates everything that needs no knowledge of X.509. Its error says what to change.
func (p *ProfileTerms) Check() error {
	for _, l := range []struct {
		what string
		list []string
		min  int
	}{{"key usage", p.Usage, 1}, {"extended key usage", p.ExtendedUsage, 0}, {"kind of key", p.Keys, 1}} {
		if len(l.list) < l.min || len(l.list) > maxUsages {
			return fmt.Errorf("the profile has %d %ss: allowed are %d to %d", len(l.list), l.what, l.min, maxUsages)
		}
		if err := CheckNames(l.what, l.list); err != nil {
			return err
		}
	}
	if p.MaxValidity < Minute || p.MaxValidity > maxCertValidity {
		return fmt.Errorf("max_validity = %s: allowed are %s to %s", p.MaxValidity, Minute, maxCertValidity)
	}
	if !p.Stored() && p.MaxValidity > MaxUnstoredValidity {
		return fmt.Errorf("store = false requires a max_validity of at most %s, got %s", MaxUnstoredValidity, p.MaxValidity)
	}
	if p.DefaultValidity < Minute || p.DefaultValidity > p.MaxValidity {
		return fmt.Errorf("default_validity = %s: allowed are %s to max_validity = %s", p.DefaultValidity, Minute, p.MaxValidity)
	}
	if p.MaxKeyLifetime != 0 && (p.MaxKeyLifetime < Minute || p.MaxKeyLifetime > maxCertValidity) {
		return fmt.Errorf("max_key_lifetime must be between %s and %s, got %s", Minute, maxCertValidity, p.MaxKeyLifetime)
	}
	if p.MaxKeyLifetime != 0 && !p.Stored() {
		return errors.New("max_key_lifetime cannot be combined with store = false, because a key's age is read from its stored certificates")
	}
	if p.Backdate < 0 || p.Backdate > maxBackdate {
		return fmt.Errorf("backdate = %s: allowed are 0 to %s", p.Backdate, maxBackdate)
	}
	switch p.CommonName {
	case "", "none", "first", "request":
	default:
		return fmt.Errorf("common_name = %q: choose none, first or request", p.CommonName)
	}
	if len(p.Names) > maxNameRules {
		return fmt.Errorf("the profile has %d rules for names: at most %d are allowed", len(p.Names), maxNameRules)
	}
	for i := range p.Names {
		if err := p.Names[i].check(); err != nil {
			return fmt.Errorf("rule %d for names: %w", i+1, err)
		}
	}
	return p.checkContent()
}

func (r *NameRule) check() error {
	if err := CheckNames("requester", []string{r.Requester}); err != nil {
		return err
	}
	for _, l := range []struct {
		what string
		list []string
	}{{"dns name", r.DNS}, {"ip range", r.IPs}, {"uri", r.URIs}, {"email", r.Emails}, {"login", r.Logins},
		{"subject attribute", r.Subject}, {"upn", r.UPNs}, {"policy OID", r.Policies}, {"extension OID", r.Extensions}} {
		if err := CheckNames(l.what, l.list); err != nil {
			return err
		}
	}
	return nil
}
