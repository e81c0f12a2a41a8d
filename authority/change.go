package authority

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"sync"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/fault"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// Request has what every change needs besides its own parameters.
type Request struct {
	Caller    Caller
	RequestID string   // UUIDv7
	Digest    [32]byte // SHA-256 of the request's content; the same id with another digest is refused
	DryRun    bool     // --plan: decide and do a dry run, but change nothing

	Comment    string // the reason that approvers see; "" = the one in the change itself
	BreakGlass string // the reason to skip the approvals; "" = wait for them
	Part       bool   // if the change needs approval, the caller will put its proposal into a change set

	Read string // compose.ReadDigest of the values from which the caller built the change; "" = none

	ClientFormat          uint64 // the newest format whose fields the client knows; 0 = not declared
	GoClientWithoutFormat bool   // it declares none, and has Go's default User-Agent, like the SDK before it declared one

	Signature       *ChangeSignature // nil = unsigned
	OffersSignature bool             // the caller wants to sign even if the cluster does not require it
	NewKey          string           // the public key that the client has generated for a token or an enrolment; "" = none

	emergency bool // see of
	signsOut  bool // a console session revokes itself, which needs no role
}

// of returns r as a request of the route, so that the route's access.Row.Emergency applies. An
// emergency is planned even if its audit record could not be written, so its planFunc must have no
// side effects.
func (r Request) of(route string) Request {
	r.emergency = access.OfRoute(route).Emergency
	return r
}

// Result is the outcome of a change.
type Result struct {
	RequestID string
	At        lifecycle.Instant // time in the log entry; 0 for a repeated request, whose operation has the time
	Outcome   state.Outcome
	Change    command.Body // what was planned; nil for a repeated request
	DryRun    bool
	Approvals string           // of a dry run: the approvals that the change would wait for; "" = none
	Fence     *lifecycle.Fence // of a dry run: the fence that the change would open; nil = it ends no right
	Warnings  []string         // about what was accepted but may be a mistake
}

// planFunc makes the command for a View. reads has the rows that the plan depends on. The
// caller's own row is added later.
type planFunc func(v *state.View) (body command.Body, reads []command.RowRef, err error)

// maxPlans is how often a change is planned again because one of its rows changed.
const maxPlans = 3

// change does one change: decide, record, plan, dry run, propose.
func (s *Service) change(ctx context.Context, req Request, verb permission.Verb, key lifecycle.KeyID, plan planFunc) (Result, error) {
	lead := s.ledger.Leadership()
	if !lead.Self || !lead.Ready {
		return Result{}, ledger.ErrNotLeader
	}
	v := s.ledger.View()
	if r, done, err := s.replay(ctx, v, req); done || err != nil {
		return r, err
	}
	caller, synced, err := s.decideAhead(ctx, v, req, verb, key)
	if err != nil {
		return Result{}, s.confirmRefusal(ctx, lead, err)
	}
	recorded := sync.OnceValue(func() error { return synced(ctx) })
	r, err := s.planAndPropose(ctx, v, req, caller, verb, plan, recorded)
	switch lost := recorded(); {
	case lost == nil:
	case req.emergency: // planAndPropose has returned lost if the change needs its record
		s.log.Error("an emergency change has no audit record; if it took effect, the lifecycle log records who asked", "request_id", req.RequestID, "key", key, "err", lost)
	case err != nil || req.DryRun:
		err = lost
	default: // the log has the change, and a repeat says what became of it
		err = fmt.Errorf("%w: %w", ledger.ErrIndeterminate, lost)
	}
	if err != nil {
		err = s.confirmRefusal(ctx, lead, err)
	}
	s.recordOutcome(req, verb, key, r.Outcome, err)
	if p := ProposalOf(s.View(), r.Outcome); p != nil && err == nil && !req.DryRun {
		s.executeIfApproved(ctx, p) // an approved change set may contain it
	}
	return r, err
}

