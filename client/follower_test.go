package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// fakeCluster is one node with its public and its API listener, as a follower sees it: what it publishes
// of ci, and what it is told.
type fakeCluster struct {
	t           testing.TB
	statusCA    *statusCA
	public, api *fakeNode

	mu     sync.Mutex // owns what follows
	keys   []*ecdsa.PrivateKey
	index  uint64
	epoch  uint64                  // 0 = that of claims
	signer *statusCA               // nil = statusCA
	down   bool                    // both listeners hang up
	told   []wire.ConfirmTrustSet  // the confirmations
	good   map[string][]int        // what the last challenge should be answered with
	refuse wire.Code               // of confirmations
	answer func(c *wire.Confirmed) // changes the answer
	jwks   []byte                  // as published
}

func newFakeCluster(t *testing.T) *fakeCluster {
	cluster := &fakeCluster{t: t, statusCA: newStatusCAAt(t, time.Now(), ourCluster), index: 50}
	cluster.public = startNode(t, cluster.locked(cluster.publish))
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+wire.Path(wire.PathCanaryChallenge, "deploy-eu"), cluster.locked(cluster.challenge))
	mux.HandleFunc("POST "+wire.Path(wire.PathConfirmations, "deploy-eu"), cluster.locked(cluster.confirm))
	cluster.api = startNode(t, mux.ServeHTTP)
	cluster.rotate(p256(t))
	return cluster
}

// now changes the cluster between two looks.
func (cluster *fakeCluster) now(do func()) {
	cluster.mu.Lock()
	defer cluster.mu.Unlock()
	do()
}

func (cluster *fakeCluster) locked(handle http.HandlerFunc) http.HandlerFunc {
	return func(rw http.ResponseWriter, r *http.Request) {
		cluster.mu.Lock()
		defer cluster.mu.Unlock()
		if cluster.down {
			hangUp(rw, r)
		}
		handle(rw, r)
	}
}

// rotate publishes keys, and a newer state.
func (cluster *fakeCluster) rotate(keys ...*ecdsa.PrivateKey) {
	var each []string
	for _, k := range keys {
		set, _ := keySetOf(cluster.t, k)
		each = append(each, strings.TrimSuffix(strings.TrimPrefix(string(set), `{"keys":[`), `]}`))
	}
	cluster.now(func() {
		cluster.keys, cluster.index, cluster.jwks = keys, cluster.index+1, []byte(`{"keys":[`+strings.Join(each, ",")+`]}`)
	})
}

func (cluster *fakeCluster) publish(rw http.ResponseWriter, r *http.Request) {
	about := claims().Statement
	about.Subject, about.Nonce, about.Position.Index = wire.TrustSetSubject("ci"), r.URL.Query().Get(wire.QueryNonce), cluster.index
	about.Position.Epoch = cmp.Or(cluster.epoch, about.Position.Epoch)
	about.AsOf, about.ExpiresAt = wire.AsTime(time.Now()), wire.AsTime(time.Now().Add(time.Minute))
	ca := cluster.statusCA
	if cluster.signer != nil {
		ca = cluster.signer
	}
	h := ca.header()
	h["typ"] = wire.TypTrustSet
	_, _ = rw.Write([]byte(ca.jws(h, wire.TrustSetClaims{Statement: about, Digest: digestOf(cluster.jwks), JWKS: cluster.jwks}))) // the client will see what arrived
}

// challenge has eight good canaries of each kid and eight by an unknown key, and one of a kid
// that nobody has loaded.
func (cluster *fakeCluster) challenge(rw http.ResponseWriter, r *http.Request) {
	c := wire.CanaryChallenge{Challenge: "c-1", Key: "ci", Instance: r.URL.Query().Get(wire.QueryInstance), Format: wire.FormatDER, Digest: digestOf(cluster.jwks)}
	cluster.good = map[string][]int{}
	for n, key := range cluster.keys {
		_, kid := keySetOf(cluster.t, key)
		k := wire.CanaryKID{KID: kid, Version: uint64(n + 1), Alg: "ES256"}
		for item := range 16 {
			message, by := fmt.Appendf(nil, "canary %d of %s", item, kid), p256(cluster.t)
			if item%3 != n%3 && len(cluster.good[kid]) < 8 {
				by = key
				cluster.good[kid] = append(cluster.good[kid], item)
			}
			k.Items = append(k.Items, wire.CanaryItem{Item: item, Message: message, Signature: derOf(cluster.t, by, message)})
		}
		c.KIDs = append(c.KIDs, k)
	}
	unknownKey := p256(cluster.t)
	_, kid := keySetOf(cluster.t, unknownKey)
	c.KIDs = append(c.KIDs, wire.CanaryKID{KID: kid, Alg: "ES256", Items: []wire.CanaryItem{{Message: []byte("m"), Signature: derOf(cluster.t, unknownKey, []byte("m"))}}})
	answer(rw, max(cluster.epoch, 1), cluster.index, c)
}

