package awskms

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/smithy-go/logging"

	"github.com/chancery-project/chancery/authority/hsm"
)

func init() {
	hsm.Register(hsm.DriverAWSKMS, func(ctx context.Context, cfg hsm.Config, log *slog.Logger) (hsm.KeyStore, error) {
		return Open(ctx, cfg, log)
	})
}

const (
	// consistencyWindow is how long a change may take to become visible. AWS documents "several
	// minutes", and five minutes for tags and aliases that affect authorization.
	consistencyWindow = 5 * time.Minute

	requestTimeout = 30 * time.Second // for a request with all its attempts
	// maxBackoff is short because the caller can try another node.
	maxBackoff = 100 * time.Millisecond
)

// Store is the hsm.KeyStore of one node in AWS KMS.
type Store struct {
	client    *kms.Client
	config    hsm.AWSKMSConfig
	clusterID string
	log       *slog.Logger
	now       func() time.Time
	opened    time.Time

	slots    chan struct{} // one per Sign request in flight
	admitted atomic.Int64  // Sign calls that have or wait for a slot
	bound    int64

	health     atomic.Pointer[hsm.Health]
	signDenied atomic.Bool   // a Sign request was denied, and no dry run has succeeded since
	recheck    chan struct{} // requests a health check
	closed     context.Context
	stop       context.CancelFunc
	watcher    sync.WaitGroup

	// importMu is held, before mu, by each call that changes an import. It keeps two calls from
	// creating a key for one ID, and one from deleting the key that another is about to alias.
	importMu sync.Mutex
	imports  importDir

	mu       sync.Mutex
	keys     map[string]*cachedKey   // by alias name or key ARN, whichever was looked up
	creating map[string]string       // ARNs of new keys, by the alias that they still need
	foreign  map[string]bool         // ARNs of keys without an alias that are not this node's
	orphans  map[hsm.ObjectID]string // ARNs of the keys without an alias in the last inventory
}

var (
	_ hsm.Custodian      = (*Store)(nil)
	_ hsm.IdentityKeeper = (*Store)(nil)
	_ hsm.Importer       = (*Store)(nil)
	_ hsm.Prober         = (*Store)(nil)
)

// Open succeeds even if KMS is unreachable, so that the node can vote and revoke during an outage.
// Health then reports the cause.
func Open(ctx context.Context, cfg hsm.Config, log *slog.Logger) (*Store, error) {
	return open(ctx, cfg, log, time.Now)
}

func open(ctx context.Context, cfg hsm.Config, log *slog.Logger, now func() time.Time) (*Store, error) {
	cfg = cfg.WithDefaults()
	if err := cfg.AWSKMS.Validate(); err != nil {
		return nil, err
	}
	client, err := newClient(ctx, cfg)
	if err != nil {
		return nil, err
	}
	s := &Store{
		client: client, config: cfg.AWSKMS, clusterID: cfg.ClusterID, log: log, now: now, opened: now(),
		slots: make(chan struct{}, cfg.Concurrency), bound: int64(cfg.Concurrency + cfg.QueueMax),
		recheck: make(chan struct{}, 1), imports: importDir(cfg.Dir),
		keys: map[string]*cachedKey{}, creating: map[string]string{}, foreign: map[string]bool{},
	}
	s.closed, s.stop = context.WithCancel(context.Background())
	s.health.Store(&hsm.Health{OK: true, Token: s.name()})
	s.checkHealth(ctx)
	s.watcher.Go(s.watch)
	return s, nil
}

func newClient(ctx context.Context, cfg hsm.Config) (*kms.Client, error) {
	httpClient := awshttp.NewBuildableClient().WithTransportOptions(func(t *http.Transport) {
		t.MaxIdleConnsPerHost = cfg.Concurrency
	})
	sdk, err := config.LoadDefaultConfig(ctx,
		config.WithRegion(cfg.AWSKMS.Region), config.WithHTTPClient(httpClient), config.WithLogger(logging.Nop{}))
	if err != nil {
		return nil, fmt.Errorf("load the AWS SDK configuration: %w", err)
	}
	return kms.NewFromConfig(sdk, func(o *kms.Options) {
		if cfg.AWSKMS.Endpoint != "" {
			o.BaseEndpoint = aws.String(cfg.AWSKMS.Endpoint)
		}
		o.RetryMaxAttempts = 0 // AWS_MAX_ATTEMPTS must not make CreateKey retry
		o.Retryer = retry.NewStandard(func(r *retry.StandardOptions) {
			r.MaxBackoff = maxBackoff
			r.RateLimiter = ratelimit.None // its error would hide that of KMS
		})
	}), nil
}

// Driver implements hsm.KeyStore.
func (s *Store) Driver() string { return hsm.DriverAWSKMS }

// Close implements hsm.KeyStore.
func (s *Store) Close() error {
	s.stop()
	s.watcher.Wait()
	return nil
}

// usable returns an error if the store is closed or the call is canceled.
func (s *Store) usable(ctx context.Context) error {
	if s.closed.Err() != nil {
		return hsm.ErrClosed
	}
	return ctx.Err()
}

func (s *Store) aliasPrefix() string { return "alias/chancery/" + s.config.Namespace + "/" }

func (s *Store) alias(id hsm.ObjectID) string { return s.aliasPrefix() + id.String() }

// name identifies the store in messages.
func (s *Store) name() string { return s.aliasPrefix() + "* in " + s.config.Region }
