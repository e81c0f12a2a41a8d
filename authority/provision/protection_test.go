package provision

import (
	"context"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// token is a key store that says of every key pair that it is on a PKCS#11 token and
// protected like this.
type token struct {
	hsm.KeyStore
	grants *hsm.Attributes
}

func (s token) Driver() string { return hsm.DriverPKCS11 }

func (s token) Generate(ctx context.Context, spec hsm.Spec) (hsm.Object, error) {
	o, err := s.KeyStore.Generate(ctx, spec)
	o.Attributes = *s.grants
	if err == nil && o.Attributes.CheckGenerated() != nil {
		return hsm.Object{}, hsm.ErrUnsupported // as the PKCS#11 driver does
	}
	return o, err
}

func (s token) Find(ctx context.Context, id hsm.ObjectID) (hsm.Object, error) {
	o, err := s.KeyStore.Find(ctx, id)
	o.Attributes = *s.grants
	return o, err
}

func (s token) Inventory(ctx context.Context) ([]hsm.Object, error) {
	all, err := s.KeyStore.Inventory(ctx)
	for i := range all {
		all[i].Attributes = *s.grants
	}
	return all, err
}

var protected = hsm.Attributes{Sensitive: true, AlwaysSensitive: true, NeverExtractable: true, Sign: true, Local: true}

// TestUnprotectedPairIsNeverBound: a pair that was refused when it was made is still on
// the token, and the next pass finds it there.
func TestUnprotectedPairIsNeverBound(t *testing.T) {
	f, grants := newFixture(t), protected
	f.lens.KeyStore = token{f.lens.KeyStore, &grants}
	grants.Extractable, grants.NeverExtractable = true, false
	f.key("k")
	for range 3 {
		f.pass()
		f.expect("extractable", "k", lifecycle.Pending)
	}
	if i := f.mine("k"); !strings.Contains(i.Detail, "CKA_EXTRACTABLE") {
		t.Errorf("the cluster is told %q", i.Detail)
	}
}

// TestExposedPairIsSetAside: a pair in use that turns out to be readable is not used
// any more, and comes back when it is what it was.
func TestExposedPairIsSetAside(t *testing.T) {
	f, grants := newFixture(t), protected
	f.lens.KeyStore = token{f.lens.KeyStore, &grants}
	f.made("k")
	grants.Sensitive = false
	f.pass()
	f.expect("readable", "k", lifecycle.Lost)
	if i := f.mine("k"); !strings.Contains(i.Detail, "CKA_SENSITIVE") || f.r.Usable("k", 1) {
		t.Errorf("usable %v, detail %q", f.r.Usable("k", 1), i.Detail)
	}
	grants.Sensitive = true
	f.pass()
	f.expect("protected again", "k", lifecycle.Ready)
	grants.Extractable = true
	f.pass()
	f.expect("extractable", "k", lifecycle.Lost)
	if i := f.mine("k"); !strings.Contains(i.Detail, "CKA_EXTRACTABLE") || f.r.Usable("k", 1) {
		t.Errorf("usable %v, detail %q", f.r.Usable("k", 1), i.Detail)
	}
}

// TestExposedPairIsSetAsideWithoutAListing: after a start no pair is used before it was
// looked at, also where something in the partition cannot be listed.
func TestExposedPairIsSetAsideWithoutAListing(t *testing.T) {
	f, grants := newFixture(t), protected
	f.lens.KeyStore = token{f.lens.KeyStore, &grants}
	f.made("good")
	f.made("bad")
	f.restart()
	f.store.Fail(hsmtest.OpInventory, hsm.ErrCorrupt, -1)
	f.store.Fail(hsmtest.OpFind, hsm.ErrUnavailable, -1)
	if f.pass(); f.r.State().Looked {
		t.Error("a key store that does not answer was looked at")
	}
	f.store.Reset()
	f.store.Fail(hsmtest.OpInventory, hsm.ErrCorrupt, -1)
	f.pass()
	f.expect("as it was", "good", lifecycle.Ready)
	if !f.r.State().Looked {
		t.Error("every pair was looked at, and it does not say so")
	}
	f.restart()
	grants.Extractable = true
	f.pass()
	f.expect("extractable", "bad", lifecycle.Lost)
	if f.r.Usable("bad", 1) {
		t.Error("an extractable pair is in use")
	}
}

// TestPairThatCouldLeaveForAWhile: what a token said of a pair's whole past cannot become
// untrue unless the pair could leave it.
func TestPairThatCouldLeaveForAWhile(t *testing.T) {
	f, grants := newFixture(t), protected
	f.lens.KeyStore = token{f.lens.KeyStore, &grants}
	f.made("k")
	grants.NeverExtractable = false
	f.pass()
	f.expect("it was extractable meanwhile", "k", lifecycle.Lost)
	if i := f.mine("k"); !strings.Contains(i.Detail, "CKA_NEVER_EXTRACTABLE") {
		t.Errorf("detail %q", i.Detail)
	}
}
