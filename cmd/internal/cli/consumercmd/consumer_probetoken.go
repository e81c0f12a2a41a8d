package consumercmd

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/transport/wire"
)

// fetchSamplesAndTokens is fetchSamples for the reporter, which also renews the JWTs of a test identity.
func (r *reporter) fetchSamplesAndTokens(ctx context.Context) (*wire.Samples, error) {
	samples, err := r.fetchSamples(ctx)
	if err != nil {
		return nil, err
	}
	f, tokens, asked := r.follower, r.probes.tokens, false
	tokens.Refresh(ctx, samples, func(ctx context.Context) (*wire.TestTokens, error) {
		asked = true
		return f.Client.TestTokens(ctx, f.Consumer, f.Key)
	})
	if asked { // the request can take seconds, and its result can change the digest
		if samples, err = r.fetchSamples(ctx); err != nil {
			return nil, err
		}
	}
	if samples.Paused == "" {
		tokens.OfferRenewed(ctx, samples.Controls)
	}
	return samples, nil
}

// persistCredentials stores the test tokens and TLS sessions in private files. An agent that restarts after
// a revocation could not obtain them again.
func (p *probeSchedule) persistCredentials(f *client.Follower) {
	p.tokens.Persist(openAgentFile("consumer-test-tokens", f))
	p.sessions.Persist(openAgentFile("consumer-tls-sessions", f))
}

// openAgentFile returns the content of one of an agent's files in the configuration directory, and a function
// that replaces it, or removes it if the data is nil.
func openAgentFile(kind string, f *client.Follower) (saved []byte, save func([]byte) error) {
	dir, err := config.Dir()
	if err != nil {
		return nil, func([]byte) error { return err }
	}
	sum := sha256.Sum256([]byte(f.Consumer + "\n" + f.Key + "\n" + f.Instance))
	path := filepath.Join(dir, fmt.Sprintf("%s-%x", kind, sum[:8]))
	saved, _ = os.ReadFile(path) // the file exists only while there is something to store
	return saved, func(data []byte) error {
		if data != nil {
			return cmdutil.ReplacePrivateFile(path, data, osfile.SyncIfSupported)
		}
		if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
}
