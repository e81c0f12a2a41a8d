package state

import (
	"encoding/hex"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// The issuer in Settings.TLSIssuer certifies each node's identity key for Settings.TLSNames. A node's
// ID is the hash of that key, so the index of public keys finds its certificates.

func checkTLSFormat(format uint64, s lifecycle.Settings) Outcome {
	if format < command.Format6 && s.TLSIssuer != "" {
		return refuse(FormatTooLow, "", "tls_issuer and tls_names require format %d, and the cluster is at %d: upgrade every node, then run chancery cluster raise-format", command.Format6, format)
	}
	return Outcome{}
}

func (x *tx) isNodeTLS(profile, requester string) bool {
	return lifecycle.IsNodeTLS(profile, requester) && x.Cluster().Format >= command.Format6
}

// checkNodeTLS allows a node's certificate only as the settings describe it.
func (x *tx) checkNodeTLS(it *command.IssueItem) Outcome {
	name, s := it.Serial.String(), x.Cluster().Settings
	otherNames := len(it.IPs) + len(it.URIs) + len(it.Emails) + len(it.UPNs)
	switch {
	case string(it.Issuer) != s.TLSIssuer || !s.AreTLSNames(it.DNS) || otherNames > 0 || it.SSH() || it.CA || it.Instance != "" || it.Replaces != nil:
		return refuse(Denied, name, "a node's certificate must be from tls_issuer, and for tls_names only")
	case it.NotAfter > it.Serial.At().Add(lifecycle.NodeTLSLifetime):
		return refuse(Invalid, name, "a node's certificate must expire within %s", lifecycle.NodeTLSLifetime)
	}
	return Outcome{}
}

// checkNodeTLSKey requires that a node's certificate is for the identity key of a trusted member.
func (x *tx) checkNodeTLSKey(c *lifecycle.Certificate) Outcome {
	if !x.isNodeTLS(c.Profile, c.Requester) {
		return Outcome{}
	}
	if n := x.Node(lifecycle.NodeID(hex.EncodeToString(c.SPKIHash))); n == nil || !n.Trusted() {
		return refuse(NodeNotMember, c.Serial.String(), "the public key is not that of a member outside quarantine")
	}
	return Outcome{}
}

// checkReservedNames keeps Settings.TLSNames out of callers' certificates. It includes the common
// name, because some verifiers use it if a certificate has no DNS names.
func (x *tx) checkReservedNames(it *command.IssueItem) Outcome {
	s := &x.Cluster().Settings
	if len(s.TLSNames) == 0 || it.SSH() || strings.HasPrefix(it.Requester, nodeActor) {
		return Outcome{}
	}
	if err := s.CheckNotReserved(append([]string{it.Subject}, it.DNS...)...); err != nil {
		return refuse(CertificateRefused, it.Serial.String(), "%v", err)
	}
	return Outcome{}
}

// recentSerials returns the certificates for a node's identity key that are recent enough to be
// unexpired certificates for Settings.TLSNames, oldest first.
func recentSerials(r Reader, node lifecycle.NodeID, now lifecycle.Instant) (serials []lifecycle.Serial) {
	hash, _ := hex.DecodeString(string(node)) // a node's ID was checked when it joined
	oldest := lifecycle.NewSerial(max(0, now.Add(-lifecycle.NodeTLSLifetime)), [13]byte{})
	r.Ascend(TableCertKeys, string(hash)+serialKey(oldest), func(key string, _ []byte) bool {
		if !strings.HasPrefix(key, string(hash)) {
			return false
		}
		serials = append(serials, serialAt(key))
		return true
	})
	return serials
}

// revokeNodeTLS revokes the certificates of a node that was removed.
func (x *tx) revokeNodeTLS(n *lifecycle.Node) {
	if x.Cluster().Format < command.Format6 {
		return
	}
	var done []*lifecycle.Certificate
	for _, s := range recentSerials(x.cold, n.ID, x.clock) {
		it := &command.RevokeItem{Serial: s, Reason: lifecycle.CessationOfOperation, Comment: "node " + n.Name + " was removed"}
		if c, o := x.findRevocable(it); o.OK() && c.NodeTLS() {
			x.putRevocation(c, x.certRevocation(it))
			done = append(done, c)
		}
	}
	x.putTallies()
	x.recordCertificates(EventCertRevoked, "", done)
}

// NodeTLSCertificate returns a node's newest unexpired certificate for Settings.TLSNames, or nil.
// It may be revoked, or date from earlier settings.
func (v *View) NodeTLSCertificate(node lifecycle.NodeID, now lifecycle.Instant) (newest *lifecycle.Certificate, err error) {
	err = v.cold(func(r Reader) error {
		for _, s := range recentSerials(r, node, now) {
			c, err := v.readCertificate(r, s)
			if err != nil {
				return err
			}
			if c != nil && c.NodeTLS() && c.IssuedAt != 0 && now <= c.NotAfter && (newest == nil || c.IssuedAt >= newest.IssuedAt) {
				newest = c
			}
		}
		return nil
	})
	return newest, err
}
