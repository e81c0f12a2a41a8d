package crl_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TestFormerNames: where release 4ffc078 certified a CA key again under another name, a verifier
// finds a list for the certificates of either name, and refuses those that were revoked.
func TestFormerNames(t *testing.T) {
	f := buildMakerOf(t, pkitest.NewPKIWithFormat(t, command.Format4-1, 2))
	before, revoked, former := f.Issue(0, "before.test"), f.Issue(0, "revoked.test"), []*pkitest.CA{f.Corp[0], f.Corp[1]}
	f.Rename(0, "another name")
	f.Rename(1, "a third name")
	after := f.Issue(0, "after.test")
	f.tend(0, 1)
	names := func(node int) []string {
		t.Helper()
		kids, err := crl.KIDs(f.Ledger.View(), f.Ledger.View().CACertByKID(f.Corp[node].KID))
		if err != nil {
			t.Fatal(err)
		}
		return kids
	}
	if kids := names(0); len(kids) != 1 {
		t.Errorf("before the format is raised there are lists %v", kids)
	}
	f.Ledger.Must(t, &command.RaiseFormat{Format: command.Format9})
	f.tend(0, 1)
	f.Revoke(revoked.Serial(), lifecycle.KeyCompromise)
	f.tend(2*time.Second, 2, revoked.Serial())
	allocated := f.allocated
	kids := names(0)
	if len(kids) != 2 || crl.InstanceKID(kids[1]) != f.Corp[0].KID {
		t.Fatalf("the lists are %v", kids)
	}
	var lists [][]byte
	for _, kid := range kids {
		l := f.list(kid)
		if l == nil || l.Number.Int64() != 2 {
			t.Fatalf("list %s: %+v", kid, l)
		}
		lists = append(lists, l.Raw)
	}
	dir := t.TempDir()
	root, both := pkitest.WritePEM(t, dir, "root.pem", "CERTIFICATE", f.Root.Cert.Raw), pkitest.WritePEM(t, dir, "lists.pem", "X509 CRL", append(slices.Clone(lists), f.list(f.Root.KID).Raw)...)
	cas := pkitest.WritePEM(t, dir, "cas.pem", "CERTIFICATE", former[0].Cert.Raw, f.Corp[0].Cert.Raw)
	for leaf, want := range map[*pkitest.Leaf]string{before: ": OK", after: ": OK", revoked: "certificate revoked"} {
		out, _ := pkitest.Run(t, "openssl", "verify", "-crl_check_all", "-CAfile", root, "-untrusted", cas, "-CRLfile", both, pkitest.WritePEM(t, dir, "leaf.pem", "CERTIFICATE", leaf.Cert.Raw))
		if !strings.Contains(out, want) {
			t.Errorf("%s, want %q:\n%s", leaf.Cert.Subject, want, out)
		}
	}
	f.open()
	if f.tend(time.Minute, 2, revoked.Serial()); f.allocated != allocated || !bytes.Equal(f.list(kids[1]).Raw, lists[1]) {
		t.Error("after a restart the list under the former name was made again")
	}

	// Lists of the second node are taken as far as they follow from what the log knows.
	l := listOf(f.Corp[1], 1)
	f.remote = sign(t, f.Corp[1], l, encode(nil))
	f.allocateOther(f.remote)
	f.tend(time.Minute, 2, revoked.Serial())
	other := names(1)[1]
	if f.list(f.Corp[1].KID) == nil || f.list(other) != nil {
		t.Fatal("the second node's list is not there, or stands for that of its former name too")
	}
	l.Issuer.Subject = former[1].Cert.RawSubject
	f.remote = sign(t, f.Corp[1], l, encode(nil))
	f.tend(time.Minute, 2, revoked.Serial())
	if l := f.list(other); l == nil || l.CheckSignatureFrom(former[1].Cert) != nil {
		t.Errorf("the second node's list under its former name is %+v", l)
	}
}