// confirmRefusal returns a refusal after it has checked that this node still leads. An
// accepted command is confirmed by its log entry, but a refusal has none. A leader that was
// stopped or cut off would refuse by an old state.
func (s *Service) confirmRefusal(ctx context.Context, lead ledger.Leadership, refused error) error {
	if _, denied := errors.AsType[*Denied](refused); !denied && CodeOf(refused) == "" {
		return refused
	}
	if _, err := s.ledger.Read(ctx, ledger.Freshness{Level: ledger.Linearizable}); err != nil {
		return fmt.Errorf("confirm a refusal: %w", err)
	}
	if s.ledger.Leadership().Term != lead.Term {
		return fmt.Errorf("confirm a refusal: %w: the leader changed meanwhile", ledger.ErrNotLeader)
	}
	return refused
}

// replay returns the outcome of an earlier request with the same id. A stalled leader may have applied
// an entry that the cluster's log lacks, and has then refused to acknowledge it. So the voters must
// confirm this node first.
func (s *Service) replay(ctx context.Context, v *state.View, req Request) (Result, bool, error) {
	op, err := v.Operation(req.Caller.Principal, req.RequestID)
	if err != nil {
		return Result{}, false, fmt.Errorf("look the request up: %w", err)
	}
	if op == nil {
		return Result{}, false, nil
	}
	if _, err := s.ledger.Read(ctx, ledger.Freshness{Level: ledger.Linearizable}); err != nil {
		// The cause is not wrapped, because ErrNotLeader would mean that nothing was done.
		return Result{}, false, fmt.Errorf("%w: the voters have not confirmed this leader: %s", ledger.ErrIndeterminate, err.Error())
	}
	o := op.Answer(req.Digest[:])
	return Result{RequestID: req.RequestID, Outcome: o}, true, o.Err()
}

// decide checks the caller's right. The decision is in the audit journal, on the disk, before
// anything else happens.
func (s *Service) decide(ctx context.Context, v *state.View, req Request, verb permission.Verb) error {
	_, synced, err := s.decideAhead(ctx, v, req, verb, "")
	if err != nil {
		return err
	}
	return synced(ctx)
}

// decideAhead is decide for a change whose log entry names the caller too. The decision is
// written to the journal before anything else happens, and synced meanwhile. Nobody gets an
// answer before synced has returned. A denial is on the disk already. For an emergency, only
// synced reports a failure of the journal.
func (s *Service) decideAhead(ctx context.Context, v *state.View, req Request, verb permission.Verb, key lifecycle.KeyID) (p *lifecycle.Principal, synced func(context.Context) error, err error) {
	p = v.Principal(req.Caller.Principal)
	d := access.Decide(p, verb, key)
	if req.signsOut && p != nil {
		d = permission.Decision{Allowed: true}
	}
	if d.Allowed && req.Caller.TokenID != "" {
		if t := v.Token(req.Caller.TokenID); t == nil || t.RevokedAt != 0 {
			d = permission.Decision{Why: "the token was revoked"}
		}
	}
	if d.Allowed && (!v.Admits(p.Name, req.Caller.Admission) || req.Caller.loginRevoked(v)) {
		d = permission.Decision{Why: "the credential was taken away: ask again"}
	}
	said := d.Why
	if d.Allowed {
		said = req.Caller.Shown
	}
	rec := audit.Record{Kind: audit.Decision, Principal: req.Caller.Principal, Person: string(req.Caller.Person), Verb: string(verb), Key: string(key),
		RequestID: req.RequestID, Remote: req.Caller.Remote, Allowed: d.Allowed, Detail: said,
		Digest: hex.EncodeToString(req.Digest[:]), Index: v.Position().Index}
	if !d.Allowed {
		if _, err := s.audit.Append(ctx, rec); err != nil {
			s.log.Warn("record a denial", "key", key, "err", err)
		}
		return nil, nil, &Denied{d.Why}
	}
	wait, failed := s.audit.Begin(ctx, rec)
	if failed != nil {
		if !req.emergency {
			return nil, nil, fmt.Errorf("%w: %w", ErrAudit, failed)
		}
		wait = func(context.Context) error { return failed }
	}
	return p, func(ctx context.Context) error {
		if err := wait(ctx); err != nil {
			return fmt.Errorf("%w: %w", ErrAudit, err)
		}
		return nil
	}, nil
}

