package hsm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

// Names of the drivers in the configuration file.
const (
	DriverPKCS11 = "pkcs11"
	DriverSoft   = "soft"
	DriverAWSKMS = "awskms"
)

// NoCluster is the Config.ClusterID of a node that has not joined a cluster.
const NoCluster = "no cluster yet"

// Config says which key store to open, and how. The fields of other drivers are ignored,
// so that one configuration can contain both.
type Config struct {
	Driver string // DriverPKCS11, DriverSoft or DriverAWSKMS

	// Fields of pkcs11. One or several of TokenLabel, TokenSerial and TokenURI select the
	// token.
	Module      string // path of the PKCS#11 shared library
	TokenLabel  string
	TokenSerial string
	TokenURI    string // pkcs11: URI, which may also name the module and the file with the PIN; see Resolve
	PINFile     string // mode 0600 or 0400, or inside $CREDENTIALS_DIRECTORY
	InitArgs    string // parameters of C_Initialize for modules that need them (NSS); all tokens of a module share them

	// Fields of pkcs11 that the node passes to the child process with the library.
	Command     []string `json:"-"` // program and arguments that start it; nil = this program with "keystore serve"
	PIN         []byte   `json:"-"` // replaces PINFile; see ReadPIN
	BeforeLogin func()   `json:"-"` // called before each login attempt; may be nil
	LoginUnsure bool     // a process ended during a login with this PIN, which may have counted as a wrong attempt

	// Fields of the software key store. Exactly one of KeyFile and PassphraseFile encrypts
	// the keys.
	Dir            string // where the encrypted keys are, inside DataDir
	DataDir        string // KeyFile and PassphraseFile must lie outside of it
	KeyFile        string
	PassphraseFile string
	ClusterID      string // part of each encrypted key, so that it opens in no other cluster

	AWSKMS AWSKMSConfig // awskms also uses ClusterID, and stores import tokens in Dir

	// Fields of all drivers.
	NodeName     string        // for logs and messages
	Concurrency  int           // calls in the device at the same time; 0 = DefaultConcurrency
	QueueMax     int           // calls that may wait before ErrBusy; 0 = DefaultQueue, negative = none
	AbandonAfter time.Duration // pkcs11: a call that takes longer has hung; 0 = 30 s

	// MaxConcurrency is how far pkcs11 raises Concurrency while calls wait for a slow device.
	// WithDefaults sets it if Concurrency is 0.
	MaxConcurrency int

	// Exit is called once, with a message for the operator, if all calls in the device hang.
	// A thread in C_Sign cannot be cancelled, so only the end of the process helps. nil = log
	// and os.Exit(ExitHung).
	Exit func(reason string) `json:"-"`
}

// ExitHung is the exit code after the device has hung, EX_SOFTWARE of sysexits.h. A
// supervisor should restart the node.
const ExitHung = 70

// DefaultAbandonAfter is how long a call in the device may take before it counts as hung.
const DefaultAbandonAfter = 30 * time.Second

// DefaultConcurrency returns the number of concurrent calls that a driver starts with. For a
// software token, more sessions than cores only increase the latency.
func DefaultConcurrency() int { return min(runtime.NumCPU(), 4) }

// DefaultQueue returns the default number of calls that wait in a driver: twice the concurrency,
// but at least minQueue, because a fast token needs only 4 ms for 64 calls. A call whose deadline
// has passed is dropped, so the queue cannot cause long waits.
func DefaultQueue(concurrency int) int { return max(2*concurrency, minQueue) }

const minQueue = 64

// awsKMSConcurrency is the default for AWS KMS, where a call waits for the network and not for a CPU.
const awsKMSConcurrency = 32

// WithDefaults sets the fields of all drivers that are zero.
func (c Config) WithDefaults() Config {
	if c.Concurrency <= 0 {
		c.Concurrency, c.MaxConcurrency = DefaultConcurrency(), minQueue
		if c.Driver == DriverAWSKMS {
			c.Concurrency = awsKMSConcurrency
		}
	}
	switch {
	case c.QueueMax == 0:
		c.QueueMax = DefaultQueue(c.Concurrency)
	case c.QueueMax < 0:
		c.QueueMax = 0
	}
	if c.AbandonAfter <= 0 {
		c.AbandonAfter = DefaultAbandonAfter
	}
	return c
}

// Opener opens a driver's key store.
type Opener func(ctx context.Context, cfg Config, log *slog.Logger) (KeyStore, error)

// registry has the drivers of this build. Only package initialization writes openers; the
// mutex is for tests that register their own.
var registry = struct {
	sync.Mutex
	openers map[string]Opener
}{openers: map[string]Opener{}}

// Register adds a driver. Drivers call it in init, and a program selects drivers by importing
// them. It panics if the name is registered already.
func Register(name string, open Opener) {
	registry.Lock()
	defer registry.Unlock()
	if open == nil {
		panic("hsm: Register of " + name + " without an opener")
	}
	if _, taken := registry.openers[name]; taken {
		panic("hsm: driver " + name + " registered twice")
	}
	registry.openers[name] = open
}

// Drivers returns the names of the drivers in this build, sorted.
func Drivers() []string {
	registry.Lock()
	defer registry.Unlock()
	return slices.Sorted(maps.Keys(registry.openers))
}

// ErrNoDriver is returned by Open if the configured driver is not in this build.
var ErrNoDriver = errors.New("no such key store driver")

// Open opens the configured key store. The caller closes it. With an error, the KeyStore is
// always nil.
func Open(ctx context.Context, cfg Config, log *slog.Logger) (KeyStore, error) {
	registry.Lock()
	open, ok := registry.openers[cfg.Driver]
	registry.Unlock()
	if !ok {
		return nil, missingDriver(cfg.Driver)
	}
	log = cmp.Or(log, slog.New(slog.DiscardHandler))
	if cfg.Driver == DriverPKCS11 {
		var err error
		if cfg, _, err = cfg.Resolve(); err != nil {
			return nil, err
		}
	}
	ks, err := open(ctx, cfg.WithDefaults(), log)
	if err != nil {
		return nil, err
	}
	return ks, nil
}

func missingDriver(name string) error {
	have := cmp.Or(strings.Join(Drivers(), ", "), "none")
	switch name {
	case DriverPKCS11:
		return fmt.Errorf("%w: driver pkcs11 is not in this build: it needs cgo. Build with CGO_ENABLED=1 and without the tag nopkcs11 (drivers here: %s)", ErrNoDriver, have)
	case DriverSoft, DriverAWSKMS:
		return fmt.Errorf("%w: driver %s is not in this build (drivers here: %s)", ErrNoDriver, name, have)
	case "":
		return fmt.Errorf("%w: no key store driver is configured: set driver to pkcs11, awskms or soft", ErrNoDriver)
	}
	return fmt.Errorf("%w: unknown key store driver %q: set driver to pkcs11, awskms or soft", ErrNoDriver, name)
}
