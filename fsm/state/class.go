package state

import (
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
)

// A Class says what proof Apply demands for a command under signed_changes=required.
//
// Threat model: the leader may be compromised. It chooses every field of an entry, including the
// actor, and it has the key of one node. Where the actor selects the class, each of the classes
// must therefore be safe by itself.
type Class uint8

// The classes. The zero value is a command without a class, which is rejected.
const (
	ClassCaller   Class = iota + 1 // the signature of a principal who has the permission
	ClassNode                      // the signature of the node that the command is about
	ClassVoters                    // the signatures of a majority of the voters
	ClassSchedule                  // a signed policy or order that makes the step due
	ClassFree                      // nothing: it withdraws trust or only records something
)

// A classifier returns the class of a command of one kind.
type classifier func(*tx, command.Body) Class

func always(c Class) classifier { return func(*tx, command.Body) Class { return c } }

// callerOr classifies a command that principals can request and that the cluster also proposes.
func callerOr(c Class) classifier {
	return func(x *tx, _ command.Body) Class { return x.callerOr(c) }
}

func (x *tx) callerOr(c Class) Class {
	if x.head.Actor == "system" || strings.HasPrefix(x.head.Actor, "node:") {
		return c
	}
	return ClassCaller
}

var classes = map[command.Kind]classifier{
	command.KindInit:             always(ClassFree),
	command.KindAdvanceClock:     always(ClassVoters),
	command.KindRaiseFormat:      always(ClassFree),
	command.KindMarkCheckpoint:   always(ClassFree),
	command.KindRecordCheckpoint: always(ClassVoters),
	command.KindSetSettings:      always(ClassCaller),
	command.KindNoteDelivered:    always(ClassFree),
	command.KindRotateGossipKey:  always(ClassFree),
	command.KindRotateACMESecret: always(ClassFree),

	command.KindAddJoinToken:           always(ClassCaller),
	command.KindJoinNode:               always(ClassNode),
	command.KindUpdateNode:             always(ClassNode),
	command.KindSetNodeRoles:           classifyNodeRoles,
	command.KindSetNodeStatus:          classifyNodeStatus,
	command.KindReportSeal:             always(ClassFree),
	command.KindLiftSeal:               always(ClassCaller),
	command.KindAcknowledgeJournalLoss: always(ClassCaller),

	command.KindCreateKey:         always(ClassCaller),
	command.KindSetPolicy:         always(ClassCaller),
	command.KindConfirmPurpose:    always(ClassFree),
	command.KindPrepareVersion:    callerOr(ClassSchedule),
	command.KindPlanInstances:     always(ClassSchedule),
	command.KindBindInstance:      always(ClassNode),
	command.KindReportCondition:   always(ClassNode),
	command.KindPublishVersion:    always(ClassSchedule),
	command.KindActivateVersion:   callerOr(ClassSchedule),
	command.KindAdmitInstance:     always(ClassSchedule),
	command.KindSuspendVersion:    always(ClassFree),
	command.KindResumeVersion:     always(ClassCaller),
	command.KindDeactivateVersion: classifyDeactivate,
	command.KindWithdrawVersion:   always(ClassSchedule),
	command.KindRevoke:            classifyRevoke,
	command.KindReplace:           always(ClassCaller),
	command.KindScheduleDestroy:   classifyDestroy,
	command.KindBeginErasure:      always(ClassSchedule),
	command.KindConfirmErased:     always(ClassNode),
	command.KindPauseRotation:     always(ClassFree),
	command.KindResumeRotation:    always(ClassCaller),
	command.KindSkipGate:          always(ClassCaller),
	command.KindRollBack:          always(ClassFree),
	command.KindNoteWaiting:       always(ClassFree),

	command.KindShareKey:             always(ClassCaller),
	command.KindAnnounceTransportKey: always(ClassNode),
	command.KindDealKey:              classifyDeal,
	command.KindCloseTransfer:        always(ClassFree),
	command.KindConfirmCleanup:       always(ClassNode),

	command.KindAddPrincipal:        classifyPrincipal,
	command.KindRevokePrincipal:     always(ClassFree),
	command.KindAddToken:            classifyToken,
	command.KindRevokeToken:         always(ClassFree),
	command.KindCollectTokens:       always(ClassFree),
	command.KindAddAccount:          always(ClassSchedule),
	command.KindChangeAccount:       always(ClassSchedule),
	command.KindRecordAuthorization: always(ClassFree),
	command.KindAddIDP:              always(ClassCaller),
	command.KindRemoveIDP:           always(ClassFree),
	command.KindRecordIDPKeys:       always(ClassNode),

	command.KindRecordFenced:     always(ClassFree),
	command.KindRecordSettled:    always(ClassFree),
	command.KindRecordSignatures: always(ClassFree),
	command.KindReportTally:      always(ClassFree),

	command.KindOpenProposal:     always(ClassCaller),
	command.KindApprove:          always(ClassFree), // it contains the approver's signature
	command.KindRejectProposal:   always(ClassFree),
	command.KindWithdrawProposal: always(ClassFree),
	command.KindExecuteProposal:  always(ClassSchedule),
	command.KindExpireProposals:  always(ClassFree),
	command.KindBreakGlass:       always(ClassCaller),

	command.KindRegisterConsumer:    always(ClassCaller),
	command.KindUpdateConsumer:      always(ClassCaller),
	command.KindRetireConsumer:      always(ClassCaller),
	command.KindWaiveConsumer:       always(ClassCaller),
	command.KindEnrolConsumer:       always(ClassFree), // its token is unsigned
	command.KindRecordConfirmations: always(ClassFree),
	command.KindLapseConfirmations:  always(ClassFree),

	command.KindBeginEpoch:         always(ClassCaller), // see checkEpochSignature
	command.KindConfirmRecovery:    always(ClassCaller),
	command.KindRecordLostVersions: always(ClassFree),
	command.KindReapplyWithdrawals: always(ClassFree),

	command.KindCreateIssuer:  always(ClassCaller),
	command.KindSetIssuer:     always(ClassCaller),
	command.KindBindCACert:    callerOr(ClassNode),
	command.KindCrossSignRoot: always(ClassCaller),
	command.KindMoveIssuer:    always(ClassCaller),
	command.KindImportCRL:     always(ClassFree),
	command.KindSetProfile:    always(ClassCaller),
	command.KindDropProfile:   always(ClassCaller),

	command.KindAuthorizeImport:    always(ClassCaller),
	command.KindImportCertificates: always(ClassSchedule),

	command.KindIssueIntents:        always(ClassFree),
	command.KindRecordIssued:        always(ClassFree),
	command.KindIssueCertificates:   always(ClassFree),
	command.KindGatherIssuance:      always(ClassFree),
	command.KindAbandonIntents:      always(ClassFree),
	command.KindReserveUnstored:     always(ClassFree),
	command.KindRevokeCertificates:  always(ClassFree),
	command.KindGatherRevocations:   always(ClassFree),
	command.KindRevokeUnrecorded:    always(ClassFree),
	command.KindReleaseCertificates: always(ClassCaller),
	command.KindPruneRevoked:        always(ClassSchedule),
	command.KindWarnExpiring:        always(ClassFree),
	command.KindAllocateCRL:         always(ClassFree),
	command.KindAnnounceResponder:   always(ClassNode),
	command.KindBindResponder:       always(ClassNode),

	command.KindArchiveHistory: always(ClassSchedule),
	command.KindReleaseArchive: always(ClassVoters),
	command.KindDeleteArchive:  always(ClassSchedule),
}

