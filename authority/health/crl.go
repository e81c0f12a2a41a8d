package health

import (
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// How long a due CRL may take, including an election and the takeover by another holder.
const (
	revocationGrace = lifecycle.Minute
	scheduleGrace   = 5 * lifecycle.Minute
)

// ServedCRL describes a signed CRL on this node's disk.
type ServedCRL struct {
	Number                 uint64
	ThisUpdate, NextUpdate lifecycle.Instant
	AtIndex                uint64 // it reflects the log at least up to this entry; 0 if unknown
}

// CRL is the condition of one CA certificate's CRL.
type CRL struct {
	CA         *lifecycle.CACert
	Holders    Holders
	SignedAt   lifecycle.Instant // 0 before the first CRL
	NextUpdate lifecycle.Instant // 0 before the first CRL
	Suspended  bool              // the version signs no CRL until it is resumed
	Overdue    bool              // the scheduled successor has not appeared
	Expired    bool
	Outdated   bool // it lacks a committed revocation or release
	Missing    bool // it was signed, but this node has no copy, as after a restore

	restoreHint string
	diskHint    string // set if slow disks delay a running holder
}

// Blocked reports whether no running node can sign the next CRL.
func (l CRL) Blocked() bool { return l.Suspended || l.Holders.Running() == 0 }

// Reason explains why the next CRL is missing.
func (l CRL) Reason() string {
	switch {
	case l.Suspended:
		return "its version is suspended"
	case l.Blocked():
		return l.Holders.String()
	}
	return l.Holders.String() + ", but no newer CRL has arrived"
}

// causes returns Reason as a Problem.Cause.
func (l CRL) causes() string {
	if l.Blocked() && !l.Suspended {
		return l.Holders.causes()
	}
	return l.Reason()
}

// RecoveryHint returns how to get the CRL signed again, or "" if that is impossible.
func (l CRL) RecoveryHint() string {
	if l.Suspended {
		return "chancery key resume " + string(l.CA.Issuer)
	}
	return alternatives(l.diskHint, l.restoreHint, l.Holders.RecoveryHint())
}

// CRL returns the condition of a CA certificate's CRL.
func (c Cluster) CRL(ca *lifecycle.CACert) CRL {
	l := CRL{CA: ca, Holders: c.CAHolders(ca)}
	if ver := c.View.Version(ca.Issuer, ca.Version); ver != nil {
		l.Suspended = ver.State == lifecycle.Suspended
		l.restoreHint = c.restoreHint(ver, l.Holders)
	}
	if !l.Blocked() {
		l.diskHint = slowDiskHint(c.slowNodes, func(n *lifecycle.Node) bool { return n.Voter || c.View.InstanceByKID(ca.KID, n.ID) != nil }, "delay CRLs")
	}
	if index := c.View.CertTally(ca.KID).LastRealChange(); index != 0 {
		l.Outdated = c.PublishedAt(ca.KID, index) == 0
	}
	row, issuer := c.View.CRLState(ca.KID, 0), c.View.Issuer(ca.Issuer)
	if row == nil || issuer == nil {
		return l
	}
	l.SignedAt, l.NextUpdate = row.AllocatedAt, row.NextUpdate
	served := c.served(row)
	l.Missing = served.Number == 0
	if !l.Missing && served.Number != row.Number {
		// A number is reserved before its CRL is signed, and verifiers only see what was signed.
		l.SignedAt, l.NextUpdate = served.ThisUpdate.Add(lifecycle.Backdate), served.NextUpdate
	}
	l.Expired = c.Now > l.NextUpdate
	l.Overdue = l.Expired || c.Now > l.SignedAt.Add(issuer.CRLEvery+scheduleGrace)
	return l
}

func (c Cluster) served(row *lifecycle.CRLState) ServedCRL {
	if c.Served == nil {
		return ServedCRL{row.Number, row.ThisUpdate, row.NextUpdate, row.AtIndex}
	}
	return c.Served(row.KID, row.Shard)
}

// PublishedAt returns the signing time of the served CRL of kid if it and all its shards reflect
// the log entry at index. Otherwise it returns 0.
func (c Cluster) PublishedAt(kid string, index uint64) lifecycle.Instant {
	var at lifecycle.Instant
	for shard := uint64(0); ; shard++ {
		row := c.View.CRLState(kid, shard)
		if row == nil || shard > 0 && !c.View.Issuer(row.Issuer).ShardCRL {
			return at
		}
		switch served := c.served(row); {
		case row.AtIndex < index:
			return 0
		case served.Number >= row.Number:
			at = max(at, row.AllocatedAt)
		case served.AtIndex >= index, served.ThisUpdate > c.entryTime(index).Add(state.MaxClockStep+scheduleGrace):
			// The state describes only the newest CRL. The date of an older one is weak evidence,
			// because an import or a fast clock can put thisUpdate ahead of the signing time.
			at = max(at, min(served.ThisUpdate, c.Now))
		default:
			return 0
		}
	}
}

// entryTime returns when the log entry at index was committed. If the log cannot be read it
// returns the current time, so that no older CRL counts as published.
func (c Cluster) entryTime(index uint64) lifecycle.Instant {
	at := c.Now
	first, err := c.View.LeafAfter(index - 1)
	if err != nil {
		return at
	}
	if err := c.View.Leaves(first, func(_ uint64, l *state.Leaf, _ []byte) bool { at = l.At; return false }); err != nil {
		return c.Now
	}
	return at
}
