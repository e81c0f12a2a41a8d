// Package testgrant limits a consumer's test identity to what its grantors may request themselves.
//
// A grantor is a principal that set the identity or gave access to it. Each of them may have kept a
// credential, so the identity is suspended for a key as soon as one of them may not request the same
// certificates or JWTs. A suspension is derived from the state, and lifts when its cause is removed.
//
// Package state checks the grantors' roles, because Apply and the release of a JWT depend on them. This
// package adds the profiles, which Apply never evaluates.
package testgrant

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/internal/profiles"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/state"
)

// ClientProfile decides which names, keys and lifetimes the X.509 certificates of a test identity can have.
const ClientProfile = "client"

// A Suspension explains why a test identity gets no credentials of one of its keys.
type Suspension struct {
	Key    lifecycle.KeyID
	Reason string
}

// Enforced reports whether the cluster suspends test identities, and limits them to their keys.
func Enforced(v *state.View) bool { return v.Cluster().Format >= command.Format10 }

// Active returns a consumer's test identity if it covers the key and is not suspended for it, or else nil.
func Active(v *state.View, consumer string, key lifecycle.KeyID) *lifecycle.TestIdentity {
	identity := v.TestIdentityFor(consumer, key)
	if identity == nil || IsSuspended(v, consumer, key) {
		return nil
	}
	return identity
}

// IsSuspended reports whether a consumer's test identity covers the key, and is suspended for it.
func IsSuspended(v *state.View, consumer string, key lifecycle.KeyID) bool {
	return Enforced(v) && whySuspended(v, consumer, key) != ""
}

// Suspensions returns the keys for which a consumer's test identity is suspended. Unless Enforced, it
// returns those for which it will be.
func Suspensions(v *state.View, consumer string) []Suspension {
	if v.TestIdentity(consumer) == nil {
		return nil
	}
	var found []Suspension
	for _, key := range v.Consumer(consumer).Keys {
		if reason := whySuspended(v, consumer, key); reason != "" {
			found = append(found, Suspension{Key: key, Reason: reason})
		}
	}
	return found
}

// whySuspended returns "" if the identity is not suspended, or does not cover the key.
func whySuspended(v *state.View, consumer string, id lifecycle.KeyID) string {
	identity, key := v.TestIdentity(consumer), v.Key(id)
	if identity == nil || key == nil || !key.Purpose.HasTestIdentities() || !v.Consumer(consumer).TestsWith(id) {
		return ""
	}
	if reason := v.WhyGrantorMayNotSign(identity, key); reason != "" {
		return reason
	}
	names := command.TestIdentityOf(identity)
	if o := state.CheckTestClaims(consumer, names, key); !o.OK() {
		return o.Detail
	}
	for _, grantor := range identity.Grantors() {
		if err := CheckProfile(v, grantor, names, key); err != nil {
			return fmt.Sprintf("its grantor %s may not request the same certificate: %v", grantor, err)
		}
	}
	if key.Purpose == lifecycle.ForCertificate && len(identity.PublicKey) > 0 {
		if err := checkKeyType(v, identity.PublicKey); err != nil {
			return err.Error()
		}
	}
	return ""
}

// CheckProfile returns an error unless the profiles let a principal request the certificates that a key
// would issue to a test identity. The claims of a login do not count, because they cannot be checked later.
func CheckProfile(v *state.View, principal string, t *command.TestIdentity, key *lifecycle.Key) error {
	p := v.Principal(principal)
	requester := pki.Requester{Name: principal, Roles: profiles.Roles(p, key.ID)}
	switch key.Purpose {
	case lifecycle.ForSSH:
		return profiles.Find(v, lifecycle.ProfileSSHLogin).AllowsLogin(requester, t.Name)
	case lifecycle.ForCertificate:
		profile := profiles.Find(v, ClientProfile)
		if err := profile.AllowsClient(requester, t.Name, pki.Names{DNS: t.DNS, URIs: t.URIs}); err != nil {
			return err
		}
		if err := v.Cluster().Settings.CheckNotReserved(append([]string{t.Name}, t.DNS...)...); err != nil {
			return err
		}
		if !editsProfiles(p) {
			return checkLifetimes(&profile.Terms)
		}
	}
	return nil
}

