package manifest

import (
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// ReuseProposals marks the changes for which the caller has an unexpired proposal as pending, unless the
// cluster refuses to apply it. A change set is reused as a whole or not at all, because it is approved as a whole.
func (p *Plan) ReuseProposals(s *State, now lifecycle.Instant) {
	parts := map[string][]wire.Proposal{} // by the ID of their set
	for _, proposal := range s.proposals {
		if proposal.Set != "" {
			parts[proposal.Set] = append(parts[proposal.Set], proposal)
		}
	}
	index := p.indexChanges()
	for _, proposal := range s.proposals {
		switch {
		case proposal.ExpiresAt.Instant() <= now || proposal.Set != "":
		case len(parts[proposal.ID]) > 0:
			p.reuse(index, proposal, parts[proposal.ID])
		case proposal.LaterChanges > 0:
			p.ApprovedSets = append(p.ApprovedSets, proposal)
		default:
			p.reuse(index, proposal, []wire.Proposal{proposal})
		}
	}
}

// A changeIndex finds the change that a proposal would make, without comparing it with every change.
type changeIndex struct {
	byMarker   map[string]*Change
	withIntent []*Change
}

func (p *Plan) indexChanges() changeIndex {
	index := changeIndex{byMarker: map[string]*Change{}}
	for _, c := range p.Changes {
		if c.intent != nil {
			index.withIntent = append(index.withIntent, c)
		} else {
			index.byMarker[c.marker()] = c
		}
	}
	return index
}

// find returns the planned change that the proposal would make, or nil.
func (index changeIndex) find(proposal *wire.Proposal) *Change {
	candidates := index.withIntent
	if i := strings.LastIndex(proposal.Reason, markerPrefix); i >= 0 && index.byMarker[proposal.Reason[i:]] != nil {
		candidates = []*Change{index.byMarker[proposal.Reason[i:]]}
	}
	for _, c := range candidates {
		if c.Status == Planned && c.proposedBy(proposal) {
			return c
		}
	}
	return nil
}

// reuse marks the changes of one proposal as pending. parts are its parts, or only the proposal itself.
func (p *Plan) reuse(index changeIndex, proposal wire.Proposal, parts []wire.Proposal) {
	var matched []*Change
	var outdated bool
	for _, part := range parts {
		if c := index.find(&part); c != nil {
			matched = append(matched, c)
			continue
		}
		_, marker, _ := strings.Cut(part.Reason, markerPrefix)
		object, _, _ := strings.Cut(marker, " ")
		outdated = outdated || p.file.lists(object)
	}
	switch {
	case outdated || (len(matched) > 0 && len(matched) < len(parts)):
		p.Warnf("proposal %s from an earlier run no longer matches the file; to cancel it, run chancery proposal withdraw %[1]s", proposal.ID)
	case len(matched) > 0 && proposal.Blocked != nil:
		p.Warnf("%s; to cancel it, run chancery proposal withdraw %s", proposal.Blocked.Message, proposal.ID)
	default:
		for i, c := range matched {
			c.Await(proposal.ID, proposal.Have, proposal.Needs)
			c.RequestID, c.Uncombined = parts[i].RequestID, proposal.Part
		}
	}
}

// Completes reports whether the plan contains all the remaining later changes of an approved change set.
func (p *Plan) Completes(set *wire.Proposal) bool {
	approved := map[string]bool{}
	var lines []string
	for _, line := range append(slices.Clone(set.Intent), "change: ") {
		if !strings.HasPrefix(line, "change: ") {
			lines = append(lines, line)
			continue
		}
		approved[command.IntentDigest(lines)] = true
		lines = nil
	}
	contained := 0
	for _, c := range p.Changes {
		if approved[command.IntentDigest(command.RequestedLines(c.command()))] {
			contained++
		}
	}
	return contained >= set.LaterChanges
}
