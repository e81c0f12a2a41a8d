package auditcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	maxHeadsFile = 1 << 20
	headTimeout  = 5 * time.Second
	maxHeadSkew  = 5 * time.Minute // between the nodes' clocks and the auditor's
)

// A signedHead is a statement whose signature by node is valid. Whether to trust node is undecided.
type signedHead struct {
	authority.LogHead
	node     lifecycle.NodeID
	response wire.LogHead
}

func verifyHead(response wire.LogHead) (signedHead, error) {
	key, err := sshsig.ParseAuthorizedKey(response.PublicKey)
	if err != nil {
		return signedHead{}, err
	}
	if err := sshsig.Verify(key, authority.LogHeadNamespace, []byte(response.Statement), []byte(response.Signature)); err != nil {
		return signedHead{}, err
	}
	head, err := authority.ParseLogHead(response.Statement)
	return signedHead{head, lifecycle.NodeID(key.SPKIHash()), response}, err
}

func (h signedHead) covers(t *tree) bool { return h.Size == t.size && h.Root == t.root() }

// Signatures count toward one quorum only if they are about the same logHistory.
type logHistory struct {
	cluster string
	epoch   uint64
}

func (h signedHead) history() logHistory { return logHistory{h.Cluster, h.Epoch} }

func majorityOf(n int) int { return n/2 + 1 }

// collectHeads requests a head from every voter, and fails without those of a majority.
func collectHeads(s *cmdutil.Session, size uint64) ([]signedHead, error) {
	nodes, err := cmdutil.ListAll(s, (*client.Client).Nodes)
	if err != nil {
		return nil, err
	}
	voters := slices.DeleteFunc(nodes.Items, func(n wire.Node) bool {
		return n.Status == lifecycle.Removed || !slices.Contains(n.Roles, "voter")
	})
	defer s.PauseTimeout()() // waiting for a node that is down must leave time for the download
	ctx, cancel := context.WithTimeout(s.Context.Context, headTimeout)
	defer cancel()
	responses, errs := make([]signedHead, len(voters)), make([]error, len(voters))
	var requests sync.WaitGroup
	for i, n := range voters {
		requests.Go(func() { responses[i], errs[i] = requestHead(ctx, s.Conn, n, size) })
	}
	requests.Wait()

	var heads []signedHead
	var missing []string
	for i, n := range voters {
		if errs[i] != nil {
			missing = append(missing, fmt.Sprintf("node %s did not sign: %s", n.Name, cmdutil.DescribeError(errs[i]).Message))
		} else {
			heads = append(heads, responses[i])
		}
	}
	if len(heads) < majorityOf(len(voters)) {
		return nil, &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Code: "incomplete", Exit: cmdutil.ExitUnavailable, Retryable: true, Hint: "chancery status",
			Message: fmt.Sprintf("only %d of %d voters signed the log, so nothing was written; %s", len(heads), len(voters), strings.Join(missing, "; "))}}
	}
	for _, reason := range missing {
		s.Warn([]string{"warning: " + reason})
	}
	s.Notef("%d of %d voters signed", len(heads), len(voters))
	return heads, nil
}

func requestHead(ctx context.Context, c *client.Client, n wire.Node, size uint64) (signedHead, error) {
	if n.Status == lifecycle.Quarantined && n.DrainedUntil == 0 { // it could reuse the caller's token
		return signedHead{}, errors.New("it is quarantined")
	}
	response, err := c.LogHead(ctx, size, client.At(n.Addrs.API))
	if err != nil {
		return signedHead{}, err
	}
	h, err := verifyHead(*response)
	if err == nil && (string(h.node) != n.ID || h.Size != size) {
		err = errors.New("its response is from another node, or for another size")
	}
	return h, err
}

type headsFile struct {
	Heads []wire.LogHead `json:"heads"`
}

func writeHeads(s *cmdutil.Session, name string, heads []signedHead) error {
	var file headsFile
	for _, h := range heads {
		file.Heads = append(file.Heads, h.response)
	}
	data, err := json.MarshalIndent(file, "", "  ")
	if err != nil {
		return err
	}
	return s.WriteFile(name, append(data, '\n'), 0o644)
}

