package api

import (
	"cmp"
	"encoding/base64"
	"fmt"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxConfirmationBytes is the longest confirmation: 10,000 kids, 16 items for 64 of them, and a probe.
const maxConfirmationBytes = 640 << 10

func init() {
	declare(reading[wire.CanaryChallenge]("consumer.challenge", wire.PathCanaryChallenge, "Canaries to prove one's public keys with", (*call).canaryChallenge,
		wire.QueryKey, wire.QueryInstance, queryFormat).scoped())
	declare(posting("consumer.confirm", wire.PathConfirmations, "Say which public keys an instance has loaded, and which canaries verified", (*call).confirm).
		ofKind(change, maxConfirmationBytes).answers(of[wire.Confirmed]()).admittedBy((*call).admitConfirmation))
	declare(posting("consumer.end-report", wire.PathEndReport, "Expire the report of an ephemeral instance whose service has stopped", (*call).endReport).
		ofKind(change, wire.MaxLoginBytes).answers(of[wire.ReportEnded]()))
}

// checkConsumer refuses callers who confirm in the name of another consumer.
func (c *call) checkConsumer(name string, key lifecycle.KeyID) error {
	if c.Consumers == nil {
		return wire.Errorf(wire.NotAvailable, "this node takes no confirmations").WithHint("ask another node")
	}
	if c.caller.Principal != name {
		return &authority.Denied{Why: c.caller.Principal + " cannot confirm as consumer " + name + ": its own token is needed, from chancery consumer enrol"}
	}
	if c.route.kind == read {
		return c.may(permission.ConsumerConfirm, key)
	}
	// The log records the confirmation itself. An audit record of each of these decisions
	// would fill most of the journal.
	if d := access.Decide(c.snap.Principal(name), permission.ConsumerConfirm, key); !d.Allowed {
		return &authority.Denied{Why: d.Why}
	}
	return nil
}

func (c *call) canaryChallenge() (any, error) {
	key := lifecycle.KeyID(c.query.Get(wire.QueryKey))
	if err := lifecycle.CheckName("key", string(key)); err != nil {
		return nil, wire.Errorf(wire.Invalid, "?key=: %v", err)
	}
	format := cmp.Or(c.query.Get(queryFormat), "der")
	if format != "der" && format != "raw" {
		return nil, wire.Errorf(wire.Invalid, "format is der or raw, not %.20q", format)
	}
	con, err := authority.FindConsumer(c.snap.View, c.name())
	if err != nil {
		return nil, err
	}
	if err := c.checkConsumer(con.Name, key); err != nil {
		return nil, err
	}
	label := consumer.InstanceOf(c.caller, c.query.Get(wire.QueryInstance))
	ch, err := c.Consumers.Challenge(c.r.Context(), c.snap.View, con, key, label)
	if err != nil {
		return nil, err
	}
	c.w.Header()["Cache-Control"] = []string{"no-store"}
	out := wire.CanaryChallenge{Challenge: ch.ID, Consumer: con.Name, Instance: label, Key: string(key), Digest: ch.Digest, Format: format, ExpiresAt: wire.Time(ch.ExpiresAt),
		KIDs: []wire.CanaryKID{}, Proven: verifierKIDs(c.snap.View, ch.Proven), Missing: []wire.CanaryNotReady{}, Position: transport.Position(c.snap.Position())}
	for i := range ch.KIDs {
		k, err := canaryKID(c.snap.View, &ch.KIDs[i], format)
		if err != nil {
			return nil, err
		}
		out.KIDs = append(out.KIDs, k)
	}
	if ch.Algorithm != nil {
		if out.Algorithm, err = algorithmTest(c.snap.View, ch.Algorithm, format); err != nil {
			return nil, err
		}
	}
	for _, m := range ch.Missing {
		out.Missing = append(out.Missing, wire.CanaryNotReady{KID: c.snap.VerifierKID(m.KID), Node: nodeName(c.snap.View, m.Node), Why: m.Why})
	}
	return out, nil
}

func canaryKID(v *state.View, k *consumer.CanaryKID, format string) (wire.CanaryKID, error) {
	out := wire.CanaryKID{KID: v.VerifierKID(k.KID), Version: k.Version, Alg: k.Alg, Node: nodeName(v, k.Node)}
	for n := range k.Messages {
		sig := k.Sigs[n]
		if format == "raw" && (k.Alg == lifecycle.ES256 || k.Alg == lifecycle.ES384) {
			raw, err := hsm.RawECDSA(k.Alg, sig)
			if err != nil {
				return out, err
			}
			sig = raw
		}
		out.Items = append(out.Items, wire.CanaryItem{Item: n, Message: k.Messages[n], Signature: sig})
	}
	return out, nil
}

func algorithmTest(v *state.View, t *consumer.AlgorithmTest, format string) (*wire.AlgorithmTest, error) {
	detached, err := canaryKID(v, &t.CanaryKID, format)
	if err != nil {
		return nil, err
	}
	out := &wire.AlgorithmTest{Version: t.Version, Alg: t.Alg, KID: t.KID, PEM: string(publish.EncodePEM(t.SPKI)), JWKS: t.JWKS}
	for n, item := range detached.Items {
		sig, err := signing.JOSESignature(t.Alg, t.Sigs[n])
		if err != nil {
			return nil, err
		}
		out.Items = append(out.Items, wire.AlgorithmTestItem{CanaryItem: item, Token: string(item.Message) + "." + base64.RawURLEncoding.EncodeToString(sig)})
	}
	return out, nil
}

func (c *call) confirm(in *wire.ConfirmTrustSet) (any, error) {
	if err := lifecycle.CheckName("key", in.Key); err != nil {
		return nil, wire.Errorf(wire.Invalid, "%v", err)
	}
	key := lifecycle.KeyID(in.Key)
	con, err := authority.FindConsumer(c.snap.View, c.name())
	if err != nil {
		return nil, err
	}
	if err := c.checkConsumer(con.Name, key); err != nil {
		return nil, err
	}
	in.Instance = consumer.InstanceOf(c.caller, in.Instance)
	for n, kid := range in.KIDs {
		in.KIDs[n] = c.snap.ResolveKID(key, kid)
	}
	verified := map[string][]int{}
	for kid, items := range in.Verified {
		verified[c.snap.ResolveKID(key, kid)] = items
	}
	r, err := c.Consumers.Confirm(c.r.Context(), consumer.Statement{Caller: c.caller, RequestID: c.requestID, Consumer: con.Name, Instance: in.Instance, Key: key,
		Digest: in.Digest, KIDs: in.KIDs, Empty: in.Empty, Challenge: in.Challenge, Verified: verified, Algorithm: in.VerifiedAlgorithm,
		KRLVersion: in.KRLVersion, CRLs: trustStore(in.CRLs), NoFiles: in.NoFiles, Probe: c.probeOf(key, in.Probe)})
	if err != nil {
		return nil, err
	}
	var revokedRoots []string
	for _, ca := range r.RevokedRoots {
		revokedRoots = append(revokedRoots, fmt.Sprintf("%s/%d", ca.Issuer, ca.Version))
	}
	return wire.Confirmed{Consumer: con.Name, Key: in.Key, Instance: in.Instance, Digest: r.Digest, Current: r.Current, RevokedRoots: revokedRoots,
		Proven: verifierKIDs(c.snap.View, r.Proven), Unproven: verifierKIDs(c.snap.View, r.Unproven),
		ExpiresAt: wire.Time(r.ExpiresAt), Recorded: r.Recorded, Confirmed: r.Have, Expect: r.Expect, Position: c.newPosition(), UnprovenAlgorithm: r.UnprovenAlgorithm}, nil
}

func (c *call) endReport(in *wire.EndReport) (any, error) {
	if err := lifecycle.CheckName("key", in.Key); err != nil {
		return nil, wire.Errorf(wire.Invalid, "%v", err)
	}
	name := command.ConfirmationName{Consumer: c.name(), Key: lifecycle.KeyID(in.Key), Instance: consumer.InstanceOf(c.caller, in.Instance)}
	if err := c.checkConsumer(name.Consumer, name.Key); err != nil {
		return nil, err
	}
	if err := c.Consumers.EndReport(c.r.Context(), c.caller, c.requestID, name); err != nil {
		return nil, err
	}
	return wire.ReportEnded{Instance: name.Instance, Position: c.newPosition()}, nil
}

// trustStore keeps the lowest number if a CA has several CRLs, because a verifier may use any of them.
func trustStore(in *wire.LoadedCRLs) *consumer.TrustStore {
	if in == nil {
		return nil
	}
	store := &consumer.TrustStore{Roots: in.Roots, CRLs: map[string]uint64{}}
	for _, crl := range in.CRLs {
		if number, seen := store.CRLs[crl.KID]; !seen || crl.Number < number {
			store.CRLs[crl.KID] = crl.Number
		}
	}
	return store
}

func (c *call) probeOf(key lifecycle.KeyID, in *wire.ProbeReport) *consumer.Probe {
	if in == nil {
		return nil
	}
	samples := func(ids []wire.SampleID) (out []consumer.ProbedSample) {
		for _, id := range ids {
			out = append(out, consumer.ProbedSample{KID: c.snap.ResolveKID(key, id.KID), Serial: id.Serial})
		}
		return out
	}
	resolve := func(kids []string) (out []string) {
		for _, kid := range kids {
			out = append(out, c.snap.ResolveKID(key, kid))
		}
		return out
	}
	p := &consumer.Probe{Inconclusive: in.Inconclusive, Accepted: samples(in.Accepted), Rejected: samples(in.Rejected), Controls: resolve(in.Controls)}
	if d := in.Details; d != nil {
		p.Age = lifecycle.Milliseconds(d.AgeMS)
		p.Refused, p.RefusedKeys = samples(d.Refused), resolve(d.RefusedKeys)
		p.WithdrawnAccepted, p.WithdrawnRejected = resolve(d.WithdrawnAccepted), resolve(d.WithdrawnRejected)
	}
	for _, e := range in.Endpoints {
		p.Endpoints = append(p.Endpoints, consumer.Endpoint{Target: e.Target, Result: *c.probeOf(key, &e.Result),
			AcceptedControls: samples(e.AcceptedControls), AcceptsForgery: e.AcceptsForgery, Untestable: resolve(e.Untestable), Pending: e.Pending,
			Resumption: e.Resumption, WithoutSession: samples(e.WithoutSession)})
	}
	return p
}

// verifierKIDs returns the kids that a consumer finds in its key set. The result is not nil.
func verifierKIDs(v *state.View, thumbprints []string) []string {
	kids := make([]string, len(thumbprints))
	for n, thumbprint := range thumbprints {
		kids[n] = v.VerifierKID(thumbprint)
	}
	return kids
}
