package compose

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Usages of profiles for SSH certificates. Such profiles have no others.
const (
	UsageSSHLogin = "ssh-login"
	UsageSSHHost  = "ssh-host"
)

// AnyPurpose, as the only extended usage of a profile, requests certificates without an extended
// key usage, which verifiers accept for any purpose. The state stores it as an empty list.
const AnyPurpose = "any"

// RolePrefix marks the requester of a name rule as a role.
const RolePrefix = "role:"

// SSHExtensions returns the permissions that an SSH certificate can give on a server. They are
// also the defaults of ssh-keygen.
func SSHExtensions() []string {
	return []string{"permit-X11-forwarding", "permit-agent-forwarding", "permit-port-forwarding", "permit-pty", "permit-user-rc"}
}

// anything allows admins and operators all names. Others need their own rules.
func anything() []lifecycle.NameRule {
	var out []lifecycle.NameRule
	for _, role := range []lifecycle.Role{lifecycle.Admin, lifecycle.Operator} {
		out = append(out, lifecycle.NameRule{Requester: RolePrefix + string(role), DNS: []string{"**"}, IPs: []string{"0.0.0.0/0", "::/0"},
			URIs: []string{"https://**", "spiffe://**"}, Emails: []string{"*@*"}})
	}
	return out
}

// anyLogin allows admins and operators all logins in SSH certificates.
func anyLogin() []lifecycle.NameRule {
	return []lifecycle.NameRule{{Requester: RolePrefix + string(lifecycle.Admin), Logins: []string{"*"}}, {Requester: RolePrefix + string(lifecycle.Operator), Logins: []string{"*"}}}
}

// BuiltinProfiles returns the profiles that exist in every cluster, by name.
func BuiltinProfiles() map[string]lifecycle.ProfileTerms {
	modern := []string{"P-256", "P-384", "Ed25519", "RSA-3072", "RSA-4096"}
	withRSA2048 := append(slices.Clone(modern), "RSA-2048")
	profiles := map[string]lifecycle.ProfileTerms{
		"server": {Usage: []string{"digitalSignature", "keyEncipherment"}, ExtendedUsage: []string{"serverAuth"}, Keys: withRSA2048,
			DefaultValidity: 30 * lifecycle.Day, MaxValidity: 90 * lifecycle.Day, CommonName: "first", Names: anything()},
		"client": {Usage: []string{"digitalSignature"}, ExtendedUsage: []string{"clientAuth"}, Keys: modern,
			DefaultValidity: lifecycle.Day, MaxValidity: 30 * lifecycle.Day, CommonName: "request", Names: anything(), NamesOptional: true},
		"workload": {Usage: []string{"digitalSignature", "keyEncipherment"}, ExtendedUsage: []string{"serverAuth", "clientAuth"}, Keys: modern,
			DefaultValidity: lifecycle.Day, MaxValidity: 7 * lifecycle.Day, CommonName: "none", Names: anything()},
		"code": {Usage: []string{"digitalSignature"}, ExtendedUsage: []string{"codeSigning"}, Keys: modern,
			DefaultValidity: 90 * lifecycle.Day, MaxValidity: 366 * lifecycle.Day, CommonName: "request", Names: anything(), NamesOptional: true},
		"timestamp": {Usage: []string{"digitalSignature"}, ExtendedUsage: []string{"timeStamping"}, Keys: modern,
			DefaultValidity: 10 * 365 * lifecycle.Day, MaxValidity: 10 * 366 * lifecycle.Day, CommonName: "request", Names: anything(), NamesOptional: true},
		lifecycle.ProfileOCSP: {Usage: []string{"digitalSignature"}, ExtendedUsage: []string{"OCSPSigning"}, Keys: modern,
			DefaultValidity: 30 * lifecycle.Day, MaxValidity: 30 * lifecycle.Day, CommonName: "request", Names: anything(), NamesOptional: true, OCSPNoCheck: true},
		lifecycle.ProfileSSHLogin: {Usage: []string{UsageSSHLogin}, ExtendedUsage: SSHExtensions(), Keys: withRSA2048,
			DefaultValidity: 8 * lifecycle.Hour, MaxValidity: 7 * lifecycle.Day, Names: anyLogin()},
		lifecycle.ProfileSSHHost: {Usage: []string{UsageSSHHost}, Keys: withRSA2048,
			DefaultValidity: 30 * lifecycle.Day, MaxValidity: 90 * lifecycle.Day, Names: anything()},
	}
	for name, t := range profiles {
		t.Backdate = lifecycle.Backdate
		profiles[name] = t
	}
	return profiles
}

