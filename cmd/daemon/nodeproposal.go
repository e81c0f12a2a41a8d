package daemon

import (
	"context"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/peer"
)

// nodeProposal is a command that nodes propose about themselves: the verb of their request to
// the leader, what the leader does, and how it registers the verb.
type nodeProposal struct {
	kind    command.Kind
	verb    string
	propose func(*authority.Peer, context.Context, command.Body) (state.Outcome, error)
	serve   func(*peer.Server, *authority.Service)
}

var nodeProposals = []nodeProposal{
	proposalBy("report-condition", (*authority.Peer).ReportCondition),
	proposalBy("confirm-erased", (*authority.Peer).ConfirmErased),
	proposalBy("announce-transport-key", (*authority.Peer).AnnounceTransportKey),
	proposalBy("register-transport-key", (*authority.Peer).RegisterTransportKey),
	proposalBy("deal-key", (*authority.Peer).DealKey),
	proposalBy("close-transfer", (*authority.Peer).CloseTransfer),
	proposalBy("confirm-cleanup", (*authority.Peer).ConfirmCleanup),
	proposalBy(verbUpdateNode, (*authority.Peer).UpdateNode),
	proposalBy("record-signatures", (*authority.Peer).RecordSignatures),
	proposalBy("record-login", (*authority.Peer).RecordLogin),
	proposalBy("record-samples", (*authority.Peer).RecordSamples),
	proposalBy("report-seal", (*authority.Peer).ReportSeal),
	proposalBy("report-tally", (*authority.Peer).ReportTally),
	proposalBy("issue-intents", (*authority.Peer).IssueIntents),
	proposalBy("record-issued", (*authority.Peer).RecordIssued),
	proposalBy("issue-certificates", (*authority.Peer).IssueCertificates),
	proposalBy("revoke-unrecorded", (*authority.Peer).RevokeUnrecorded),
	proposalBy("reserve-unstored", (*authority.Peer).ReserveUnstored),
	proposalBy("bind-ca-certificate", (*authority.Peer).BindCACert),
	proposalBy("announce-responder", (*authority.Peer).AnnounceResponder),
	proposalBy("bind-responder", (*authority.Peer).BindResponder),
	proposalBy("allocate-crl", (*authority.Peer).AllocateCRL),
}

// propose is authority.Config.Propose. The reporter depends on the service, so it is created later.
func (d *Daemon) propose(ctx context.Context, c command.Body) (state.Outcome, error) {
	return d.reporter.Propose(ctx, c)
}

func proposalBy[C any, B interface {
	*C
	command.Body
}](verb string, do func(*authority.Peer, context.Context, B) (state.Outcome, error)) nodeProposal {
	return nodeProposal{kind: B(new(C)).Kind(), verb: verb,
		propose: func(p *authority.Peer, ctx context.Context, c command.Body) (state.Outcome, error) {
			return do(p, ctx, c.(B))
		},
		serve: func(s *peer.Server, svc *authority.Service) {
			peer.Handle(s, verb, func(ctx context.Context, from peer.From, c C) (state.Outcome, error) {
				return do(svc.Peer(from.Node, from.Remote).WithSignature(from.Signature), ctx, &c)
			})
		}}
}
