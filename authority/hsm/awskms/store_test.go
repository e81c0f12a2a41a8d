package awskms

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// start opens a store, as a new process of node n1 would.
func (f *fakeKMS) start() *Store { return f.open(nil) }

func (f *fakeKMS) open(change func(*hsm.Config)) *Store {
	return openAt(f.t, f.url, f.now, func(c *hsm.Config) {
		c.Dir = f.dir
		if change != nil {
			change(c)
		}
	})
}

func generate(t *testing.T, s *Store) hsm.Ref {
	t.Helper()
	return hsmtest.RefTo(hsmtest.Generate(t, s, lifecycle.ES256), lifecycle.ES256)
}

func sign(t *testing.T, s *Store, ref hsm.Ref) error {
	_, err := s.Sign(t.Context(), ref, hsmtest.InputFor(ref.Alg, "m"))
	return err
}

func inventory(t *testing.T, s *Store, want int) []hsm.Object {
	t.Helper()
	objects, err := s.Inventory(t.Context())
	if err != nil || len(objects) != want {
		t.Fatalf("Inventory = %+v, %v; want %d key pairs", objects, err, want)
	}
	return objects
}

// wantError also checks that no other error passes for hsm.ErrNotFound, which reports a loss.
func wantError(t *testing.T, call string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) || want != hsm.ErrNotFound && errors.Is(err, hsm.ErrNotFound) {
		t.Errorf("%s = %v, want %v", call, err, want)
	}
}

func TestFailedRequestsAreNeverALoss(t *testing.T) {
	for code, tt := range map[string]struct {
		want    error
		healthy bool
	}{
		"ThrottlingException":         {hsm.ErrBusy, true},
		"AccessDeniedException":       {hsm.ErrDenied, false},
		"ExpiredTokenException":       {hsm.ErrUnavailable, false},
		"UnrecognizedClientException": {hsm.ErrUnavailable, false},
		"KMSInternalException":        {hsm.ErrUnavailable, false},
	} {
		t.Run(code, func(t *testing.T) {
			t.Parallel()
			f := newFakeKMS(t)
			s := f.start()
			ref := generate(t, s)
			f.fail(fault{code: code})
			for _, s := range []*Store{s, f.start()} {
				f.advance(time.Hour)
				_, err := s.Find(t.Context(), ref.ID)
				wantError(t, "Find", err, tt.want)
				_, err = s.Inventory(t.Context())
				wantError(t, "Inventory", err, tt.want)
				_, err = s.Generate(t.Context(), hsmtest.SpecFor(t, ref.Alg))
				wantError(t, "Generate", err, tt.want)
				wantError(t, "Sign", sign(t, s, ref), tt.want)
				wantError(t, "Destroy", s.Destroy(t.Context(), ref.ID, ref.SPKI), tt.want)
				s.checkHealth(t.Context())
				if h := s.Health(); h.OK != tt.healthy || !h.OK && !strings.Contains(h.Why, code) {
					t.Errorf("Health = %+v", h)
				}
			}
			f.fail()
			hsmtest.SignAndVerify(t, s, ref, "recovered")
			if created, deleted := f.count("CreateKey"), f.count("ScheduleKeyDeletion"); created != 1 || deleted != 0 {
				t.Errorf("%d CreateKey and %d ScheduleKeyDeletion requests", created, deleted)
			}
		})
	}
}

func TestHealthFollowsAnOutage(t *testing.T) {
	t.Parallel()
	f := newFakeKMS(t)
	s := f.start()
	ref := generate(t, s)
	waitForHealth := func(ok bool) {
		t.Helper()
		for ctx, tick := hsmtest.Context(t), time.Tick(10*time.Millisecond); s.Health().OK != ok; <-tick {
			if ctx.Err() != nil {
				t.Fatalf("Health = %+v", s.Health())
			}
		}
	}
	f.fail(fault{code: "InvalidSignatureException"})
	if err := sign(t, s, ref); err == nil || strings.Contains(err.Error(), "message of") {
		t.Errorf("Sign = %v, want an error without the message of KMS, which can contain a session token", err)
	}
	waitForHealth(false)
	f.fail()
	waitForHealth(true)
}

