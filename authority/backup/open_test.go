package backup

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age/armor"
	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/snapshot"
)

// founded returns a ledger with one node, and its state as a snapshot.
func founded(t *testing.T) (*ledgertest.Ledger, []byte) {
	t.Helper()
	l := ledgertest.New(t)
	ledgertest.Genesis(t, l, "n1")
	l.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "carol", Kind: lifecycle.Person, Grants: []lifecycle.Grant{{Role: lifecycle.Auditor, Keys: "*"}}}})
	return l, plain(t, l)
}

func plain(t *testing.T, l *ledgertest.Ledger) []byte {
	t.Helper()
	var b bytes.Buffer
	if _, err := snapshot.Write(&b, l.Rows()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// newIdentity returns a key pair of age, as people have it: a file and a line.
func newIdentity(t *testing.T) (file, recipient string) {
	t.Helper()
	b, recipient, err := NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(b), "\n", "\r\n"), recipient // as Windows saves it
}

func encrypted(t *testing.T, content []byte, note Note, recipients ...string) []byte {
	t.Helper()
	to, err := ParseRecipients(recipients)
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	w, err := encrypt(&b, to, note)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(content); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func file(t *testing.T, b []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "b.age")
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestOpenGivesTheSnapshot(t *testing.T) {
	l, want := founded(t)
	id, recipient := newIdentity(t)
	_, other := newIdentity(t)
	note := Note{Kind: State, Cluster: l.View().Cluster().ID, Node: "n1"}
	sshID, sshRecipient := sshIdentityFile(t)
	var text bytes.Buffer
	armored := armor.NewWriter(&text)
	if _, err := armored.Write(encrypted(t, want, note, recipient)); err != nil {
		t.Fatal(err)
	}
	if err := armored.Close(); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		file     []byte
		identity io.Reader
		node     string
	}{
		"encrypted":                 {encrypted(t, want, note, other, recipient), strings.NewReader(id), "n1"},
		"encrypted with an SSH key": {encrypted(t, want, note, sshRecipient), strings.NewReader(sshID), "n1"},
		"encrypted by hand":         {encrypted(t, want, Note{}, recipient), strings.NewReader(id), ""},
		"as text":                   {text.Bytes(), strings.NewReader(id), "n1"},
		"plain":                     {want, nil, ""},
	} {
		b, err := Open(file(t, c.file), c.identity)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		v := l.View()
		if b.Cluster != v.Cluster().ID || b.Name != v.Cluster().Name || b.Index != v.Position().Index || b.Epoch != 1 || b.Clock != v.Clock() || b.Format != v.Cluster().Format || b.Node != c.node {
			t.Errorf("%s: info is %+v", name, b.Info)
		}
		if err := b.Check(v.Cluster().ID); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if err := b.Check(strings.Repeat("0", 32)); err == nil || !strings.Contains(err.Error(), "the backup is of cluster "+b.Name) {
			t.Errorf("%s: as a backup of another cluster: %v", name, err)
		}
		for range 2 {
			if got, err := io.ReadAll(b); err != nil || !bytes.Equal(got, want) {
				t.Errorf("%s: %d bytes and %v, not the snapshot", name, len(got), err)
			}
			if _, err := b.Seek(0, io.SeekStart); err != nil {
				t.Fatal(err)
			}
		}
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	}
}

func sshIdentityFile(t *testing.T) (file, recipient string) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	block, err := ssh.MarshalPrivateKey(private, "")
	if err != nil {
		t.Fatal(err)
	}
	key, err := ssh.NewPublicKey(public)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(block)), string(ssh.MarshalAuthorizedKey(key))
}

