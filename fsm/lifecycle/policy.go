package lifecycle

import (
	"cmp"
	"fmt"
	"slices"
)

// Policy has the owner's requirements for a Key. Durations are milliseconds in the log and
// "1h" in JSON.
type Policy struct {
	RotateEvery  Milliseconds   `cbor:"1,keyasint,omitempty" json:"rotate_every"`  // 0 = no automatic rotation
	MaxAge       Milliseconds   `cbor:"2,keyasint,omitempty" json:"max_age"`       // age at which an active version is reported as overdue; 0 = RotateEvery
	Lead         Milliseconds   `cbor:"3,keyasint,omitempty" json:"lead"`          // between publication and first use
	VerifyWindow Milliseconds   `cbor:"4,keyasint,omitempty" json:"verify_window"` // how long a deactivated version stays in the trust set; 0 = until it is withdrawn by hand
	JWKSMaxAge   Milliseconds   `cbor:"5,keyasint,omitempty" json:"jwks_max_age"`  // longest Cache-Control time of published keys
	MaxTTL       Milliseconds   `cbor:"6,keyasint,omitempty" json:"max_ttl"`       // tokens: longest exp - iat
	DestroyWait  Milliseconds   `cbor:"7,keyasint,omitempty" json:"destroy_wait"`  // between destroy and erasure
	MinReady     int            `cbor:"8,keyasint,omitempty" json:"min_ready"`     // instances that must be ready before activation; 0 = all planned ones, or one after a waiting time
	Publish      bool           `cbor:"9,keyasint,omitempty" json:"publish"`       // list in /.well-known/jwks.json
	Inputs       []string       `cbor:"10,keyasint,omitempty" json:"inputs"`       // "message", "digest", "jws"
	Types        []string       `cbor:"11,keyasint,omitempty" json:"types"`        // tokens: allowed typ values; timestamps: policies, as object identifiers; the first is the default
	Audiences    []string       `cbor:"12,keyasint,omitempty" json:"audiences"`    // tokens: allowed aud values; empty = any
	Issuer       string         `cbor:"13,keyasint,omitempty" json:"issuer"`       // tokens: iss is set to this, or must equal it
	VerifyOneIn  int            `cbor:"14,keyasint,omitempty" json:"verify_one_in"`
	Strict       bool           `cbor:"15,keyasint,omitempty" json:"strict"`              // record each signature in the log before release
	Approvals    []ApprovalRule `cbor:"16,keyasint,omitempty" json:"approvals,omitempty"` // for this key, instead of the cluster's; empty = those of the cluster

	AllowedCallers  []string `cbor:"17,keyasint,omitempty" json:"allowed_callers"`  // principals that may sign, by name or pattern, if they have the role; empty = all with the role
	ConfirmActivate bool     `cbor:"18,keyasint,omitempty" json:"confirm_activate"` // a version becomes active only after the required consumers have confirmed that they have loaded it
	ConfirmWithdraw bool     `cbor:"19,keyasint,omitempty" json:"confirm_withdraw"` // the verify window ends early once the required consumers have confirmed that they have removed the version
	DestroyRetired  bool     `cbor:"20,keyasint,omitempty" json:"destroy_retired"`  // destroy a version after DestroyWait, once the rotation has withdrawn it

	Require []string `cbor:"21,keyasint,omitempty" json:"require,omitempty"` // what the key store must report about each key pair: "non-extractable", "generated-inside"; from Format 4 on

	// AfterRecovery is SignAfterRecovery if the key may sign after a recovery before an admin
	// has confirmed that nothing was revoked that was lost. Empty = it waits. From Format 4 on.
	AfterRecovery string `cbor:"22,keyasint,omitempty" json:"after_recovery,omitempty"`

	// Hashes restricts the hash functions of digests that callers submit. Empty allows all that
	// the algorithm supports. It requires format 5.
	Hashes []Hash `cbor:"23,keyasint,omitempty" json:"hashes,omitempty"`

	// EraseSuperseded erases a version's private keys DestroyWait after a later version was activated.
	// Its signatures still verify. It requires format 8.
	EraseSuperseded bool `cbor:"24,keyasint,omitempty" json:"erase_superseded,omitempty"`
}

// SignAfterRecovery is the value of Policy.AfterRecovery.
const SignAfterRecovery = "sign"

// Kinds of input that a policy can allow.
const (
	InputMessage = "message"
	InputDigest  = "digest"
	InputJWS     = "jws"
	InputX509    = "x509" // the signed part (TBS) of a certificate, CRL or OCSP answer
	InputSSH     = "ssh"  // the signed part of an SSH certificate
	InputTST     = "tst"  // an RFC 3161 timestamp
)

