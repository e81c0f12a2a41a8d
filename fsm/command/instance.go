package command

import (
	"cmp"
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Intent is the first of the three entries for a new key pair. It orders the node to make one
// with exactly this CKA_ID.
type Intent struct {
	Node  lifecycle.NodeID `cbor:"1,keyasint"`
	CKAID lifecycle.CKAID  `cbor:"2,keyasint"`
}

// createsVersion is a command that creates a version of a key.
type createsVersion interface {
	firstInstances() []Intent
}

// FirstInstances returns the instances of the version that a command creates, or nil if it creates none.
func FirstInstances(b Body) []Intent {
	if c, ok := b.(createsVersion); ok {
		return c.firstInstances()
	}
	return nil
}

func checkIntents(in []Intent) error {
	if len(in) == 0 {
		return fmt.Errorf("no node would hold an instance")
	}
	if err := count("instances", len(in), MaxNodes); err != nil {
		return err
	}
	for i, a := range in {
		if err := lifecycle.CheckNodeID(a.Node); err != nil {
			return err
		}
		if a.CKAID == (lifecycle.CKAID{}) {
			return fmt.Errorf("an intent has no CKA_ID")
		}
		for _, b := range in[:i] {
			if a.Node == b.Node || a.CKAID == b.CKAID {
				return fmt.Errorf("two intents share a node or a CKA_ID")
			}
		}
	}
	return nil
}

// PlanInstances adds instances to an existing version, for a node that joined later.
type PlanInstances struct {
	Key       lifecycle.KeyID `cbor:"1,keyasint"`
	Version   uint64          `cbor:"2,keyasint"`
	Instances []Intent        `cbor:"3,keyasint"`
}

func (*PlanInstances) Kind() Kind { return KindPlanInstances }

func (c *PlanInstances) Check() error {
	return cmp.Or(checkVersion(c.Key, c.Version), checkIntents(c.Instances))
}

// BindInstance completes a new key pair with the public key that the node has made. The
// proposer has verified the proof of possession.
type BindInstance struct {
	Key        lifecycle.KeyID  `cbor:"1,keyasint"`
	Version    uint64           `cbor:"2,keyasint"`
	Node       lifecycle.NodeID `cbor:"3,keyasint"`
	CKAID      lifecycle.CKAID  `cbor:"4,keyasint"`
	SPKI       []byte           `cbor:"5,keyasint"`
	KID        string           `cbor:"6,keyasint"`
	Driver     string           `cbor:"7,keyasint"`
	Attributes []string         `cbor:"8,keyasint,omitempty"`
}

func (*BindInstance) Kind() Kind { return KindBindInstance }

func (c *BindInstance) Check() error {
	return cmp.Or(
		checkInstance(c.Key, c.Version, c.Node),
		size("public key", len(c.SPKI), 1, maxInstanceSPKIBytes),
		checkKID(c.KID),
		checkAttributes(c.Attributes),
		text("driver", c.Driver, true),
	)
}

func (c *BindInstance) format() uint64 { return spkiFormat(c.SPKI) }

// spkiFormat returns the Format that a signing key needs. Older nodes stop at a larger one.
func spkiFormat(spki []byte) uint64 { return format6If(len(spki) > MaxSPKIBytes) }

func checkAttributes(attributes []string) error {
	if err := count("attributes", len(attributes), MaxAttributes); err != nil {
		return err
	}
	for _, a := range attributes {
		if err := text("attribute", a, true); err != nil {
			return err
		}
	}
	return nil
}

// ReportCondition reports that a node's key pair cannot be found (lost), or that it is there
// again with the registered public key (ready).
type ReportCondition struct {
	Key       lifecycle.KeyID     `cbor:"1,keyasint"`
	Version   uint64              `cbor:"2,keyasint"`
	Node      lifecycle.NodeID    `cbor:"3,keyasint"`
	Condition lifecycle.Condition `cbor:"4,keyasint"`
	Detail    string              `cbor:"5,keyasint,omitempty"`

	// Attributes are the present ones of a key pair that is there again. From Format 4 on.
	Attributes []string `cbor:"6,keyasint,omitempty" json:",omitempty"`
}

func (*ReportCondition) Kind() Kind { return KindReportCondition }

func (c *ReportCondition) Check() error {
	if err := checkInstance(c.Key, c.Version, c.Node); err != nil {
		return err
	}
	if c.Condition != lifecycle.Ready && c.Condition != lifecycle.Lost {
		return fmt.Errorf("a node reports its instance ready or lost, not %s", c.Condition)
	}
	return cmp.Or(checkAttributes(c.Attributes), text("detail", c.Detail, false))
}

// AdmitInstance lets an instance sign that was bound after its version became active, once
// its own publication lead has passed.
type AdmitInstance struct {
	Key     lifecycle.KeyID  `cbor:"1,keyasint"`
	Version uint64           `cbor:"2,keyasint"`
	Node    lifecycle.NodeID `cbor:"3,keyasint"`
}

func (*AdmitInstance) Kind() Kind     { return KindAdmitInstance }
func (c *AdmitInstance) Check() error { return checkInstance(c.Key, c.Version, c.Node) }

// ConfirmErased reports that a node has destroyed a key pair by CKA_ID and SPKI, and that two
// look-ups have not found it any more.
type ConfirmErased struct {
	Key      lifecycle.KeyID  `cbor:"1,keyasint"`
	Version  uint64           `cbor:"2,keyasint"`
	Node     lifecycle.NodeID `cbor:"3,keyasint"`
	Evidence string           `cbor:"4,keyasint"`
}

func (*ConfirmErased) Kind() Kind { return KindConfirmErased }

func (c *ConfirmErased) Check() error {
	return cmp.Or(checkInstance(c.Key, c.Version, c.Node), text("evidence", c.Evidence, true))
}
