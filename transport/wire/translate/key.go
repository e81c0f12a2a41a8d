package translate

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"encoding/hex"
	"maps"
	"slices"
	"strings"

	"filippo.io/mldsa"
	pqx509 "filippo.io/mldsa/x509"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	register(wire.PathKeys, (*builder).createKey)
	register(wire.PathPolicy, (*builder).setPolicy)
	register(wire.PathRotate, (*builder).rotate)
	register(wire.PathActivate, (*builder).activate)
	register(wire.PathResume, (*builder).resume)
	register(wire.PathDeactivate, (*builder).deactivate)
	register(wire.PathRevoke, (*builder).revoke)
	register(wire.PathDestroy, (*builder).destroy)
	register(wire.PathReplace, (*builder).replace)
	register(wire.PathShare, (*builder).share)
	register(wire.PathEnvelopes, (*builder).deliver)
	register(wire.PathResumeRotation, (*builder).resumeRotation)
	register(wire.PathSkipGate, (*builder).skipGate)
}

// Labels returns labels in the order in which they are stored.
func Labels(m map[string]string) (labels []lifecycle.Label) {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		labels = append(labels, lifecycle.Label{Name: name, Value: m[name]})
	}
	return labels
}

// SetPolicy converts a request to replace the policy of a key.
func SetPolicy(key string, in *wire.SetPolicy) *command.SetPolicy {
	return &command.SetPolicy{Key: lifecycle.KeyID(key), Policy: in.Policy, Owner: in.Owner, Reason: in.BusinessReason,
		ConfirmBy: in.ConfirmBy.Instant(), Labels: Labels(in.Labels)}
}

func (b *builder) setPolicy() command.Body { return SetPolicy(b.name, request[wire.SetPolicy](b)) }

func (b *builder) createKey() command.Body {
	return b.newKey(request[wire.CreateKey](b), planned[command.CreateKey](b), lifecycle.Distributed)
}

// newKey takes from the plan whether a key that verifiers pin is shared, if the request leaves that open,
// and the node of a root. unshared is the custody that the key has otherwise.
func (b *builder) newKey(in *wire.CreateKey, plan *command.CreateKey, unshared lifecycle.Custody) *command.CreateKey {
	c := &command.CreateKey{Name: lifecycle.KeyID(in.Name), Alg: in.Alg, Bits: in.Bits, Owner: in.Owner, Reason: in.BusinessReason,
		Labels: Labels(in.Labels), Issuer: lifecycle.KeyID(in.Issuer)}
	var err error
	c.Purpose, err = lifecycle.ParsePurpose(string(in.Purpose))
	b.fail(err)
	c.Custody, err = lifecycle.ParseCustody(string(cmp.Or(in.Custody, unshared)))
	b.fail(err)
	mayShare := in.Custody == "" && in.Node == "" && c.Purpose.IsPinned(c.Issuer)
	if in.Sharing == nil && (c.Custody == lifecycle.Shared || (mayShare && plan.Sharing != nil)) {
		in.Sharing = &wire.Sharing{}
	}
	if in.Sharing == nil {
		c.Node = b.node(in.Node)
		if in.Node == "" && unshared == lifecycle.Singleton {
			c.Node = plan.Node
		}
		c.DeclinedSharing = in.Custody != "" && plan.DeclinedSharing
	} else {
		sharing := *in.Sharing
		if in.Node != "" {
			sharing.Nodes = append(slices.Clip(sharing.Nodes), in.Node)
		}
		alg, bits := algorithmOf(sharing.PublicKey)
		c.Custody, c.Alg, c.Bits, c.Sharing = lifecycle.Shared, cmp.Or(c.Alg, alg), cmp.Or(c.Bits, bits), b.sharing(&sharing, plan.Sharing)
	}
	if c.Alg = cmp.Or(c.Alg, lifecycle.ES256); c.Alg.IsRSA() {
		c.Bits = cmp.Or(c.Bits, lifecycle.DefaultRSABits)
	}
	c.Policy = compose.KeyPolicy(c.Purpose, c.Alg, c.Custody)
	if len(in.Policy) > 0 {
		c.Policy, err = wire.MergePolicy(c.Policy, in.Policy)
		b.fail(err)
	}
	return c
}

// algorithmOf returns the default algorithm of an existing key, or zero values if there is none.
func algorithmOf(spki []byte) (lifecycle.Algorithm, int) {
	public, err := pqx509.ParsePKIXPublicKey(spki)
	if err != nil { // public may be a nil *mldsa.PublicKey
		return "", 0
	}
	switch key := public.(type) {
	case *rsa.PublicKey:
		return lifecycle.RS256, key.N.BitLen()
	case *mldsa.PublicKey:
		return lifecycle.Algorithm(key.Parameters().String()), 0
	case ed25519.PublicKey:
		return lifecycle.EdDSA, 0
	case *ecdsa.PublicKey:
		if key.Curve == elliptic.P384() {
			return lifecycle.ES384, 0
		}
	}
	return "", 0
}

// sharing takes the kid and the canonical object URI from the plan. Each holder checks both
// against the public key, which is the caller's. It also takes the kit's escrow key from the plan, and
// marks it, so that Apply accepts no other.
func (b *builder) sharing(in *wire.Sharing, plan *command.Sharing) *command.Sharing {
	if b.require(plan != nil); plan == nil {
		return nil
	}
	s := &command.Sharing{Provenance: lifecycle.Dealt, Chain: in.Chain, ThroughHost: in.ThroughHost}
	s.EscrowKey = in.EscrowKey
	if len(in.EscrowKey) == 0 && !in.NoEscrow && len(in.PublicKey) == 0 {
		b.require(len(plan.EscrowKey) > 0)
		s.EscrowKey, s.KitEscrow = plan.EscrowKey, true
	}
	for _, name := range in.Nodes {
		s.Nodes = append(s.Nodes, b.node(name))
	}
	slices.Sort(s.Nodes)
	s.Nodes = slices.Compact(s.Nodes)
	if len(in.PublicKey) > 0 {
		s.Provenance, s.SPKI, s.KID = lifecycle.Imported, in.PublicKey, plan.KID
	}
	if in.KID != s.KID {
		s.ImportedKID = in.KID
	}
	if in.Object != "" {
		s.Provenance, s.Object = lifecycle.Adopted, plan.Object
	}
	return s
}

