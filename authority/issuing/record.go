package issuing

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fault"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/fsm/state"
)

// mustAnnounce reports whether the log must learn of a certificate before it is signed.
func mustAnnounce(v *state.View, issuer lifecycle.KeyID, profile string) bool {
	is := v.Issuer(issuer)
	if p := v.Profile(profile); p != nil && p.CA != nil {
		return true
	}
	return profile == lifecycle.ProfileCA || (is != nil && is.StrictIssuance)
}

// unrecorded describes the certificate for the case that it is never recorded.
func (j *issuance) unrecorded(now lifecycle.Instant) command.UnrecordedItem {
	it := &j.item
	return command.UnrecordedItem{Serial: it.Serial, KID: it.KID, Digest: it.TBSHash, At: now, NotAfter: it.NotAfter,
		Requester: it.Requester, RequestID: it.RequestID}
}

// checkIssue refuses what the log would refuse, before the key is used.
func (s *Service) checkIssue(v *state.View, it *command.IssueItem) error {
	g, err := v.MayIssue(s.now(), s.Ledger.NodeID(), it)
	if err != nil {
		return err //nolint:wrapcheck // it says what failed
	}
	return refuseUnsigned(it, g)
}

func (s *Service) announceOne(ctx context.Context, it *command.IssueItem) error {
	defer requesttime.Begin(ctx, requesttime.Commit).End()
	g, err := s.announced.Do(ctx, *it)
	switch {
	case errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled):
		return notAnnounced(errors.New("the log did not answer in time"))
	case err != nil:
		return err
	}
	return refuseUnsigned(it, g)
}

// refuseUnsigned explains why a certificate is not signed, nil if it may be.
func refuseUnsigned(it *command.IssueItem, g state.GroupOutcome) error {
	if g.Code == "" {
		return nil
	}
	hint := "chancery issuer show " + string(it.Issuer)
	if g.Code == state.KeyCompromised || g.Code == state.KeyReused {
		hint = "chancery cert issue makes a new key pair"
		if len(it.Logins)+len(it.Hosts) > 0 {
			hint = "generate a new key pair: ssh-keygen -t ed25519"
		}
	}
	if g.Code == state.StaleRequestID {
		hint = "a request ID contains its creation time: check the client's clock"
	}
	return authority.Refuse(g.Code, hint, "the log refuses the certificate: %s: nothing was signed", g.Detail)
}

// recordOne records the signed certificate.
func (s *Service) recordOne(ctx context.Context, j *issuance, sig []byte) (uint64, error) {
	defer requesttime.Begin(ctx, requesttime.Commit).End()
	der, err := j.draft.Assemble(sig)
	if err != nil {
		return 0, err
	}
	var r recorded
	if j.announced {
		r, err = s.signedAnnounced.Do(ctx, command.IssuedItem{Serial: j.draft.Serial, DER: der})
	} else {
		r, err = s.signedUnannounced.Do(ctx, command.SignedItem{IssueItem: j.item, DER: der})
	}
	if r.Code == state.AlreadyExists { // another node has issued the certificate of this request: wait until it is found here
		_, _ = s.Ledger.Read(ctx, ledger.Freshness{Level: ledger.Stale, MinIndex: r.index})
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled):
		return 0, notRecorded("the log did not answer in time")
	case err != nil:
		return 0, err
	case r.Code != "":
		return 0, authority.Refuse(r.Code, "chancery cert show "+j.draft.Serial.String(), "the log refuses the certificate: %s: nothing was given out", r.Detail)
	}
	j.der = der
	fault.Reached(fault.CertRecorded)
	return r.index, nil
}

// waitApplied waits until this node has applied the record of a certificate. Otherwise a follower
// could return a replaced chain, and the cluster would assume that it had returned the new one.
// The release check must follow, so that it sees revocations that were applied during the wait.
func (s *Service) waitApplied(ctx context.Context, index uint64) error {
	if s.Ledger.View().Position().Index >= index {
		return nil
	}
	if _, err := s.Ledger.Read(ctx, ledger.Freshness{Level: ledger.Stale, MinIndex: index}); err != nil {
		// Not wrapped, because callers would forward the request on the ledger's errors.
		return authority.Refuse(state.NotRecorded, "retry on another node with the same request ID",
			"the certificate was recorded, but this node has not applied its record: %v", err)
	}
	return nil
}

func (s *Service) announce(ctx context.Context, items []command.IssueItem) ([]state.GroupOutcome, error) {
	out, err := s.Propose(ctx, &command.IssueIntents{Node: s.Ledger.NodeID(), Items: items})
	if err = accepted(out, err); err != nil {
		return nil, notAnnounced(err)
	}
	return out.Groups, nil
}

func (s *Service) recordAnnounced(ctx context.Context, items []command.IssuedItem) ([]recorded, error) {
	return groupOutcomes(untilAnswered(ctx, func() (state.Outcome, error) {
		return s.Propose(ctx, &command.RecordIssued{Node: s.Ledger.NodeID(), Items: items})
	}))
}

func (s *Service) recordUnannounced(ctx context.Context, items []command.SignedItem) ([]recorded, error) {
	return groupOutcomes(untilAnswered(ctx, func() (state.Outcome, error) {
		return s.Propose(ctx, &command.IssueCertificates{Node: s.Ledger.NodeID(), Items: items})
	}))
}

// Bounds of untilAnswered.
const (
	answerWithin = 10 * time.Second
	answerPause  = 50 * time.Millisecond
)

// untilAnswered sends an entry about signed certificates again while the leader is lost or
// does not answer. The log gives the same answer to a repeat. If the request failed instead,
// its repeat would have another certificate signed, and the first one would end on the CRL.
func untilAnswered(ctx context.Context, send func() (state.Outcome, error)) (o state.Outcome, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	for {
		o, err = send()
		_, unreachable := errors.AsType[net.Error](err)
		if !unreachable && !errors.Is(err, ledger.ErrNotLeader) && !errors.Is(err, ledger.ErrIndeterminate) {
			return o, err
		}
		if background.Wait(ctx, answerPause); ctx.Err() != nil {
			return o, err
		}
	}
}

// groupOutcomes returns the outcome of each certificate of an entry.
func groupOutcomes(out state.Outcome, err error) ([]recorded, error) {
	if err = accepted(out, err); err != nil {
		return nil, notRecorded("%v", err)
	}
	all := make([]recorded, len(out.Groups))
	for i, g := range out.Groups {
		all[i] = recorded{out.Index, g}
	}
	return all, nil
}

// notAnnounced explains why nothing was signed. It hides the ledger's sentinel errors,
// as callers would forward or repeat the request because of them.
func notAnnounced(err error) error {
	why := err.Error()
	switch {
	case errors.Is(err, ledger.ErrNotLeader):
		why = "no leader is known to this node"
	case errors.Is(err, ledger.ErrIndeterminate):
		why = "the leader was lost before it answered"
	}
	return authority.Refuse(state.NotRecorded, "send the request again with the same request id, here or to another node", "the certificate could not be announced in the log: %s: nothing was signed", why)
}

func notRecorded(format string, args ...any) error {
	return authority.Refuse(state.NotRecorded, "send the request again with the same request id: it says what became of it",
		"a certificate is given out once it stands in the log, and that is not known of this one: %s", fmt.Sprintf(format, args...))
}
