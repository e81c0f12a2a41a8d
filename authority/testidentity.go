package authority

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// clientProfile decides which names and keys the X.509 certificates of a test identity can have.
const clientProfile = "client"

// authorizeTestNames requires that the profiles give the caller the names of any test identity to which a
// change gives access. It returns the rows on which that depends.
func authorizeTestNames(v *state.View, caller Caller, body command.Body) ([]command.RowRef, error) {
	if add, ok := body.(*command.AddToken); ok && add.Principal == caller.Principal {
		return nil, nil // such a token cannot use the test identity
	}
	grant := v.TestGrantOf(body)
	if grant == nil {
		return v.TestGrantReads(body), nil
	}
	t := grant.Identity
	for _, id := range grant.Keys {
		var err error
		profile := clientProfile
		switch k := v.Key(id); {
		case k == nil:
		case k.Purpose == lifecycle.ForCertificate:
			err = ProfileOrBuiltin(v, profile).AllowsClient(Requester(v, id, caller), t.Name, pki.Names{DNS: t.DNS, URIs: t.URIs})
			if err == nil {
				err = v.Cluster().Settings.CheckNotReserved(append([]string{t.Name}, t.DNS...)...)
			}
			if err == nil {
				if denied := authorizeTestLifetimes(v, caller, grant.Consumer); denied != nil {
					return nil, denied
				}
			}
		case k.Purpose == lifecycle.ForSSH:
			profile = lifecycle.ProfileSSHLogin
			err = ProfileOrBuiltin(v, profile).AllowsLogin(Requester(v, id, caller), t.Name)
		}
		if err != nil {
			return nil, &Denied{fmt.Sprintf("the test identity of consumer %s requires that %s can request its certificate from %s: %v; "+
				"choose a name that `chancery profile show %s` allows, or ask an admin to make this change", grant.Consumer, caller.Principal, id, err, profile)}
		}
	}
	return v.TestGrantReads(body), nil
}

// authorizeTestLifetimes reserves X.509 test identities for those who can edit the client profile, if it has
// stricter lifetimes than the built-in one. Test certificates must outlast a rotated CA key's real ones, so
// they cannot follow those limits.
func authorizeTestLifetimes(v *state.View, caller Caller, consumer string) error {
	var setting string
	switch terms := ProfileOrBuiltin(v, clientProfile).Terms; {
	case access.Decide(v.Principal(caller.Principal), access.ProfileEdit, "").Allowed:
		return nil
	case terms.MaxValidity < pki.Builtin(clientProfile).Terms.MaxValidity:
		setting = "max_validity"
	case terms.MaxKeyLifetime != 0:
		setting = "max_key_lifetime"
	default:
		return nil
	}
	return &Denied{fmt.Sprintf("the test certificates of consumer %s would exceed the %s of profile %s: ask an admin of all keys to make this change", consumer, setting, clientProfile)}
}

// checkProbeOptionsFormat names the options that need format 9, which the refusal of Apply does not.
func checkProbeOptionsFormat(v *state.View, r *command.ConsumerRecord) error {
	if r.TestIdentity == nil && !r.ClientsOnly && !r.NoProbe {
		return nil
	}
	return requireFormat9(v, "--probe-as, --clients-only and --no-probe require")
}

func requireFormat9(v *state.View, whatRequires string) error {
	if format := v.Cluster().Format; format < command.Format9 {
		return Refuse(state.FormatTooLow, "upgrade every node, then run chancery cluster raise-format",
			"%s format %d, and the cluster is at %d", whatRequires, command.Format9, format)
	}
	return nil
}

// checkProbeKey refuses a public key that the consumer's CAs would not certify. spki may be empty.
func checkProbeKey(v *state.View, c *lifecycle.Consumer, spki []byte) error {
	if len(spki) == 0 {
		return nil
	}
	if err := requireFormat9(v, "--probe-key requires"); err != nil {
		return err
	}
	public, err := x509.ParsePKIXPublicKey(spki)
	if err != nil {
		return Refuse(state.Invalid, "send a DER SubjectPublicKeyInfo", "cannot read the probe key: %v", err)
	}
	keyType, err := pki.KeyType(public)
	if err != nil {
		return Refuse(state.Invalid, "", "the probe key: %v", err)
	}
	allowed := ProfileOrBuiltin(v, clientProfile).Terms.Keys
	if hasKeyFor(v, c.Keys, lifecycle.ForCertificate) && !slices.Contains(allowed, keyType) {
		return Refuse(state.CertificateRefused, "chancery profile show "+clientProfile, "the probe key has the type %s, and profile %s allows only: %s",
			keyType, clientProfile, strings.Join(allowed, ", "))
	}
	return nil
}

func hasKeyFor(v *state.View, keys []lifecycle.KeyID, purpose lifecycle.Purpose) bool {
	return slices.ContainsFunc(keys, func(id lifecycle.KeyID) bool {
		k := v.Key(id)
		return k != nil && k.Purpose == purpose
	})
}

// testIdentityWarnings explains what a registration does to the test identity. enrols is whether it
// creates an enrolment token.
func testIdentityWarnings(v *state.View, body command.Body, enrols bool) (warnings []string) {
	grant := v.TestGrantOf(body)
	if grant == nil {
		return nil
	}
	var issuing []string
	for _, id := range grant.Keys {
		k := v.Key(id)
		if k == nil || !k.Purpose.HasTestIdentities() {
			continue
		}
		if is := v.Issuer(id); is == nil || len(is.ExtendedUsage) == 0 || slices.Contains(is.ExtendedUsage, "clientAuth") {
			issuing = append(issuing, string(id))
		}
		if k.Purpose == lifecycle.ForToken && !k.Policy.AllowsCaller(grant.Consumer) {
			warnings = append(warnings, fmt.Sprintf("the probe gets no JWTs of %s until you add %s to its allowed_callers", id, grant.Consumer))
		}
		if below := v.IssuersBelow(id); len(below) > 0 && !slices.ContainsFunc(below, func(k lifecycle.KeyID) bool { return slices.Contains(grant.Keys, k) }) {
			warnings = append(warnings, fmt.Sprintf("the test identity gets no certificates from the CAs below %s: to test their revocations, add --key %s", id, below[0]))
		}
	}
	if len(issuing) == 0 {
		return append(warnings, "the test identity has no effect, because none of the consumer's keys issues client certificates, SSH certificates or JWTs")
	}
	warnings = append(warnings, fmt.Sprintf("the probe gets real credentials for %s, which work at every service that trusts %s: give that name no privileges",
		grant.Identity.Name, strings.Join(issuing, " or ")))
	old := v.TestIdentity(grant.Consumer)
	if c := v.Consumer(grant.Consumer); c == nil || command.TestIdentityOf(old).Equal(grant.Identity) {
		return warnings
	}
	if hadKey := old != nil && len(old.PublicKey) > 0; hadKey || hasKeyFor(v, grant.Keys, lifecycle.ForToken) {
		next := "enrol again with the new enrolment token"
		if !enrols {
			next = "run chancery consumer register " + grant.Consumer + " --again, and enrol again"
		}
		warnings = append(warnings, "the consumer's earlier tokens and probe key cannot use the new test identity: "+next)
	}
	return warnings
}
