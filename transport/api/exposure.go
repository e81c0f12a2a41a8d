package api

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(reading[wire.NodeExposure]("node.exposure", wire.PathNodeExposure, "List the keys, tokens and secrets that a node held or could have seen", (*call).nodeExposure))
}

// nodeExposure derives its response from the state alone, so an interrupted incident response can
// continue from it.
func (c *call) nodeExposure() (any, error) {
	v := c.snap.View
	n, err := authority.FindNode(v, c.name())
	if err != nil {
		return nil, err
	}
	out := &wire.NodeExposure{Node: c.node(n), Tokens: c.exposedTokens(n), Position: transport.Position(v.Position())}
	if out.Keys, err = c.exposedKeys(n); err != nil {
		return nil, err
	}
	responders, err := c.responderCertificates(n)
	if err != nil {
		return nil, err
	}
	out.Responders = []wire.ExposedResponder{}
	for _, cert := range responders {
		if cert.State != lifecycle.CertRevoked {
			out.Responders = append(out.Responders, wire.ExposedResponder{Issuer: string(cert.Issuer), Serial: cert.Serial.String()})
		}
	}
	cluster := v.Cluster()
	out.Renewable = predatesRemoval(v.CompromisedAt(n.ID.Source()), n)
	out.GossipKey = cluster.GossipKey == nil || predatesRemoval(cluster.GossipKey.Rotated.At, n)
	if s := cluster.ACMESecret; s != nil {
		out.ACMESecret = predatesRemoval(s.Newest.Rotated.At, n) ||
			slices.ContainsFunc(s.Former, func(f lifecycle.FormerSecret) bool { return c.now() < f.Until })
	}
	for _, other := range v.Nodes() {
		selfCertified := other.Status != lifecycle.Removed
		if (other.Voter || selfCertified) && other.ID != n.ID {
			out.VoterCAs += pemOf(other.CACert)
		}
	}
	tlsSteps, err := c.nodeTLSSteps(n)
	if err != nil {
		return nil, err
	}
	out.Steps = slices.Concat(c.keySteps(n, out.Keys), c.externalCASteps(n), c.missingCopySteps(n), tlsSteps, c.clusterSteps(n, responders), c.unsignedFieldSteps(n))
	return out, nil
}

func predatesRemoval(at lifecycle.Instant, n *lifecycle.Node) bool {
	return n.Status != lifecycle.Removed || at < n.RemovedAt
}

func (c *call) exposedKeys(n *lifecycle.Node) (keys []wire.ExposedKey, err error) {
	v := c.snap.View
	keys = []wire.ExposedKey{}
	v.EachKey("", func(k *lifecycle.Key) bool {
		e := wire.ExposedKey{Key: string(k.ID), KeyPairs: []uint64{}, Shared: []uint64{}, Active: k.Active}
		for _, ver := range v.Versions(k.ID) {
			if ver.Shared == nil {
				if i := v.Instance(k.ID, ver.Number, n.ID); i != nil && i.KID != "" && (i.Condition != lifecycle.Erased || i.VerifyOnly(ver)) {
					e.KeyPairs = append(e.KeyPairs, ver.Number)
				}
			} else if slices.Contains(ver.Shared.Holders, n.ID) && !ver.Distrusts() {
				e.Shared = append(e.Shared, ver.Number)
			}
		}
		if is := v.Issuer(k.ID); is != nil {
			e.Issuer, e.Root = true, is.Kind == lifecycle.RootIssuer
		}
		e.Unrevoked, err = c.unrevokedVersions(k.ID, n)
		if len(e.KeyPairs)+len(e.Shared)+len(e.Unrevoked) > 0 {
			keys = append(keys, e)
		}
		return err == nil
	})
	return keys, err
}

// unrevokedVersions returns the versions that revoking the node's instances would change.
func (c *call) unrevokedVersions(key lifecycle.KeyID, n *lifecycle.Node) ([]uint64, error) {
	v := c.snap.View
	revoke := &command.Revoke{Key: key, Node: n.ID, Reason: lifecycle.KeyCompromise, KeepShared: true}
	o := state.DryRun(v, &command.Command{Body: revoke, Header: command.Header{At: c.now(), Actor: c.caller.Principal, Node: c.Service.Ledger().NodeID()}})
	if o.Code == state.InstanceNotFound {
		return []uint64{}, nil
	}
	return o.Versions, o.Err()
}

// responderCertificates returns the unexpired certificates of the node's current and former OCSP
// keys, including revoked ones. It omits keys that another member uses: the node may have announced
// them without having the private key.
func (c *call) responderCertificates(n *lifecycle.Node) (certs []*lifecycle.Certificate, err error) {
	v := c.snap.View
	others := map[[sha256.Size]byte]bool{}
	for _, other := range v.Nodes() {
		if other.ID != n.ID && other.Status != lifecycle.Removed {
			others[sha256.Sum256(other.ResponderKey)] = true
		}
	}
	// The subject contains the node's name, which a replacement may reuse.
	q := state.CertQuery{Name: "OCSP " + n.Name + " *", Profile: lifecycle.ProfileOCSP, From: c.now(), Limit: state.MaxCertPage,
		States: []lifecycle.CertState{lifecycle.CertIssued, lifecycle.CertHeld, lifecycle.CertRevoked}}
	for cert, err := range v.AllCertificates(q) {
		if err != nil {
			return nil, fmt.Errorf("find the OCSP responder certificates of %s: %w", n.Name, err)
		}
		if cert.IntentAt >= n.Joined.At && predatesRemoval(cert.IntentAt, n) && !others[[sha256.Size]byte(cert.SPKIHash)] {
			certs = append(certs, cert)
		}
	}
	return certs, nil
}

// exposedTokens returns every valid bearer token from before the removal, because any of them may
// have been sent to the node or relayed through it.
func (c *call) exposedTokens(n *lifecycle.Node) []wire.ExposedToken {
	tokens, ancestry := []wire.ExposedToken{}, c.snap.Ancestry(c.caller.Source)
	for _, t := range c.snap.Tokens() {
		if t.Account == nil && c.validBeforeRemoval(t, n) {
			own := t.ID == c.caller.TokenID
			tokens = append(tokens, wire.ExposedToken{ID: t.ID, Principal: t.Principal, Own: own,
				SourceOfOwn: !own && slices.Contains(ancestry, lifecycle.FromToken.Of(t.ID))})
		}
	}
	return tokens
}

func (c *call) validBeforeRemoval(t *lifecycle.Token, n *lifecycle.Node) bool {
	p := c.snap.Principal(t.Principal)
	return t.RevokedAt == 0 && !t.Ended(c.now()) && (p == nil || p.RevokedAt == 0) && predatesRemoval(t.Created.At, n)
}
