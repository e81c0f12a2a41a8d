package lifecycle

import "crypto/sha256"

// StatementBase identifies the state that a node's signed statement applies to: the epoch, and the
// row that the command changes. Revision and Digest are zero if the row does not exist.
type StatementBase struct {
	Epoch    uint64            `cbor:"1,keyasint" json:"epoch"`
	Revision uint64            `cbor:"2,keyasint" json:"revision"`
	Digest   [sha256.Size]byte `cbor:"3,keyasint" json:"digest"`
}

// NodeSignature is what a verifier needs, besides the command, to check a node's signature after
// the base row has changed.
type NodeSignature struct {
	Base      StatementBase `cbor:"1,keyasint"`
	Signature []byte        `cbor:"2,keyasint"` // armored SSH signature
}
