package command

import (
	"cmp"
	"errors"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	// MaxSamples limits one RecordSamples, so that it fits into a peer message.
	MaxSamples = 32

	maxSampleBytes = 5 << 10 // an ML-DSA-87 signature has 4,627
)

// Sample is a key pair's signature over lifecycle.SampleMessage.
type Sample struct {
	KID       string `cbor:"1,keyasint"`
	Signature []byte `cbor:"2,keyasint"` // DER for ECDSA
}

// RecordSamples stores the samples that a node has signed.
type RecordSamples struct {
	Node    lifecycle.NodeID `cbor:"1,keyasint"`
	Samples []Sample         `cbor:"2,keyasint"`
}

// Kind implements Body.
func (*RecordSamples) Kind() Kind { return KindRecordSamples }

// Check implements Body.
func (c *RecordSamples) Check() error {
	if len(c.Samples) == 0 {
		return errors.New("no samples")
	}
	err := cmp.Or(lifecycle.CheckNodeID(c.Node), count("samples", len(c.Samples), MaxSamples))
	for _, s := range c.Samples {
		err = cmp.Or(err, checkKID(s.KID), size("signature", len(s.Signature), 1, maxSampleBytes))
	}
	return err
}
