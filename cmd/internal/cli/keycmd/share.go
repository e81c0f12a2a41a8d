package keycmd

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdKeyShare() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "share",
		Args:    "NAME",
		Summary: "copy a shared key or CA key to another node",
		Description: `
			Nodes cannot export private keys. You must supply the key yourself, either from its
			recovery (escrow) copy or from the file that you imported.

			First, run this command with --request to get a single-use public key from the node.
			Next, run 'chancery key rewrap' offline to encrypt your key for that node. Finally, run
			this command with --envelope to upload the result.

			If you registered an existing HSM key with 'chancery key adopt', first copy the key to
			the new node's HSM with the vendor's tools. Then run this command without --request or
			--envelope.`,
		Examples: []string{
			"chancery key share root --node n4 --request n4.req",
			"chancery key share root --node n4 --envelope n4.env",
		},
		Flags: []cmdutil.Flag{
			cmdutil.String("node", "give `NODE` a copy of the key").Required().Complete(cmdutil.NodeNames),
			cmdutil.OutputFile("request", "write the request `FILE` that 'chancery key rewrap' needs"),
			cmdutil.InputFile("envelope", "upload the encrypted key `FILE` that 'chancery key rewrap' wrote"),
			cmdutil.Bool("cancel", "cancel an earlier --request"),
			cmdutil.Uint64("version", "share version `N`").DefaultText("the active version"),
			custody.ThroughHostFlag(),
			cmdutil.ProposalCommentFlag(),
			operation.BreakGlassFlag(),
		},
		Complete: []cmdutil.Completer{cmdutil.KeyNames},
		Mutates:  true,
		Sentence: "Copied key {name}",
		Run:      runKeyShare,
	}
}

func runKeyShare(s *cmdutil.Session) error {
	request, deliver, cancel := s.String("request") != "", s.String("envelope") != "", s.Bool("cancel")
	switch {
	case request && deliver, cancel && (request || deliver):
		return cmdutil.Usagef("use only one of --request, --envelope and --cancel")
	case s.Bool("through-host") && !request:
		return cmdutil.Usagef("--through-host requires --request")
	}
	share := wire.ShareKey{
		Node: s.String("node"), Version: s.Uint64("version"), Cancel: cancel,
		ThroughHost: s.Bool("through-host"), Comment: s.String("comment"),
	}
	s.Object = s.Arg(0) + " to node " + share.Node
	if cancel {
		s.Sentence = "Canceled the transfer of key {name}"
		return operation.Run(s, wire.Committed, cmdutil.WithName(s, (*client.Client).ShareKey, share))
	}
	custody.ExtendTimeout(s)
	c, err := s.Client()
	if err != nil {
		return err
	}
	if deliver {
		return deliverEnvelope(s, c, share)
	}
	return requestShare(s, c, share)
}

// isNode reports whether the user's --node is a node's name or a prefix of its ID.
func isNode(typed, name, id string) bool {
	return typed == name || len(typed) >= 8 && strings.HasPrefix(id, typed)
}

