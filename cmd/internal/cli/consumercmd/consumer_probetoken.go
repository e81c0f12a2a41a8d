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
	"github.com/chancery-project/chancery/cmd/internal/probe"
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

// persistTokens keeps the test tokens in a private file of the configuration directory. An agent that
// restarts after a revocation could not obtain them again.
func persistTokens(tokens *probe.TokenStore, f *client.Follower) {
	dir, err := config.Dir()
	if err != nil {
		tokens.Persist(nil, func([]byte) error { return err })
		return
	}
	sum := sha256.Sum256([]byte(f.Consumer + "\n" + f.Key + "\n" + f.Instance))
	path := filepath.Join(dir, fmt.Sprintf("consumer-test-tokens-%x", sum[:8]))
	saved, _ := os.ReadFile(path) // empty without a test identity, and before the first run
	tokens.Persist(saved, func(data []byte) error {
		if data != nil {
			return cmdutil.ReplacePrivateFile(path, data, osfile.SyncIfSupported)
		}
		if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
}
