package health

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// urgent lists the codes that precede all others of their severity, the most urgent first.
var urgent = []Code{
	// Most other remedies are changes, which need a working cluster.
	EntriesLost, codeNoQuorum, codeNoLeader, codeNotVoting, codeDiskFull, codeRecoveryUnconfirmed,
	// Verifiers accept what they should reject.
	UnsignedChangeRejected, codeFenceOpen, SharedKeyExposed, RevocationUnpublished, CeremonyDue, RevocationLost, codeLeakedKeyTrusted,
	codeLeakedCertificateTrusted, codeRevokedAccepted, codeCompromisedLogin, codeCompromisePending,
	// A failed node causes many of the problems below.
	codeKeyStoreFailed, codeKeyStoreSlow, codeDiskSlow, codeClockOff, codeLinkDown, codeCutOff, codeNodeUnreachable,
	// Verifiers reject what they should accept, or nothing can be signed.
	CRLExpired, Unverifiable, NoKeyPair, KeyUnavailable, codeKeyPairsWait, codeCannotIssue, codeKeyCertificateInvalid, codeCertificatesExpired,
	// One more failure causes an outage.
	codeNoSpareVoter, SingleHolder,
}

// never stands for a missing deadline.
const never = lifecycle.Instant(math.MaxInt64)

// SortByUrgency orders findings by severity, then by the urgency of their codes, then by deadline.
func SortByUrgency(found []Finding) {
	rank := func(f Finding) int {
		i := slices.Index(urgent, f.Code)
		if i < 0 {
			i = len(urgent)
		}
		if !f.Critical {
			i += len(urgent) + 1
		}
		return i
	}
	slices.SortStableFunc(found, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(cmp.Or(a.Deadline, never), cmp.Or(b.Deadline, never)))
	})
}

// summaries has the codes that one cause can raise for many keys or nodes. {n} stands for the number of
// findings, and {causes} for their Cause fields.
var summaries = map[Code]string{
	HolderMissing:             "{n} copies of shared keys are missing on {causes}",
	codeKeyNotShared:          "{n} keys that verifiers pin are not shared, or have no escrow copy",
	SingleHolder:              "{n} shared key versions have no escrow and only one holder ({causes})",
	TransferStuck:             "{n} transfers of shared keys to {causes} have not finished",
	SharedKeyExposed:          "{n} shared key versions are still trusted, but the compromised key store of {causes} had copies",
	NoKeyPair:                 "{n} key versions have no key pair ({causes})",
	KeyUnavailable:            "no running node can sign with {n} keys ({causes})",
	CRLExpiring:               "{n} CRLs are not being re-signed ({causes})",
	CRLExpired:                "{n} CRLs are expired or missing, so verifiers reject certificates ({causes})",
	RevocationUnpublished:     "{n} CRLs lack a revocation or release ({causes})",
	ReissueDeadline:           "the certificates below {n} CAs stop verifying when their last CRLs expire ({causes})",
	Unverifiable:              "certificates of {n} CAs need renewal because their chain fails",
	codeCannotIssue:           "{n} issuers cannot issue valid certificates ({causes})",
	codeKeyCertificateInvalid: "{n} keys lack a valid certificate ({causes})",
	codeInstanceLost:          "{causes} lost {n} key pairs",
	codeInstanceNotMade:       "{causes} could not generate {n} key pairs",
	codeKeyPairsWait:          "{n} keys cannot sign until verifiers have loaded their new key pairs",
	codeNoActiveVersion:       "{n} keys have no active version",
	codeRotationOverdue:       "{n} keys are overdue for rotation",
	codeKeyNearLimit:          "{n} keys are near a limit",
	codeRotationWaiting:       "{n} rotations are waiting",
	codeRotationPaused:        "{n} rotations are paused",
	codeBusinessReasonStale:   "the business reasons of {n} keys need confirmation",
	codeDiskSlow:              "{n} nodes have slow disks (a sync takes {causes})",

	codeConsumerTokenExpiring: "the last tokens of {n} consumers expire soon",
	codeConsumerTokenInvalid:  "{n} consumers have no valid token",
}

// causeSeparator separates the causes of one problem, so that a summary lists each only once.
const causeSeparator = "\n"

// minGroup is the size at which a summary becomes easier to read than the findings themselves.
const minGroup = 3

// Summaries returns, for each finding, one line that describes it together with the others of its
// code and severity, or "" if it stands alone. Pass only findings that the reader may see.
func Summaries(found []Finding) []string {
	type kind struct {
		code     Code
		critical bool
	}
	groups := map[kind][]int{}
	for i, f := range found {
		// A finding without a subject is about all keys, so a list of keys would misstate it.
		if summaries[f.Code] != "" && f.Subject != "" {
			k := kind{f.Code, f.Critical}
			groups[k] = append(groups[k], i)
		}
	}
	lines := make([]string, len(found))
	for k, members := range groups {
		if len(members) < minGroup {
			continue
		}
		var causes, subjects []string
		first := never
		for _, i := range members {
			causes, subjects = append(causes, strings.Split(found[i].Cause, causeSeparator)...), append(subjects, found[i].Subject)
			first = min(first, cmp.Or(found[i].Deadline, never))
		}
		line := strings.NewReplacer("{n}", strconv.Itoa(len(members)), "{causes}", shortList(causes)).Replace(summaries[k.code]) + ": " + shortList(subjects)
		if first != never {
			line += "; first deadline " + first.String()
		}
		for _, i := range members {
			lines[i] = line
		}
	}
	return lines
}

// shortList joins the distinct, non-empty names in sorted order, and counts those that do not fit.
func shortList(names []string) string {
	const limit = 5
	names = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(names))), func(name string) bool { return name == "" })
	if len(names) <= limit {
		return strings.Join(names, ", ")
	}
	return strings.Join(names[:limit], ", ") + " and " + strconv.Itoa(len(names)-limit) + " more"
}