// classifyNodeRoles leaves the move of a vote to the voters. A caller's statement does not cover it.
func classifyNodeRoles(x *tx, b command.Body) Class {
	if b.(*command.SetNodeRoles).Replaces != "" {
		return ClassVoters
	}
	return x.callerOr(ClassVoters)
}

func classifyNodeStatus(x *tx, b command.Body) Class {
	if b.(*command.SetNodeStatus).Status == lifecycle.Quarantined {
		return ClassFree
	}
	return x.callerOr(ClassSchedule)
}

func classifyDestroy(x *tx, b command.Body) Class {
	if b.(*command.ScheduleDestroy).Cancel {
		return ClassFree
	}
	return x.callerOr(ClassSchedule)
}

func classifyDeal(_ *tx, b command.Body) Class {
	if b.(*command.DealKey).Dealer == "" {
		return ClassCaller
	}
	return ClassNode
}

// classifyToken lets console sessions and the logins of released clients through. Their tokens are
// marked as unsigned.
func classifyToken(x *tx, b command.Body) Class {
	if len(x.head.Signatures) == 0 && b.(*command.AddToken).Principal == x.head.Actor {
		return ClassFree
	}
	return ClassCaller
}

func (x *tx) classOf(body command.Body) Class {
	if classify := classes[body.Kind()]; classify != nil {
		return classify(x, body)
	}
	return 0
}