func (b *builder) rotate() command.Body {
	in, plan := request[wire.Rotate](b), planned[command.PrepareVersion](b)
	c := &command.PrepareVersion{Key: b.key(), Version: plan.Version, Comment: in.Comment}
	c.Alg, c.Bits = compose.NewAlgorithm(in.Alg, in.Bits)
	if in.Sharing != nil {
		c.Sharing = b.sharing(in.Sharing, plan.Sharing)
	}
	return c
}

func (b *builder) activate() command.Body {
	in := request[wire.VersionVerb](b)
	return &command.ActivateVersion{Key: b.key(), Version: cmp.Or(in.Version, planned[command.ActivateVersion](b).Version), Early: in.Early, Comment: in.Comment}
}

func (b *builder) resume() command.Body {
	in := request[wire.VersionVerb](b)
	return &command.ResumeVersion{Key: b.key(), Version: b.version(in.Version, planned[command.ResumeVersion](b).Version), Comment: in.Comment}
}

func (b *builder) deactivate() command.Body {
	in := request[wire.VersionVerb](b)
	b.require(in.Version != 0) // otherwise it means the active version, which needs no signature
	return &command.DeactivateVersion{Key: b.key(), Version: in.Version, Comment: in.Comment}
}

// minKIDPrefix is the length from which a kid can mean the start of a thumbprint.
const minKIDPrefix = 8

// revoke takes from the plan which shared version a kid belongs to.
func (b *builder) revoke() command.Body {
	in, plan := request[wire.Revoke](b), planned[command.Revoke](b)
	reason, err := lifecycle.ParseReason(string(in.Reason))
	b.fail(err)
	c := &command.Revoke{Key: b.key(), Versions: in.Versions, Reason: reason, Comment: in.Comment, Distrust: in.Distrust,
		CompromisedSince: b.pastTime(in.CompromisedSince.Instant(), plan.CompromisedSince)}
	if b.require(in.Node == ""); in.KID != "" {
		b.require(len(plan.Versions) == 1)
		b.selects(func(s *command.Selection) bool { // the version's thumbprint, then its imported kid
			return len(s.Names) > 0 && (len(in.KID) >= minKIDPrefix && strings.HasPrefix(s.Names[0], in.KID) || slices.Contains(s.Names[1:], in.KID))
		})
		c.Versions = plan.Versions
	}
	return c
}

// pastTime allows the leader to move a time that is slightly in its future to its own now.
func (b *builder) pastTime(requested, planned lifecycle.Instant) lifecycle.Instant {
	b.require(planned <= requested && planned >= requested.Add(-maxClockSkew))
	b.out.Signature.Time = planned
	return planned
}

func (b *builder) destroy() command.Body {
	in := request[wire.Destroy](b)
	b.require(!in.Cancel)
	return &command.ScheduleDestroy{Key: b.key(), Version: b.version(in.Version, planned[command.ScheduleDestroy](b).Version), Comment: in.Comment}
}

func (b *builder) replace() command.Body {
	in, plan := request[wire.Replace](b), planned[command.Replace](b)
	reason, err := lifecycle.ParseReason(string(in.Reason))
	b.fail(err)
	return &command.Replace{Key: b.key(), Versions: in.Versions, Version: plan.Version, Reason: reason,
		CompromisedSince: b.pastTime(in.CompromisedSince.Instant(), plan.CompromisedSince), Comment: in.Comment, Distrust: in.Distrust}
}

func (b *builder) share() command.Body {
	in := request[wire.ShareKey](b)
	b.require(!in.Cancel)
	return &command.ShareKey{Key: b.key(), Version: b.version(in.Version, planned[command.ShareKey](b).Version),
		Instance: command.Intent{Node: b.node(in.Node)}, ThroughHost: in.ThroughHost}
}

func (b *builder) deliver() command.Body {
	in := request[wire.Envelopes](b)
	c := &command.DealKey{Key: b.key(), Version: in.Version, KID: in.KID, Escrow: in.Escrow}
	for _, e := range in.Envelopes {
		envelope := command.KeyEnvelope{Node: b.node(e.Node), Data: e.Data}
		id, err := hex.DecodeString(e.Transfer)
		b.fail(err)
		copy(envelope.Transfer[:], id)
		c.Envelopes = append(c.Envelopes, envelope)
	}
	return c
}

func (b *builder) resumeRotation() command.Body {
	return &command.ResumeRotation{Key: b.key(), Comment: request[wire.ResumeRotation](b).Comment}
}

func (b *builder) skipGate() command.Body {
	in, plan := request[wire.SkipGate](b), planned[command.SkipGate](b)
	if in.Version == 0 && in.Gate == "" { // a version waits at only one gate
		b.selects(func(s *command.Selection) bool { return slices.Equal(s.Names, []string{string(plan.Gate)}) })
	}
	return &command.SkipGate{Key: b.key(), Version: b.version(in.Version, plan.Version), Gate: cmp.Or(in.Gate, plan.Gate), Comment: in.Comment}
}
