package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// ErrAlreadyHolder is returned by AwaitTransportKey if the node needs no envelope: it has found an
// adopted key, or still had its copy.
var ErrAlreadyHolder = errors.New("the node holds the key and needs no envelope")

// ShareKey opens or cancels the transfer of a shared version to a node. Continue with
// AwaitTransportKey, DeliverEnvelopes and AwaitHolder.
func (c *Client) ShareKey(ctx context.Context, name string, s wire.ShareKey, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathShare, name, s, opts)
}

// Transfers lists the open and recently failed transfers of a shared key.
func (c *Client) Transfers(ctx context.Context, name string, opts ...Option) (wire.List[wire.Transfer], error) {
	return list[wire.Transfer](ctx, c, wire.Path(wire.PathTransfers, name), opts)
}

// DeliverEnvelopes passes a wrapped private key to the nodes that have announced a transport key.
func (c *Client) DeliverEnvelopes(ctx context.Context, name string, e wire.Envelopes, opts ...Option) (*wire.Operation, error) {
	return c.operate(ctx, wire.PathEnvelopes, name, e, opts)
}

// Escrow returns the escrow envelope of a version. Version 0 is the active one.
func (c *Client) Escrow(ctx context.Context, name string, version uint64, opts ...Option) ([]byte, error) {
	if version != 0 {
		opts = append(slices.Clip(opts), Query(wire.QueryVersion, strconv.FormatUint(version, 10)))
	}
	return value[[]byte](ctx, c, wire.Path(wire.PathEscrow, name), opts)
}

// AwaitTransportKey waits until the transfer to a node has a transport key, fails, or ctx ends.
// It checks the key with VerifyTransportKey. Version 0 is the active one.
func (c *Client) AwaitTransportKey(ctx context.Context, name string, version uint64, node string) (*wire.Transfer, error) {
	t, err := c.awaitTransfer(ctx, name, version, node, func(t *wire.Transfer) bool { return t.TransportKey != nil })
	switch {
	case err != nil:
		return nil, err
	case t == nil:
		return nil, ErrAlreadyHolder
	case t.Key != name:
		return nil, fmt.Errorf("the server returned a transfer of %q instead of %s", t.Key, name)
	}
	if err := VerifyTransportKey(t, node); err != nil {
		return nil, err
	}
	return t, nil
}

// AwaitHolder waits until a node holds a version, its transfer fails, or ctx ends. Version 0 is the
// active one.
func (c *Client) AwaitHolder(ctx context.Context, name string, version uint64, node string) error {
	_, err := c.awaitTransfer(ctx, name, version, node, func(*wire.Transfer) bool { return false })
	return err
}

// awaitTransfer polls the newest transfer to a node until done accepts it. It returns nil once the
// node is a holder.
func (c *Client) awaitTransfer(ctx context.Context, name string, version uint64, node string, done func(*wire.Transfer) bool) (*wire.Transfer, error) {
	for {
		began := time.Now()
		// In this order, a transfer that completes between the two reads is not missed.
		transfers, err := c.Transfers(ctx, name, Consistency(wire.Linearizable))
		if err != nil {
			return nil, err
		}
		k, err := c.Key(ctx, name, Consistency(wire.Linearizable))
		if err != nil {
			return nil, err
		}
		for _, v := range k.Versions { // newest first
			if version == 0 && (k.ActiveVersion == 0 || v.Version == k.ActiveVersion) {
				version = v.Version
			}
			if v.Version == version && slices.ContainsFunc(v.Instances, func(i wire.Instance) bool { return isNode(node, i.Node, i.NodeID) && i.Condition == lifecycle.Ready }) {
				return nil, nil
			}
		}
		var newest *wire.Transfer
		for _, t := range transfers.Items {
			if t.Version == version && isNode(node, t.Node, t.NodeID) && (newest == nil || t.Opened.Index > newest.Opened.Index) {
				newest = &t
			}
		}
		retry := fmt.Sprintf("chancery key share %s --version %d --node %s --request FILE", name, version, node)
		switch {
		case newest == nil:
			return nil, wire.Errorf(wire.IllegalTransition, "%s has no request for %s version %d", node, name, version).WithHint("%s", retry)
		case newest.State == wire.TransferClosed:
			return nil, wire.Errorf(wire.IllegalTransition, "%s did not receive %s version %d: %s", node, name, version, newest.Failure).WithHint("%s", retry)
		case done(newest):
			return newest, nil
		}
		if err := pace(ctx, began); err != nil {
			return nil, fmt.Errorf("wait for node %s: %w", node, err)
		}
	}
}

// Import describes a private key to import. The key itself stays with the caller.
type Import struct {
	Name      string
	PublicKey []byte   // DER SubjectPublicKeyInfo
	EscrowKey []byte   // as in wire.Sharing; the key is never wrapped for another escrow key
	Nodes     []string // as in wire.Sharing; unless it is empty, the key is never wrapped for another node

	// Create calls CreateKey or CreateIssuer with the options, and PublicKey in wire.Sharing.
	Create func(...Option) (*wire.Operation, error)
	// Wrap returns the envelope of the private key for an RSA public key in DER.
	Wrap func(recipient []byte) ([]byte, error)
}

// importTimeout is how long ImportKey waits for the holders' transport keys. Slow HSMs need
// minutes for one, and take turns.
const importTimeout = 10 * time.Minute