// DefaultPolicy returns the policy of a new key.
func DefaultPolicy(p Purpose, a Algorithm) Policy {
	pol := Policy{JWKSMaxAge: 5 * Minute, DestroyWait: 7 * Day, VerifyOneIn: 1, ConfirmActivate: true, ConfirmWithdraw: true, DestroyRetired: true}
	switch p {
	case ForToken, ForAssertion:
		pol.RotateEvery, pol.Lead, pol.VerifyWindow, pol.MaxTTL = 30*Day, Hour, 2*Hour, Hour
		pol.Inputs, pol.Types = []string{InputJWS}, []string{"JWT"}
	case ForCertificate:
		pol.Strict = true
		pol.Inputs = []string{InputX509}
	case ForSSH:
		// Servers keep these public keys in files, so the lead is long. They need a key until
		// the last certificate has expired, so confirmations do not matter.
		pol.Strict, pol.ConfirmWithdraw = true, false
		pol.Lead, pol.MaxTTL, pol.VerifyWindow = Day, 30*Day, 31*Day
		pol.Inputs = []string{InputSSH}
	case ForTimestamp:
		pol.RotateEvery = 365 * Day
		pol.Inputs, pol.Types = []string{InputTST}, []string{AnyPolicy}
	case ForCode, ForArtifact:
		pol.Strict = p == ForCode
		pol.RotateEvery, pol.Lead = 90*Day, 24*Hour
		pol.Inputs = []string{InputMessage, InputDigest}
		if a.SignsMessages() {
			pol.Inputs = []string{InputMessage}
		}
	}
	return pol
}

// Limits of a policy, each with its reason.
const (
	maxPolicyTime  = 20 * 366 * Day  // longer than any key should live
	minJWKSMaxAge  = Second          // with a shorter time, verifiers ask every time
	maxJWKSMaxAge  = 24 * Hour       // with a longer time, a revocation is invisible for more than a day
	maxPolicyItems = 32              // strings in one list
	maxPolicyBytes = 256             // one string
	maxVerifyOneIn = 1000            // a smaller sample finds nothing
	maxTTL         = 366 * Day       // for a longer lifetime, use a certificate
	minDestroyWait = Milliseconds(0) // tests and short-lived keys are destroyed at once
)

// Check validates the policy for a key. Its error says what to change.
func (p Policy) Check(purpose Purpose, alg Algorithm) error {
	if err := checkSpans([]span{
		{"rotate_every", p.RotateEvery, 0, maxPolicyTime}, {"max_age", p.MaxAge, 0, maxPolicyTime},
		{"lead", p.Lead, 0, 366 * Day}, {"verify_window", p.VerifyWindow, 0, maxPolicyTime},
		{"jwks_max_age", p.JWKSMaxAge, minJWKSMaxAge, maxJWKSMaxAge}, {"max_ttl", p.MaxTTL, 0, maxTTL},
		{"destroy_wait", p.DestroyWait, minDestroyWait, 366 * Day},
	}); err != nil {
		return fmt.Errorf("policy %w", err)
	}
	if p.RotateEvery > 0 && p.RotateEvery <= p.Lead {
		return fmt.Errorf("policy rotate_every = %s is not longer than lead = %s: a version would be due before its successor may sign", p.RotateEvery, p.Lead)
	}
	if p.MaxAge > 0 && p.MaxAge < p.RotateEvery {
		return fmt.Errorf("policy max_age = %s is shorter than rotate_every = %s: every version would be overdue before it is replaced", p.MaxAge, p.RotateEvery)
	}
	if p.VerifyWindow > 0 && p.VerifyWindow < p.MaxTTL {
		return fmt.Errorf("policy verify_window = %s is shorter than max_ttl = %s: valid tokens would stop verifying", p.VerifyWindow, p.MaxTTL)
	}
	if p.MinReady < 0 || p.MinReady > 1000 {
		return fmt.Errorf("policy min_ready = %d: allowed are 0 to 1000", p.MinReady)
	}
	if p.VerifyOneIn < 1 || p.VerifyOneIn > maxVerifyOneIn {
		return fmt.Errorf("policy verify_one_in = %d: 1 verifies every signature before it leaves, at most %d is allowed", p.VerifyOneIn, maxVerifyOneIn)
	}
	if purpose.SignsTokens() && len(p.Types) == 0 {
		return fmt.Errorf("policy types is empty: a key that signs tokens needs at least one typ, for example JWT")
	}
	if err := cmp.Or(p.CheckTexts(), p.checkCallers()); err != nil {
		return err
	}
	if p.EraseSuperseded && purpose == ForCertificate {
		return fmt.Errorf("policy erase_superseded is not allowed for an X.509 CA, whose old keys sign CRLs: set verify_window and destroy_retired instead")
	}
	if purpose == ForTimestamp {
		if err := p.checkTimestamps(); err != nil {
			return err
		}
	}
	return cmp.Or(p.CheckApprovals(), p.CheckRequire(), p.checkInputs(purpose, alg), p.checkHashes(purpose, alg))
}