func TestDeniedSigning(t *testing.T) {
	f := newFakeKMS(t)
	s := f.start()
	if err := s.Close(); err != nil { // stops the background checks
		t.Fatal(err)
	}
	s.closed = t.Context()
	denied, allowed := generate(t, s), generate(t, s)
	for _, tt := range []struct {
		arn     string
		healthy bool
	}{{f.target(s.alias(denied.ID)), true}, {"", false}} {
		f.fail(fault{operation: "Sign", arn: tt.arn, code: codeAccessDenied})
		wantError(t, "Sign", sign(t, s, denied), hsm.ErrDenied)
		if s.checkHealth(t.Context()); s.Health().OK != tt.healthy {
			t.Errorf("denied for %q: Health = %+v", tt.arn, s.Health())
		}
		inventory(t, s, 2)
	}
	f.fail()
	if s.checkHealth(t.Context()); !s.Health().OK {
		t.Errorf("Health = %+v", s.Health())
	}
	hsmtest.SignAndVerify(t, s, allowed, "m")
}

func TestFailedDryRunDoesNotEndDenial(t *testing.T) {
	for _, code := range []string{"ThrottlingException", "KMSInternalException"} {
		f := newFakeKMS(t)
		s := f.start()
		if err := s.Close(); err != nil { // stops the background checks
			t.Fatal(err)
		}
		s.closed = t.Context()
		ref := generate(t, s)
		f.fail(fault{operation: "Sign", code: codeAccessDenied})
		wantError(t, "Sign", sign(t, s, ref), hsm.ErrDenied)
		for _, response := range []string{codeAccessDenied, code, codeAccessDenied} {
			f.fail(fault{operation: "Sign", code: response})
			if s.checkHealth(t.Context()); s.Health().OK {
				t.Errorf("with %s: the store is healthy after a dry run got %s", code, response)
			}
		}
		// A disabled key must not keep the node from using its other keys.
		f.fail(fault{operation: "Sign", code: codeDisabled})
		if s.checkHealth(t.Context()); !s.Health().OK {
			t.Errorf("Health = %+v", s.Health())
		}
	}
}

// Keys stay in the cache after their adoption has failed, and any tenant's admin can start one.
func TestDeniedAdoptionsDoNotFailTheStore(t *testing.T) {
	f := newFakeKMS(t)
	s := f.start()
	if err := s.Close(); err != nil { // stops the background checks
		t.Fatal(err)
	}
	s.closed = t.Context()
	generate(t, s)
	var faults []fault
	for range 4 * maxDryRuns {
		ref := f.createExternal(func(*fakeKey) {})
		faults = append(faults, fault{operation: "Sign", arn: string(ref.Locator), code: codeAccessDenied})
		f.fail(faults...)
		wantError(t, "Sign", sign(t, s, ref), hsm.ErrDenied)
		if s.checkHealth(t.Context()); !s.Health().OK {
			t.Fatalf("after %d denied adoptions: Health = %+v", len(faults), s.Health())
		}
	}
}

func TestGenerateWithEventualConsistency(t *testing.T) {
	f := newFakeKMS(t)
	f.change(func() { f.delay = time.Minute })
	s, spec := f.start(), hsmtest.SpecFor(t, lifecycle.ES256)
	for range 3 {
		_, err := s.Generate(t.Context(), spec)
		wantError(t, "Generate", err, hsm.ErrNotVisible)
	}
	f.advance(time.Minute)
	f.fail(fault{operation: "CreateAlias", code: codeAccessDenied}) // the tag does not authorize yet
	_, err := s.Generate(t.Context(), spec)
	wantError(t, "Generate", err, hsm.ErrDenied)
	f.fail()
	o, err := s.Generate(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}

	// The alias is still invisible.
	if found, err := s.Find(t.Context(), o.ID); err != nil || !bytes.Equal(found.SPKI, o.SPKI) {
		t.Errorf("Find = %+v, %v", found, err)
	}
	inventory(t, s, 1)
	hsmtest.SignAndVerify(t, s, hsmtest.RefTo(o, spec.Alg), "m")
	restarted := f.start()
	_, err = restarted.Find(t.Context(), o.ID)
	wantError(t, "Find after a restart", err, hsm.ErrNotVisible)
	f.advance(time.Minute)
	hsmtest.SignAndVerify(t, restarted, hsmtest.RefTo(o, spec.Alg), "m")
	if n := f.count("CreateKey"); n != 1 {
		t.Errorf("created %d keys", n)
	}
}

