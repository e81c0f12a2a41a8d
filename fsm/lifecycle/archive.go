package lifecycle

import (
	"encoding/hex"
	"fmt"
)

// ArchiveKind is the kind of history that an archive file contains.
type ArchiveKind string

// The kinds of archive files.
const (
	CertificateArchive ArchiveKind = "certificates" // expired certificates
	LogArchive         ArchiveKind = "log"          // events and their Merkle tree hashes
	SignatureArchive   ArchiveKind = "signatures"   // the index from strict signatures to their events
)

// ArchiveKinds lists every ArchiveKind.
var ArchiveKinds = []ArchiveKind{LogArchive, SignatureArchive, CertificateArchive}

// ArchiveID identifies an archive file within one history of the cluster. The files of each kind
// are numbered from 1.
type ArchiveID struct {
	Kind   ArchiveKind `cbor:"1,keyasint" json:"kind"`
	Number uint64      `cbor:"2,keyasint" json:"number"`
}

func (id ArchiveID) String() string { return fmt.Sprintf("%s-%08d", id.Kind, id.Number) }

// ArchiveStage says where an archive file's content is.
type ArchiveStage uint8

// An archive file passes through these stages in order.
const (
	ArchiveOpen    ArchiveStage = iota + 1 // in the state, and still growing
	ArchiveSealed                          // in the state and immutable; nodes write it to disk
	ArchiveOnDisk                          // only in the nodes' archive directories
	ArchiveDeleted                         // past its retention period
)

// Archive describes an immutable file of rows that have left the state.
type Archive struct {
	Rev    uint64       `cbor:"1,keyasint"`
	ID     ArchiveID    `cbor:"2,keyasint"`
	Stage  ArchiveStage `cbor:"3,keyasint"`
	Hash   []byte       `cbor:"4,keyasint,omitempty"` // SHA-256 of the manifest; empty while the file is open
	Blocks uint64       `cbor:"5,keyasint"`
	Bytes  uint64       `cbor:"6,keyasint"` // total size of the blocks, uncompressed
	Count  uint64       `cbor:"7,keyasint"` // certificates, events or signatures

	FirstEvent uint64 `cbor:"8,keyasint,omitempty"` // log: number of the first event
	LastIndex  uint64 `cbor:"9,keyasint,omitempty"` // log, signatures: no row comes from a later Raft entry

	FirstExpiry Instant  `cbor:"10,keyasint,omitempty"` // certificates: the earliest NotAfter
	LastExpiry  Instant  `cbor:"11,keyasint,omitempty"` // certificates: the latest NotAfter
	Days        []uint64 `cbor:"12,keyasint,omitempty"` // certificates: the days in their serial numbers
}

// ArchiveSuffix ends the name of every archive file.
const ArchiveSuffix = ".archive"

// FileName returns the name of a sealed file. It includes the hash because a cluster that was
// restored from a backup uses the later numbers again.
func (a *Archive) FileName() string {
	return a.ID.String() + "-" + hex.EncodeToString(a.Hash[:min(len(a.Hash), 8)]) + ArchiveSuffix
}

// ArchiveBlock is an entry in the manifest of an archive file. A block has rows of one table, in
// key order. The key ranges of different blocks may overlap.
type ArchiveBlock struct {
	Table    string `cbor:"1,keyasint"`
	FirstKey []byte `cbor:"2,keyasint"`
	LastKey  []byte `cbor:"3,keyasint"`
	Hash     []byte `cbor:"4,keyasint"` // SHA-256 of the uncompressed block
}
