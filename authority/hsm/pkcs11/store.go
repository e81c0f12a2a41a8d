//go:build cgo && !nopkcs11

package pkcs11

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ThalesIgnite/crypto11"
	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func init() {
	hsm.Register(hsm.DriverPKCS11, func(ctx context.Context, cfg hsm.Config, log *slog.Logger) (hsm.KeyStore, error) {
		return Open(ctx, cfg, log)
	})
}

// Store is an open token.
type Store struct {
	// listing is held shared by Inventory and alone by TimeSignature, whose session key would
	// otherwise be listed as an orphan.
	listing sync.RWMutex
	// storesSessionKeys is set once a key pair of TimeSignature has outlived its session.
	storesSessionKeys atomic.Bool

	cfg    hsm.Config
	log    *slog.Logger
	module *module
	wanted selector
	pin    []byte // kept for the login after a recovery
	serial string // of the first opened token; the store never logs in to another one

	signers *lane // Concurrency to MaxConcurrency workers
	admin   *lane // one worker for everything else, so that a long listing does not delay signatures

	conn     *conn                       // used by a holder of the module's lock; nil = not connected
	template map[lifecycle.Algorithm]int // the last that the token accepted; used by the admin worker

	known sync.Map // key pairs that were seen on the token and not destroyed here
	made  sync.Map // key pairs that the token made for this process

	quirks  quirks
	signs   map[lifecycle.Algorithm]bool // a new key pair has signed; used by the admin worker
	writing atomic.Bool                  // the token has no read-only sessions
	unfit   sync.Map                     // algorithms that the token lists but does not support as needed

	sealers    sync.Map    // lifecycle.Algorithm -> uint, see sealMechanism
	wrappable  atomic.Bool // the token wraps non-extractable keys
	wrapTested bool        // guarded by the module's exclusive lock

	rsaBeganAt atomic.Int64 // stamp of the running RSA key generation, 0 = none
	rsaEndedAt atomic.Int64 // stamp of the end of the last one, 0 = none

	mechanisms atomic.Pointer[mechanismTable]
	health     atomic.Pointer[hsm.Health]
	locked     atomic.Bool // the token has refused the PIN
	closed     atomic.Bool
	stop       chan struct{} // closed by Close
	finished   sync.WaitGroup
}

var (
	_ hsm.KeyStore   = (*Store)(nil)
	_ hsm.Custodian  = (*Store)(nil)
	_ hsm.Prober     = (*Store)(nil)
	_ hsm.NoteKeeper = (*Store)(nil)
)

// conn is one connection to the token after its login. A recovery replaces it and all cached
// handles.
type conn struct {
	epoch uint64
	token token
	login pkcs11.SessionHandle // keeps the token logged in
	p11   *crypto11.Context    // nil = make key pairs without it
	keys  sync.Map             // keyName -> *key
}

// Open connects and logs in, with one attempt.
func Open(ctx context.Context, cfg hsm.Config, log *slog.Logger) (*Store, error) {
	cfg, uri, err := cfg.WithDefaults().Resolve()
	if err != nil {
		return nil, err
	}
	pin, err := cfg.ReadPIN()
	if err != nil {
		return nil, fmt.Errorf("open token: %w", err)
	}
	m, err := loadModule(cfg.Module)
	if err != nil {
		return nil, err
	}
	wanted := selector{cfg.TokenLabel, cfg.TokenSerial, uri.Manufacturer, uri.Model, uri.SlotID}
	s := &Store{cfg: cfg, wanted: wanted, log: log, module: m, pin: pin, template: map[lifecycle.Algorithm]int{}, signs: map[lifecycle.Algorithm]bool{}, stop: make(chan struct{})}
	if s.cfg.Exit == nil {
		s.cfg.Exit = s.exit
	}
	s.health.Store(&hsm.Health{Why: "not connected yet", Token: cfg.TokenLabel})
	if err := m.attach(ctx, s); err != nil {
		return nil, err
	}
	return s, nil
}

// start starts the workers and the watch.
func (s *Store) start() {
	s.signers = newLane(s, s.cfg.Concurrency, s.cfg.MaxConcurrency, s.cfg.Concurrency+s.cfg.QueueMax, false)
	s.admin = newLane(s, 1, 1, adminQueue, true)
	s.finished.Go(s.watch)
}

// adminQueue limits the waiting calls that generate, find, list or destroy.
const adminQueue = 64

func (s *Store) exit(reason string) {
	s.log.Error("device hangs; process exits", "node", s.cfg.NodeName, "reason", reason)
	os.Exit(hsm.ExitHung)
}

// Driver implements hsm.KeyStore.
func (s *Store) Driver() string { return hsm.DriverPKCS11 }

// Health implements hsm.KeyStore.
func (s *Store) Health() hsm.Health { return *s.health.Load() }

// setHealth records the present problem, "" = none.
func (s *Store) setHealth(why string) {
	s.health.Store(&hsm.Health{
		OK: why == "", Why: why, Locked: s.locked.Load(),
		Token: s.tokenName(), Serial: s.serial,
	})
}

func (s *Store) tokenName() string {
	return cmp.Or(s.cfg.TokenLabel, s.cfg.TokenSerial, s.wanted.String())
}

func (s *Store) lockedError() error { return refusedPIN(s.tokenName(), nil) }

// Check implements hsm.KeyStore. It uses the mechanisms that were read at the last login, and
// what the token has refused since.
func (s *Store) Check(alg lifecycle.Algorithm, bits int) error {
	if err := lifecycle.CheckAlgorithm(alg, bits); err != nil {
		return fmt.Errorf("%w: %w", hsm.ErrUnsupported, err)
	}
	if why, ok := s.unfit.Load(alg); ok {
		return why.(error)
	}
	return s.mechanisms.Load().check(alg, bits)
}

// algorithms returns the JOSE names of the supported algorithms.
func (s *Store) algorithms() []string {
	return slices.DeleteFunc(s.mechanisms.Load().algorithms(), func(alg string) bool {
		_, unfit := s.unfit.Load(lifecycle.Algorithm(alg))
		return unfit
	})
}

// ready returns an error if a call cannot succeed at present.
func (s *Store) ready(ctx context.Context) error {
	switch {
	case s.closed.Load():
		return hsm.ErrClosed
	case s.locked.Load():
		return s.lockedError()
	}
	return ctx.Err()
}

// Close implements hsm.KeyStore. It waits for calls in the device, but not longer than
// exclusiveWait.
func (s *Store) Close() error {
	if s.closed.Swap(true) {
		return nil
	}
	close(s.stop)
	err := s.module.detach(s)
	if err == nil {
		// Not earlier, because this would wait for a hanging worker without a limit.
		s.finished.Wait()
	}
	s.setHealth(hsm.ErrClosed.Error())
	clear(s.pin)
	return err
}

// disappeared records that a key pair is gone although this process has not destroyed it. The
// look-up succeeded, so the content of the token has changed.
func (s *Store) disappeared(id hsm.ObjectID) {
	if _, wasHere := s.known.Load(id); wasHere {
		s.setHealth(fmt.Sprintf("key %s was on token %s and is gone: the token was wiped, or another program deleted the key. "+
			"Compare with a backup of the token, or report the instance as lost, then restart the node", id, s.tokenName()))
	}
}
