package backup

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"

	"filippo.io/age"
	"filippo.io/age/armor"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Info says which state a backup holds.
type Info struct {
	Cluster      string // id
	Name         string // of the cluster
	Epoch        uint64
	Index        uint64            // last entry
	Clock        lifecycle.Instant // its time
	Node         string            // that wrote the backup; "" if it is not signed
	Format       uint64
	Keys         int
	Certificates uint64
	SizeBytes    int64 // of the snapshot
	Encrypted    bool
	Signer       *x509.Certificate // of the node that has signed the backup, not verified; nil = nobody has
	Lineage      Lineage           // that the signer claims, not verified
	Written      lifecycle.Instant // when the node wrote it; 0 if it is not signed
}

// Check refuses a backup of another cluster.
func (i Info) Check(cluster string) error {
	if i.Cluster == cluster {
		return nil
	}
	return fmt.Errorf("the backup is of cluster %s (%s), and this is cluster %s: choose a backup of this one", i.Name, i.Cluster, cluster)
}

// Backup is an open backup, which was read and verified as a whole. As an io.ReadSeeker it
// returns the state in the format of `chancery snapshot save`, and can only go back to the
// beginning.
type Backup struct {
	Info

	file       *os.File
	identities []age.Identity
	note       Note
	content    io.Reader
	plainSize  int64 // of the snapshot in a plain file, without the note
}

// First bytes of the files that Open knows.
const (
	snapshotMagic = "CHCYSNAP"
	ageMagic      = "age-encryption.org/"
	armorMagic    = armor.Header
)

var errNoIdentity = errors.New("the backup is encrypted: name the file with the private key of one of its recipients: --identity FILE")

// Open reads a whole backup, or a file of `chancery snapshot save`, and verifies it. identity
// is the file with the private key of one of the recipients: age's own, or an Ed25519 or RSA
// key of SSH. It is nil for a plain file.
func Open(path string, identity io.Reader) (b *Backup, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, userinput.Unopened(path, err)
	}
	b = &Backup{file: f}
	defer func() {
		if err != nil {
			err = fmt.Errorf("%s: %w", path, errors.Join(err, f.Close()))
			b = nil
		}
	}()
	if err := b.recognise(identity); err != nil {
		return b, err
	}
	return b, b.inspect()
}

// Close closes the file.
func (b *Backup) Close() error { return b.file.Close() }

// recognise finds out what kind of file this is, and reads the identity if it is needed.
func (b *Backup) recognise(identity io.Reader) error {
	head := make([]byte, max(len(snapshotMagic), len(ageMagic), len(armorMagic)))
	n, err := b.file.ReadAt(head, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	head = head[:n]
	switch {
	case n == 0:
		return errors.New("the file is empty")
	case bytes.HasPrefix(head, []byte(snapshotMagic)):
		size, err := b.file.Seek(0, io.SeekEnd)
		if err == nil {
			b.note, b.plainSize, err = readSavedNote(b.file, size)
		}
		return err
	case !bytes.HasPrefix(head, []byte(ageMagic)) && !bytes.HasPrefix(head, []byte(armorMagic)):
		return errors.New("this is neither a backup nor a snapshot of Chancery")
	case identity == nil:
		return errNoIdentity
	}
	b.Encrypted = true
	b.identities, err = readIdentities(identity)
	return err
}

// Read implements io.Reader.
func (b *Backup) Read(p []byte) (int, error) { return b.content.Read(p) }

// Seek implements io.Seeker, for the beginning only.
func (b *Backup) Seek(offset int64, whence int) (int64, error) {
	if offset != 0 || whence != io.SeekStart {
		return 0, errors.New("a backup can only be read from its beginning")
	}
	if _, err := b.file.Seek(0, io.SeekStart); err != nil {
		return 0, fmt.Errorf("read the backup: %w", err)
	}
	if !b.Encrypted {
		b.content = io.LimitReader(b.file, b.plainSize)
		return 0, nil
	}
	note, r, err := decrypt(b.file, b.identities)
	if err != nil {
		return 0, err
	}
	if note.Kind != "" && note.Kind != State {
		return 0, fmt.Errorf("this file has the %s of node %s, and no state: choose one that is called %s*", note.Kind, note.Node, statePrefix)
	}
	b.note, b.content = note, r
	return 0, nil
}

// decrypt opens an encrypted file. A file that this package has not written has no note.
func decrypt(file io.Reader, identities []age.Identity) (Note, io.Reader, error) {
	in, err := unarmored(file)
	if err != nil {
		return Note{}, nil, err
	}
	note := noteReader{identities: identities}
	r, err := age.Decrypt(in, &note)
	if _, no := errors.AsType[*age.NoIdentityMatchError](err); no {
		from := ""
		if note.found {
			from = fmt.Sprintf(" It is from node %s of cluster %s, %s.", note.note.Node, note.note.Cluster, note.note.At)
		}
		return note.note, nil, fmt.Errorf("the identity does not open this backup: it was encrypted for other recipients.%s Look for the private key that belongs to the setting backup of that time", from)
	}
	if errors.Is(err, errPlugin) {
		return note.note, nil, err
	}
	if err != nil {
		return note.note, nil, fmt.Errorf("%w: %w", errCut, err)
	}
	return note.note, &cutReader{r}, nil
}

func unarmored(file io.Reader) (io.Reader, error) {
	head := make([]byte, len(armorMagic))
	n, err := io.ReadFull(file, head)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, fmt.Errorf("read the backup: %w", err)
	}
	whole := io.MultiReader(bytes.NewReader(head[:n]), file)
	if string(head) == armorMagic {
		return armor.NewReader(whole), nil
	}
	return whole, nil
}

// errCut is returned when the encryption shows that bytes are missing or altered.
var errCut = errors.New("the backup is cut short or damaged: choose another one")

// cutReader says what an error of the decryption means.
type cutReader struct{ r io.Reader }

func (c *cutReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = fmt.Errorf("%w: %w", errCut, err)
	}
	return n, err
}

// counter counts the bytes that pass.
type counter struct {
	r io.Reader
	n int64
}

func (c *counter) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += int64(n)
	return n, err
}

// inspect reads everything once, and so verifies the sums in it.
func (b *Backup) inspect() error {
	if _, err := b.Seek(0, io.SeekStart); err != nil {
		return err
	}
	count, sum := &counter{r: b.content}, sha256.New()
	if !b.Encrypted {
		count.r = io.TeeReader(b.content, sum)
	}
	s, err := snapshot.Inspect(count)
	if err != nil {
		return err
	}
	if s.Cluster.ID == "" {
		return errors.New("it holds no cluster")
	}
	h := s.Header
	b.Cluster, b.Name, b.Epoch, b.Index, b.Clock, b.Format = h.ClusterID, s.Cluster.Name, h.Epoch, h.Index, h.Clock, h.Format
	b.Keys, b.SizeBytes, b.Node, b.Written = len(s.Keys), count.n, b.note.Node, b.note.At
	b.Lineage = b.note.Lineage
	if b.Encrypted {
		b.Signer, err = b.note.signer(h.Position(), h.Digest)
	} else {
		b.Signer, err = b.note.signerOf(savedOrigin(b.note, sum.Sum(nil)))
	}
	if err != nil {
		return err
	}
	for _, t := range s.Tables {
		if t.Table == state.TableCertificates {
			b.Certificates = t.Rows
		}
	}
	_, err = b.Seek(0, io.SeekStart)
	return err
}