func derOf(t testing.TB, key *ecdsa.PrivateKey, message []byte) []byte {
	t.Helper()
	digest := sha256.Sum256(message)
	sig, err := ecdsa.SignASN1(rand.Reader, key, digest[:])
	if err != nil {
		t.Fatal(err)
	}
	return sig
}

func (cluster *fakeCluster) confirm(rw http.ResponseWriter, r *http.Request) {
	var in wire.ConfirmTrustSet
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		cluster.t.Error(err)
	}
	if cluster.refuse != "" {
		refuse(rw, cluster.refuse)
		return
	}
	cluster.told = append(cluster.told, in)
	out := wire.Confirmed{Consumer: "deploy-eu", Key: in.Key, Instance: in.Instance, Digest: in.Digest, Current: in.Digest == digestOf(cluster.jwks), Proven: in.KIDs,
		ExpiresAt: wire.AsTime(time.Now().Add(time.Hour)), Recorded: true}
	if cluster.answer != nil {
		cluster.answer(&out)
	}
	answer(rw, max(cluster.epoch, 1), cluster.index, out)
}

// confirmations are what was told until now.
func (cluster *fakeCluster) confirmations() (out []wire.ConfirmTrustSet) {
	cluster.now(func() { out = slices.Clone(cluster.told) })
	return out
}

// verifier is what a follower installs into.
type verifier struct {
	sets  [][]byte
	fails error
}

func (v *verifier) install(_ context.Context, set *KeySet, jwks []byte) error {
	if v.fails != nil {
		return v.fails
	}
	if len(set.KIDs()) == 0 {
		return errors.New("a set without keys")
	}
	v.sets = append(v.sets, bytes.Clone(jwks))
	return nil
}

func (cluster *fakeCluster) follow(t *testing.T) (*Follower, *verifier) {
	v := &verifier{}
	c := newClient(t, Config{Addrs: []string{cluster.api.URL}, Public: []string{cluster.public.URL}, CA: cluster.statusCA.pool(), Timeout: 2 * time.Second})
	return &Follower{Client: c, Consumer: "deploy-eu", Key: "ci", Instance: "web-01", Install: v.install}, v
}