// ImportKey creates a shared key and delivers it to its holders. It returns the operation of the
// creation, at the level that opts request. If that needs approvals, call ImportKey again once they
// are given. It also resumes an interrupted import. If a holder is not ready within ten minutes, it
// cancels the import.
func (c *Client) ImportKey(ctx context.Context, in Import, opts ...Option) (*wire.Operation, error) {
	requested := newCall(http.MethodPost, "", opts)
	if requested.query.Get(wire.QueryPlan) != "" {
		return in.Create(opts...)
	}
	pending, err := c.pendingImport(ctx, in)
	if err != nil {
		return nil, err
	}
	op := new(wire.Operation)
	if len(pending) > 0 {
		op.RequestID = pending[0].Opened.RequestID
	} else if op, err = in.Create(append(slices.Clip(opts), Wait(wire.Committed, 0))...); err != nil || op.Status == wire.PendingApproval {
		return op, err
	}
	delivered, err := c.deliverImport(ctx, in)
	if err != nil {
		return nil, err
	}
	last, err := c.Operation(ctx, op.RequestID)
	if wire.CodeOf(err) == wire.OperationNotFound && delivered != nil && len(pending) > 0 { // it was requested days ago, or by another admin
		return delivered, c.AwaitHolder(ctx, in.Name, pending[0].Version, pending[0].Node)
	}
	if err != nil {
		return nil, err
	}
	if level := requested.query.Get(wire.QueryWait); level != "" {
		waiting, cancel := context.WithTimeout(ctx, requested.hold)
		defer cancel()
		if reached, _ := c.WaitFor(waiting, op.RequestID, level, nil); reached != nil {
			last = reached
		}
	}
	last.Warnings = append(op.Warnings, last.Warnings...)
	return last, nil
}

// pendingImport returns the transfers of the import that have no envelope yet.
func (c *Client) pendingImport(ctx context.Context, in Import) ([]wire.Transfer, error) {
	all, err := c.Transfers(ctx, in.Name, Consistency(wire.Linearizable))
	return slices.DeleteFunc(all.Items, func(t wire.Transfer) bool {
		return t.Key != in.Name || !t.Initial || t.Provenance != lifecycle.Imported || t.State == wire.TransferDelivered || !bytes.Equal(t.PublicKey, in.PublicKey)
	}), err
}

// deliverImport waits for the transport keys and delivers the envelopes. It returns nil if the
// import has ended meanwhile; its operation then has the outcome.
func (c *Client) deliverImport(ctx context.Context, in Import) (*wire.Operation, error) {
	for began := time.Now(); ; {
		// An interruption must not end this request, because cancelling the import needs its result.
		pending, err := c.pendingImport(context.WithoutCancel(ctx), in)
		if err != nil || len(pending) == 0 {
			return nil, err
		}
		if errors.Is(ctx.Err(), context.Canceled) {
			return nil, c.cancelImport(ctx, &pending[0], fmt.Errorf("the import was interrupted: %w", ctx.Err()))
		}
		late := slices.IndexFunc(pending, func(t wire.Transfer) bool { return t.TransportKey == nil })
		if late < 0 {
			envelopes, err := in.wrapAll(pending)
			if err != nil {
				return nil, c.cancelImport(ctx, &pending[0], err)
			}
			return c.DeliverEnvelopes(ctx, in.Name, envelopes)
		}
		if wait(ctx, minPoll) != nil && !errors.Is(ctx.Err(), context.Canceled) || time.Since(began) > importTimeout {
			return nil, c.cancelImport(ctx, &pending[late], fmt.Errorf("node %s did not create a transport key in time: start it, or select the holders with --node", pending[late].Node))
		}
	}
}

// cancelImport cancels one transfer, which abandons the new key, and returns the cause.
func (c *Client) cancelImport(ctx context.Context, t *wire.Transfer, cause error) error {
	if _, err := c.ShareKey(context.WithoutCancel(ctx), t.Key, wire.ShareKey{Node: t.Node, Version: t.Version, Cancel: true}); err != nil {
		return fmt.Errorf("%w; the import could not be cancelled and expires at %s: %w", cause, t.ExpiresAt, err)
	}
	return fmt.Errorf("%s was not imported: %w", t.Key, cause)
}

func (in *Import) wrapAll(transfers []wire.Transfer) (e wire.Envelopes, err error) {
	first := transfers[0]
	if !bytes.Equal(first.EscrowKey, in.EscrowKey) {
		return e, fmt.Errorf("%s requested this import with another escrow key", first.Opened.By)
	}
	e.Version, e.KID = first.Version, first.KID
	for _, t := range transfers {
		if err := VerifyTransportKey(&t, in.Nodes...); err != nil {
			return e, err
		}
		data, err := in.Wrap(t.TransportKey)
		if err != nil {
			return e, fmt.Errorf("wrap the key for %s: %w", t.Node, err)
		}
		e.Envelopes = append(e.Envelopes, wire.Envelope{Transfer: t.ID, Node: t.Node, Data: data})
	}
	if first.EscrowKey != nil {
		if e.Escrow, err = in.Wrap(first.EscrowKey); err != nil {
			return e, fmt.Errorf("wrap the key for escrow: %w", err)
		}
	}
	return e, nil
}