func readHeads(s *cmdutil.Session, name string) ([]signedHead, error) {
	f, err := openEvidence(s, name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var file headsFile
	data, err := userinput.Read(name, f, maxHeadsFile)
	if err == nil {
		err = userinput.JSON(name, data, &file)
	}
	if err == nil {
		err = checkJSON(data, file)
	}
	if err != nil {
		return nil, cmdutil.CheckFailedf("the heads are damaged: %v", err)
	}
	heads := make([]signedHead, len(file.Heads))
	for i, response := range file.Heads {
		if heads[i], err = verifyHead(response); err != nil {
			return nil, cmdutil.CheckFailedf("head %d in %s is damaged: %v", i+1, name, err)
		}
	}
	return heads, nil
}

// A headPolicy is what an auditor requires of the heads.
type headPolicy struct {
	nodes     map[lifecycle.NodeID]bool
	quorum    int
	notBefore time.Time // zero without --max-age
}

func readHeadPolicy(s *cmdutil.Session) (*headPolicy, error) {
	name := s.String("nodes")
	data, err := s.ReadFile(name, maxHeadsFile)
	if err != nil {
		return nil, err
	}
	p := &headPolicy{nodes: map[lifecycle.NodeID]bool{}}
	for i, line := range strings.Split(string(data), "\n") {
		line, _, _ = strings.Cut(line, "#")
		id := lifecycle.NodeID(strings.ToLower(strings.TrimSpace(line)))
		if id == "" {
			continue
		}
		if lifecycle.CheckNodeID(id) != nil {
			return nil, cmdutil.Usagef("line %d of %s is not a node ID of 64 hex digits; chancery keystore check --id prints it on each node", i+1, name)
		}
		p.nodes[id] = true
	}
	if len(p.nodes) == 0 {
		return nil, cmdutil.Usagef("%s lists no node IDs", name)
	}
	p.quorum = majorityOf(len(p.nodes))
	if s.IsSet("quorum") {
		quorum := s.Uint64("quorum")
		if quorum < uint64(p.quorum) || quorum > uint64(len(p.nodes)) {
			return nil, cmdutil.Usagef("--quorum must be from %d, a majority of the nodes in %s, to %d", p.quorum, name, len(p.nodes))
		}
		p.quorum = int(quorum)
	}
	if s.IsSet("max-age") {
		p.notBefore = time.Now().Add(-s.Duration("max-age"))
	}
	return p, nil
}

// check requires that a quorum has signed exactly the events in t, and records the signers in result.
func (p *headPolicy) check(heads []signedHead, t *tree, result *logResult) error {
	groups := map[logHistory]map[lifecycle.NodeID]time.Time{}
	var best logHistory
	var ignored []string
	for _, h := range heads {
		if !p.nodes[h.node] {
			ignored = append(ignored, fmt.Sprintf("node %s is not in --nodes", h.node.Short()))
			continue
		}
		if !h.covers(t) {
			ignored = append(ignored, fmt.Sprintf("node %s signed another log, of %d events with the root %s", h.node.Short(), h.Size, h.Root))
			continue
		}
		group := groups[h.history()]
		if group == nil {
			group = map[lifecycle.NodeID]time.Time{}
			groups[h.history()] = group
		}
		if h.CompleteUntil.After(group[h.node]) {
			group[h.node] = h.CompleteUntil
		}
		if len(group) > len(groups[best]) {
			best = h.history()
		}
	}
	if len(groups) > 1 {
		ignored = append(ignored, "the heads differ in their cluster or epoch")
	}
	signers := groups[best]
	if len(signers) < p.quorum {
		cause := fmt.Sprintf("%d of the %d listed nodes signed these %d events, but %d must", len(signers), len(p.nodes), t.size, p.quorum)
		if !slices.ContainsFunc(heads, func(h signedHead) bool { return h.covers(t) }) {
			ignored = append(ignored, "the dump was edited, or the heads are from another dump; request both files again")
		}
		return cmdutil.CheckFailedf("%s", strings.Join(append([]string{cause}, ignored...), "; "))
	}
	times := slices.SortedFunc(maps.Values(signers), time.Time.Compare)
	until := times[len(times)-p.quorum]
	switch {
	case time.Until(until) > maxHeadSkew:
		return cmdutil.CheckFailedf("the heads are dated %s, which is in the future; check the clocks of this machine and of the nodes", wire.AsTime(until))
	case until.Before(p.notBefore):
		return cmdutil.CheckFailedf("the dump is complete only until %s, which is older than --max-age; request a new dump", wire.AsTime(until))
	}
	result.Cluster, result.SignedBy, result.CompleteUntil = best.cluster, slices.Sorted(maps.Keys(signers)), wire.AsTime(until)
	result.Warnings = append(result.Warnings, ignored...)
	result.Warnings = append(result.Warnings, p.forkWarnings()...)
	return nil
}

// forkWarnings returns a warning if a quorum and a majority may have only one node in common. As the
// leader, that node could show each of them another log.
func (p *headPolicy) forkWarnings() []string {
	n := len(p.nodes)
	safeQuorum := n - majorityOf(n) + 2
	if p.quorum >= safeQuorum {
		return nil
	}
	warning := fmt.Sprintf("a quorum of %d of %d does not exclude that a hostile leader has forked the log or withheld its newest events", p.quorum, n)
	if safeQuorum <= n {
		warning += fmt.Sprintf(": to exclude that, pass --quorum %d", safeQuorum)
	}
	return []string{warning}
}
