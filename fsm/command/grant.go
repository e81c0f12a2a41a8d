package command

import (
	"cmp"
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// This file has what approvers see of the commands that create a credential or a member. They can need
// approval from Format 10 on.

// newlyGoverned is a command of which some forms can be proposed only from Format10 on.
type newlyGoverned interface {
	governedFromFormat10() bool
}

// expiring is a command that creates a secret with a limited lifetime.
type expiring interface {
	postpone(lifecycle.Milliseconds)
}

// Postpone moves the expiry of the secret that a command creates, if there is one. The lifetime of an
// approved secret begins with the approval.
func Postpone(b Body, waited lifecycle.Milliseconds) {
	if c, ok := b.(expiring); ok {
		c.postpone(waited)
	}
}

// postponed tells approvers about Postpone.
func (in *intentLines) postponed() {
	in.text("expires-later-by", "the time until the approval")
}

func (c *AddToken) intent(in *intentLines) (verb lifecycle.ApprovalVerb, subject string) {
	c.statement(in)
	in.postponed()
	return lifecycle.ApprovePrincipals, c.Principal
}

func (*AddToken) governedFromFormat10() bool          { return true }
func (c *AddToken) postpone(d lifecycle.Milliseconds) { c.ExpiresAt = c.ExpiresAt.Add(d) }

func (c *AddJoinToken) intent(in *intentLines) (verb lifecycle.ApprovalVerb, subject string) {
	c.statement(in)
	in.postponed()
	return lifecycle.ApproveCluster, c.ID
}

func (*AddJoinToken) governedFromFormat10() bool          { return true }
func (c *AddJoinToken) postpone(d lifecycle.Milliseconds) { c.ExpiresAt = c.ExpiresAt.Add(d) }

func (c *SetNodeRoles) intent(in *intentLines) (verb lifecycle.ApprovalVerb, subject string) {
	if c.Replaces != "" {
		return "", "" // only the voters move a vote
	}
	c.statement(in)
	return lifecycle.ApproveCluster, string(c.ID)
}

func (*SetNodeRoles) governedFromFormat10() bool { return true }

func (c *RegisterConsumer) governedFromFormat10() bool { return c.Consumer.TestIdentity == nil }

func (c *CreateIssuer) governedFromFormat10() bool { return c.Key.Sharing == nil && c.Parent == "" }

// AuthorizeBinding stands for an ACME binding that needs approval. Other bindings have no log entry.
// The binding works once the proposal of this command is executed. From Format 10 on.
type AuthorizeBinding struct {
	Principal string            `cbor:"1,keyasint"`
	Issuer    lifecycle.KeyID   `cbor:"2,keyasint"`
	Uses      int               `cbor:"3,keyasint,omitempty"` // number of accounts; 0 = one
	ExpiresAt lifecycle.Instant `cbor:"4,keyasint"`
}

// Kind implements Body.
func (*AuthorizeBinding) Kind() Kind { return KindAuthorizeBinding }

// Check implements Body.
func (c *AuthorizeBinding) Check() error {
	if c.Uses < 0 {
		return fmt.Errorf("a binding cannot have %d uses", c.Uses)
	}
	if c.ExpiresAt <= 0 || c.ExpiresAt > MaxInstant {
		return fmt.Errorf("expires_at %s is no wall time", c.ExpiresAt)
	}
	return cmp.Or(lifecycle.CheckPrincipalName(c.Principal), lifecycle.CheckName("issuer", string(c.Issuer)))
}

func (c *AuthorizeBinding) intent(in *intentLines) (verb lifecycle.ApprovalVerb, subject string) {
	in.text("principal", c.Principal)
	in.text("issuer", string(c.Issuer))
	in.number("accounts", int64(max(c.Uses, 1)))
	in.instant("expires", c.ExpiresAt)
	in.postponed()
	return lifecycle.ApprovePrincipals, c.Principal
}

func (c *AuthorizeBinding) postpone(d lifecycle.Milliseconds) { c.ExpiresAt = c.ExpiresAt.Add(d) }
