package client

import (
	"context"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/transport/wire"
)

// A compromised node can drop plan=true from a request. A preview therefore never carries a
// signature, and the client checks the caller's key itself.

// warningKeyUnchecked replaces the advice to specify a key if the caller has done so. Checking that key
// could prompt for its passphrase.
const warningKeyUnchecked = "the real change will be signed with your key, which this preview has not checked"

func isPreview(opts []Option) bool { return newCall("", "", opts).query.Get(wire.QueryPlan) != "" }

// preview sends a call that has Plan. With Signed, it first checks that the change could be signed.
func (c *Client) preview(ctx context.Context, cl *call, out any) error {
	_, err := c.do(ctx, cl, out)
	refusal := signatureRequest(err)
	if refusal == nil || cl.header.Get(wire.HeaderSignature) == "" {
		if op, ok := out.(*wire.Operation); ok && c.cfg.SignAs != nil {
			if i := slices.Index(op.Warnings, wire.WarningTokenCannotSign); i >= 0 {
				op.Warnings[i] = warningKeyUnchecked
			}
		}
		return err
	}
	if _, err := c.buildChange(cl, refusal.Signing); err != nil {
		return err
	}
	if err := c.checkSigningKey(ctx, refusal); err != nil {
		return err
	}
	cl.header.Del(wire.HeaderSignature)
	_, err = c.do(ctx, cl, out)
	if op, ok := out.(*wire.Operation); ok {
		op.Warnings = slices.DeleteFunc(op.Warnings, func(w string) bool { return w == wire.WarningTokenCannotSign })
	}
	return err
}

// checkSigningKey checks that the caller's key can sign, and that it is registered.
func (c *Client) checkSigningKey(ctx context.Context, refusal *wire.Error) error {
	signer, release, err := c.supportedKey(ctx, refusal)
	if err != nil {
		return err
	}
	defer release()
	statement := []byte("chancery-preview/1\n")
	proof, err := sshsign.Sign(signer, wire.PreviewNamespace, statement)
	if err != nil {
		return fmt.Errorf("check the signing key: %w", err)
	}
	key, err := sshsig.Signer(wire.PreviewNamespace, statement, proof)
	if err != nil {
		return fmt.Errorf("check the signing key: %w", err)
	}
	if key.String() == refusal.Signing.TokenKey {
		return nil
	}
	p, err := c.Principal(ctx, refusal.Signing.Actor)
	if err != nil {
		return err
	}
	if !hasSSHKey(p, key) && !slices.Contains(p.Certs, key.SPKIHash()) {
		return wire.Errorf(wire.SignatureRequired, "the change would be signed with %s, which is not a key of %s or was removed", key.Fingerprint(), p.Name).
			WithHint("sign with a key that chancery principal show %s lists", p.Name)
	}
	return nil
}

func hasSSHKey(p *wire.Principal, key sshsig.Key) bool {
	return slices.ContainsFunc(p.SSHKeys, func(line string) bool {
		registered, err := sshsig.ParseAuthorizedKey(line)
		return err == nil && registered == key
	})
}

// previewApproval predicts the result of an approval without sending its signature.
func (c *Client) previewApproval(ctx context.Context, id string, a wire.Approve) (*wire.Operation, error) {
	p, err := c.Proposal(ctx, id, Consistency(wire.Linearizable))
	if err != nil {
		return nil, err
	}
	statement, err := c.Statement(ctx, id)
	if err != nil {
		return nil, err
	}
	who, err := c.WhoAmI(ctx)
	if err != nil {
		return nil, err
	}
	me, err := c.Principal(ctx, who.Principal)
	if err != nil {
		return nil, err
	}
	key, err := sshsig.Signer(wire.ApprovalNamespace, statement, []byte(a.Signature))
	if err != nil {
		key, err = sshsig.Signer(wire.PreviewNamespace, statement, []byte(a.Signature))
	}
	switch {
	case me.Name == p.RequestedBy:
		return nil, wire.Errorf(wire.OwnProposal, "%s requested %s, and so cannot approve it", me.Name, id)
	case !slices.Contains(p.Approvers, me.Name):
		return nil, wire.Errorf(wire.Denied, "%s is not an approver of %s", me.Name, id)
	case p.Status != lifecycle.ProposalOpen && p.Status != lifecycle.ProposalApproved:
		return nil, wire.Errorf(wire.ProposalNotOpen, "proposal %s is %s", id, p.Status)
	case err != nil || !hasSSHKey(me, key):
		return nil, wire.Errorf(wire.ApprovalInvalid, "the statement of %s is not signed with an SSH key of %s", id, me.Name)
	}
	op := &wire.Operation{Verb: "proposal approve", Actor: me.Name, Subject: id, Plan: true, Proposal: id, Needs: p.Needs, Have: &p.Have, Blocked: p.Blocked, Next: []string{},
		Effects: []string{fmt.Sprintf("%s would approve %s, which has %d of %d approvals", me.Name, id, p.Have, p.Needs)}}
	if p.Position != nil {
		op.Position = *p.Position
	}
	return op, nil
}
