//go:build unix

package remote

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Store is a key store that runs in its own process.
type Store struct {
	config hsm.Config // for the next process
	pin    []byte
	start  starter
	log    *slog.Logger

	session  atomic.Pointer[session]    // nil if there is none at present
	state    atomic.Pointer[state]      // as last reported by the process
	down     atomic.Pointer[hsm.Health] // why there is no session
	restarts atomic.Uint64
	logins   logins // used only by the goroutine that starts processes

	closed atomic.Bool
	life   context.Context // ends with Close
	die    context.CancelFunc
	tended sync.WaitGroup
}

var (
	_ hsm.KeyStore    = (*Store)(nil)
	_ hsm.Prober      = (*Store)(nil)
	_ hsm.BatchSigner = (*Store)(nil)
	_ hsm.NoteKeeper  = (*Store)(nil)
)

// Open starts the process and opens the key store in it. Errors are those of the driver.
func Open(ctx context.Context, c hsm.Config, log *slog.Logger) (*Store, error) {
	return open(ctx, c, childOf(c, log), false, log)
}

// OpenLater is Open for a node, which has more to do than to sign. If the token does not answer,
// the Store says so in its Health, and opens it as soon as it does.
func OpenLater(ctx context.Context, c hsm.Config, log *slog.Logger) (*Store, error) {
	return open(ctx, c, childOf(c, log), true, log)
}

func childOf(c hsm.Config, log *slog.Logger) starter {
	return func() (process, *socket, error) { return startChild(c.Command, log) }
}

func open(ctx context.Context, c hsm.Config, start starter, later bool, log *slog.Logger) (*Store, error) {
	s := &Store{config: c.WithDefaults(), start: start, log: log}
	if c.Driver == hsm.DriverPKCS11 {
		pin, err := c.ReadPIN()
		if err != nil {
			return nil, fmt.Errorf("open token: %w", err)
		}
		s.pin = pin
	}
	s.life, s.die = context.WithCancel(context.WithoutCancel(ctx))
	now, err := s.launch(ctx)
	switch {
	case err == nil:
		s.session.Store(now)
		s.tended.Go(func() { s.supervise(now) })
	case later && errors.Is(err, hsm.ErrUnavailable):
		log.Error("the key store does not open; this node signs nothing until it does", "err", err)
		s.state.Store(&state{Health: hsm.Health{Why: err.Error()}})
		s.tended.Go(func() { s.supervise(s.restart(new(restartBackoff), err.Error(), 0)) })
	default:
		s.die()
		clear(s.pin)
		return nil, err
	}
	return s, nil
}

// Restarts returns how many processes were started after the first.
func (s *Store) Restarts() uint64 { return s.restarts.Load() }

// Driver implements hsm.KeyStore.
func (s *Store) Driver() string { return s.config.Driver }

// Health implements hsm.KeyStore.
func (s *Store) Health() hsm.Health {
	if down := s.down.Load(); down != nil {
		return *down
	}
	return s.state.Load().Health
}

// Check implements hsm.KeyStore. It uses what the process reported when it opened the key
// store, and before that it returns ErrUnavailable.
func (s *Store) Check(alg lifecycle.Algorithm, bits int) error {
	if err := lifecycle.CheckAlgorithm(alg, bits); err != nil {
		return fmt.Errorf("%w: %w", hsm.ErrUnsupported, err)
	}
	now := s.state.Load()
	if now.Refused == nil {
		return fmt.Errorf("%w: %s", hsm.ErrUnavailable, now.Health.Why)
	}
	if f, refused := now.Refused[ability(alg, bits)]; refused {
		return f.err()
	}
	return nil
}

