package signing

import (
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
}

// Verify finds the instance that made a signature: the named one, or any that was ever
// published for the key.
func Verify(v *state.View, key, kid string, in Input, sig []byte) (Verdict, error) {
	k, err := authority.FindKey(v, key)
	if err != nil {
		return Verdict{}, err
	}
	tbs := in.Digest
	if in.Message != nil {
		tbs = hsm.Digest(k.Alg, in.Message)
	}
	if err := hsm.CheckInput(k.Alg, tbs); err != nil {
		return Verdict{}, authority.Refuse(state.BadDigest, "", "%v", err)
	}
	kid = v.ResolveKID(k.ID, kid)
	for _, ver := range v.Versions(k.ID) {
		for _, i := range v.PublicKeys(ver) {
			if kid != "" && i.KID != kid {
				continue
			}
			if hsm.VerifySignature(k.Alg, i.SPKI, tbs, sig) == nil {
				return verdict(ver, i), nil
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
