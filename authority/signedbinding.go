package authority

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/state"
)

// verifyBindingSignature requires the caller's signature for a binding, and returns the signing key.
// It does not constrain a compromised node, which has the ACME secret. It keeps a stolen bearer token
// from creating a credential on the other nodes.
//
// No log entry consumes the request ID, so b gets its ID and expiry from the statement: a replay
// returns the same binding, and fails once the ACME secret is rotated.
func verifyBindingSignature(v *state.View, req Request, b *Binding) (sshsig.Key, error) {
	cluster, caller := v.Cluster(), v.Principal(req.Caller.Principal)
	// The client reads only the expiry from the body.
	change := &command.Change{Cluster: cluster.ID, Epoch: cluster.Epoch, Actor: caller.Name, RequestID: req.RequestID,
		Body: &command.AddToken{Principal: b.Principal, ExpiresAt: b.ExpiresAt}}
	if secret := cluster.ACMESecret; secret != nil {
		change.Base.Revision = secret.Newest.Generation
	}
	reject := func(why string) (sshsig.Key, error) {
		return sshsig.Key{}, &SignatureNeeded{Why: why, Change: change, SSHKeys: caller.SSHKeys, TokenKey: req.Caller.TokenKey(v)}
	}
	if req.Signature == nil {
		return reject("an ACME binding requires the caller's signature, and the request has none")
	}
	statement := compose.Binding{Principal: b.Principal, Issuer: b.Issuer, Uses: b.Uses, ExpiresAt: req.Signature.Time}.Statement(change)
	key, err := sshsig.Signer(command.ChangeNamespace, statement, req.Signature.Armored)
	if err != nil {
		return reject("the signature is for another binding, request, cluster or epoch, or the ACME secret was rotated after signing")
	}
	if !hasSigningKey(caller, key) && key.String() != req.Caller.TokenKey(v) {
		return reject("the binding is signed with " + key.Fingerprint() + ", which is not a key of " + caller.Name + " or was removed")
	}
	if err := checkKeyNotBlocked(v, caller, state.SigningKeySource(caller, key)); err != nil {
		return sshsig.Key{}, err
	}
	digest := sha256.Sum256(statement)
	b.ID, b.ExpiresAt = hex.EncodeToString(digest[:bindingIDBytes]), req.Signature.Time
	return key, nil
}

func hasSigningKey(p *lifecycle.Principal, key sshsig.Key) bool {
	return slices.Contains(p.Certs, key.SPKIHash()) || slices.ContainsFunc(p.SSHKeys, func(line string) bool {
		registered, err := sshsig.ParseAuthorizedKey(line)
		return err == nil && registered == key
	})
}