// checkTimestamps validates what is special about timestamp keys.
func (p Policy) checkTimestamps() error {
	if len(p.AllowedCallers) > 0 {
		return fmt.Errorf("policy allowed_callers: clients ask for timestamps without an identity, so everybody who reaches the public port may")
	}
	if len(p.Types) == 0 {
		return fmt.Errorf("policy types is empty: a timestamp names the policy that it was made under, %s for none in particular", AnyPolicy)
	}
	for _, t := range p.Types {
		if _, err := ObjectIdentifier(t); err != nil {
			return fmt.Errorf("policy types: %w", err)
		}
	}
	return nil
}

// checkCallers validates the patterns of callers: names, in which '*' matches any characters.
func (p Policy) checkCallers() error {
	for i, s := range p.AllowedCallers {
		if err := checkPattern("caller", s); err != nil {
			return fmt.Errorf("policy allowed_callers: %w", err)
		}
		if slices.Contains(p.AllowedCallers[:i], s) {
			return fmt.Errorf("policy allowed_callers names %s twice", s)
		}
	}
	return nil
}

// CheckTexts validates the texts of the policy, which is possible without the key.
func (p Policy) CheckTexts() error {
	if len(p.Hashes) > len(Hashes) || slices.ContainsFunc(p.Hashes, func(h Hash) bool { return h.Size() == 0 }) {
		return fmt.Errorf("policy hashes: choose from %v, each at most once", Hashes)
	}
	if p.AfterRecovery != "" && p.AfterRecovery != SignAfterRecovery {
		return fmt.Errorf("policy after_recovery = %q: write %q, or leave it empty, and the key waits for chancery cluster confirm-recovery", short(p.AfterRecovery), SignAfterRecovery)
	}
	for _, l := range []struct {
		name string
		list []string
	}{{"inputs", p.Inputs}, {"types", p.Types}, {"audiences", p.Audiences}, {"issuer", []string{p.Issuer}}, {"allowed_callers", p.AllowedCallers}, {"require", p.Require}} {
		if len(l.list) > maxPolicyItems {
			return fmt.Errorf("policy %s has %d entries: at most %d are allowed", l.name, len(l.list), maxPolicyItems)
		}
		for _, s := range l.list {
			if len(s) > maxPolicyBytes {
				return fmt.Errorf("policy %s: an entry of %d bytes; at most %d are allowed", l.name, len(s), maxPolicyBytes)
			}
			if !Printable(s) {
				return fmt.Errorf("policy %s: an entry has a control character or is not UTF-8", l.name)
			}
		}
	}
	return nil
}

func (p Policy) checkInputs(purpose Purpose, alg Algorithm) error {
	for _, in := range p.Inputs {
		ok := false
		switch in {
		case InputMessage:
			ok = purpose.SignsBytes()
		case InputDigest:
			ok = purpose.SignsBytes() && !alg.SignsMessages()
		case InputJWS:
			ok = purpose.SignsTokens() || purpose.SignsBytes()
		case InputX509:
			ok = purpose == ForCertificate
		case InputSSH:
			ok = purpose == ForSSH
		case InputTST:
			ok = purpose == ForTimestamp
		}
		if !ok {
			return fmt.Errorf("policy inputs: %q is not possible for a %s key with %s", in, purpose, alg)
		}
	}
	return nil
}

// Allows reports whether the policy allows this kind of input.
func (p Policy) Allows(input string) bool { return slices.Contains(p.Inputs, input) }

// LongestCached returns how long a cache may have kept the key's JWK Set.
func (p Policy) LongestCached() Milliseconds {
	if p.Lead > 0 {
		return min(p.JWKSMaxAge, p.Lead)
	}
	return p.JWKSMaxAge
}

// AllowsCaller reports whether the policy lets the principal sign. The principal also needs a
// role for that.
func (p Policy) AllowsCaller(name string) bool {
	return len(p.AllowedCallers) == 0 || slices.ContainsFunc(p.AllowedCallers, func(pattern string) bool { return match(pattern, name) })
}

// Overdue returns the age at which an active version is reported, 0 = never.
func (p Policy) Overdue() Milliseconds {
	if p.MaxAge > 0 {
		return p.MaxAge
	}
	return p.RotateEvery
}
