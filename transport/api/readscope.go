package api

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// defaultProfile is the profile that clients read first when a request specifies none.
const defaultProfile = "server"

// A readScope decides which issuers, certificates, profiles and consumers a principal may read. Its
// methods read only hot rows, so they can run during a search of the certificates.
type readScope struct {
	view      *state.View
	principal *lifecycle.Principal // nil reads nothing

	// allCAs is set if the principal has cert.read for all keys. The other fields are then empty.
	allCAs bool

	requesters []*lifecycle.Principal   // the principal, and the service accounts of the team that it leads
	issuers    map[lifecycle.KeyID]bool // its own CAs, those that certify its keys, and all CAs above them

	// These are computed when they are first needed.
	issuerKeys map[string]bool  // SHA-256 of each public key of those issuers
	cas        []*lifecycle.Key // all X.509 and SSH CAs
}

func newReadScope(v *state.View, p *lifecycle.Principal) *readScope {
	s := &readScope{view: v, principal: p, issuers: map[lifecycle.KeyID]bool{}}
	if s.allCAs = s.certificatesOf(allKeys); s.allCAs || !s.certificatesOf("") {
		return s
	}
	s.requesters = []*lifecycle.Principal{p}
	if state.IsTeamLead(p) {
		for _, account := range v.Principals() {
			if state.InTeamOf(p, account) {
				s.requesters = append(s.requesters, account)
			}
		}
	}
	for _, is := range v.Issuers() {
		if !s.certificatesOf(is.Name) && !slices.ContainsFunc(is.Certifies, s.certificatesOf) {
			continue
		}
		chain := v.ChainIssuers(is.Name, v.Clock())
		if is.Parent != "" { // the issuer may have no certificate yet
			chain = append(chain, v.ChainIssuers(is.Parent, v.Clock())...)
		}
		for _, name := range chain {
			s.issuers[name] = true
		}
	}
	return s
}

// reads returns the scope of the caller in the request's state.
func (c *call) reads() *readScope {
	if c.scope == nil || c.scope.view != c.snap.View {
		c.scope = newReadScope(c.snap.View, c.snap.Principal(c.caller.Principal))
	}
	return c.scope
}

// certificatesOf reports whether the principal may read all certificates of an X.509 or SSH CA.
func (s *readScope) certificatesOf(ca lifecycle.KeyID) bool {
	return access.Holds(s.principal, permission.CertRead, ca)
}

// issuer reports whether the principal may read an issuer's settings and CA certificates.
func (s *readScope) issuer(name lifecycle.KeyID) bool { return s.allCAs || s.issuers[name] }

// A certificateRef has the fields of a certificate that decide who may read it.
type certificateRef struct {
	issuer    lifecycle.KeyID
	requester string
	instance  string // the kid of the cluster's key pair that it certifies, or ""
}

func refOf(cert *lifecycle.Certificate) certificateRef {
	return certificateRef{issuer: cert.Issuer, requester: cert.Requester, instance: cert.Instance}
}

// certificate reports whether the principal may read a certificate.
func (s *readScope) certificate(cert *lifecycle.Certificate) bool {
	isCA := cert.CA || cert.Profile == lifecycle.ProfileCA
	return s.includes(refOf(cert)) || (isCA && s.isKeyOfIssuer(cert.SPKIHash))
}

// isKeyOfIssuer reports whether a public key belongs to one of the readable issuers.
func (s *readScope) isKeyOfIssuer(spkiHash []byte) bool {
	if s.issuerKeys == nil {
		s.issuerKeys = map[string]bool{}
		for name := range s.issuers {
			for _, version := range s.view.Versions(name) {
				for _, instance := range s.view.Instances(name, version.Number) {
					hash := sha256.Sum256(instance.SPKI)
					s.issuerKeys[string(hash[:])] = true
				}
			}
		}
	}
	return s.issuerKeys[string(spkiHash)]
}

func (s *readScope) includes(ref certificateRef) bool {
	isRequester := func(p *lifecycle.Principal) bool { return p.Name == ref.requester }
	if s.allCAs || s.certificatesOf(ref.issuer) || slices.ContainsFunc(s.requesters, isRequester) {
		return true
	}
	certified := s.view.VersionByKID(ref.instance)
	return certified != nil && s.certificatesOf(certified.Key)
}

