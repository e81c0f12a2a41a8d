// Package manifest implements the file format of chancery apply and chancery export.
//
// Parse reads a file, ReadState reads a cluster, NewPlan compares the two, and Export converts a
// cluster to a file. Only ReadState and Change.Send use the network.
//
// A plan is advice to its own caller. The nodes authorize, validate and govern each request as they
// do for the individual commands. A request can contain values from ReadState, which a compromised
// node can falsify, so every change that does must set Change.basedOn.
package manifest

import (
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A Table is a top-level table of a file.
type Table string

// The tables of a file.
const (
	Settings   Table = "settings"
	IDPs       Table = "idps"
	Profiles   Table = "profiles"
	Principals Table = "principals"
	Issuers    Table = "issuers"
	Keys       Table = "keys"
	Consumers  Table = "consumers"
)

// The json tags of the following types are the field names in a file. Export omits a zero field only
// if it is tagged omitempty, so that an exported file also detects a value that is added later.

// IDP is an identity provider.
type IDP struct {
	Issuer   string `json:"issuer"`
	Audience string `json:"audience"`
	JWKS     string `json:"jwks"` // an https URL, a JWK set, or "" for OIDC discovery
	CA       string `json:"ca"`   // PEM

	SSO          bool     `json:"sso,omitempty"`
	Scopes       []string `json:"scopes,omitempty"`
	PersonClaim  string   `json:"person_claim,omitempty"`
	ClientSecret string   `json:"client_secret,omitempty"` // not confidential: nodes publish it
}

// Principal is a user or service.
type Principal struct {
	Kind    lifecycle.PrincipalKind `json:"kind"`
	Roles   []string                `json:"roles"`
	SSHKeys []string                `json:"ssh_keys"`
	Certs   []string                `json:"certs"` // hex SHA-256 of each public key
	JWTs    []string                `json:"jwts"`
	SSOOnly bool                    `json:"sso_only,omitempty"`
}

// Registration holds the fields of a consumer that the permission consumer.write can change.
type Registration struct {
	Owner     string                  `json:"owner"`
	Contact   string                  `json:"contact"`
	Keys      []string                `json:"keys"`
	Class     lifecycle.ConsumerClass `json:"class"`
	Expect    int                     `json:"expect"`
	Lifetime  lifecycle.Milliseconds  `json:"lifetime"`
	Ephemeral bool                    `json:"ephemeral"`

	ProbeAs       string   `json:"probe_as,omitempty"`
	ProbeDNS      []string `json:"probe_dns,omitempty"`
	ProbeURIs     []string `json:"probe_uris,omitempty"`
	ProbeAudience string   `json:"probe_audience,omitempty"`
	ProbeIssuer   string   `json:"probe_issuer,omitempty"`
	ClientsOnly   bool     `json:"clients_only,omitempty"`
	NoProbe       bool     `json:"no_probe,omitempty"`
}

// Login holds the field of a consumer that belongs to its principal.
type Login struct {
	JWTs []string `json:"jwts"`
}

// Consumer is a registered verifier.
type Consumer struct {
	Registration
	Login
}

// Material holds the fields of a key or issuer that are fixed when it is created.
type Material struct {
	Create   *bool               `json:"create,omitempty"` // nil means true
	Alg      lifecycle.Algorithm `json:"alg"`
	Bits     int                 `json:"bits,omitempty"`
	Custody  lifecycle.Custody   `json:"custody"`
	Nodes    []string            `json:"nodes,omitempty"`
	Escrow   string              `json:"escrow,omitempty"` // PEM public key
	NoEscrow bool                `json:"no_escrow,omitempty"`
}

// Metadata holds the fields of a key or issuer that chancery key policy set changes.
type Metadata struct {
	Owner  string            `json:"owner"`
	Reason string            `json:"reason"`
	Labels map[string]string `json:"labels"`
	Policy lifecycle.Policy  `json:"policy"`
}

// Usage holds what a key signs. It is fixed when the key is created.
type Usage struct {
	Purpose lifecycle.Purpose `json:"purpose"`
	Issuer  string            `json:"issuer,omitempty"`
}

// Key is a signing key that is not an issuer's.
type Key struct {
	Usage
	Material
	Metadata
}

// Hierarchy holds who signs an issuer's CA certificate.
type Hierarchy struct {
	Root     bool   `json:"root,omitempty"`
	External bool   `json:"external,omitempty"`
	Parent   string `json:"parent,omitempty"`
}

// Terms holds the fields that chancery issuer set changes.
type Terms struct {
	CN             string                 `json:"cn"`
	Organization   string                 `json:"organization"`
	Subject        []string               `json:"subject,omitempty"`
	PathLen        int                    `json:"path_len"`
	Validity       lifecycle.Milliseconds `json:"validity"`
	PermitDNS      []string               `json:"permit_dns"`
	PermitIPs      []string               `json:"permit_ips"`
	PermitEmails   []string               `json:"permit_emails,omitempty"`
	PermitURIs     []string               `json:"permit_uris,omitempty"`
	ExcludeDNS     []string               `json:"exclude_dns,omitempty"`
	ExcludeIPs     []string               `json:"exclude_ips,omitempty"`
	ExcludeEmails  []string               `json:"exclude_emails,omitempty"`
	ExcludeURIs    []string               `json:"exclude_uris,omitempty"`
	ExtendedUsage  []string               `json:"extended_usage,omitempty"`
	CRLEvery       lifecycle.Milliseconds `json:"crl_every"`
	CRLValid       lifecycle.Milliseconds `json:"crl_valid"`
	ShardCRL       bool                   `json:"shard_crl"`
	OCSPValid      lifecycle.Milliseconds `json:"ocsp_valid"`
	StrictIssuance bool                   `json:"strict_issuance"`
	ACME           []string               `json:"acme"`
	ACMETerms      string                 `json:"acme_terms"`
	ACMEChallenges []string               `json:"acme_challenges"`
	ACMENetworks   []string               `json:"acme_networks,omitempty"`
	ACMEAs         string                 `json:"acme_as,omitempty"`
}

// Issuer is a certificate authority.
type Issuer struct {
	Hierarchy
	Material
	Terms
	Metadata
}

func (h Hierarchy) kind() lifecycle.IssuerKind {
	switch {
	case h.Root:
		return lifecycle.RootIssuer
	case h.External:
		return lifecycle.ExternalIssuer
	}
	return lifecycle.IssuingIssuer
}

func termsOf(t lifecycle.IssuerTerms) Terms {
	n := t.Names
	out := Terms{
		CN: t.CommonName, Organization: t.Organization, Subject: t.Subject, PathLen: t.PathLen, Validity: t.CAValidity,
		PermitDNS: n.PermittedDNS, PermitIPs: n.PermittedIPs, PermitEmails: n.PermittedEmails, PermitURIs: n.PermittedURIs,
		ExcludeDNS: n.ExcludedDNS, ExcludeIPs: n.ExcludedIPs, ExcludeEmails: n.ExcludedEmails, ExcludeURIs: n.ExcludedURIs,
		CRLEvery: t.CRLEvery, CRLValid: t.CRLValid, ShardCRL: t.ShardCRL, OCSPValid: t.OCSPValid,
		StrictIssuance: t.StrictIssuance, ACME: t.ACME, ACMETerms: t.ACMETerms, ExtendedUsage: t.ExtendedUsage,
	}
	if c := t.ACMEChallenges; c != nil {
		out.ACMEChallenges, out.ACMENetworks, out.ACMEAs = c.Types, c.Networks, c.Principal
	}
	return out
}

// stored is the inverse of termsOf.
func (t Terms) stored() lifecycle.IssuerTerms {
	out := lifecycle.IssuerTerms{
		CommonName: t.CN, Organization: t.Organization, Subject: t.Subject, PathLen: t.PathLen, CAValidity: t.Validity,
		Names: lifecycle.NameConstraints{
			PermittedDNS: t.PermitDNS, PermittedIPs: t.PermitIPs, PermittedEmails: t.PermitEmails, PermittedURIs: t.PermitURIs,
			ExcludedDNS: t.ExcludeDNS, ExcludedIPs: t.ExcludeIPs, ExcludedEmails: t.ExcludeEmails, ExcludedURIs: t.ExcludeURIs,
		},
		CRLEvery: t.CRLEvery, CRLValid: t.CRLValid, ShardCRL: t.ShardCRL, OCSPValid: t.OCSPValid,
		StrictIssuance: t.StrictIssuance, ACME: t.ACME, ACMETerms: t.ACMETerms, ExtendedUsage: t.ExtendedUsage,
	}
	if len(t.ACMEChallenges) > 0 {
		out.ACMEChallenges = &lifecycle.ACMEChallenges{Types: t.ACMEChallenges, Networks: t.ACMENetworks, Principal: t.ACMEAs}
	}
	return out
}
