package ocsp_test

import (
	"bytes"
	"crypto"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	xocsp "golang.org/x/crypto/ocsp"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish/ocsp"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TestRootAlone: a verifier that has nothing but the root believes an answer, for the CA
// certificates between the responder's and the root come with it. Apache verifies those of
// its clients like that.
func TestRootAlone(t *testing.T) {
	w := buildState(t)
	good, revoked := w.Issue(0, "good.test"), w.Issue(1, "revoked.test")
	w.Revoke(revoked.Serial(), lifecycle.KeyCompromise)
	w.rootAlone("good", good)
	w.rootAlone("revoked", revoked)
}

// rootAlone has openssl verify the answer about a certificate with nothing but the root.
func (w *stateAnswers) rootAlone(want string, l *pkitest.Leaf) {
	w.t.Helper()
	dir := w.t.TempDir()
	der, err := xocsp.CreateRequest(l.Cert, l.Issuer.Cert, nil)
	if err != nil {
		w.t.Fatal(err)
	}
	answer := filepath.Join(dir, "answer.der")
	if err := os.WriteFile(answer, w.responder.Respond(ctx, der).Body, 0o600); err != nil {
		w.t.Fatal(err)
	}
	root := pkitest.WritePEM(w.t, dir, "root.pem", "CERTIFICATE", w.Root.Cert.Raw)
	issuer := pkitest.WritePEM(w.t, dir, "issuer.pem", "CERTIFICATE", l.Issuer.Cert.Raw)
	cert := pkitest.WritePEM(w.t, dir, "cert.pem", "CERTIFICATE", l.Cert.Raw)
	out, err := pkitest.Run(w.t, "openssl", "ocsp", "-respin", answer, "-issuer", issuer, "-cert", cert, "-CAfile", root)
	if err != nil || !strings.Contains(out, "Response verify OK") || !strings.Contains(out, cert+": "+want) {
		w.t.Errorf("%s: %v\n%s", want, err, out)
	}
}

// TestFormerName: what a key signed before release 4ffc078 certified it under another name is
// answered for by the name that it has, and so is what came after.
func TestFormerName(t *testing.T) {
	w, key := newStateAnswers(t, pkitest.NewPKIWithFormat(t, command.Format4-1, 1))
	before, revoked, former := w.Issue(0, "before.test"), w.Issue(0, "revoked.test"), w.Corp[0]
	w.Rename(0, "another name")
	after, today := w.Issue(0, "after.test"), w.Corp[0]
	w.Revoke(revoked.Serial(), lifecycle.KeyCompromise)
	w.Ledger.Must(t, &command.RaiseFormat{Format: command.Format9})
	for _, ca := range []*pkitest.CA{former, today} {
		w.Corp[0] = ca
		w.Responder(0, 0, key, 20*time.Hour)
	}
	for range 2 { // the second is kept
		w.rootAlone("good", before)
		w.rootAlone("revoked", revoked)
		w.rootAlone("good", after)
	}
	w.Revoke(before.Serial(), lifecycle.Superseded)
	w.rootAlone("revoked", before)
}

// TestNonceAsItCame: whatever form a client gives its nonce, it finds the same octets in
// the answer.
func TestNonceAsItCame(t *testing.T) {
	f := build(t)
	r, err := ocsp.ParseRequest(f.request(f.leaf, crypto.SHA1))
	if err != nil {
		t.Fatal(err)
	}
	for name, list := range map[string][]byte{"wrapped": nonce(16), "bare": bareNonce(16)} {
		a := f.responder.Respond(ctx, question{ids: [][]byte{r.IDs[0].DER}, extensions: list}.der())
		extension := inside(list)
		if f.read(a.Body, f.leaf).Status != xocsp.Good || !bytes.Contains(a.Body, extension) {
			t.Errorf("%s: the answer does not have the extension %x", name, extension)
		}
	}
}