// TestOpenNamesTheCause: whoever restores at night learns which file is wrong, and how.
func TestOpenNamesTheCause(t *testing.T) {
	l, want := founded(t)
	id, recipient := newIdentity(t)
	wrong, public := newIdentity(t)
	note := Note{Kind: State, Cluster: l.View().Cluster().ID, Node: "n1"}
	good := encrypted(t, want, note, recipient)
	flipped := bytes.Clone(good)
	flipped[len(flipped)/2] ^= 1
	altered := bytes.Clone(want)
	altered[len(altered)/2] ^= 1
	for name, c := range map[string]struct {
		file     []byte
		identity string
		cause    string
	}{
		"empty":                 {nil, id, "the file is empty"},
		"another kind":          {[]byte("PK\x03\x04 a zip file"), id, "neither a backup nor a snapshot"},
		"no identity":           {good, "", "--identity FILE"},
		"the wrong identity":    {good, wrong, "encrypted for other recipients. It is from node n1 of cluster " + note.Cluster},
		"a recipient":           {good, public, "the public half"},
		"no key at all":         {good, "hunter2", "line 1 is no identity"},
		"an empty identity":     {good, "# nothing\n", "contains no identity"},
		"cut in the header":     {good[:100], id, "cut short or damaged"},
		"cut in the middle":     {good[:len(good)/2], id, "cut short or damaged"},
		"one byte less":         {good[:len(good)-1], id, "cut short or damaged"},
		"one bit altered":       {flipped, id, "cut short or damaged"},
		"withdrawals":           {encrypted(t, []byte("{}"), Note{Kind: Withdrawals, Node: "n1"}, recipient), id, "has the withdrawals of node n1, and no state"},
		"encrypted other file":  {encrypted(t, bytes.Repeat([]byte("hello "), 9), Note{}, recipient), id, "does not begin with"},
		"plain, cut":            {want[:len(want)-1], "", "cut short"},
		"plain, altered":        {altered, "", "damaged"},
		"altered and encrypted": {encrypted(t, altered, note, recipient), id, "damaged"},
	} {
		var identity io.Reader
		if c.identity != "" {
			identity = strings.NewReader(c.identity)
		}
		path := file(t, c.file)
		_, err := Open(path, identity)
		if err == nil || !strings.Contains(err.Error(), c.cause) || !strings.HasPrefix(err.Error(), path) {
			t.Errorf("%s: %v, without %q", name, err, c.cause)
		}
		if err != nil && strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: the error shows the identity file: %v", name, err)
		}
	}
	if _, err := Open(filepath.Join(t.TempDir(), "none"), nil); err == nil || !strings.Contains(err.Error(), "is not there") {
		t.Errorf("a missing file: %v", err)
	}
}

func TestRecipientsAreRefusedWithTheCause(t *testing.T) {
	secret, _ := newIdentity(t)
	secret = strings.TrimSpace(secret[strings.Index(secret, "AGE-"):])
	for text, cause := range map[string]string{secret: "a private key is no recipient", "age1nonsense": "is no recipient", "ssh-dss AAAA": "no SSH key that age can use"} {
		if _, err := ParseRecipients([]string{text}); err == nil || !strings.Contains(err.Error(), cause) || strings.Contains(err.Error(), secret) {
			t.Errorf("%.20s: %v", text, err)
		}
	}
}

// emptySnapshot returns a snapshot with valid checksums and no rows.
func emptySnapshot(h snapshot.Header) []byte {
	withSum := func(b []byte) []byte {
		sum := sha256.Sum256(b)
		return append(b, sum[:]...)
	}
	header := command.Marshal(h)
	b := binary.BigEndian.AppendUint32([]byte(snapshotMagic+"\x00\x01"), uint32(len(header)))
	return withSum(append(withSum(append(b, header...)), 'Z'))
}

func TestOpenEncryptedBackupOfNewerFormat(t *testing.T) {
	n := newNode(t)
	note, err := noteOf(n.now().File)
	if err != nil {
		t.Fatal(err)
	}
	header, err := snapshot.Write(io.Discard, n.ledger.Rows())
	if err != nil {
		t.Fatal(err)
	}
	seal := func(content []byte) []byte {
		return encrypted(t, content, note, n.ledger.View().Cluster().Settings.Backup.Recipients...)
	}
	newer := header
	newer.Format = command.MaxFormat + 1
	content := emptySnapshot(newer)
	whole := seal(content)
	if _, err := Open(file(t, whole), strings.NewReader(n.identity)); !errors.Is(err, snapshot.ErrNewer) {
		t.Errorf("got %v, want ErrNewer", err)
	}

	damaged := bytes.Clone(whole)
	damaged[len(damaged)-1] ^= 1
	newer.Digest[0] ^= 1
	for name, bad := range map[string][]byte{
		"truncated file":               whole[:len(whole)-1],
		"damaged file":                 damaged,
		"truncated content":            seal(content[:len(content)-1]),
		"another digest":               seal(emptySnapshot(newer)),
		"missing rows in known format": seal(emptySnapshot(header)),
	} {
		if _, err := Open(file(t, bad), strings.NewReader(n.identity)); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}