func TestRestartBeforeAliasIsVisible(t *testing.T) {
	f := newFakeKMS(t)
	s, spec := f.start(), hsmtest.SpecFor(t, lifecycle.ES256)
	first, err := s.Generate(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}
	alias := s.alias(spec.ID)
	f.change(func() { f.aliases[alias] = fakeAlias{f.aliases[alias].arn, f.clock.Add(time.Minute)} })
	s = f.start()
	_, err = s.Generate(t.Context(), spec)
	wantError(t, "Generate", err, hsm.ErrNotVisible)
	f.advance(time.Minute)
	_, err = s.Generate(t.Context(), spec)
	wantError(t, "Generate", err, hsm.ErrExists)
	hsmtest.SignAndVerify(t, s, hsmtest.RefTo(first, spec.Alg), "the first key keeps the alias")
}

func TestMissingKeyCountsAfterWindow(t *testing.T) {
	f := newFakeKMS(t)
	s := f.start()
	ref := generate(t, s)
	f.advance(time.Hour)
	f.change(func() { clear(f.aliases); clear(f.keys) })
	restarted := f.start()
	for _, wait := range []time.Duration{consistencyWindow - time.Second, time.Second} {
		inventory(t, s, 1)
		wantError(t, "Sign", sign(t, s, ref), hsm.ErrNotVisible)
		_, err := restarted.Find(t.Context(), ref.ID)
		wantError(t, "Find after a restart", err, hsm.ErrNotVisible)
		f.advance(wait)
	}
	for _, s := range []*Store{s, restarted} {
		inventory(t, s, 0)
		_, err := s.Find(t.Context(), ref.ID)
		wantError(t, "Find", err, hsm.ErrNotFound)
	}
}

func TestInterruptedCreationLeavesAnOrphan(t *testing.T) {
	t.Setenv("AWS_MAX_ATTEMPTS", "5")
	for name, interruption := range map[string]fault{
		"crash before CreateAlias": {operation: "CreateAlias", code: codeAccessDenied},
		"lost CreateKey response":  {operation: "CreateKey", code: "KMSInternalException", applied: true},
	} {
		t.Run(name, func(t *testing.T) {
			f, spec := newFakeKMS(t), hsmtest.SpecFor(t, lifecycle.ES256)
			f.fail(interruption)
			if _, err := f.start().Generate(t.Context(), spec); err == nil || f.count("CreateKey") != 1 {
				t.Fatalf("Generate = %v after %d CreateKey requests", err, f.count("CreateKey"))
			}
			f.fail()
			s := f.start()
			o, err := s.Generate(t.Context(), spec)
			if err != nil {
				t.Fatal(err)
			}
			inventory(t, s, 1) // a new key may still get its alias
			f.advance(consistencyWindow)
			orphan := inventory(t, s, 2)[1]
			if !strings.HasPrefix(orphan.Label, "no alias: ") || bytes.Equal(orphan.SPKI, o.SPKI) || f.count("ScheduleKeyDeletion") != 0 {
				t.Fatalf("orphan = %+v", orphan)
			}
			wantError(t, "Sign with the orphan", sign(t, s, hsmtest.RefTo(orphan, spec.Alg)), hsm.ErrNotFound)
			if err := s.Destroy(t.Context(), orphan.ID, orphan.SPKI); err != nil {
				t.Fatal(err)
			}
			inventory(t, s, 1)
			hsmtest.SignAndVerify(t, s, hsmtest.RefTo(o, spec.Alg), "m")
		})
	}
}

func TestLostCreateAliasResponse(t *testing.T) {
	f, spec := newFakeKMS(t), hsmtest.SpecFor(t, lifecycle.ES256)
	s := f.start()
	f.fail(fault{operation: "CreateAlias", code: "KMSInternalException", applied: true})
	_, err := s.Generate(t.Context(), spec)
	wantError(t, "Generate", err, hsm.ErrUnavailable)
	f.fail()
	if _, err := s.Generate(t.Context(), spec); err != nil || f.count("CreateKey") != 1 {
		t.Errorf("Generate = %v after %d CreateKey requests", err, f.count("CreateKey"))
	}
}

