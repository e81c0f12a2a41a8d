package api

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(reading[wire.ChangeStatement]("log.statement", wire.PathChangeStatement, "Get the statement that the caller of a change signed", (*call).showChangeStatement, wire.QueryActor))
}

// takeSignature reads wire.HeaderSignature and wire.HeaderNewKey.
func (c *call) takeSignature(req *authority.Request) error {
	req.NewKey = c.r.Header.Get(wire.HeaderNewKey)
	switch v := c.r.Header[wire.HeaderSignature]; {
	case len(v) == 0:
		return nil
	case len(v) > 1:
		return wire.Errorf(wire.Invalid, "%s is given twice", wire.HeaderSignature)
	case v[0] == wire.SignatureOffer:
		req.OffersSignature = true
		return nil
	default:
		s, err := wire.ParseChangeSignature(v[0])
		req.Signature = (*authority.ChangeSignature)(s)
		return err
	}
}

// withSigningInputs converts an authority.SignatureNeeded to the error that lets the client sign.
func withSigningInputs(err error) error {
	needed, ok := errors.AsType[*authority.SignatureNeeded](err)
	if !ok {
		return err
	}
	change := needed.Change
	requested, err := command.Requested(change.Body)
	if err != nil {
		return err
	}
	e := wire.Errorf(wire.SignatureRequired, "%s", needed.Why).
		WithHint("run the command with a current client, and with a client certificate or --sign-as and an SSH key of %s", change.Actor)
	if needed.TokenKey != "" {
		e = e.WithHint("make the change with a current CLI or SDK, which signs it with the key that came with the token")
	}
	e.Signing = &wire.SigningInputs{Cluster: change.Cluster, Epoch: change.Epoch, Actor: change.Actor, SSHKeys: notNil(needed.SSHKeys), TokenKey: needed.TokenKey,
		BaseRevision: change.Base.Revision, Base: change.Base.Content, Person: change.Person, PersonSub: change.PersonSub,
		Kind: uint16(change.Body.Kind()), Plan: command.Marshal(change.Body), Nodes: map[string]string{}}
	for _, id := range command.NamedNodes(requested) {
		e.Signing.Nodes[change.NodeName(id)] = string(id)
	}
	return e
}

// checkUnsignedToken keeps an unsigned token from the routes on which a node acts without Apply.
// The leader could have created it for any principal.
func (c *call) checkUnsignedToken() error {
	if c.caller.TokenID == "" || c.route.kind != sign {
		return nil
	}
	if t := c.snap.Token(c.caller.TokenID); t == nil || !t.Unsigned {
		return nil
	}
	return wire.Errorf(wire.Denied, "token %s was created without a signature, so it cannot be used to sign, issue or erase", c.caller.TokenID).
		WithHint("log in again with a current client: chancery login --ssh-key FILE")
}

func (c *call) showChangeStatement() (any, error) {
	id := strings.ToLower(c.name())
	if _, err := command.RequestTime(id); err != nil {
		return nil, wire.Errorf(wire.Invalid, "%.80q is not a valid request id", c.name()).WithHint("chancery log list -o json")
	}
	found, err := c.snap.SignedStatements(id)
	if err != nil {
		return nil, err
	}
	if actor := c.query.Get(wire.QueryActor); actor != "" {
		found = slices.DeleteFunc(found, func(s *state.SignedStatement) bool { return s.Actor != actor })
	}
	switch {
	case len(found) == 0:
		return nil, wire.Errorf(wire.NotFound, "no signed change has the request id %s: the change was not signed, or was rejected", id).WithHint("chancery operations show %s", id)
	case len(found) > 1:
		return nil, wire.Errorf(wire.Invalid, "both %s and %s used the request id %s", found[0].Actor, found[1].Actor, id).WithHint("add --actor PRINCIPAL")
	}
	s := found[0]
	key, err := sshsig.ClaimedSigner(s.Signature)
	if err != nil {
		return nil, fmt.Errorf("read the stored signature: %w", err)
	}
	out := wire.ChangeStatement{RequestID: id, Actor: s.Actor, Index: s.Index, At: wire.Time(s.At), Statement: string(s.Text),
		Signature: string(s.Signature), PublicKey: key.String()}
	for _, t := range c.snap.Tokens() {
		if t.Principal == s.Actor && t.SigningKey == out.PublicKey {
			out.TokenID, out.TokenRequestID = t.ID, t.Created.RequestID
		}
	}
	if redacted := strings.Join(redactLines(strings.Split(out.Statement, "\n")), "\n"); redacted != out.Statement && !c.seesWebhookURLs() {
		out.Statement, out.Signature = redacted, "" // the signature would look forged
	}
	return out, nil
}

// signedChangeEffects describes who could no longer do what after a switch to signed_changes=required.
func signedChangeEffects(say func(string, ...any), v *state.View, next lifecycle.Settings) {
	if v.Cluster().Settings.RequiresSignatures() || !next.RequiresSignatures() {
		return
	}
	say("clients that do not sign could still read, sign, issue and revoke, but not make other changes, and their SSH logins could not sign or issue")
	for _, p := range v.Principals() {
		if p.RevokedAt == 0 && !p.CanSignChanges() && state.MakesChanges(p) && !v.HasTokenKey(p.Name) {
			say("%s (%s) has no SSH key or client certificate, and could no longer make changes other than revoking and suspending", p.Name, strings.Join(roles(p), ", "))
		}
	}
	for _, p := range v.IDPs() {
		if p.Source != lifecycle.FixedKeys {
			say("every node would have to reach the identity provider %s, to fetch its keys itself", p.Name)
		}
	}
}