func step(t *testing.T, f *Follower) *wire.Confirmed {
	t.Helper()
	done, err := f.Step(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return done
}

// TestFollowerConfirms what it has installed, once, and tells good canaries from broken
// ones, those of a key that it does not have from both.
func TestFollowerConfirms(t *testing.T) { synctest.Test(t, testFollowerConfirms) }

func testFollowerConfirms(t *testing.T) {
	cluster := newFakeCluster(t)
	f, v := cluster.follow(t)
	done := step(t, f)
	told := cluster.confirmations()
	if done == nil || !done.Current || len(told) != 1 || len(v.sets) != 1 || !bytes.Equal(v.sets[0], cluster.jwks) {
		t.Fatalf("%+v, told %+v, installed %q", done, told, v.sets)
	}
	got := told[0]
	if got.Key != "ci" || got.Instance != "web-01" || got.Digest != digestOf(cluster.jwks) || got.Challenge != "c-1" || len(got.KIDs) != 1 || got.Empty || !reflect.DeepEqual(got.Verified, cluster.good) {
		t.Errorf("told %+v, the good ones are %v", got, cluster.good)
	}
	if n := len(cluster.good[got.KIDs[0]]); n != 8 {
		t.Fatalf("the test has %d good canaries", n)
	}
	// Nothing has changed: nothing is installed, nothing is said.
	if done = step(t, f); done != nil || len(v.sets) != 1 || len(cluster.confirmations()) != 1 {
		t.Errorf("again: %+v, installed %d times, told %d", done, len(v.sets), len(cluster.confirmations()))
	}
	// A changed set is installed and confirmed at once, though the old confirmation stands.
	cluster.rotate(cluster.keys[0], p256(t))
	if done = step(t, f); done == nil || len(v.sets) != 2 || !bytes.Equal(v.sets[1], cluster.jwks) || len(done.Proven) != 2 {
		t.Errorf("after a rotation: %+v, installed %d times", done, len(v.sets))
	}
	if told = cluster.confirmations(); !reflect.DeepEqual(told[1].Verified, cluster.good) {
		t.Errorf("told %v, the good ones are %v", told[1].Verified, cluster.good)
	}
}

// TestFollowerConfirmsAgain at the next look while something is missing, and before half
// of a confirmation's life is left otherwise.
func TestFollowerConfirmsAgain(t *testing.T) { synctest.Test(t, testFollowerConfirmsAgain) }

func testFollowerConfirmsAgain(t *testing.T) {
	cluster := newFakeCluster(t)
	f, _ := cluster.follow(t)
	for _, lacks := range []func(c *wire.Confirmed){func(c *wire.Confirmed) { c.Unproven = []string{"k"} }, func(c *wire.Confirmed) { c.Current = false }} {
		cluster.now(func() { cluster.answer = lacks })
		before := len(cluster.confirmations())
		if once, again := step(t, f), step(t, f); once == nil || again == nil || len(cluster.confirmations()) != before+2 {
			t.Errorf("told %d times", len(cluster.confirmations())-before)
		}
	}
	cluster.now(func() { cluster.answer = nil })
	begun := time.Now()
	step(t, f)
	if in := f.next.Sub(begun); in <= 30*time.Minute || in >= 45*time.Minute {
		t.Errorf("the next of an hour is in %s", in)
	}
}

// TestFollowerKeepsTheLastSet whatever comes instead of a newer one: nothing, a forgery,
// an older one.
func TestFollowerKeepsTheLastSet(t *testing.T) { synctest.Test(t, testFollowerKeepsTheLastSet) }

func testFollowerKeepsTheLastSet(t *testing.T) {
	cluster := newFakeCluster(t)
	f, v := cluster.follow(t)
	old := cluster.keys[0]
	cluster.rotate(old, p256(t))
	step(t, f)
	latest, digest := cluster.index, f.digest
	forger := newStatusCAAt(t, time.Now(), ourCluster)
	for _, bad := range []struct {
		name string
		want error
		do   func()
	}{
		{"nobody answers", nil, func() { cluster.down = true }},
		{"signed by another CA", ErrForged, func() { cluster.signer = forger }},
		{"an older state", ErrWentBack, func() { cluster.index = latest - 1 }},
	} {
		set, _ := keySetOf(t, old)
		was := cluster.jwks
		cluster.now(func() { cluster.jwks = set; bad.do() })
		done, err := f.Step(t.Context())
		if err == nil || bad.want != nil && !errors.Is(err, bad.want) || done != nil {
			t.Errorf("%s: %+v, %v", bad.name, done, err)
		}
		if len(v.sets) != 1 || f.digest != digest || len(cluster.confirmations()) != 1 {
			t.Errorf("%s: installed %d times, told %d times", bad.name, len(v.sets), len(cluster.confirmations()))
		}
		cluster.now(func() { cluster.down, cluster.signer, cluster.index, cluster.jwks = false, nil, latest, was })
		if done := step(t, f); done != nil || len(v.sets) != 1 {
			t.Errorf("after %s: %+v, installed %d times", bad.name, done, len(v.sets))
		}
	}
}

// TestFollowerSaysNothingThatIsNotSo: no confirmation of what could not be installed, or
// is not what is in use.
func TestFollowerSaysNothingThatIsNotSo(t *testing.T) {
	synctest.Test(t, testFollowerSaysNothingThatIsNotSo)
}

func testFollowerSaysNothingThatIsNotSo(t *testing.T) {
	cluster := newFakeCluster(t)
	f, v := cluster.follow(t)
	v.fails = errors.New("nginx -s reload: exit status 1")
	for range 2 { // it is tried again at each look
		if done, err := f.Step(t.Context()); !errors.Is(err, v.fails) || done != nil {
			t.Errorf("%+v, %v", done, err)
		}
	}
	v.fails = nil
	var inUse []byte
	f.Loaded = func() ([]byte, error) { return inUse, nil }
	if _, err := f.Step(t.Context()); err == nil || !strings.Contains(err.Error(), "somebody else writes there") {
		t.Errorf("another file is in use: %v", err)
	}
	unreadable := errors.New("permission denied")
	f.Loaded = func() ([]byte, error) { return nil, unreadable }
	if _, err := f.Step(t.Context()); !errors.Is(err, unreadable) {
		t.Errorf("%v", err)
	}
	if told := cluster.confirmations(); len(told) != 0 {
		t.Fatalf("told %+v", told)
	}
	f.Loaded = func() ([]byte, error) { return v.sets[len(v.sets)-1], nil }
	if before := len(v.sets); step(t, f) == nil || len(v.sets) != before+1 {
		t.Errorf("what was lost is not installed again")
	}
	// A confirmation that is refused is made again at the next look.
	cluster.rotate(p256(t))
	cluster.now(func() { cluster.refuse = wire.WrongDigest })
	if _, err := f.Step(t.Context()); wire.CodeOf(err) != wire.WrongDigest {
		t.Errorf("%v", err)
	}
	cluster.now(func() { cluster.refuse = "" })
	if step(t, f) == nil {
		t.Error("it was not confirmed again")
	}
}

// TestFollowerRuns over a cluster that is away and comes back, until its context ends,
// and leaves nothing behind.
func TestFollowerRuns(t *testing.T) { synctest.Test(t, testFollowerRuns) }

func testFollowerRuns(t *testing.T) {
	cluster := newFakeCluster(t)
	f, _ := cluster.follow(t)
	f.Every = time.Millisecond
	cluster.now(func() { cluster.down = true })
	before := runtime.NumGoroutine()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- f.Run(ctx) }()
	eventually(t, "it looks while nobody answers", func() bool { return len(cluster.public.requests()) > 2 })
	cluster.now(func() { cluster.down = false })
	eventually(t, "it confirms when they are back", func() bool { return len(cluster.confirmations()) == 1 })
	looks := len(cluster.public.requests())
	eventually(t, "it goes on looking", func() bool { return len(cluster.public.requests()) > looks+2 })
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if n := len(cluster.confirmations()); n != 1 {
		t.Errorf("told %d times", n)
	}
	f.Client.Close()
	cluster.public.CloseClientConnections()
	cluster.api.CloseClientConnections()
	eventually(t, "its goroutines end", func() bool { return runtime.NumGoroutine() <= before })
}