func TestDisabledKey(t *testing.T) {
	f := newFakeKMS(t)
	s := f.start()
	ref := generate(t, s)
	arn := f.target(s.alias(ref.ID))
	f.setState(arn, "Disabled")
	stores := []*Store{s, f.start()}
	for _, s := range stores {
		wantError(t, "Sign", sign(t, s, ref), hsm.ErrUnavailable)
		if o := inventory(t, s, 1)[0]; !strings.Contains(o.Disabled, arn) {
			t.Errorf("Inventory = %+v", o)
		}
	}
	wantError(t, "Destroy without a known public key", stores[1].Destroy(t.Context(), ref.ID, nil), hsm.ErrMismatch)
	f.setState(arn, "Enabled")
	for _, s := range stores {
		hsmtest.SignAndVerify(t, s, ref, "enabled again")
	}
}

func TestPendingDeletion(t *testing.T) {
	f := newFakeKMS(t)
	s := f.start()
	ref := generate(t, s)
	arn := f.target(s.alias(ref.ID))
	if err := s.Destroy(t.Context(), ref.ID, ref.SPKI); err != nil {
		t.Fatal(err)
	}
	wantPending := func(s *Store) {
		t.Helper()
		_, err := s.Find(t.Context(), ref.ID)
		if p, ok := errors.AsType[*hsm.PendingDeletion](err); !ok || p.Error() != arn+": deletion scheduled for 2030-01-31T00:00:00Z" {
			t.Errorf("Find = %v", err)
		}
		wantError(t, "Sign", sign(t, s, ref), hsm.ErrNotFound)
		inventory(t, s, 0)
	}
	wantPending(s)
	wantPending(f.start())
	_, err := s.Generate(t.Context(), hsm.Spec{ID: ref.ID, Alg: ref.Alg})
	wantError(t, "Generate", err, hsm.ErrExists)

	// At first this may be a stale read. Later it means that somebody canceled the deletion.
	f.setState(arn, "Enabled")
	wantPending(s)
	f.advance(consistencyWindow)
	inventory(t, s, 1)
}

func TestMovedAlias(t *testing.T) {
	f := newFakeKMS(t)
	s := f.start()
	ref, other := generate(t, s), string(f.createExternal(func(*fakeKey) {}).Locator)
	f.change(func() { f.aliases[s.alias(ref.ID)] = fakeAlias{arn: other} })
	hsmtest.SignAndVerify(t, s, ref, "signs by ARN")
	wantError(t, "Destroy", s.Destroy(t.Context(), ref.ID, ref.SPKI), hsm.ErrMismatch)
	f.setState(other, "PendingDeletion")
	if _, err := s.Find(t.Context(), ref.ID); !errors.Is(err, hsm.ErrNotFound) || errors.As(err, new(*hsm.PendingDeletion)) {
		t.Errorf("Find = %v, want ErrNotFound without evidence of a deletion", err)
	}
}

func TestNodesSeeOnlyTheirOwnKeys(t *testing.T) {
	f := newFakeKMS(t)
	open := func(namespace, clusterID string) *Store {
		return openAt(t, f.url, f.now, func(c *hsm.Config) { c.AWSKMS.Namespace, c.ClusterID = namespace, clusterID })
	}
	namespaces := []string{"test/n1", "test/n10", "test2/n1"}
	var ref hsm.Ref
	for _, namespace := range namespaces {
		s := open(namespace, "c1")
		inventory(t, open(namespace, hsm.NoCluster), 0)
		for range pageSize + 1 {
			ref = generate(t, s)
		}
		arn := f.target(s.alias(ref.ID))
		f.change(func() {
			if tags := f.keys[arn].tags; !slices.Equal(tags, []fakeTag{{"chancery", namespace}}) {
				t.Errorf("tags = %v", tags)
			}
		})
	}
	f.fail(fault{arn: string(f.createExternal(func(*fakeKey) {}).Locator), code: codeAccessDenied})
	f.advance(time.Hour)
	for _, namespace := range namespaces {
		inventory(t, open(namespace, hsm.NoCluster), pageSize+1)
	}
	sameName := open("test2/n1", "c2")
	inventory(t, sameName, 0)
	wantError(t, "Destroy by another cluster", sameName.Destroy(t.Context(), ref.ID, ref.SPKI), hsm.ErrMismatch)
}