// checkLifetimes refuses stricter limits than those of the built-in client profile. Test certificates
// must remain after their CA key is rotated, and a probe keeps its key, so they cannot follow such limits.
func checkLifetimes(terms *lifecycle.ProfileTerms) error {
	switch {
	case terms.MaxValidity < pki.Builtin(ClientProfile).Terms.MaxValidity:
		return fmt.Errorf("test certificates would exceed the max_validity of profile %s", ClientProfile)
	case terms.MaxKeyLifetime != 0:
		return fmt.Errorf("test certificates would exceed the max_key_lifetime of profile %s", ClientProfile)
	}
	return nil
}

func editsProfiles(p *lifecycle.Principal) bool {
	return permission.Decide(p, permission.ProfileEdit, "").Allowed
}

func checkKeyType(v *state.View, spki []byte) error {
	public, err := x509.ParsePKIXPublicKey(spki)
	if err != nil {
		return fmt.Errorf("read the probe key: %w", err)
	}
	keyType, err := pki.KeyType(public)
	if err != nil {
		return fmt.Errorf("the probe key: %w", err)
	}
	return CheckKeyType(v, keyType)
}

// CheckKeyType returns an error unless the client profile allows a probe key of that type.
func CheckKeyType(v *state.View, keyType string) error {
	allowed := profiles.Find(v, ClientProfile).Terms.Keys
	if !slices.Contains(allowed, keyType) {
		return fmt.Errorf("the probe key has the type %s, and profile %s allows only: %s", keyType, ClientProfile, strings.Join(allowed, ", "))
	}
	return nil
}

// Lifetime returns how long a new test certificate of a consumer is valid. It exceeds the max_validity of
// the client profile only if every grantor could change that profile, or if it is an SSH certificate,
// whose private key is discarded. The consumer must have a test identity.
func Lifetime(v *state.View, consumer string, key lifecycle.KeyID, use lifecycle.TestUse) lifecycle.Milliseconds {
	if !Enforced(v) || v.Key(key).Purpose != lifecycle.ForCertificate {
		return use.MaxLifetime()
	}
	for _, grantor := range v.TestIdentity(consumer).Grantors() {
		if !editsProfiles(v.Principal(grantor)) {
			return min(use.MaxLifetime(), profiles.Find(v, ClientProfile).Terms.MaxValidity)
		}
	}
	return use.MaxLifetime()
}

// WhyUnusable explains why a consumer's test identity gets no credentials of a key, and how to change
// that. It returns "" if it gets them, or if the consumer has no test identity.
func WhyUnusable(v *state.View, consumer string, key lifecycle.KeyID) string {
	identity := v.TestIdentity(consumer)
	switch {
	case identity == nil:
	case slices.Contains(identity.ExcludedKeys, key):
		return fmt.Sprintf("the test identity of %s does not cover %s, which was added later: to extend it, run %s, and enrol again",
			consumer, key, SetAgainCommand(v, consumer, command.TestIdentityOf(identity)))
	case IsSuspended(v, consumer, key):
		return fmt.Sprintf("the test identity of %s is suspended for %s (%s): run %s, and enrol again",
			consumer, key, whySuspended(v, consumer, key), SetAgainCommand(v, consumer, command.TestIdentityOf(identity)))
	}
	return ""
}

// SetAgainCommand returns the command line that replaces a consumer's test identity by a new one with the
// same names. It contains every name, so that the caller sees what it grants.
func SetAgainCommand(v *state.View, consumer string, t *command.TestIdentity) string {
	register := "chancery consumer register " + consumer
	line := register + " --again --probe-as " + shell.Quote(t.Name)
	for _, name := range t.DNS {
		line += " --probe-dns " + shell.Quote(name)
	}
	for _, uri := range t.URIs {
		line += " --probe-uri " + shell.Quote(uri)
	}
	if t.Audience != "" {
		line += " --probe-audience " + shell.Quote(t.Audience)
	}
	if t.Issuer != "" {
		line += " --probe-issuer " + shell.Quote(t.Issuer)
	}
	if !Enforced(v) { // one entry cannot replace an identity yet
		return register + " --replace --probe-as '' && " + line
	}
	return line
}
