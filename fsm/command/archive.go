package command

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Limits that keep one entry from delaying a revocation by more than about 20 ms.
const (
	MaxArchiveCertificates = 256
	MaxArchiveEvents       = 1024
	MaxCollectedTokens     = 256
)

// ArchiveHistory moves old rows to the open archive file of one kind, and seals that file if it is
// full or Seal is set. Only the leader itself proposes it.
type ArchiveHistory struct {
	Of      lifecycle.ArchiveKind `cbor:"1,keyasint"`
	Serials []lifecycle.Serial    `cbor:"2,keyasint,omitempty"` // certificates: which ones
	LogEnd  uint64                `cbor:"3,keyasint,omitempty"` // log: the first event that stays
	From    []byte                `cbor:"4,keyasint,omitempty"` // signatures: the hash to start at
	Seal    bool                  `cbor:"5,keyasint,omitempty"`

	// Imported lists imported certificates that are past retention, instead of Serials. From Format 6 on.
	Imported []lifecycle.UntrackedID `cbor:"6,keyasint,omitempty"`
}

func (c *ArchiveHistory) format() uint64 { return importedFormat(c.Imported) }

// Kind implements Body.
func (*ArchiveHistory) Kind() Kind { return KindArchiveHistory }

// Check implements Body.
func (c *ArchiveHistory) Check() error {
	if err := checkArchiveKind(c.Of); err != nil {
		return err
	}
	switch {
	case len(c.Serials) > 0 && c.Of != lifecycle.CertificateArchive, c.LogEnd != 0 && c.Of != lifecycle.LogArchive, len(c.From) > 0 && c.Of != lifecycle.SignatureArchive:
		return fmt.Errorf("a field is set that does not apply to an archive of %s", c.Of)
	case len(c.Imported) > 0:
		return checkImportedIDs(c.Imported, MaxArchiveCertificates, c.Of == lifecycle.CertificateArchive && len(c.Serials) == 0)
	case len(c.Serials) > 0:
		return cmp.Or(count("certificates", len(c.Serials), MaxArchiveCertificates), checkSerials(c.Serials))
	}
	return size("signature hash", len(c.From), 0, sha256.Size)
}

// ReleaseArchive removes the content of a sealed archive file from the state, once a majority of
// voters has the file on disk. Only the leader itself proposes it.
type ReleaseArchive struct {
	ID     lifecycle.ArchiveID `cbor:"1,keyasint"`
	Voters []lifecycle.NodeID  `cbor:"2,keyasint"`
}

// Kind implements Body.
func (*ReleaseArchive) Kind() Kind { return KindReleaseArchive }

// Check implements Body.
func (c *ReleaseArchive) Check() error {
	err := cmp.Or(checkArchiveKind(c.ID.Kind), count("voters", len(c.Voters), MaxNodes))
	for _, id := range c.Voters {
		err = cmp.Or(err, lifecycle.CheckNodeID(id))
	}
	return err
}

// DeleteArchive tells the nodes to delete a file of certificates that is backed up and past the
// retention period. Only the leader itself proposes it.
type DeleteArchive struct {
	Number     uint64           `cbor:"1,keyasint"`
	BackedUpBy lifecycle.NodeID `cbor:"2,keyasint"`
}

// Kind implements Body.
func (*DeleteArchive) Kind() Kind { return KindDeleteArchive }

// Check implements Body.
func (c *DeleteArchive) Check() error { return lifecycle.CheckNodeID(c.BackedUpBy) }

// CollectTokens removes expired API tokens and unused ACME accounts. Only the leader itself
// proposes it.
type CollectTokens struct {
	IDs []string `cbor:"1,keyasint"`
}

// Kind implements Body.
func (*CollectTokens) Kind() Kind { return KindCollectTokens }

// Check implements Body.
func (c *CollectTokens) Check() error {
	if len(c.IDs) == 0 {
		return errors.New("no token is specified")
	}
	err := count("tokens", len(c.IDs), MaxCollectedTokens)
	for _, id := range c.IDs {
		err = cmp.Or(err, tokenID(id))
	}
	return err
}

func checkArchiveKind(kind lifecycle.ArchiveKind) error {
	if !slices.Contains(lifecycle.ArchiveKinds, kind) {
		return fmt.Errorf("unknown kind of archive %.40q", kind)
	}
	return nil
}