// onlyWithdraws reports whether the command of an emergency gives no trust back, so that its log
// entry is record enough. That is false for the release of a quarantine, for the deactivation of a
// suspended version, whose signatures then verify again, and for break glass. A replacement counts
// as its revocation.
func onlyWithdraws(v *state.View, cmd command.Command) bool {
	if c, ok := cmd.Body.(*command.Replace); ok {
		cmd.Body = c.Revocation()
	}
	return v.ClassOf(&cmd) == state.ClassFree
}

// decidesProposal reports whether the verb decides a proposal. The proposal may end a
// right, so a full disk must not stop it.
func decidesProposal(verb permission.Verb) bool {
	return verb == permission.ProposalApprove || verb == permission.ProposalWithdraw || verb == permission.ProposalBreak
}

// planAndPropose plans, does a dry run and proposes. It starts again if a row of the plan
// has changed meanwhile. The request is not in the state known. recorded waits until the audit
// record of the decision is on the disk.
func (s *Service) planAndPropose(ctx context.Context, known *state.View, req Request, caller *lifecycle.Principal, verb permission.Verb, plan planFunc, recorded func() error) (Result, error) {
	var o state.Outcome
	var at lifecycle.Instant
	var fence *lifecycle.Fence
	var planned command.Body
	waits := ""
	for attempt := range maxPlans {
		v := s.ledger.View()
		// The same request may have been executed since it was looked up. Then its outcome
		// is the answer, and not a refusal caused by that outcome.
		if v != known {
			if r, done, err := s.replay(ctx, v, req); done || err != nil {
				return r, err
			}
		}
		body, reads, err := plan(v)
		if err != nil {
			return Result{}, err
		}
		if err := authorizeReferences(v, caller, body); err != nil {
			return Result{}, err
		}
		grantReads, err := authorizeTestNames(v, req.Caller, body)
		if err != nil {
			return Result{}, err
		}
		reads = append(reads, grantReads...)
		if err := req.checkRead(v, body); err != nil {
			return Result{}, err
		}
		if req.Read != "" {
			reads = append(reads, v.BaseReads(body)...) // Apply rejects the entry if the object changes meanwhile
		}
		if attempt < maxPlans-1 { // a node that keeps changing must not block an emergency replacement
			reads = append(reads, holderReads(v, body)...)
		}
		planned = body
		reads = append(reads, state.RefPrincipal(caller))
		if t := v.Token(req.Caller.TokenID); t != nil {
			reads = append(reads, state.RefToken(t))
		}
		if p := v.IDP(req.Caller.Admission.IDP); p != nil {
			reads = append(reads, state.RefIDP(p))
			for _, source := range v.PersonSources(req.Caller.Person, req.Caller.PersonSub) {
				reads = append(reads, v.CompromiseReads(source)...)
			}
		}
		at = s.Now()
		if d, ok := body.(*command.ScheduleDestroy); ok && !d.Cancel { // the waiting period starts at the cluster's time, which can be later than the plan's
			d.DestroyAt = max(d.DestroyAt, max(at, v.Clock()).Add(v.Key(d.Key).Policy.DestroyWait))
		}
		cmd := &command.Command{Body: body, Header: s.headerOf(req, at, reads)}
		if o, fence = state.Preview(v, cmd); o.Code == state.ApprovalRequired || o.Code == state.NotEnoughApprovers && req.BreakGlass != "" {
			if err := req.checkSeesProposal(body); err != nil {
				return Result{}, err
			}
			if waits = o.Detail; req.BreakGlass != "" {
				waits = ""
			}
			if cmd.Body, err = s.proposalFor(ctx, v, req, body); err != nil {
				return Result{}, err
			}
			o, fence = state.Preview(v, cmd)
		}
		urgent := o.OK() && req.emergency && onlyWithdraws(v, *cmd)
		if o.OK() && req.emergency && !urgent {
			if err := recorded(); err != nil {
				return Result{}, err
			}
		}
		if o.OK() && !req.DryRun && fence == nil && !urgent && !decidesProposal(verb) && s.full() {
			return Result{}, ErrFull
		}
		if o.OK() && (!req.DryRun || req.OffersSignature || req.Signature != nil) {
			if err := attachSignature(v, req, verb, cmd); err != nil {
				return Result{}, err
			}
		}
		if o.OK() && !req.DryRun {
			fault.Reached(fault.WritePlanned)
			e, err := s.commit(ctx, v, cmd)
			if err != nil {
				return Result{}, err
			}
			o, at = e.Outcome, e.at
			fault.Reached(fault.WriteAccepted)
		}
		if o.Code != state.Conflict {
			break
		}
		if p := s.ledger.View().Principal(caller.Name); p == nil || p.Rev != caller.Rev {
			return Result{}, &Denied{"the caller's roles changed while the request was planned: ask again"}
		}
		if id := req.Caller.TokenID; id != "" {
			if t := s.ledger.View().Token(id); t == nil || t.RevokedAt != 0 {
				return Result{}, &Denied{"the token was revoked while the request was planned"}
			}
		}
		if req.Caller.loginRevoked(s.ledger.View()) {
			return Result{}, &Denied{"the login was revoked while the request was planned"}
		}
		if !s.ledger.View().Admits(caller.Name, req.Caller.Admission) {
			return Result{}, &Denied{"the identity provider or its keys changed while the request was planned: ask again"}
		}
	}
	if o.Replayed {
		at = 0
	}
	r := Result{RequestID: req.RequestID, At: at, Outcome: o, Change: planned, DryRun: req.DryRun}
	if req.DryRun {
		r.Fence, r.Approvals = fence, waits
		if waits != "" {
			r.Outcome.Key, r.Outcome.Versions = command.Target(planned)
		}
	}
	return r, o.Err()
}

