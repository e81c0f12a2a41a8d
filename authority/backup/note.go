package backup

import (
	"encoding/json"
	"errors"
	"io"

	"filippo.io/age"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Kind is what a file of a backup directory contains.
type Kind string

// The kinds of files.
const (
	State       Kind = "state"
	Withdrawals Kind = "withdrawals"
	Journal     Kind = "journal"
	Archive     Kind = "archive"
)

// Note describes an encrypted file. It stands in the file's header, so a node can recognise
// its own cluster's files although it cannot decrypt them. Decryption verifies the note;
// before that it is a claim.
type Note struct {
	Kind    Kind              `json:"kind"`
	Cluster string            `json:"cluster"` // id
	Node    string            `json:"node"`    // name of the node that wrote the file
	At      lifecycle.Instant `json:"at"`      // when it was written
	Epoch   uint64            `json:"epoch"`
	Index   uint64            `json:"index"`          // newest entry that the file knows of; 0 for a journal
	Open    bool              `json:"open,omitempty"` // a journal's segment that has grown since

	SegmentSize int64  `json:"segment_size,omitempty"` // of a journal copy's lines, uncompressed
	SegmentEnd  []byte `json:"segment_end,omitempty"`  // see hashSegmentEnd
	SealedHash  string `json:"sealed_hash,omitempty"`  // set if the copy is a sealed file: the hash of its last record

	ArchiveFile string `json:"archive_file,omitempty"` // the name of an archive file before encryption

	Signer    []byte  `json:"signer,omitempty"` // DER certificate of the node that has signed the state
	Signature []byte  `json:"signature,omitempty"`
	Lineage   Lineage `json:"lineage,omitempty"` // of that node
}

// noteType is the type of the header's stanza with the note. Decryption ignores stanzas of
// types that it does not know.
const noteType = "chancery-backup"

// noted is a recipient that also adds the note to the header.
type noted struct {
	age.Recipient
	note Note
}

// Wrap implements age.Recipient.
func (r noted) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	stanzas, _, err := r.WrapWithLabels(fileKey)
	return stanzas, err
}

// WrapWithLabels implements age.RecipientWithLabels. Recipients of one file must have equal
// labels, so that a weaker one cannot join a stronger one.
func (r noted) WrapWithLabels(fileKey []byte) (stanzas []*age.Stanza, labels []string, err error) {
	body, err := json.Marshal(r.note)
	if err != nil {
		return nil, nil, err
	}
	if l, ok := r.Recipient.(age.RecipientWithLabels); ok {
		stanzas, labels, err = l.WrapWithLabels(fileKey)
	} else {
		stanzas, err = r.Recipient.Wrap(fileKey)
	}
	return append(stanzas, &age.Stanza{Type: noteType, Body: body}), labels, err
}

// noteReader is an identity that reads the note, and then tries others.
type noteReader struct {
	identities []age.Identity
	note       Note
	found      bool
}

// Unwrap implements age.Identity.
func (r *noteReader) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	for _, s := range stanzas {
		if s.Type == noteType && !r.found {
			r.found = json.Unmarshal(s.Body, &r.note) == nil
		}
	}
	failure := age.ErrIncorrectIdentity
	for _, id := range r.identities {
		switch key, err := id.Unwrap(stanzas); {
		case errors.Is(err, age.ErrIncorrectIdentity):
		case errors.Is(err, errPlugin): // a lost device must not block the spare key after it
			failure = err
		default:
			return key, err
		}
	}
	return nil, failure
}

// errNoNote is returned for a file that this package has not written.
var errNoNote = errors.New("it is no file of a Chancery backup")

// readNote reads the note of an encrypted file, without an identity.
func readNote(file io.Reader) (Note, error) {
	var r noteReader
	if _, err := age.Decrypt(file, &r); !r.found {
		return Note{}, errors.Join(errNoNote, err)
	}
	return r.note, nil
}
