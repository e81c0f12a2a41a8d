package state

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// RenewalNeedsCredentials returns why a certificate's key alone cannot get a successor from a version
// of its issuer, or "" if the certificate's sources allow it.
func (v *View) RenewalNeedsCredentials(c *lifecycle.Certificate, version uint64) (why string, err error) {
	err = v.cold(func(cold Reader) error {
		why = v.renewalNeedsCredentials(cold, c, version)
		return nil
	})
	return why, err
}

func (r rows) renewalNeedsCredentials(cold Reader, c *lifecycle.Certificate, version uint64) string {
	if why := r.whySourcesCannotRenew(c); why != "" {
		return why
	}
	// A node with a copy of a shared key can record its certificates in any node's name. They stay
	// under that version, so that replacing the key ends them.
	if v := r.VersionByKID(c.IssuerKID); v != nil && v.Shared != nil && v.Number != version && r.sharedKeyLeaked(v) {
		return fmt.Sprintf("certificate %s was signed by %s, whose shared key is compromised", c.Serial, subject(v.Key, v.Number))
	}
	return whyFirstKeyCompromised(cold, c)
}

func (r rows) sharedKeyLeaked(v *lifecycle.Version) bool {
	return v.Revocation != nil && v.Revocation.Reason.IsCompromise() || len(v.Shared.Exposed) > 0 ||
		slices.ContainsFunc(v.Shared.Holders, func(id lifecycle.NodeID) bool {
			n := r.Node(id)
			return n != nil && n.Compromised
		})
}