// TestBilledRequests checks the request counts from which docs/operations/aws-kms.md derives the cost.
func TestBilledRequests(t *testing.T) {
	f := newFakeKMS(t)
	s := f.start()
	ref := generate(t, s)
	generate(t, s)
	f.createExternal(func(*fakeKey) {})
	inventory(t, s, 2)
	f.change(func() { clear(f.requests) })
	inventory(t, s, 2)
	hsmtest.SignAndVerify(t, s, ref, "m")
	s.Health()
	f.change(func() {
		if want := map[string]int{"ListAliases": 1, "ListKeys": 1, "DescribeKey": 2, "Sign": 1}; !maps.Equal(f.requests, want) {
			t.Errorf("requests = %v, want %v", f.requests, want)
		}
	})
}

func TestLocate(t *testing.T) {
	f := newFakeKMS(t)
	s := f.start()
	own := generate(t, s)
	own.Locator = hsm.Locator(f.target(s.alias(own.ID)))
	external := f.createExternal(func(k *fakeKey) { k.origin = "EXTERNAL" })
	elsewhere := func(ref hsm.Ref) hsm.Ref {
		ref.Locator = hsm.Locator(strings.Replace(string(ref.Locator), testRegion, "us-east-1", 1))
		return ref
	}
	f.advance(consistencyWindow)
	for name, tt := range map[string]struct {
		ref  hsm.Ref
		want error
	}{
		"imported":         {external, nil},
		"local replica":    {elsewhere(f.createExternal(func(k *fakeKey) { k.arn = arnPrefix + "mrk-" + strings.Repeat("a", 32) })), nil},
		"other region":     {elsewhere(external), hsm.ErrNotAdoptable},
		"own key":          {own, hsm.ErrNotAdoptable},
		"encryption key":   {f.createExternal(func(k *fakeKey) { k.usage = "ENCRYPT_DECRYPT" }), hsm.ErrNotAdoptable},
		"disabled":         {f.createExternal(func(k *fakeKey) { k.state = "Disabled" }), hsm.ErrNotAdoptable},
		"pending deletion": {f.createExternal(func(k *fakeKey) { k.state = "PendingDeletion" }), hsm.ErrNotFound},
		"other public key": {hsm.Ref{Locator: external.Locator, SPKI: own.SPKI, Alg: own.Alg}, hsm.ErrMismatch},
	} {
		o, err := s.Locate(t.Context(), tt.ref)
		wantError(t, name+": Locate", err, tt.want)
		wantError(t, name+": Sign", sign(t, s, tt.ref), tt.want)
		if err == nil && (o.Attributes.Exposed() != nil || o.Attributes.Local == (name == "imported")) {
			t.Errorf("%s: attributes = %+v", name, o.Attributes)
		}
	}
	inventory(t, s, 1)
}

func TestIdentityKeyWaitsForNewKey(t *testing.T) {
	f := newFakeKMS(t)
	s := openAt(t, f.url, func() time.Time { f.advance(time.Second); return f.now() }, nil)
	f.change(func() { f.delay = 3 * time.Second })
	if err := s.CreateIdentityKey(t.Context()); err != nil {
		t.Fatal(err)
	}
	if keys, err := s.IdentityKeys(t.Context()); err != nil || len(keys) != 1 || f.count("CreateKey") != 1 {
		t.Errorf("IdentityKeys = %d keys, %v after %d CreateKey requests", len(keys), err, f.count("CreateKey"))
	}
	inventory(t, s, 0)
	f.advance(consistencyWindow)
	f.fail(fault{operation: "GenerateMac", code: codeAccessDenied})
	_, err := s.IdentityKeys(t.Context())
	wantError(t, "IdentityKeys", err, hsm.ErrDenied)
}

