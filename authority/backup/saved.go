package backup

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// A file of `chancery snapshot save` is a snapshot, followed by a Note in JSON with the node's
// signature over the snapshot's bytes. The note is split into the signature blocks of package
// snapshot, which every release skips. The last block has savedMagic and the length of the note.
const (
	savedMagic = "chancery-saved-snapshot/1"

	savedBlockBytes  = 2000
	blockHeadBytes   = 3 // the mark and the length
	savedFooterBytes = len(savedMagic) + 2
)

// SavedArchiveDir returns the directory with the archive files of a file of `chancery snapshot save`.
func SavedArchiveDir(file string) string { return file + "-archive" }

// savedOrigin returns the hash that a node signs for a snapshot with the SHA-256 sum.
func savedOrigin(n Note, sum []byte) []byte {
	hash := sha256.Sum256(fmt.Appendf(nil, "%s\nnode: %s\nat: %d\nsha256: %x\n", savedMagic, n.Node, n.At, sum))
	return hash[:]
}

// SnapshotSigner signs the snapshots that admins download.
type SnapshotSigner struct {
	Node string
	Key  crypto.Signer
	Leaf *x509.Certificate // of Key
	At   lifecycle.Instant
}

// Write passes the snapshot that write produces to w, and appends the signature.
func (s SnapshotSigner) Write(w io.Writer, write func(io.Writer) error) error {
	sum := sha256.New()
	if err := write(io.MultiWriter(w, sum)); err != nil {
		return err
	}
	note := Note{Kind: State, Node: s.Node, At: s.At, Signer: s.Leaf.Raw}
	var err error
	if note.Signature, err = s.Key.Sign(rand.Reader, savedOrigin(note, sum.Sum(nil)), crypto.SHA256); err != nil {
		return fmt.Errorf("sign the snapshot: %w", err)
	}
	text, err := json.Marshal(note)
	if err != nil {
		return fmt.Errorf("sign the snapshot: %w", err)
	}
	return writeSavedNote(w, text)
}

func writeSavedNote(w io.Writer, text []byte) error {
	footer := binary.BigEndian.AppendUint16([]byte(savedMagic), uint16(len(text)))
	return snapshot.AppendSignatures(w, append(slices.Collect(slices.Chunk(text, savedBlockBytes)), footer))
}

// readSavedNote returns the note at the end of a plain file, and the size of the snapshot before it.
// The note is empty if the file has none.
func readSavedNote(file io.ReaderAt, size int64) (note Note, snapshotSize int64, err error) {
	footer := make([]byte, savedFooterBytes)
	if size < int64(len(footer)) {
		return Note{}, size, nil
	}
	if _, err := file.ReadAt(footer, size-int64(len(footer))); err != nil {
		return Note{}, 0, err
	}
	length, signed := bytes.CutPrefix(footer, []byte(savedMagic))
	if !signed {
		return Note{}, size, nil
	}
	textBytes := int(binary.BigEndian.Uint16(length))
	blocks := (textBytes + savedBlockBytes - 1) / savedBlockBytes
	trailer := make([]byte, blocks*blockHeadBytes+textBytes+blockHeadBytes+savedFooterBytes)
	snapshotSize = size - int64(len(trailer))
	if snapshotSize < 0 {
		return Note{}, 0, errOrigin
	}
	if _, err := file.ReadAt(trailer, snapshotSize); err != nil {
		return Note{}, 0, err
	}
	var text []byte
	for block := range slices.Chunk(trailer[:blocks*blockHeadBytes+textBytes], blockHeadBytes+savedBlockBytes) {
		text = append(text, block[blockHeadBytes:]...)
	}
	var expected bytes.Buffer
	if writeSavedNote(&expected, text) != nil || !bytes.Equal(expected.Bytes(), trailer) || json.Unmarshal(text, &note) != nil {
		return Note{}, 0, errOrigin
	}
	return note, snapshotSize, nil
}

// signerOf returns the certificate of the node that has signed hash, or nil if the note has no
// signature. The certificate itself is not verified.
func (n *Note) signerOf(hash []byte) (*x509.Certificate, error) {
	if n.Signature == nil {
		return nil, nil
	}
	cert, err := userinput.ParseCertificate(n.Signer)
	if err != nil {
		return nil, errOrigin
	}
	if key, is := cert.PublicKey.(*ecdsa.PublicKey); !is || !ecdsa.VerifyASN1(key, hash, n.Signature) {
		return nil, errOrigin
	}
	return cert, nil
}
