package signing

import (
	"cmp"
	"fmt"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Verdict is the result of verifying a signature. Valid means that the instance made the
// signature. Trusted means that verifiers should also accept it, according to the state.
type Verdict struct {
	Valid      bool
	Trusted    bool
	Key        lifecycle.KeyID
	Version    uint64
	KID        string
	State      lifecycle.State
	Revocation *lifecycle.Revocation
	Why        string // when not trusted
	Sample     bool   // the message is the key pair's sample, which is never trusted
}

// VerifyEncoded finds the instance that made a signature: the named one, or any that was ever published
// for the key. Each version is tried with its own algorithm, and sig returns the encoding for it.
func VerifyEncoded(v *state.View, k *lifecycle.Key, kid string, in Input, sig func(lifecycle.Algorithm) []byte) (Verdict, error) {
	inputs := map[lifecycle.Algorithm][]byte{}
	var unfit error
	for _, alg := range k.AllAlgorithms() {
		tbs := in.Digest
		if in.Message != nil {
			tbs = hsm.Digest(alg, in.Message)
		} else if alg.SignsMessages() { // it would take the digest for the message
			unfit = cmp.Or(unfit, fmt.Errorf("%s does not sign digests", alg))
			continue
		}
		if err := hsm.CheckInput(alg, tbs); err != nil {
			unfit = cmp.Or(unfit, err)
			continue
		}
		inputs[alg] = tbs
	}
	if len(inputs) == 0 {
		return Verdict{}, authority.Refuse(state.BadDigest, "", "%v", unfit)
	}
	kid = v.ResolveKID(k.ID, kid)
	for _, ver := range v.Versions(k.ID) {
		alg := k.ForVersion(ver.Number).Alg
		tbs, fits := inputs[alg]
		for _, i := range v.PublicKeys(ver) {
			if fits && (kid == "" || i.KID == kid) && hsm.VerifySignature(alg, i.SPKI, tbs, sig(alg)) == nil {
				d := verdict(ver, i)
				if d.Sample = isSample(v, i, tbs); d.Sample {
					d.Trusted, d.Why = false, "it is a sample for testing verifiers, not a token or a release"
				}
				return d, nil
			}
		}
	}
	return Verdict{Key: k.ID, Why: "no instance of the key made this signature"}, nil
}

func verdict(ver *lifecycle.Version, i *lifecycle.Instance) Verdict {
	d := Verdict{Valid: true, Key: ver.Key, Version: ver.Number, KID: i.KID, State: ver.State, Revocation: ver.Revocation}
	if i.KIDRevocation(ver) != nil {
		d.Revocation = i.Revocation
	}
	switch {
	case i.Condition == lifecycle.InstanceBad:
		d.Why = "the instance was revoked as compromised"
	case ver.Distrusts():
		d.Why = "the version is " + ver.State.String() + " and distrusted"
	case ver.Withdrawn:
		d.Why = "the version was withdrawn: its verify window is over"
	case i.PublishedAt == 0:
		d.Why = "the public key was never published"
	default:
		d.Trusted = true
	}
	return d
}