func TestFailedStartsCreateOneIdentityKey(t *testing.T) {
	f := newFakeKMS(t)
	start := func(clusterID string) *Store {
		now := func() time.Time { f.advance(consistencyWindow / 3); return f.now() }
		return openAt(t, f.url, now, func(c *hsm.Config) { c.ClusterID = clusterID })
	}
	f.fail(fault{operation: "CreateAlias", code: codeAccessDenied})
	s, began := start("a"), f.now()
	err := s.CreateIdentityKey(t.Context())
	wantError(t, "CreateIdentityKey", err, hsm.ErrDenied)
	if waited := f.now().Sub(began); waited < consistencyWindow {
		t.Errorf("CreateIdentityKey gave up after %v", waited)
	}
	arn := s.creating[s.identityAlias()]
	if !strings.Contains(err.Error(), "created the identity key "+arn+",") {
		t.Errorf("the error does not report %s: %v", arn, err)
	}
	f.fail(fault{operation: "ListKeys", code: codeAccessDenied})
	wantError(t, "CreateIdentityKey without a listing", start("b").CreateIdentityKey(t.Context()), hsm.ErrDenied)
	f.fail()
	wantSpareIdentityKey(t, start("c"), arn)

	f.change(func() { f.aliases[s.identityAlias()] = fakeAlias{arn: arn} })
	s = start("d")
	if err := s.CreateIdentityKey(t.Context()); err != nil {
		t.Fatal(err)
	}
	if keys, err := s.IdentityKeys(t.Context()); err != nil || len(keys) != 1 || f.count("CreateKey") != 1 {
		t.Errorf("IdentityKeys = %d keys, %v after %d CreateKey requests", len(keys), err, f.count("CreateKey"))
	}
}

func wantSpareIdentityKey(t *testing.T, s *Store, arn string) {
	t.Helper()
	err := s.CreateIdentityKey(t.Context())
	if err == nil || errors.Is(err, hsm.ErrUnavailable) {
		t.Fatalf("CreateIdentityKey = %v, want a permanent error", err)
	}
	region := " --region " + s.client.Options().Region
	for _, command := range []string{
		"aws kms create-alias" + region + " --alias-name " + s.identityAlias() + " --target-key-id " + arn,
		"aws kms schedule-key-deletion" + region + " --key-id " + arn,
	} {
		if !strings.Contains(err.Error(), command) {
			t.Errorf("the error lacks %q: %v", command, err)
		}
	}
}

func TestPlantedIdentityKeyIsNotAdopted(t *testing.T) {
	f := newFakeKMS(t)
	s := f.start()
	planted := f.createIdentityKey(s)
	wantSpareIdentityKey(t, s, planted.arn)
	if n := f.count("CreateAlias") + f.count("CreateKey"); n != 0 {
		t.Errorf("%d requests created a key or an alias", n)
	}
	f.change(func() { planted.state = "PendingDeletion" })
	if err := s.CreateIdentityKey(t.Context()); err != nil || f.count("CreateKey") != 1 {
		t.Errorf("CreateIdentityKey = %v after %d CreateKey requests, want a new key", err, f.count("CreateKey"))
	}
}

// createIdentityKey creates an identity key for s without an alias.
func (f *fakeKMS) createIdentityKey(s *Store) (k *fakeKey) {
	description := `{"chancery_key":"identity","cluster_id":"earlier","alias":"` + s.identityAlias() + `"}`
	f.change(func() {
		k = f.createKey(fakeRequest{KeySpec: "HMAC_256", KeyUsage: "GENERATE_VERIFY_MAC", Description: description})
	})
	return k
}

func TestUnfitIdentityKeyDoesNotBlockCreation(t *testing.T) {
	f := newFakeKMS(t)
	s := f.start()
	imported, disabled, renamed := f.createIdentityKey(s), f.createIdentityKey(s), f.createIdentityKey(s)
	f.change(func() {
		imported.origin, disabled.state = "EXTERNAL", "Disabled"
		f.aliases["alias/retired"] = fakeAlias{arn: renamed.arn}
	})
	if err := s.CreateIdentityKey(t.Context()); err != nil || f.count("CreateKey") != 1 {
		t.Errorf("CreateIdentityKey = %v after %d CreateKey requests, want a new key", err, f.count("CreateKey"))
	}
}

func TestSpareIdentityKeyIsAnOrphan(t *testing.T) {
	f := newFakeKMS(t)
	s := f.start()
	if err := s.CreateIdentityKey(t.Context()); err != nil {
		t.Fatal(err)
	}
	spare := f.createIdentityKey(s)
	f.change(func() { delete(f.aliases, s.identityAlias()) }) // the key in use must stay unlisted
	f.advance(consistencyWindow)
	o := inventory(t, s, 1)[0]
	if o.Label != hsm.IdentityKeyLabel || o.ID.String() != strings.ReplaceAll(keyID(spare.arn), "-", "") {
		t.Fatalf("Inventory lists %+v, want %s", o, spare.arn)
	}
	if err := s.Destroy(t.Context(), o.ID, o.SPKI); err != nil {
		t.Fatal(err)
	}
	inventory(t, s, 0)
}