// checkRead refuses a change that the caller built from values that have changed since.
func (r Request) checkRead(v *state.View, body command.Body) error {
	if r.Read == "" || compose.MatchesRead(r.Read, body, v.ReplacedBy(body)) {
		return nil
	}
	return Refuse(state.PreconditionFailed, "run the command again", "the object has changed since the request was built from it")
}

// headerOf returns the header of a caller's command, without the signature.
func (s *Service) headerOf(req Request, at lifecycle.Instant, reads []command.RowRef) command.Header {
	return command.Header{At: at, Actor: req.Caller.Principal, Person: req.Caller.Person, PersonSub: req.Caller.PersonSub, Node: s.ledger.NodeID(),
		RequestID: req.RequestID, RequestDigest: req.Digest[:], Reads: reads, Source: req.Caller.Source}
}

// recordOutcome records how a change ended. The decision is already on the disk, so nobody
// waits for this record.
func (s *Service) recordOutcome(req Request, verb permission.Verb, key lifecycle.KeyID, o state.Outcome, err error) {
	rec := audit.Record{Kind: audit.Outcome, Principal: req.Caller.Principal, Person: string(req.Caller.Person), Verb: string(verb), Key: string(key),
		RequestID: req.RequestID, Remote: req.Caller.Remote, Allowed: err == nil, Index: o.Index, Code: string(o.Code), Detail: o.Detail}
	if len(o.Versions) == 1 {
		rec.Version = o.Versions[0]
	}
	switch rejected, ok := errors.AsType[*state.Rejection](err); {
	case ok:
		rec.Code, rec.Detail = string(rejected.Outcome.Code), rejected.Outcome.Detail
	case errors.Is(err, ledger.ErrIndeterminate):
		rec.Code = "unknown_outcome"
	case errors.As(err, new(*SignatureNeeded)):
		rec.Code, rec.Detail = string(state.SignatureRequired), err.Error()
	case err != nil:
		rec.Detail = err.Error()
	}
	if err := s.audit.AppendAsync(rec); err != nil {
		s.log.Warn("record an outcome", "request_id", req.RequestID, "err", err)
	}
}

// Check decides whether a caller may read something. Only denials are recorded, because
// there are too many reads.
func (s *Service) Check(ctx context.Context, v *state.View, c Caller, verb permission.Verb, key lifecycle.KeyID) error {
	d := access.Decide(v.Principal(c.Principal), verb, key)
	if d.Allowed {
		return nil
	}
	if err := s.audit.AppendAsync(audit.Record{Kind: audit.Decision, Principal: c.Principal, Person: string(c.Person), Verb: string(verb), Key: string(key), Remote: c.Remote, Detail: d.Why, Index: v.Position().Index}); err != nil {
		s.log.Warn("record a denial", "key", key, "err", err)
	}
	return &Denied{d.Why}
}
