package ceremonycmd

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdRequest() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "request",
		Summary: "collect everything that the cluster needs from the kit",
		Description: `
			The request asks for the certificates and revocations of issuing CAs, a new root CRL, and
			a copy of each shared key for each running node that lacks one. It contains no plaintext
			secret. Carry it to the offline machine, and deliver the response within seven days.
			Copies for AWS KMS expire after 24 hours; the command prints the deadline.`,
		Examples: []string{"chancery ceremony request --out request"},
		Flags: []cmdutil.Flag{
			cmdutil.OutputFile("out", "write the request to `FILE`").Required(),
			custody.ThroughHostFlag(),
			cmdutil.ProposalCommentFlag(),
			operation.BreakGlassFlag(),
		},
		Sentence: "Wrote the ceremony request to {name}",
		Run:      runRequest,
	}
}

// requestResult is the output of ceremony request.
type requestResult struct {
	File        string              `json:"file"`
	Fingerprint kit.Fingerprint     `json:"fingerprint"`
	Nodes       []wire.CeremonyNode `json:"nodes"`
	Copies      []kit.Copy          `json:"copies"`
	Omitted     []string            `json:"omitted"` // what the cluster needs, but the request lacks
	Warnings    []string            `json:"warnings,omitempty"`
	Deadline    wire.Time           `json:"deadline,omitzero"` // when the first of the copies expires
}

// collector builds a request. An item that fails is omitted, so that it cannot delay a revocation.
type collector struct {
	*cluster
	request *kit.Request
	result  requestResult
}

func runRequest(s *cmdutil.Session) error {
	if err := checkOutput(s, s.String("out")); err != nil {
		return err
	}
	cluster, err := connect(s, probeTimeout)
	if err != nil {
		return err
	}
	c := collector{cluster: cluster, request: &kit.Request{Ceremony: *cluster.needs, CSRs: map[string]string{}, Escrow: map[string][]byte{}},
		result: requestResult{File: s.String("out"), Nodes: cluster.needs.Nodes, Copies: []kit.Copy{}, Omitted: []string{}}}
	if len(c.needs.CAs)+len(c.needs.Keys)+len(c.needs.Generating) == 0 {
		return errors.New("the cluster has no external issuer and no key with escrow: first create a CA, such as the one in the pki.toml from chancery cluster bootstrap --kit")
	}
	if len(c.dissenters) > 0 {
		return fmt.Errorf("the node that answered first disagrees with %s about the cluster's members or CAs: run the command again. If they still disagree, "+
			"compare each node's output of chancery issuer show ISSUER --addr NODE, and remove the one that differs with chancery node remove --compromised", strings.Join(c.dissenters, ", "))
	}
	for _, issuer := range c.needs.Generating {
		c.omitIf(errors.New("its new key is not ready; run chancery key wait "+issuer+" --for published, and create a new request"), "the certificate of %s", issuer)
	}
	c.collectCopies()
	for _, ca := range c.needs.CAs {
		if ca.NeedsCertificate {
			c.omitIf(c.collectCSR(ca), "the certificate of %s version %d", ca.Issuer, ca.Version)
		}
	}
	if err := s.Err(); err != nil { // interrupted
		return err
	}
	c.request.CreatedAt = time.Now().UTC()
	if c.result.Fingerprint, err = writeDocument(c.result.File, c.request); err != nil {
		return err
	}
	return s.Print(c.view())
}

func (c *collector) omitIf(err error, format string, args ...any) {
	if err != nil {
		c.result.Omitted = append(c.result.Omitted, fmt.Sprintf(format, args...)+": "+err.Error())
		if cmdutil.DescribeError(err).Exit == cmdutil.ExitPending {
			c.s.Notef("warning: the request omits %s, which awaits approval: create a new request afterwards", fmt.Sprintf(format, args...))
		}
	}
}

func (c *collector) collectCSR(ca wire.ExternalCA) error {
	err := errors.New("no running node has its key; request another ceremony after this one")
	for _, n := range c.running {
		if !slices.Contains(ca.Holders, n.Name) {
			continue
		}
		custody.ExtendTimeout(c.s)
		var csr *wire.CACertRequest
		if csr, err = c.conn.RequestCACert(c.s.Ctx, ca.Issuer, wire.RequestCACert{Version: ca.Version}, client.At(n.Addrs.API)); err == nil {
			c.request.CSRs[ca.KID] = csr.PEM
			return nil
		}
	}
	return err
}

// collectCopies opens all transfers before it waits for any, so that the nodes generate their
// transport keys at the same time.
func (c *collector) collectCopies() {
	const item = "the copy of %s version %d for %s"
	var opened []kit.Copy
	for _, n := range c.needs.Nodes {
		if _, up := c.running[n.ID]; !up && slices.ContainsFunc(c.needs.Keys, func(k wire.EscrowedKey) bool { return slices.Contains(k.Lacking, n.ID) }) {
			c.omitIf(errors.New("it is not running; start it, and create a new request"), "the copies for %s", n.Name)
		}
	}
	for _, key := range c.needs.Keys {
		for _, n := range c.needs.Nodes {
			if _, up := c.running[n.ID]; !up || !slices.Contains(key.Lacking, n.ID) {
				continue
			}
			needed := kit.Copy{Key: key.Key, Version: key.Version, KID: key.KID, Node: n.Name, NodeID: n.ID}
			err := c.openTransfer(needed)
			if c.omitIf(err, item, key.Key, key.Version, n.Name); err == nil {
				opened = append(opened, needed)
			}
		}
	}
	progress := c.s.StartProgress("waiting for the nodes' transport keys")
	defer progress.Stop()
	progress.SetTotal(int64(len(opened)))
	for _, needed := range opened {
		c.omitIf(c.collectTransfer(needed), item, needed.Key, needed.Version, needed.Node)
		progress.Advance(1)
	}
}

