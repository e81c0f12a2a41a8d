package report

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// RenewalKind is the kind of object that has to be renewed.
type RenewalKind string

// Kinds of renewals.
const (
	RenewRoot         RenewalKind = "root"
	RenewCA           RenewalKind = "ca"
	RenewCRL          RenewalKind = "crl"
	RenewCertificate  RenewalKind = "certificate"
	RenewToken        RenewalKind = "token"
	RenewConfirmation RenewalKind = "confirmation"
)

// A Renewal is something that expires unless a person acts.
type Renewal struct {
	Due    lifecycle.Instant
	Kind   RenewalKind
	Name   string
	ID     string // distinguishes the renewals of one kind and name; may be empty
	Owner  string
	Action string

	// LateAt is when its regular renewal has been missed, so that a person has to act.
	LateAt lifecycle.Instant
}

// LateAfter returns when a certificate or token with this lifetime is late: after two thirds of it, when
// clients renew, and a grace period of another tenth for their timers and random delays.
func LateAfter(from, until lifecycle.Instant) lifecycle.Instant {
	return lifecycle.RenewAfter(from, until) + (until-from)/10
}

// confirmationLate is how long before its date an owner's confirmation is late.
const confirmationLate = 7 * lifecycle.Day

// TokenRenewals returns the valid API tokens among tokens. Logins, console sessions and ACME accounts need no renewal.
func TokenRenewals(v *state.View, tokens []*lifecycle.Token, now lifecycle.Instant) (all []Renewal) {
	for _, t := range tokens {
		isLogin := (t.Label == compose.LoginLabel || t.Label == lifecycle.SessionLabel) && t.ExpiresAt <= t.Created.At.Add(lifecycle.Day)
		p := v.Principal(t.Principal)
		revoked := t.RevokedAt != 0 || p == nil || p.RevokedAt != 0
		if isLogin || revoked || t.Account != nil || t.Ended(now) {
			continue
		}
		r := Renewal{Due: t.ExpiresAt, Kind: RenewToken, Name: t.Principal, ID: t.ID, Owner: t.Created.By, Action: "chancery token create " + t.Principal}
		r.LateAt = LateAfter(t.Created.At, t.ExpiresAt)
		if t.ExpiresAt <= t.Created.At.Add(lifecycle.Day) { // it is for one job, and is no longer listed by then
			r.LateAt = t.ExpiresAt
		}
		if v.GetsTokenKey(t.Principal) { // a token that is printed has no signing key
			r.Action += " --out FILE"
		}
		if v.Consumer(t.Principal) != nil {
			r.Action = "chancery consumer register " + t.Principal + " --again --out FILE"
		}
		all = append(all, r)
	}
	return all
}

// KeyRenewals returns the owner's next confirmation of a key, and its imported certificates.
func KeyRenewals(v *state.View, k *lifecycle.Key) (all []Renewal) {
	name := string(k.ID)
	versions := slices.DeleteFunc(v.Versions(k.ID), func(ver *lifecycle.Version) bool { return !maySignLater(ver) })
	if len(versions) > 0 && k.ConfirmBy != 0 {
		all = append(all, Renewal{Due: k.ConfirmBy, Kind: RenewConfirmation, Name: name, Owner: k.Owner, Action: "chancery key confirm " + name + " --reason TEXT",
			LateAt: k.ConfirmBy.Add(-confirmationLate)})
	}
	for _, ver := range versions {
		for _, i := range v.PublicKeys(ver) {
			if i.Certificate != nil && i.Certificate.Imported() {
				all = append(all, Renewal{Due: i.Certificate.NotAfter, Kind: RenewCertificate, Name: name, ID: i.KID, Owner: k.Owner,
					Action: "import a new key with its certificate: docs/guides/key-custody.md", LateAt: LateAfter(i.Certificate.NotBefore, i.Certificate.NotAfter)})
			}
		}
	}
	return all
}

func maySignLater(ver *lifecycle.Version) bool {
	return !ver.State.Terminal() && ver.State != lifecycle.Deactivated
}
