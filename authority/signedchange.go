package authority

import (
	"cmp"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// ChangeSignature is the caller's signature over a change, with the values that the client chose in
// place of the leader.
type ChangeSignature struct {
	Armored []byte

	TokenID  string
	Verifier []byte            // the hash of a bearer token, or the public key of a join token
	Time     lifecycle.Instant // the expiry or compromise time in the statement; 0 = none
}

// SignatureNeeded is returned for a change that would succeed with the caller's signature.
type SignatureNeeded struct {
	Why     string
	Change  *command.Change
	SSHKeys []string // of the caller

	TokenKey string // the public key of the caller's token; "" = none
}

func (e *SignatureNeeded) Error() string { return e.Why }

// SignedTime returns the time that the caller signed in place of planned. A signed change is planned
// twice, and the second plan would otherwise have a later time than the statement.
func (r Request) SignedTime(planned lifecycle.Instant) lifecycle.Instant {
	if r.Signature == nil || r.Signature.Time == 0 {
		return planned
	}
	return min(planned, r.Signature.Time)
}

// drewSecret reports whether the client drew the secret of a new token.
func (r Request) drewSecret() bool { return r.Signature != nil && r.Signature.TokenID != "" }

// attachSignature adds the caller's signature to a command of state.ClassCaller, and checks it as
// Apply will.
func attachSignature(v *state.View, req Request, verb permission.Verb, cmd *command.Command) error {
	// Apply accepts an admin's unsigned token for itself, but that token could not sign.
	createsToken := cmd.Body.Kind() == command.KindAddToken && (verb == permission.TokenEdit || req.drewSecret())
	signsEnrolment := cmd.Body.Kind() == command.KindEnrolConsumer && req.OffersSignature
	if !createsToken && !signsEnrolment && v.ClassOf(cmd) != state.ClassCaller {
		return v.CheckSignatures(cmd).Err()
	}
	cluster := v.Cluster()
	requested, err := command.Requested(cmd.Body)
	if err != nil {
		return err
	}
	if req.Signature != nil {
		cmd.Header.Signatures = [][]byte{req.Signature.Armored}
		cmd.Header.Reads = append(cmd.Header.Reads, v.BaseReads(requested)...)
	}
	if req.Signature == nil {
		// signed_changes may change.
		cmd.Header.Reads = append(cmd.Header.Reads, state.RefCluster(cluster))
	}
	if err := cmd.Check(); err != nil {
		return Refuse(state.Invalid, "", "%v", err)
	}
	o := v.CheckSignatures(cmd)
	unsigned := req.Signature == nil && (req.OffersSignature || cluster.Settings.RequiresSignatures())
	if o.Code != state.SignatureRequired && !unsigned {
		return o.Err()
	}
	change, err := v.ChangeOf(cmd)
	if err != nil {
		return err
	}
	why := cmp.Or(o.Detail, "this change requires the caller's signature, and it has none")
	if req.Signature == nil && !cluster.Settings.RequiresSignatures() && !o.OK() {
		why = "the switch to signed_changes=required must be signed, to prove that it does not lock out every admin"
	}
	return &SignatureNeeded{Why: why, Change: change, SSHKeys: v.Principal(req.Caller.Principal).SSHKeys, TokenKey: req.Caller.TokenKey(v)}
}
