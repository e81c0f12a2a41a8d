package consumercmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/publish/krl"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

// sshdFiles keeps the two files that sshd reads at each login. Without the revocation list
// sshd lets nobody in, so that file comes first.
type sshdFiles struct {
	s       *cmdutil.Session
	client  *client.Client
	key     string
	keys    string // TrustedUserCAKeys
	revoked string // RevokedKeys
	log     *slog.Logger

	mu sync.Mutex // serializes updates of the revocation list

	polls int // since follow could last wait for a change

	text, jwks []byte // what was written into keys, and the trust set that it was made of
}

// install replaces both files, and has the first one loaded.
func (f *sshdFiles) install(ctx context.Context, set *client.KeySet, jwks []byte) error {
	if err := f.keepRevoked(ctx); err != nil {
		return err
	}
	var text []byte
	for _, kid := range set.KIDs() {
		key, err := ssh.NewPublicKey(set.PublicKey(kid))
		if err != nil {
			return fmt.Errorf("encode key %s for OpenSSH: %w", kid, err)
		}
		text = append(append(text, bytes.TrimSuffix(ssh.MarshalAuthorizedKey(key), []byte("\n"))...), " "+f.key+" "+kid+"\n"...)
	}
	if err := installKeys(f.s, ctx, f.keys, text); err != nil {
		return err
	}
	f.text, f.jwks = text, jwks
	return nil
}

// loaded is the trust set that the file stands for.
func (f *sshdFiles) loaded() ([]byte, error) {
	text, err := f.s.ReadFile(f.keys, maxKeySetFile)
	if err != nil {
		return nil, err
	}
	if !bytes.Equal(text, f.text) {
		return nil, errors.New("another process has modified the file")
	}
	return f.jwks, nil
}

// keepRevoked replaces the revocation list if the cluster has another one.
func (f *sshdFiles) keepRevoked(ctx context.Context) error {
	list, err := f.fetchRevoked(ctx)
	if err != nil {
		return err
	}
	return f.writeRevoked(list)
}

func (f *sshdFiles) fetchRevoked(ctx context.Context) ([]byte, error) {
	list, err := f.client.Export(ctx, f.key, client.Query(wire.QueryFormat, "krl"))
	if err != nil {
		return nil, fmt.Errorf("fetch the revocation list: %w", err)
	}
	return list, nil
}

// writeRevoked stores a revocation list. If the file has a later version, which happens after
// a response from a lagging node, it keeps the entries of both. Ignoring the response instead
// would block new revocations if the cluster's versions had started over.
func (f *sshdFiles) writeRevoked(list []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	old, err := os.ReadFile(f.revoked)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read the revocation list: %w", err)
	}
	fetched, errFetched := krl.Parse(list)
	stored, errStored := krl.Parse(old)
	if errFetched == nil && errStored == nil && stored.Comment == fetched.Comment && stored.Version > fetched.Version {
		f.log.Warn("the cluster's revocation list is older than the file; keeping the entries of both",
			"file", f.revoked, "file_version", stored.Version, "cluster_version", fetched.Version,
			"hint", "if the cluster was replaced, overwrite the file with the new cluster's list")
		stored.Merge(fetched)
		list = stored.Marshal()
	}
	if bytes.Equal(old, list) {
		return nil
	}
	return cmdutil.ReplacePublicFile(f.revoked, list)
}

// follow installs new revocations until ctx ends. While no node responds, the last list stays.
func (f *sshdFiles) follow(ctx context.Context, every time.Duration) {
	var current []byte
	for ctx.Err() == nil {
		// Each change downloads the whole list, so combine the revocations of one second.
		earliest := time.Now().Add(min(every, time.Second))
		list, err := f.nextRevoked(ctx, current, every-rand.N(every/8+1))
		if err == nil {
			if err = f.writeRevoked(list); err == nil {
				current = list
			} else {
				earliest = time.Now().Add(min(every, krlRetryDelay))
			}
		}
		if err != nil && ctx.Err() == nil {
			f.log.Warn("cannot update the revocation list; will retry", "key", f.key, "err", err)
		}
		sleepUntil(ctx, earliest)
	}
}

// krlRetryDelay keeps an outage from costing a whole polling interval.
const krlRetryDelay = 30 * time.Second

// nextRevoked returns the revocation list when it changes, or after the interval.
func (f *sshdFiles) nextRevoked(ctx context.Context, current []byte, interval time.Duration) ([]byte, error) {
	poll := time.Now().Add(interval)
	// An older node responds to each attempt with the whole list, so retry less often.
	if f.polls < 3 || f.polls%6 == 0 {
		list, err := f.client.WaitForKRL(ctx, f.key, current, interval)
		if err == nil {
			f.polls = 0
			return list, nil
		}
		f.log.Debug("polling for the revocation list instead", "err", err)
	}
	if soon := time.Now().Add(krlRetryDelay - rand.N(krlRetryDelay/2)); f.polls < 3 && soon.Before(poll) {
		poll = soon
	}
	f.polls++
	sleepUntil(ctx, poll)
	list, err := f.fetchRevoked(ctx)
	if err != nil {
		f.polls = 0 // the cluster is unavailable, which says nothing about its release
	}
	return list, err
}

func sleepUntil(ctx context.Context, t time.Time) {
	select {
	case <-ctx.Done():
	case <-time.After(time.Until(t)):
	}
}
