package backup

import (
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Older releases stored events instead of records, in their evidence files and in the Go API.

// Certificate describes a revoked certificate in an older release's evidence.
type Certificate struct {
	Serial    lifecycle.Serial  `json:"serial"`
	KID       string            `json:"kid"`  // of the instance that signed it
	Node      lifecycle.NodeID  `json:"node"` // of that instance
	Digest    []byte            `json:"digest"`
	NotBefore lifecycle.Instant `json:"not_before"`
	NotAfter  lifecycle.Instant `json:"not_after"`
	Requester string            `json:"requester"`
}

// legacyRecords converts a statement of version 1.
func legacyRecords(s statement) ([]lifecycle.Withdrawal, error) {
	leaves := make([]*state.Leaf, len(s.Leaves))
	for i, raw := range s.Leaves {
		var err error
		if leaves[i], err = state.ParseLeaf([]byte(raw)); err != nil {
			return nil, errFormat
		}
	}
	return convertEvents(s.Epoch, leaves, s.Certificates), nil
}

func convertEvents(epoch uint64, leaves []*state.Leaf, certificates []Certificate) (records []lifecycle.Withdrawal) {
	for len(leaves) > 0 {
		n := 1
		for n < len(leaves) && leaves[n].Index == leaves[0].Index {
			n++
		}
		records, leaves = append(records, state.LegacyWithdrawals(epoch, leaves[:n])...), leaves[n:]
	}
	bySerial := make(map[lifecycle.RawSerial]Certificate, len(certificates))
	for _, c := range certificates {
		bySerial[lifecycle.NewRawSerial(c.Serial[:])] = c
	}
	for _, w := range records {
		if w.Certificate == nil {
			continue
		}
		if c, ok := bySerial[w.Certificate.ID.Serial]; ok {
			w.Certificate.ID.KID, w.Certificate.NotAfter, w.Certificate.Requester = c.KID, c.NotAfter, c.Requester
		}
	}
	return records
}

// newWithdrawal wraps a record, and fills in the fields that describe it as an event.
func newWithdrawal(r *lifecycle.Withdrawal, file, by string) Withdrawal {
	l := &state.Leaf{Kind: state.EventFor(r.Kind), At: r.At, Index: r.Index, Actor: r.By,
		Key: r.Key, Version: r.Version, Node: r.Node, Reason: string(r.Reason), Detail: r.Comment}
	switch {
	case r.Kind == lifecycle.PrincipalRevoked || r.Kind == lifecycle.ProviderRemoved:
		l.Before = r.Name
	case r.Kind == lifecycle.PrincipalNarrowed || r.Kind == lifecycle.ProviderNarrowed:
		l.After = r.Name
	case r.Name != "":
		l.Detail = r.Name
	case len(r.PublicKeys) == 1:
		l.KID = r.PublicKeys[0].KID
	}
	w := Withdrawal{Record: r, Leaf: l, Epoch: r.Epoch, File: file, By: by}
	if c := r.Certificate; c != nil {
		l.KID = c.ID.KID
		if serial, ok := lifecycle.SerialOf(c.ID.Serial.Bytes()); ok {
			l.Serials = []lifecycle.Serial{serial}
			w.Certificates = []Certificate{{Serial: serial, KID: c.ID.KID, NotAfter: c.NotAfter, Requester: c.Requester}}
		}
	}
	return w
}
