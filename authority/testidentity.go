package authority

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/internal/testgrant"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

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
	for _, id := range grant.Keys {
		k := v.Key(id)
		if k == nil {
			continue
		}
		if err := testgrant.CheckProfile(v, caller.Principal, grant.Identity, k); err != nil {
			profile := testgrant.ClientProfile
			if k.Purpose == lifecycle.ForSSH {
				profile = lifecycle.ProfileSSHLogin
			}
			return nil, &Denied{fmt.Sprintf("the test identity of consumer %s requires that %s can request its certificate from %s without the claims of a login: %v; "+
				"see what `chancery profile show %s` allows, or ask an admin of all keys to make this change", grant.Consumer, caller.Principal, id, err, profile)}
		}
	}
	return v.TestGrantReads(body), nil
}

// checkProbeKey refuses a public key that the consumer's CAs would not certify. spki may be empty.
func checkProbeKey(v *state.View, c *lifecycle.Consumer, spki []byte) error {
	if len(spki) == 0 {
		return nil
	}
	public, err := x509.ParsePKIXPublicKey(spki)
	if err != nil {
		return Refuse(state.Invalid, "send a DER SubjectPublicKeyInfo", "cannot read the probe key: %v", err)
	}
	keyType, err := pki.KeyType(public)
	if err != nil {
		return Refuse(state.Invalid, "", "the probe key: %v", err)
	}
	if err := testgrant.CheckKeyType(v, keyType); err != nil && hasKeyFor(v, c.Keys, lifecycle.ForCertificate) {
		return Refuse(state.CertificateRefused, "chancery profile show "+testgrant.ClientProfile, "%v", err)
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
			warnings = append(warnings, fmt.Sprintf("the test identity gets no certificates from the CAs below %s: to test their revocations, set it again with --key %s", id, below[0]))
		}
	}
	if len(issuing) == 0 {
		return append(warnings, "the test identity has no effect, because none of the consumer's keys issues client certificates, SSH certificates or JWTs")
	}
	warnings = append(warnings, fmt.Sprintf("the probe gets real credentials for %s, which work at every service that trusts %s: give that name no privileges",
		grant.Identity, strings.Join(issuing, " or ")))
	old := v.TestIdentity(grant.Consumer)
	if update, ok := body.(*command.UpdateConsumer); !ok || v.KeepsTestIdentity(update) {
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

// unusableKeyWarnings lists the keys of which a test identity that an update keeps gets no credentials.
func unusableKeyWarnings(v *state.View, c *command.UpdateConsumer) []string {
	if !v.KeepsTestIdentity(c) {
		return nil
	}
	var warnings []string
	name, excluded := c.Consumer.Name, v.ExcludedTestKeys(c)
	for _, key := range c.Consumer.Keys {
		switch {
		case slices.Contains(excluded, key):
			warnings = append(warnings, fmt.Sprintf("the test identity does not cover %s: to extend it, run %s, and enrol again",
				key, testgrant.SetAgainCommand(v, name, c.Consumer.TestIdentity)))
		case testgrant.IsSuspended(v, name, key):
			warnings = append(warnings, testgrant.WhyUnusable(v, name, key))
		}
	}
	return warnings
}

// suspensionWarnings lists the suspended test identities that a principal has granted.
func suspensionWarnings(v *state.View, principal string) []string {
	var consumers []string
	for _, c := range v.Consumers() {
		if c.TestIdentity == nil || !slices.Contains(c.TestIdentity.Grantors(), principal) {
			continue
		}
		if slices.ContainsFunc(c.Keys, func(key lifecycle.KeyID) bool { return testgrant.IsSuspended(v, c.Name, key) }) {
			consumers = append(consumers, c.Name)
		}
	}
	if len(consumers) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the test identities that %s granted to these consumers are suspended: %s; chancery status shows how to set them again",
		principal, strings.Join(consumers, ", "))}
}

// SuspendedTestKeys returns the keys for which a consumer's test identity is suspended.
func SuspendedTestKeys(v *state.View, c *lifecycle.Consumer) []lifecycle.KeyID {
	return slices.DeleteFunc(slices.Clone(c.Keys), func(key lifecycle.KeyID) bool { return !testgrant.IsSuspended(v, c.Name, key) })
}

// ActiveTestIdentity returns a consumer's test identity if it gets credentials of the key, or else nil.
func ActiveTestIdentity(v *state.View, consumer string, key lifecycle.KeyID) *lifecycle.TestIdentity {
	return testgrant.Active(v, consumer, key)
}