// CompleteProfile completes a requested profile. It takes omitted fields from a built-in profile,
// normalizes the rules, marks those that use variables, and gives each default one encoding. It
// leaves Backdate alone, because only the decoder can tell 0 from an omitted value.
func CompleteProfile(name string, t *lifecycle.ProfileTerms) {
	builtin := BuiltinProfiles()
	_, known := builtin[name]
	switch {
	case slices.Contains(t.Usage, UsageSSHLogin):
		name = lifecycle.ProfileSSHLogin
	case slices.Contains(t.Usage, UsageSSHHost):
		name = lifecycle.ProfileSSHHost
	case !known:
		name = "server"
	}
	base := builtin[name]
	switch {
	case t.Usage != nil:
	case t.CA != nil:
		t.Usage = []string{"keyCertSign", "cRLSign"}
	case name == "server" && len(t.ExtendedUsage) > 0 && !slices.Contains(t.ExtendedUsage, "serverAuth") && !slices.Contains(t.ExtendedUsage, AnyPurpose):
		t.Usage = builtin["client"].Usage // keyEncipherment is for servers
	default:
		t.Usage = base.Usage
	}
	if AllowsAnyPurpose(t) {
		t.ExtendedUsage = base.ExtendedUsage
		if forSSH(&base) {
			t.ExtendedUsage = builtin["server"].ExtendedUsage
		}
	}
	if t.Keys == nil {
		t.Keys = base.Keys
	}
	t.MaxValidity = cmp.Or(t.MaxValidity, max(base.MaxValidity, t.DefaultValidity))
	t.DefaultValidity = cmp.Or(t.DefaultValidity, min(base.DefaultValidity, t.MaxValidity))
	t.Names = NormalRules(t.Names, strings.ToLower)
	for i := range t.Names {
		t.Names[i].Variables = t.Names[i].HasBraces()
	}
	if t.Stored() {
		t.Store = nil // the default has one encoding
	}
	if o := t.Options(); o.ForceCommand == "" && len(o.SourceAddress) == 0 && !o.VerifyRequired {
		t.CriticalOptions = nil
	}
	if t.CA != nil && len(t.CA.Requesters) > 0 {
		t.CA = denyOmittedNames(*t.CA)
	}
}

// denyOmittedNames fills each empty list of permitted names with one that nobody can use, because
// an empty list permits every name of its kind. RFC 6761 reserves the domain "invalid".
func denyOmittedNames(ca lifecycle.SubordinateCA) *lifecycle.SubordinateCA {
	n := &ca.Names
	for list, unusable := range map[*[]string]string{&n.PermittedDNS: "invalid", &n.PermittedURIs: "invalid", &n.PermittedEmails: "invalid", &n.PermittedIPs: "0.0.0.0/32"} {
		if len(*list) == 0 {
			*list = []string{unusable}
		}
	}
	return &ca
}

// SetProfile returns the command that stores a requested profile.
func SetProfile(name string, t lifecycle.ProfileTerms) *command.SetProfile {
	CompleteProfile(name, &t)
	if slices.Equal(t.ExtendedUsage, []string{AnyPurpose}) {
		t.ExtendedUsage = nil
	}
	return &command.SetProfile{Name: name, Terms: t}
}

// ExplicitProfile returns the request for which SetProfile stores t. Stored terms must pass through
// it before they are shown or sent again, or an empty extended usage would count as omitted.
func ExplicitProfile(t lifecycle.ProfileTerms) lifecycle.ProfileTerms {
	if AllowsAnyPurpose(&t) {
		t.ExtendedUsage = []string{AnyPurpose}
	}
	return t
}

// AllowsAnyPurpose reports whether stored terms issue X.509 end-entity certificates without an
// extended key usage.
func AllowsAnyPurpose(t *lifecycle.ProfileTerms) bool {
	return len(t.ExtendedUsage) == 0 && t.CA == nil && !forSSH(t)
}

func forSSH(t *lifecycle.ProfileTerms) bool {
	return slices.Contains(t.Usage, UsageSSHLogin) || slices.Contains(t.Usage, UsageSSHHost)
}