func (c *collector) openTransfer(needed kit.Copy) error {
	custody.ExtendTimeout(c.s)
	transfers, err := c.conn.Transfers(c.s.Ctx, needed.Key, client.Consistency(wire.Linearizable))
	if err != nil {
		return err
	}
	share := wire.ShareKey{Node: string(needed.NodeID), Version: needed.Version, Comment: c.s.String("comment")}
	for _, t := range transfers.Items {
		if t.Version != needed.Version || t.NodeID != string(needed.NodeID) || t.State == wire.TransferClosed {
			continue
		}
		if !c.s.Bool("through-host") || !mayNeedHost(&t) {
			return nil
		}
		cancel := share
		cancel.Cancel = true
		if err := operation.ChangeError(c.conn.ShareKey(c.s.Ctx, needed.Key, cancel, c.changeOptions()...)); err != nil {
			return err
		}
	}
	share.ThroughHost = c.s.Bool("through-host")
	return operation.ChangeError(c.conn.ShareKey(c.s.Ctx, needed.Key, share, c.changeOptions()...))
}

// mayNeedHost reports whether some HSMs would reject the envelope of t for lack of --through-host.
func mayNeedHost(t *wire.Transfer) bool {
	key, _ := x509.ParsePKIXPublicKey(t.PublicKey) // nil if it is invalid
	_, isEd25519 := key.(ed25519.PublicKey)
	return isEd25519 && !t.ThroughHost
}

func (c *collector) collectTransfer(needed kit.Copy) error {
	return c.awaitNode(needed.NodeID, func(ctx context.Context) error {
		t, err := c.conn.AwaitTransportKey(ctx, needed.Key, needed.Version, string(needed.NodeID))
		if errors.Is(err, client.ErrAlreadyHolder) {
			return nil
		} else if err != nil {
			return err
		}
		if c.request.Escrow[needed.KID] == nil {
			if c.request.Escrow[needed.KID], err = c.conn.Escrow(ctx, needed.Key, needed.Version); err != nil {
				return err
			}
		}
		// Otherwise the operator would find out only after the trip to the safe.
		if w := needed.Key + " is an Ed25519 key: if you imported it with --through-host, create this request again with --through-host"; mayNeedHost(t) && !slices.Contains(c.result.Warnings, w) {
			c.result.Warnings = append(c.result.Warnings, w)
		}
		if t.ExpiresAt != 0 && (c.result.Deadline == 0 || t.ExpiresAt < c.result.Deadline) {
			c.result.Deadline = t.ExpiresAt
		}
		c.request.Transfers, c.result.Copies = append(c.request.Transfers, *t), append(c.result.Copies, needed)
		return nil
	})
}

func (c *collector) view() output.View {
	r := c.result
	v := output.View{Value: r, Names: []string{r.File}}
	v.AddField("request", r.File)
	v.AddField("fingerprint", string(r.Fingerprint))
	v.AddField("cluster", fmt.Sprintf("%s (%s)", c.needs.Cluster, c.needs.ClusterID))
	for _, n := range r.Nodes {
		answer := "did not answer"
		if probed, up := c.running[n.ID]; up {
			answer = "answered at " + probed.Addrs.API
		}
		v.AddField("node", fmt.Sprintf("%s %s (%s)", n.Name, n.ID, answer))
	}
	for _, ca := range c.needs.CAs {
		line := fmt.Sprintf("%s version %d, key %s", ca.Issuer, ca.Version, ca.KID)
		if isRevoked(ca) {
			v.AddField("revoked CA", line)
		} else if c.request.CSRs[ca.KID] != "" {
			v.AddField("sign CA", line)
		}
	}
	for _, line := range describeCopies(r.Copies) {
		v.AddField("copy key", line)
	}
	for _, line := range r.Omitted {
		v.AddField("omitted", line)
	}
	for _, line := range r.Warnings {
		v.AddField("warning", line)
	}
	v.Summary = c.s.Summary(r.File)
	v.Summary.AddRows(output.View{Rows: v.Rows[1:]})
	if len(r.Omitted) > 0 {
		v.Summary.Status = output.Warning
		v.Summary.AddSentence("It omits " + output.Count(len(r.Omitted), "item") + ".")
	}
	run := "chancery ceremony run " + shell.Quote(r.File) + " --kit kit --out response"
	v.Summary.Next = output.Step{Label: "On the offline machine", Command: run}
	v.AddField("next", "on the offline machine: "+run)
	if r.Deadline != 0 {
		v.AddField("deadline", "deliver the response before "+output.Time(r.Deadline))
		v.Summary.Warn("Deliver the response before " + output.Time(r.Deadline) + ".")
	}
	return v
}
