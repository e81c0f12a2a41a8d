package keycmd

import (
	"fmt"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdKeyReplace() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "replace",
		Args:    "NAME",
		Summary: "revoke a key and activate a new version immediately",
		Description: `
			Use this command in an emergency. Verifiers reject new signatures until they have
			fetched the new public keys. For a planned change, use 'chancery key rotate'.`,
		Examples: []string{
			"chancery key replace ci --emergency --reason keyCompromise --plan",
			"chancery key replace ci --emergency --reason keyCompromise --comment 'found in a public repository'",
		},
		Flags: []cmdutil.Flag{
			cmdutil.Bool("emergency",
				"activate the new version without waiting for verifiers or unreachable nodes (required)"),
			cmdutil.RevocationReasonFlag().Required(),
			cmdutil.Uint64Slice("version", "revoke only the existing version `N`").DefaultText("all versions"),
			compromisedSinceFlag(),
			distrustFlag(),
			confirmFlag(),
			cmdutil.YesFlag(),
			cmdutil.CommentFlag(),
			operation.WaitFlag(wire.Committed, wire.Fenced, wire.Settled, wire.Published, wire.Activated, wire.AllConfirmed).
				DefaultText("fenced and active"),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Mutates:  true,
		Sentence: "Revoked {versions} of {name}",
		Run:      replaceKey,
	}
}

func replaceKey(s *cmdutil.Session) error {
	if !s.Bool("emergency") {
		return cmdutil.Usagef("key replace requires --emergency, because it revokes the key without waiting for verifiers; for a planned change: chancery key rotate %s", s.Arg(0))
	}
	reason, err := s.RevocationReason()
	if err != nil {
		return err
	}
	r := wire.Replace{Emergency: true, Versions: s.Uint64Slice("version"), Reason: reason, Comment: s.String("comment"), Distrust: s.Bool("distrust")}
	if r.CompromisedSince, err = s.PastTime("compromised-since"); err != nil {
		return err
	}
	if err := confirmRevocation(s); err != nil {
		return err
	}
	levels := []string{wire.Fenced, wire.Activated}
	if level := s.String("wait"); level != "" {
		levels = []string{level}
	}
	op, err := cmdutil.Call(s, cmdutil.WithName(s, (*client.Client).Replace, r), append(operation.WaitOptions(s, levels[0]), client.Patience(cmdutil.LeaderTimeout))...)
	if wire.CodeOf(err) == wire.SignatureRequired && reason.IsCompromise() && !s.Bool("plan") {
		return revokeWithoutReplacement(s, r, err)
	}
	return operation.FinishWith(s, func(op *wire.Operation) error { return printReplaced(s, op) }, op, err, levels...)
}

// revokeWithoutReplacement stops a compromised key for a caller who cannot sign its replacement, because
// a revocation needs no signature. It returns the refusal of the replacement, and says what was done.
func revokeWithoutReplacement(s *cmdutil.Session, r wire.Replace, refusal error) error {
	name, info := s.Arg(0), cmdutil.DescribeError(refusal)
	revoke := wire.Revoke{Versions: r.Versions, Reason: r.Reason, CompromisedSince: r.CompromisedSince, Comment: r.Comment, Distrust: r.Distrust}
	// The request ID of the command stays unused, so that the caller can repeat the replacement with it.
	op, err := s.Conn.Revoke(s.Ctx, name, revoke, client.Wait(wire.Fenced, s.Timeout/2))
	switch {
	case err != nil:
		info.Message += fmt.Sprintf("; revoking %s without a replacement failed too: %v", name, err)
	case op.Has(wire.Fenced):
		info.Message = fmt.Sprintf("revoked %s, but created no new version: %s", name, info.Message)
	default:
		info.Message = fmt.Sprintf("began to revoke %s (chancery wait %s --for fenced), but created no new version: %s", name, op.RequestID, info.Message)
	}
	return &cmdutil.Error{ErrorInfo: info, Cause: refusal}
}

func printReplaced(s *cmdutil.Session, op *wire.Operation) error {
	if len(op.Versions) == 0 { // every version was already revoked
		s.Sentence = "Replaced {name}"
	}
	view := operation.Result(s, op)
	explainUncertified(s, view.Summary, op, op.NewVersion)
	if err := s.Print(view); err != nil {
		return err
	}
	if s.IsSet("wait") || op.Plan || op.Error != nil || op.Committed == nil || len(op.Versions) == 0 || s.Ctx.Err() != nil {
		return nil
	}
	return awaitParentCRLs(s, op)
}

// awaitParentCRLs waits until the parent of a replaced CA lists the CA's former certificates. It does
// nothing for other keys, or if the caller may not read the issuers.
func awaitParentCRLs(s *cmdutil.Session, op *wire.Operation) error {
	issuer, err := s.Conn.Issuer(s.Ctx, s.Arg(0))
	if err == nil && issuer.Parent == "" {
		return nil
	}
	if err == nil {
		issuer, err = s.Conn.Issuer(s.Ctx, issuer.Parent)
	}
	if code := wire.CodeOf(err); code == wire.IssuerNotFound || code == wire.Denied {
		return nil
	}
	if err != nil {
		s.Notef("warning: cannot check whether %s is a CA that its parent's CRL must list: %v", s.Arg(0), err)
		return nil
	}
	for i := 0; err == nil && i < len(issuer.CAs); i++ {
		err = operation.AwaitListed(s, issuer.Name, issuer.CAs[i].KID, op.Committed.At)
	}
	if err == nil {
		return nil
	}
	return &cmdutil.Error{Cause: err, ErrorInfo: cmdutil.ErrorInfo{Exit: cmdutil.ExitUnavailable,
		Message: s.Arg(0) + " is replaced, but its parent's CRL may not list the former CA certificates yet",
		Hint:    "do not replace it again; to see what the CRL waits for: chancery status"}}
}
