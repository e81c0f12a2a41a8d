package issuing

import (
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// authorizeSubordinate checks the permission and the path length for a profile with a ca table.
func (j *issuance) authorizeSubordinate(v *state.View, ca *pki.CA, profile *pki.Profile) error {
	is := v.Issuer(lifecycle.KeyID(j.Issuer))
	if j.verb == "cert.renew" || j.Caller.KeyHash != nil {
		return caProfileDenied(profile.Name)
	}
	if p := v.Principal(j.Caller.Principal); !profile.Terms.CA.Lists(p) && !access.Decide(p, permission.CertIssueCA, is.Name).Allowed {
		remedy := "an admin can add it to ca.requesters with chancery profile set " + profile.Name + " --file FILE"
		if p != nil && p.Team != "" {
			remedy = "ca.requesters does not apply to it, because a team lead created it: use a principal that an admin of all keys created"
		}
		return &authority.Denied{Why: fmt.Sprintf("profile %s issues CA certificates, and %s lacks the permission %s on issuer %s; %s",
			profile.Name, j.Caller.Principal, permission.CertIssueCA, is.Name, remedy)}
	}
	if p := v.Principal(j.Caller.Principal); !profile.Terms.CA.Lists(p) {
		if why := v.SubordinateCADenial(p, is.Name); why != "" {
			return &authority.Denied{Why: why + ", or to add " + j.Caller.Principal + " to ca.requesters of profile " + profile.Name}
		}
	}
	have, want := min(is.PathLen, ca.PathLen()), profile.Terms.CA.PathLen
	if have > want {
		return nil
	}
	hint := fmt.Sprintf("use an issuer that was created with --path-len %d or more", want+1)
	if parent := v.Issuer(is.Parent); parent != nil && parent.PathLen > want {
		hint = fmt.Sprintf("pass --issuer %s, or %s", parent.Name, hint)
	}
	return authority.Refuse(state.CertificateRefused, hint, "issuer %s has path length %d, but profile %s requires at least %d: nothing was signed", is.Name, have, profile.Name, want+1)
}

func caProfileDenied(profile string) error {
	return &authority.Denied{Why: fmt.Sprintf("profile %s issues CA certificates, which ACME and renewal cannot request: use chancery cert sign", profile)}
}

// reservedNames returns the DNS names that the caller's subordinate CA must not certify. With the
// cluster's own names, it could impersonate a node to clients that trust the root.
func (j *issuance) reservedNames(v *state.View) []string {
	p, issuer := v.Principal(j.Caller.Principal), lifecycle.KeyID(j.Issuer)
	if access.Decide(p, permission.CertIssueCA, issuer).Allowed && v.SubordinateCADenial(p, issuer) == "" {
		return nil // an admin of the issuer gets exactly the profile's constraints
	}
	return v.Cluster().Settings.TLSNames
}

// checkDistinctCA rejects a subordinate CA that shares its key or subject with a CA of the cluster.
// Verifiers would mix up the two, and revoking one would not stop the other.
func checkDistinctCA(v *state.View, spki []byte, d *pki.Draft) error {
	kid, err := publish.Thumbprint(spki)
	if err != nil {
		return err
	}
	if version := v.VersionByKID(kid); version != nil {
		return authority.Refuse(state.CertificateRefused, "for a CA in the cluster, use chancery issuer create --parent", "the CSR's public key belongs to the cluster's key %s: nothing was signed", version.Key)
	}
	for _, is := range v.Issuers() {
		if !v.ReservesSubject(is.Name, "") { // lintSubordinate rejects the subject of the signing CA
			continue
		}
		for _, row := range v.CACerts(is.Name) {
			facts, err := lifecycle.ReadCertificate(row.DER)
			if err != nil {
				return err
			}
			if strings.EqualFold(pki.FormatSubject(facts.Subject), d.FullSubject()) {
				return authority.Refuse(state.CertificateRefused, "choose another subject", "the subject %s belongs to issuer %s: nothing was signed", d.FullSubject(), is.Name)
			}
		}
	}
	return nil
}
