package state

import (
	"fmt"

	"github.com/chancery-project/chancery/fsm/command"
)

// handler carries out the commands of one kind that have passed the checks.
type handler struct {
	kind command.Kind
	do   func(*tx, command.Body) Outcome
}

func on[C any, B interface {
	*C
	command.Body
}](do func(*tx, B) Outcome) handler {
	return handler{B(new(C)).Kind(), func(x *tx, body command.Body) Outcome { return do(x, body.(B)) }}
}

var handlers = map[command.Kind]func(*tx, command.Body) Outcome{
	command.KindAdvanceClock:   func(*tx, command.Body) Outcome { return Outcome{} },
	command.KindMarkCheckpoint: func(*tx, command.Body) Outcome { return Outcome{} },
}

// The table is filled here, because the handlers of proposals look others up in it.
func init() {
	for _, h := range []handler{
		on((*tx).init),
		on((*tx).recordCheckpoint),
		on((*tx).raiseFormat),
		on((*tx).setSettings),
		on((*tx).noteDelivered),
		on((*tx).addJoinToken),
		on((*tx).joinNode),
		on((*tx).updateNode),
		on((*tx).setNodeRoles),
		on((*tx).setNodeStatus),
		on((*tx).createKey),
		on((*tx).prepareVersion),
		on((*tx).planInstances),
		on((*tx).bindInstance),
		on((*tx).shareKey),
		on((*tx).announceTransportKey),
		on((*tx).dealKey),
		on((*tx).closeTransfer),
		on((*tx).confirmCleanup),
		on((*tx).reportCondition),
		on((*tx).publishVersion),
		on((*tx).activateVersion),
		on((*tx).admitInstance),
		on((*tx).suspendVersion),
		on((*tx).resumeVersion),
		on((*tx).deactivateVersion),
		on((*tx).withdrawVersion),
		on((*tx).revoke),
		on((*tx).scheduleDestroy),
		on((*tx).beginErasure),
		on((*tx).confirmErased),
		on((*tx).setPolicy),
		on((*tx).confirmPurpose),
		on((*tx).addPrincipal),
		on((*tx).revokePrincipal),
		on((*tx).addToken),
		on((*tx).addAccount),
		on((*tx).addIDP),
		on((*tx).removeIDP),
		on((*tx).recordIDPKeys),
		on((*tx).changeAccount),
		on((*tx).recordAuthorization),
		on((*tx).revokeToken),
		on((*tx).recordFenced),
		on((*tx).recordSettled),
		on((*tx).recordSignatures),
		on((*tx).reportSeal),
		on((*tx).liftSeal),
		on((*tx).reportTally),
		on((*tx).openProposal),
		on((*tx).approve),
		on((*tx).rejectProposal),
		on((*tx).withdrawProposal),
		on((*tx).executeProposal),
		on((*tx).expireProposals),
		on((*tx).breakGlass),
		on((*tx).registerConsumer),
		on((*tx).updateConsumer),
		on((*tx).retireConsumer),
		on((*tx).enrolConsumer),
		on((*tx).recordConfirmations),
		on((*tx).lapseConfirmations),
		on((*tx).waiveConsumer),
		on((*tx).pauseRotation),
		on((*tx).resumeRotation),
		on((*tx).skipGate),
		on((*tx).rollBack),
		on((*tx).noteWaiting),
		on((*tx).replace),
		on((*tx).rotateACMESecret),
		on((*tx).beginEpoch),
		on((*tx).confirmRecovery),
		on((*tx).acknowledgeJournalLoss),
		on((*tx).recordLostVersions),
		on((*tx).reapplyWithdrawals),
		on((*tx).rotateGossipKey),
		on((*tx).createIssuer),
		on((*tx).bindCACert),
		on((*tx).setIssuer),
		on((*tx).importCRL),
		on((*tx).authorizeImport),
		on((*tx).importCertificates),
		on((*tx).crossSignRoot),
		on((*tx).moveIssuer),
		on((*tx).setProfile),
		on((*tx).dropProfile),
		on((*tx).issueIntents),
		on((*tx).recordIssued),
		on((*tx).issueCertificates),
		on((*tx).revokeUnrecorded),
		on((*tx).reserveUnstored),
		on((*tx).revokeCertificates),
		on((*tx).releaseCertificates),
		on((*tx).abandonIntents),
		on((*tx).pruneRevoked),
		on((*tx).warnExpiring),
		on((*tx).gatherRevocations),
		on((*tx).gatherIssuance),
		on((*tx).allocateCRL),
		on((*tx).bindResponder),
		on((*tx).announceResponder),
		on((*tx).archiveHistory),
		on((*tx).releaseArchive),
		on((*tx).deleteArchive),
		on((*tx).collectTokens),
	} {
		handlers[h.kind] = h.do
	}
}

// handle runs the handler of a command that has passed the checks.
func handle(x *tx, body command.Body) Outcome {
	do, ok := handlers[body.Kind()]
	if !ok {
		panic(&Corruption{Index: x.index, Err: fmt.Errorf("%w: %s has no handler", command.ErrUnknownKind, body.Kind())})
	}
	return do(x, body)
}