// requiresSignatures reports whether the cluster has signed_changes=required.
func (r rows) requiresSignatures() bool {
	c := r.Cluster()
	return c != nil && c.Settings.RequiresSignatures()
}

// checkClass rejects a command without the proof that its class demands. Under
// signed_changes=optional it verifies only the caller's signature, if there is one.
func (x *tx) checkClass(body command.Body) Outcome {
	if c := x.Cluster(); len(x.head.Signatures) > 0 && (c == nil || c.Format < command.Format5) {
		return refuse(FormatTooLow, "", "signed changes require format %d: upgrade every node, then run chancery cluster raise-format", command.Format5)
	}
	if !x.requiresSignatures() {
		if (len(x.head.Signatures) > 0 || turnsOnSignatures(body)) && x.Cluster().Format >= command.Format5 && x.classOf(body) == ClassCaller {
			return x.checkCaller(body)
		}
		return Outcome{}
	}
	switch x.classOf(body) {
	case ClassCaller:
		return x.checkCaller(body)
	case ClassNode:
		return x.checkNode(body)
	case ClassVoters:
		return x.checkVoters(body)
	case ClassSchedule:
		return x.checkSchedule(body)
	case ClassFree:
		return Outcome{}
	}
	return refuse(SignatureRequired, body.Kind().String(), "the command has no signature class")
}

// turnsOnSignatures reports whether the command sets signed_changes=required. It must be signed,
// which proves that an admin will still be able to make changes.
func turnsOnSignatures(body command.Body) bool {
	inner, _ := command.Requested(body) // Check has opened the plan
	c, ok := inner.(*command.SetSettings)
	return ok && c.Settings.RequiresSignatures()
}

// signingNodes returns the distinct nodes that signed message, except removed ones.
func (x *tx) signingNodes(message []byte) (nodes []*lifecycle.Node) {
	for _, signature := range x.head.Signatures {
		key, err := sshsig.Signer(command.NodeNamespace, message, signature)
		if err != nil {
			continue
		}
		if n := x.Node(lifecycle.NodeID(key.SPKIHash())); n != nil && n.Status != lifecycle.Removed && !slices.Contains(nodes, n) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// recordRejection records a committed entry that lacked its proof, for status and webhooks.
func (x *tx) recordRejection(kind command.Kind) {
	row := *x.Cluster()
	rejected := lifecycle.RejectedEntries{Count: 1, Index: x.index, Term: x.term, At: x.now(), Command: kind.String(), Actor: x.head.Actor, Node: x.head.Node}
	if row.Rejected != nil {
		rejected.Count += row.Rejected.Count
	}
	row.Rejected = &rejected
	put(x, TableCluster, clusterKey, &row)
	x.record(Leaf{Kind: EventClusterChangeRejected, Node: x.head.Node, Detail: kind.String()})
}

// ClassOf returns the class of a command in this state.
func (v *View) ClassOf(cmd *command.Command) Class {
	x := v.tx()
	x.head = &cmd.Header
	return x.classOf(cmd.Body)
}