// ready returns the session, or an error that says why there is none.
func (s *Store) ready(ctx context.Context) (*session, error) {
	if s.closed.Load() {
		return nil, hsm.ErrClosed
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if now := s.session.Load(); now != nil {
		return now, nil
	}
	h := s.Health()
	if h.Locked {
		return nil, fmt.Errorf("%w: %s", hsm.ErrLocked, h.Why)
	}
	return nil, fmt.Errorf("%w: %s", hsm.ErrUnavailable, h.Why)
}

// Sign implements hsm.KeyStore.
func (s *Store) Sign(ctx context.Context, ref hsm.Ref, input []byte) ([]byte, error) {
	if err := hsm.CheckInput(ref.Alg, input); err != nil {
		return nil, err
	}
	return s.sign(ctx, kindSign, ref, input)
}

func (s *Store) sign(ctx context.Context, k kind, ref hsm.Ref, input []byte) ([]byte, error) {
	if len(ref.SPKI) > maxSPKI || len(ref.Locator) > hsm.MaxLocator {
		return nil, fmt.Errorf("sign with key %s: %w", ref.ID, hsm.ErrMismatch)
	}
	now, err := s.ready(ctx)
	if err != nil {
		return nil, fmt.Errorf("sign with key %s: %w", ref.ID, err)
	}
	return now.sign(ctx, k, ref, input)
}

// ask makes a call other than a signature.
func (s *Store) ask(ctx context.Context, k kind, r request) (result, error) {
	now, err := s.ready(ctx)
	if err != nil {
		return result{}, err
	}
	return now.ask(ctx, k, r)
}

// one makes a call that returns one object.
func (s *Store) one(ctx context.Context, k kind, r request) (hsm.Object, error) {
	out, err := s.ask(ctx, k, r)
	if err != nil {
		return hsm.Object{}, err
	}
	if len(out.Objects) != 1 {
		return hsm.Object{}, fmt.Errorf("%w: %w: %d objects", hsm.ErrUnavailable, errFrame, len(out.Objects))
	}
	return out.objects()[0], nil
}

// Generate implements hsm.KeyStore. After ErrUnavailable the key pair may exist.
func (s *Store) Generate(ctx context.Context, spec hsm.Spec) (hsm.Object, error) {
	return s.one(ctx, kindGenerate, request{ID: spec.ID, Label: []byte(spec.Label), Alg: spec.Alg, Bits: spec.Bits})
}

// Find implements hsm.KeyStore.
func (s *Store) Find(ctx context.Context, id hsm.ObjectID) (hsm.Object, error) {
	return s.one(ctx, kindFind, request{ID: id})
}

// Inventory implements hsm.KeyStore.
func (s *Store) Inventory(ctx context.Context) ([]hsm.Object, error) {
	out, err := s.ask(ctx, kindInventory, request{})
	if err != nil {
		return nil, err
	}
	return out.objects(), nil
}

// Destroy implements hsm.KeyStore. After ErrUnavailable the key pair may be complete, partly
// removed or gone.
func (s *Store) Destroy(ctx context.Context, id hsm.ObjectID, spki []byte) error {
	_, err := s.ask(ctx, kindDestroy, request{ID: id, SPKI: spki})
	return err
}

// Note implements hsm.NoteKeeper.
func (s *Store) Note(ctx context.Context) ([]byte, error) {
	out, err := s.ask(ctx, kindNote, request{})
	return out.Note, err
}

// SetNote implements hsm.NoteKeeper.
func (s *Store) SetNote(ctx context.Context, note []byte) error {
	_, err := s.ask(ctx, kindSetNote, request{Note: note})
	return err
}

// Probe implements hsm.Prober.
func (s *Store) Probe(ctx context.Context) (hsm.Report, error) {
	out, err := s.ask(ctx, kindProbe, request{})
	if err != nil {
		return hsm.Report{Driver: s.Driver(), Module: s.config.Module}, err
	}
	if out.Report == nil {
		return hsm.Report{}, fmt.Errorf("%w: %w: no report", hsm.ErrUnavailable, errFrame)
	}
	if out.Failure != nil {
		return *out.Report, out.Failure.err()
	}
	return *out.Report, nil
}

// TimeSignature implements hsm.SignatureTimer.
func (s *Store) TimeSignature(ctx context.Context) (time.Duration, error) {
	out, err := s.ask(ctx, kindTimeSignature, request{})
	return out.Took, err
}

// closeWait is longer than a driver waits for running calls.
const closeWait = 10 * time.Second

// Close implements hsm.KeyStore. It ends the process, whatever the library does.
func (s *Store) Close() error {
	if s.closed.Swap(true) {
		return nil
	}
	if now := s.session.Load(); now != nil {
		ctx, cancel := context.WithTimeout(context.Background(), closeWait)
		defer cancel()
		if _, err := now.ask(ctx, kindClose, request{}); err != nil && !now.over() {
			s.log.Warn("the key store does not close; its process is ended", "err", err)
		}
	}
	s.die()
	s.tended.Wait()
	h := s.Health()
	s.down.Store(&hsm.Health{Why: hsm.ErrClosed.Error(), Token: h.Token, Serial: h.Serial})
	clear(s.pin)
	return nil
}
