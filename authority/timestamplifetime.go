package authority

import (
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// shortTimestamps warns if the issuer of a new timestamp key expires before the lifetime in the key's
// profile has passed. No renewal helps a timestamp that was already issued.
func shortTimestamps(v *state.View, c *command.CreateKey, now lifecycle.Instant) []string {
	is := v.Issuer(c.Issuer)
	if c.Purpose != lifecycle.ForTimestamp || is == nil {
		return nil
	}
	name := c.Purpose.CertificateProfile()
	lifetime := pki.Builtin(name).Terms.DefaultValidity
	if custom := v.Profile(name); custom != nil {
		lifetime = custom.DefaultValidity
	}
	var expiries []lifecycle.Instant
	for _, ca := range v.CACerts(is.Name) {
		if ca.Version == v.Key(is.Name).Active && ca.Revocation == nil {
			expiries = append(expiries, ca.NotAfter)
		}
	}
	expiry := now.Add(is.CAValidity) // until it has a certificate
	if len(expiries) > 0 {
		expiry = slices.Min(expiries)
	}
	if expiry >= now.Add(lifetime) {
		return nil
	}
	return []string{fmt.Sprintf("timestamps from %s stop verifying on %s, when the CA certificate of %s expires, although the profile %s allows %s: "+
		"use an issuer with a longer validity, see docs/guides/code-signing.md#create-the-issuer",
		c.Name, time.UnixMilli(int64(expiry)).UTC().Format(time.DateOnly), is.Name, name, lifetime)}
}
