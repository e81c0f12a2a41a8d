package command

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
)

// RevocationRequest is a request to revoke one certificate, with the fields that the header
// of its own entry would have.
type RevocationRequest struct {
	Actor         string     `cbor:"1,keyasint"` // the principal who requests it
	RequestID     string     `cbor:"2,keyasint"`
	RequestDigest []byte     `cbor:"3,keyasint"`           // SHA-256 of the caller's request
	Reads         []RowRef   `cbor:"4,keyasint,omitempty"` // rows that its plan has read
	Item          RevokeItem `cbor:"5,keyasint"`
}

func (r *RevocationRequest) check() error {
	if err := text("actor", r.Actor, true); err != nil {
		return err
	}
	if _, err := RequestTime(r.RequestID); err != nil {
		return err
	}
	if err := cmp.Or(
		size("request digest", len(r.RequestDigest), sha256.Size, sha256.Size),
		count("revisions", len(r.Reads), MaxGatheredReads),
		checkRefs(r.Reads),
	); err != nil {
		return err
	}
	for _, ref := range r.Reads { // only rows of callers: their names contain no numbers
		if err := printable("row key", ref.Table+ref.Key); err != nil {
			return err
		}
	}
	return r.Item.check()
}

// GatherRevocations combines requests to revoke one certificate each that arrived at the same
// time. Each is checked, remembered and answered as if it had its own entry, in this order.
// Only the leader proposes it.
type GatherRevocations struct {
	Requests []RevocationRequest `cbor:"1,keyasint"`
}

func (*GatherRevocations) Kind() Kind { return KindGatherRevocations }

func (c *GatherRevocations) format() uint64 {
	return format10If(slices.ContainsFunc(c.Requests, func(r RevocationRequest) bool { return r.Item.Series }))
}

func (c *GatherRevocations) Check() error {
	if len(c.Requests) == 0 {
		return fmt.Errorf("no revocation is asked for")
	}
	if err := count("requests", len(c.Requests), MaxGathered); err != nil {
		return err
	}
	for i := range c.Requests {
		if err := c.Requests[i].check(); err != nil {
			return err
		}
	}
	return nil
}

// AsRequest converts the command to a request that can share an entry with others. It returns
// nil if the command needs its own entry.
func (c *RevokeCertificates) AsRequest(h *Header) *RevocationRequest {
	if len(c.Items) != 1 || len(c.Untracked) > 0 || len(c.Keys) > 0 || h.RequestID == "" || len(h.Reads) > MaxGatheredReads {
		return nil
	}
	return &RevocationRequest{Actor: h.Actor, RequestID: h.RequestID, RequestDigest: h.RequestDigest, Reads: h.Reads, Item: c.Items[0]}
}

// EntryHeader returns the header that the request would have in its own entry.
func (r *RevocationRequest) EntryHeader(of *Header) *Header {
	return &Header{At: of.At, Actor: r.Actor, Node: of.Node, RequestID: r.RequestID, RequestDigest: r.RequestDigest, Reads: r.Reads}
}
