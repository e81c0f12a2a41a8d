package api

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/authority/sample"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(reading[wire.Samples]("consumer.samples", wire.PathSamples, "Samples with which to test that a running verifier rejects what is revoked", (*call).samples,
		wire.QueryKey, wire.QuerySubjectKeys, wire.QueryInstance).scoped())
}

func (c *call) samples() (any, error) {
	id := lifecycle.KeyID(c.query.Get(wire.QueryKey))
	if err := lifecycle.CheckName("key", string(id)); err != nil {
		return nil, wire.Errorf(wire.Invalid, "?key=: %v", err)
	}
	subjectKeys, err := c.subjectKeys()
	if err != nil {
		return nil, err
	}
	v := c.snap.View
	con, err := authority.FindConsumer(v, c.name())
	if err != nil {
		return nil, err
	}
	if err := c.checkConsumer(con.Name, id); err != nil {
		return nil, err
	}
	key := v.Key(id)
	if key == nil || !con.Lists(id) {
		return nil, authority.Refuse(state.NotADependent, "chancery consumer show "+con.Name, "consumer %s is not registered for key %s", con.Name, id)
	}
	set, err := c.Consumers.Samples.Select(c.r.Context(), c.Service.View, key, subjectKeys, c.now())
	if err != nil {
		return nil, err
	}
	machines, selected := c.askingMachines(con, id), set
	if set, err = set.WithAccepted(v, key, machines, subjectKeys, c.now()); err != nil {
		return nil, err
	}
	if set, err = set.WithTests(v, key, con.Name, machines, subjectKeys, c.now()); err != nil {
		return nil, err
	}
	testIdentity := ""
	if identity := authority.ActiveTestIdentity(v, con.Name, id); identity != nil {
		testIdentity = identity.Name
	}
	if set, err = set.WithWithdrawn(v, key, machines); err != nil {
		return nil, err
	}
	// An agent of 0.7.0 reports details and endpoints only if Extended and ByEndpoint are set.
	return wire.Samples{Key: string(id), Purpose: key.Purpose, Digest: set.Digest(), Samples: wireSamples(v, set.Samples), Controls: wireSamples(v, set.Controls),
		TestIdentity: testIdentity, Extended: true, Withdrawn: wireSamples(v, set.Withdrawn), ByEndpoint: true,
		TakesResumption: v.Cluster().Format >= command.Format10, OtherControls: wireSamples(v, selected.OtherControls), HasOtherClients: selected.HasOtherClients,
		Paused: whyPaused(key)}, nil
}

// whyPaused stops the probes of a JWT key without an active version. A revoked kid would make a service
// download the JWKS, which may be empty, and refuse the next version's tokens for as long as it caches
// that. No probe makes a service download other keys, and a CA that no longer issues must still be probed.
func whyPaused(key *lifecycle.Key) string {
	if key.Purpose.SignsTokens() && key.Active == 0 {
		return "the key has no active version"
	}
	return ""
}

// askingMachines returns the last report of the caller's machine, if it has one.
func (c *call) askingMachines(con *lifecycle.Consumer, key lifecycle.KeyID) []*lifecycle.Confirmation {
	if row := c.snap.Confirmation(con.Name, key, consumer.InstanceOf(c.caller, c.query.Get(wire.QueryInstance))); row != nil {
		return []*lifecycle.Confirmation{row}
	}
	return nil
}

func (c *call) subjectKeys() (hashes [][]byte, err error) {
	if !c.query.Has(wire.QuerySubjectKeys) {
		return nil, nil
	}
	for text := range strings.SplitSeq(c.query.Get(wire.QuerySubjectKeys), ",") {
		hash, err := hex.DecodeString(text)
		if err != nil || len(hash) != sha256.Size || len(hashes) == wire.MaxSubjectKeys {
			return nil, wire.Errorf(wire.Invalid, "?%s= must be 1 to %d SHA-256 hashes in hex, separated by commas", wire.QuerySubjectKeys, wire.MaxSubjectKeys)
		}
		hashes = append(hashes, hash)
	}
	return hashes, nil
}

func wireSamples(v *state.View, samples []sample.Sample) []wire.Sample {
	out := make([]wire.Sample, len(samples))
	for n, s := range samples {
		out[n] = wire.Sample{SampleID: wire.SampleID{KID: s.KID}, Alg: s.Alg, PublicKey: s.PublicKey, Signature: s.Signature, Certificate: s.Certificate, Chain: s.Chain, Test: s.Test}
		if s.Certificate != nil {
			out[n].Serial = s.Serial.String()
		} else {
			out[n].VerifierKID = v.VerifierKID(s.KID)
		}
	}
	return out
}