func eventually(t *testing.T, what string, is func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !is(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not in time: %s", what)
		}
	}
}

func TestFailedAlgorithmTestDoesNotDelayRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newFakeCluster(t) // its confirmations last an hour
		cluster.answer = func(c *wire.Confirmed) { c.UnprovenAlgorithm = "ML-DSA-65" }
		for every, want := range map[time.Duration]time.Duration{10 * time.Second: time.Minute, 15 * time.Minute: 45 * time.Minute} {
			f, _ := cluster.follow(t)
			f.Every, f.TestAlgorithm = every, TestWithKeySet
			step(t, f)
			time.Sleep(want)
			if step(t, f) == nil {
				t.Errorf("polling every %s: no confirmation after %s", every, want)
			}
		}
	})
}

func TestFollowerRepairsAtEachPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newFakeCluster(t)
		f, _ := cluster.follow(t)
		var file []byte
		var reload error
		f.Install = func(_ context.Context, _ *KeySet, jwks []byte) error { file = jwks; return reload }
		f.Loaded = func() ([]byte, error) { return file, nil }
		step(t, f)
		old := file
		poll := func(when string) {
			t.Helper()
			if _, err := f.Step(t.Context()); !bytes.Equal(file, cluster.jwks) {
				t.Fatalf("%s: the file has an old set; error: %v", when, err)
			}
		}
		cluster.rotate(p256(t))
		poll("after a rotation")
		file = old
		poll("after a rollback")

		cluster.rotate(p256(t))
		reload = errors.New("exit status 1")
		poll("with a failed reload")
		cluster.now(func() { cluster.down = true })
		reload, file = nil, old
		if _, err := f.Step(t.Context()); err == nil || !bytes.Equal(file, old) {
			t.Fatalf("an edit was undone during an outage; error: %v", err)
		}
		cluster.now(func() { cluster.down = false })
		poll("after the outage")
	})
}

func TestFollowerConfirmsAfterRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newFakeCluster(t)
		f, _ := cluster.follow(t)
		f.Client.cfg.OnRecovery = func(EpochChanged) bool { return true }
		step(t, f)
		cluster.now(func() { cluster.epoch = 2 })
		if step(t, f) == nil {
			t.Error("no confirmation in the new epoch")
		}
	})
}