// hasCertificateOf reports whether an issuer has issued a certificate to the principal or to its team.
// It reads cold rows.
func (s *readScope) hasCertificateOf(issuer lifecycle.KeyID) (bool, error) {
	for _, p := range s.requesters {
		for _, err := range s.view.AllCertificates(state.CertQuery{Requester: p.Name, Issuer: issuer, Limit: 1}) {
			return err == nil, err
		}
	}
	return false, nil
}

// profile reports whether the principal, or a service account of its team, may use a profile.
func (s *readScope) profile(p *pki.Profile) bool {
	isBuiltin := p.Version == 0 // its content is in the manual
	if s.allCAs || isBuiltin {
		return true
	}
	for name := range s.issuers {
		if is := s.view.Issuer(name); is != nil && s.certificatesOf(name) && slices.Contains(is.ACME, p.Name) {
			return true
		}
	}
	return slices.ContainsFunc(s.requesters, func(who *lifecycle.Principal) bool { return s.usesProfile(who, p) })
}

func (s *readScope) usesProfile(who *lifecycle.Principal, p *pki.Profile) bool {
	// A profile that was written for a principal is its own, even before it has a role on a CA.
	if slices.ContainsFunc(p.Terms.Names, func(rule lifecycle.NameRule) bool { return rule.Requester == who.Name }) {
		return true
	}
	if p.Terms.CA != nil && slices.Contains(p.Terms.CA.Requesters, who.Name) {
		return true
	}
	for _, ca := range s.allCAKeys() {
		issues := who.SignsWith(ca.ID) || access.Holds(who, permission.CertRevoke, ca.ID)
		if !issues || (ca.Purpose == lifecycle.ForSSH) != p.ForSSH() {
			continue
		}
		if p.Name == defaultProfile || p.HasRuleFor(authority.Requester(s.view, ca.ID, authority.Caller{Principal: who.Name})) {
			return true
		}
	}
	return false
}

func (s *readScope) allCAKeys() []*lifecycle.Key {
	if s.cas == nil {
		s.cas = []*lifecycle.Key{}
		s.view.EachKey("", func(k *lifecycle.Key) bool {
			if k.Purpose == lifecycle.ForCertificate || k.Purpose == lifecycle.ForSSH {
				s.cas = append(s.cas, k)
			}
			return true
		})
	}
	return s.cas
}

// consumersOf reports whether the principal may read what the consumers of a key report about it.
func (s *readScope) consumersOf(key lifecycle.KeyID) bool {
	return access.Holds(s.principal, permission.ConsumerRead, key)
}

// consumer returns the part of a consumer that concerns the keys that the principal may read, or nil if
// there is none. A consumer reads all of its own registration.
func (s *readScope) consumer(con *lifecycle.Consumer) *lifecycle.Consumer {
	hidden := func(key lifecycle.KeyID) bool { return !s.consumersOf(key) }
	isOwn := s.principal != nil && s.principal.Name == con.Name
	if isOwn || !slices.ContainsFunc(con.Keys, hidden) {
		return con
	}
	part := *con
	part.Keys = slices.DeleteFunc(slices.Clone(con.Keys), hidden)
	if len(part.Keys) == 0 {
		return nil
	}
	return &part
}

// checkReadsIssuer also allows the issuer of the caller's own certificates, which clients read before
// they revoke those.
func (c *call) checkReadsIssuer(name lifecycle.KeyID) error {
	if c.reads().issuer(name) {
		return nil
	}
	if own, err := c.reads().hasCertificateOf(name); own || err != nil {
		return err
	}
	return c.may(permission.CertRead, name)
}

func (c *call) checkReadsCertificate(cert *lifecycle.Certificate) error {
	if c.reads().certificate(cert) {
		return nil
	}
	return c.may(permission.CertRead, cert.Issuer)
}

func (c *call) checkReadsProfile(p *pki.Profile) error {
	if c.reads().profile(p) {
		return nil
	}
	return &authority.Denied{Why: fmt.Sprintf("%s may not use profile %s, so it may not read it: `chancery profile list` shows those that it may use", c.caller.Principal, p.Name)}
}
