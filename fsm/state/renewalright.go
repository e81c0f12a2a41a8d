package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// RenewalNeedsCredentials returns why a certificate's key alone cannot get a successor from a version
// of its issuer, or "" if the certificate's sources allow it.
func (v *View) RenewalNeedsCredentials(c *lifecycle.Certificate, version uint64) (why string, err error) {
	err = v.cold(func(cold Reader) error {
		why = cmp.Or(v.tx().whyKeyCannotRenew(c, version), whyFirstKeyCompromised(cold, c))
		return nil
	})
	return why, err
}

// renewalDenial is the part of RightToSign for a caller whose only credential is the key of c. It
// returns "" if that key is still enough.
func (x *tx) renewalDenial(c *lifecycle.Certificate, version uint64) string {
	if why := x.whyKeyCannotRenew(c, version); why != "" && x.Cluster().Format >= command.Format6 {
		return needsCredentials(c, why)
	}
	if c.Account == "" { // always so before format 5
		return ""
	}
	switch t := get[lifecycle.Token](x.hot, TableTokens, c.Account); {
	case t == nil || t.RevokedAt != 0:
		return fmt.Sprintf("ACME account %s, which ordered the certificate, was revoked: order a new certificate", c.Account)
	case t.Account.Unbound:
		return "the certificate's names must be validated again: renew it with the ACME client"
	}
	return ""
}

func needsCredentials(c *lifecycle.Certificate, why string) string {
	return why + ": renew it with the credentials of " + c.Requester
}

func (x *tx) whyKeyCannotRenew(c *lifecycle.Certificate, version uint64) string {
	if why := x.whySourcesCannotRenew(c); why != "" {
		return why
	}
	// A node with a copy of a shared key can record its certificates in any node's name. They stay
	// under that version, so that replacing the key ends them.
	if v := x.VersionByKID(c.IssuerKID); v != nil && v.Shared != nil && v.Number != version && x.sharedKeyLeaked(v) {
		return fmt.Sprintf("certificate %s was signed by %s, whose shared key is compromised", c.Serial, subject(v.Key, v.Number))
	}
	return ""
}

// sharedKeyLeaked reports whether the key of a shared version may be in other hands. The report can
// also come from the CA above it, such as an offline root.
func (x *tx) sharedKeyLeaked(v *lifecycle.Version) bool {
	compromise := x.compromiseInRows
	if x.Cluster().Format >= command.Format8 {
		compromise = x.CACompromise
	}
	if ca := x.CACert(v.Key, v.Number, ""); ca != nil && compromise(ca) != nil && x.Cluster().Format >= command.Format7 {
		return true
	}
	return v.Revocation != nil && v.Revocation.Reason.IsCompromise() || len(v.Shared.Exposed) > 0 ||
		slices.ContainsFunc(v.Shared.Holders, func(id lifecycle.NodeID) bool {
			n := x.Node(id)
			return n != nil && n.Compromised
		})
}
