package authcmd

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

// removal is the request that revokes or removes a credential as a matter of routine.
type removal = cmdutil.Request[*wire.Operation]

// asCompromised ends a command's sentence once --compromised has taken effect.
const asCompromised = " as compromised"

func compromisedFlag() cmdutil.Flag {
	return cmdutil.Bool("compromised", "revoke the tokens and ACME accounts derived from it too, and stop its certificates from renewing")
}

func revokeSources(sources ...lifecycle.Source) cmdutil.Request[*wire.Operation] {
	return cmdutil.WithArg((*client.Client).RevokeSources, wire.RevokeSources{Sources: sources})
}

// revokeCredential runs a command that revokes a token or removes an identity provider. With
// --compromised, one request does that and ends what was derived.
func revokeCredential(s *cmdutil.Session, routine removal, source lifecycle.Source) error {
	if !s.Bool("compromised") {
		return operation.RunFenced(s, routine)
	}
	s.Sentence += asCompromised
	return operation.RunFenced(s, revokeSources(source))
}

// ungrantCompromised removes and reports credentials in one request, so that one approval applies both.
func ungrantCompromised(s *cmdutil.Session, routine wire.AddPrincipal) error {
	record, err := translate.Principal(&routine)
	if err != nil {
		return err
	}
	credentials := compose.Credentials(&record)
	if len(credentials) == 0 {
		return cmdutil.Usagef("--compromised requires --ssh-key, --cert-of or --jwt")
	}
	request := routine
	request.Compromised = true
	op, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).AddPrincipal, request), append(operation.WaitOptions(s, wire.Fenced), client.Patience(cmdutil.LeaderTimeout))...)
	if wire.CodeOf(err) == wire.Invalid && (len(routine.Roles) > 0 || routine.SSOOnly) {
		s.Sentence = "Reported the credentials of {name}"
		s.Warn([]string{fmt.Sprintf("%[1]s lacks one of these roles or credentials, so this command changes no role: check chancery principal show %[1]s", routine.Name)})
	}
	if needsTwoRequests(err) {
		return removeThenRevoke(s, cmdutil.WithArg((*client.Client).AddPrincipal, routine), wire.Invalid, append(credentials, lifecycle.FromUnrecorded.Of(routine.Name)))
	}
	var shown []string
	if err == nil && op.Status == wire.PendingApproval && s.String("wait") == wire.Approved {
		shown = op.Warnings
		s.Warn(shown)
		op.Warnings = nil // they are false after the approval
	}
	s.Sentence += asCompromised
	return operation.FinishWith(s, func(op *wire.Operation) error {
		if !op.Plan && !op.Has(wire.Committed) && !s.IsText() { // scripts get a result only once it is reported
			s.Warn(slices.DeleteFunc(slices.Clone(op.Warnings), func(w string) bool { return slices.Contains(shown, w) }))
			return nil
		}
		describeAsReport(op, credentials)
		return operation.Print(s, op)
	}, op, err, s.String("wait"), wire.Fenced)
}

// needsTwoRequests reports whether a removal or a report may succeed although the request for both was
// refused: the credential was already removed, the caller is a team lead, or the report would lock out
// the admins.
func needsTwoRequests(err error) bool {
	code := wire.CodeOf(err)
	return code == wire.Invalid || code == wire.Denied || code == wire.IllegalTransition
}

// describeAsReport gives op the verb and subject of a separate report, so that scripts get the same
// output from one request as from two.
func describeAsReport(op *wire.Operation, credentials []lifecycle.Source) {
	op.Verb, op.Subject = "source revoke", string(credentials[0])
	if len(credentials) > 1 {
		op.Subject += " and others"
	}
}

// removeThenRevoke runs a command that revokes a principal or removes its credentials. With
// --compromised, it sends the report as a second request. done is the error code of a removal that an
// earlier command has made; the cluster rejects the second request if a source still works.
func removeThenRevoke(s *cmdutil.Session, routine removal, done wire.Code, sources []lifecycle.Source) error {
	if !s.Bool("compromised") {
		return operation.RunFenced(s, routine)
	}
	if s.IsSet("request-id") {
		return cmdutil.Usagef("--compromised takes two requests here, so it does not support --request-id: omit that flag, because you can safely run the command again")
	}
	removed, err := cmdutil.Call(s, routine, s.ChangeOptions(client.Patience(cmdutil.LeaderTimeout))...)
	removalErr := err
	// Printing is left to the second request, unless the command ends here.
	awaitRemoval := func() error {
		return operation.FinishWith(s, func(*wire.Operation) error { return nil }, removed, nil, s.String("wait"))
	}
	committed := false
	switch {
	case wire.CodeOf(err) == done:
		removed = &wire.Operation{}
	case err != nil:
		return err
	case removed.Plan:
	case removed.Status != wire.PendingApproval:
		committed = true // report the compromise before any wait, which can time out or be interrupted
	default:
		warnings := routineProposalWarnings(s.Arg(0))
		s.Warn(warnings)
		removed.Warnings = append(removed.Warnings, warnings...) // for the error object of -o json
		if err := awaitRemoval(); err != nil {
			return err
		}
	}
	c, err := s.Client()
	if err != nil {
		return err
	}
	opts := []client.Option{client.Patience(cmdutil.LeaderTimeout)}
	if s.Bool("plan") {
		opts = append(opts, client.Plan())
	}
	op, err := revokeSources(sources...)(c, s.Ctx, opts...)
	status := "the credential no longer works"
	if committed {
		switch errWait := awaitRemoval(); {
		case errWait == nil:
		case err == nil:
			s.Notef("the credential was removed and reported as compromised")
			return errWait
		default:
			s.Notef("warning: a node that is cut off may still accept the credential; check that: chancery wait %s --for fenced", removed.RequestID)
			status = "the credential was removed"
		}
	}
	switch {
	case err == nil:
	case removalErr != nil && wire.CodeOf(err) == wire.IllegalTransition:
		return errors.Join(removalErr, err)
	case removalErr != nil, s.Bool("plan"):
		return err
	default:
		return derivedRemain(status, err)
	}
	op.Effects = slices.Concat(removed.Effects, op.Effects)
	s.Sentence += asCompromised
	return operation.Finish(s, op, nil, wire.Fenced)
}

// routineProposalWarnings are for a removal that waits for approval without its report.
func routineProposalWarnings(principal string) []string {
	return []string{
		fmt.Sprintf("the credential still works; to end all access of %[1]s at once and permanently, run chancery principal revoke %[1]s --compromised", principal),
		"the proposal does not report the compromise, which takes an admin of all keys: " +
			"unless this command waits for the approval, run this command again afterwards to revoke what was derived from the credential",
	}
}

// derivedRemain gives the status of a credential, and explains that what was derived from it still works.
func derivedRemain(status string, err error) error {
	hint := "run this command again, as an admin with another credential if you used the revoked one"
	return &cmdutil.Error{Cause: err, ErrorInfo: cmdutil.ErrorInfo{Hint: hint,
		Message: status + ", but what was derived from it is still valid: " + err.Error()}}
}