// requestShare opens a transfer unless one is open, so that the command can be run again after
// an approval or a timeout.
func requestShare(s *cmdutil.Session, c *client.Client, share wire.ShareKey) error {
	name, file := s.Arg(0), s.String("request")
	if err := s.ProtectKeys(file); err != nil {
		return err
	}
	key, err := c.Key(s.Ctx, name, client.Consistency(wire.Linearizable))
	if err != nil {
		return err
	}
	requested := share               // without the version from the read, which the client could not check before signing
	for _, v := range key.Versions { // newest first
		if share.Version = cmp.Or(share.Version, key.ActiveVersion, v.Version); v.Version != share.Version || v.Shared == nil {
			continue
		}
		if slices.Contains(v.Shared.Holders, share.Node) {
			return printHolders(s, c, share)
		}
		if file == "" && v.Provenance != lifecycle.Adopted {
			return cmdutil.Usagef("%s was not adopted, so key share requires --request FILE or --envelope FILE", name)
		}
	}
	transfers, err := c.Transfers(s.Ctx, name, client.Consistency(wire.Linearizable))
	if err != nil {
		return err
	}
	open := slices.ContainsFunc(transfers.Items, func(t wire.Transfer) bool {
		return t.Version == share.Version && isNode(share.Node, t.Node, t.NodeID) && t.State != wire.TransferClosed
	})
	if !open || s.Bool("plan") {
		op, err := c.ShareKey(s.Ctx, name, requested, s.ChangeOptions()...)
		switch {
		case err != nil:
			return err
		case op.Status == wire.PendingApproval:
			s.Notef("run this command again once the proposal is approved")
			return operation.Finish(s, op, nil)
		case op.Plan || op.Error != nil:
			return operation.Finish(s, op, nil)
		}
	}
	transfer, err := c.AwaitTransportKey(s.Ctx, name, share.Version, share.Node)
	if errors.Is(err, client.ErrAlreadyHolder) {
		return printHolders(s, c, share)
	} else if err != nil {
		return err
	}
	source := "ESCROW --escrow-key KEY"
	if transfer.Provenance == lifecycle.Imported {
		source = "KEY"
	}
	return writeTransferFile(s, file, transferFile{Transfer: *transfer},
		fmt.Sprintf("chancery key rewrap %s --file %s --out %s.env", shell.Quote(file), source, transfer.Node))
}

func deliverEnvelope(s *cmdutil.Session, c *client.Client, share wire.ShareKey) error {
	name, file := s.Arg(0), s.String("envelope")
	f, err := readTransferFile(s, file)
	switch {
	case err != nil:
		return err
	case len(f.Envelope) == 0:
		return &userinput.Error{Name: file, Cause: "is a request, not an envelope", Remedy: "pass it to `chancery key rewrap` first"}
	case f.Key != name || !isNode(share.Node, f.Node, f.NodeID) || share.Version != 0 && share.Version != f.Version:
		return &userinput.Error{Name: file, Cause: fmt.Sprintf("is the envelope of %s version %d for node %s", f.Key, f.Version, f.Node),
			Remedy: "each node and version needs its own request"}
	}
	share.Version = f.Version
	op, err := c.DeliverEnvelopes(s.Ctx, name, wire.Envelopes{
		Version: f.Version, KID: f.KID,
		Envelopes: []wire.Envelope{{Transfer: f.ID, Node: f.NodeID, Data: f.Envelope}},
	}, s.ChangeOptions()...)
	if err != nil {
		if isHolder(s, c, f.Version, f.Node) { // an earlier attempt succeeded
			return printHolders(s, c, share)
		}
		return err
	}
	if op.Plan || op.Error != nil {
		return operation.Finish(s, op, nil)
	}
	if err := c.AwaitHolder(s.Ctx, name, f.Version, share.Node); err != nil {
		return err
	}
	return printHolders(s, c, share)
}

func isHolder(s *cmdutil.Session, c *client.Client, version uint64, node string) bool {
	key, err := c.Key(s.Ctx, s.Arg(0), client.Consistency(wire.Linearizable))
	return err == nil && slices.ContainsFunc(key.Versions, func(v wire.Version) bool {
		return v.Version == version && v.Shared != nil && slices.Contains(v.Shared.Holders, node)
	})
}

// printHolders prints the key after the node has become a holder.
func printHolders(s *cmdutil.Session, c *client.Client, share wire.ShareKey) error {
	key, err := c.Key(s.Ctx, s.Arg(0), client.Consistency(wire.Linearizable))
	if err != nil {
		return err
	}
	s.Receiptf("%s holds %s version %d", share.Node, key.Name, share.Version)
	view := keyView(key)
	view.Summary = &output.Summary{Status: output.Done, Sentence: fmt.Sprintf("Node %s has version %d of %s.", share.Node, share.Version, key.Name)}
	return s.Print(view)
}
