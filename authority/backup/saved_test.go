package backup

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/big"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/snapshot"
)

func TestSavedSnapshotIsSigned(t *testing.T) {
	key, _ := nodeKey(t)
	_, content := founded(t)
	for _, names := range []int{0, 200} { // the second note needs several blocks
		leaf := selfSigned(t, key, names)
		var saved bytes.Buffer
		err := SnapshotSigner{Node: "n1", Key: key, Leaf: leaf, At: 7}.Write(&saved, func(w io.Writer) error {
			_, err := w.Write(content)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := snapshot.Inspect(bytes.NewReader(saved.Bytes())); err != nil {
			t.Errorf("a reader that does not know the signature: %v", err)
		}
		b, err := Open(file(t, saved.Bytes()), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		if !leaf.Equal(b.Signer) || b.Node != "n1" || b.Written != 7 {
			t.Errorf("got %+v, want the signer n1", b.Info)
		}
		if got, err := io.ReadAll(b); err != nil || !bytes.Equal(got, content) {
			t.Errorf("the content differs from the snapshot: %v", err)
		}

		for name, altered := range map[string][]byte{
			"another state": slices.Concat(plain(t, newNode(t).ledger), saved.Bytes()[len(content):]),
			"another node":  bytes.Replace(saved.Bytes(), []byte(`"node":"n1"`), []byte(`"node":"n2"`), 1),
			"another time":  bytes.Replace(saved.Bytes(), []byte(`"node":"n1","at":7`), []byte(`"node":"n1","at":8`), 1),
			"wrong length":  append(bytes.Clone(saved.Bytes()[:saved.Len()-2]), 0xff, 0xff),
		} {
			if _, err := Open(file(t, altered), nil); !errors.Is(err, errOrigin) {
				t.Errorf("%s: %v, want errOrigin", name, err)
			}
		}
	}
}

func selfSigned(t *testing.T, key *ecdsa.PrivateKey, names int) *x509.Certificate {
	t.Helper()
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	for i := range names {
		template.DNSNames = append(template.DNSNames, fmt.Sprintf("n%d.example.test", i))
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}
