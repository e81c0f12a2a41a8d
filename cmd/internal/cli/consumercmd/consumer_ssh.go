package consumercmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/publish/krl"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

// sshdFiles maintains the two files that sshd reads at each login: TrustedUserCAKeys and RevokedKeys.
type sshdFiles struct {
	follower *client.Follower
	keys     string     // path of TrustedUserCAKeys
	revoked  string     // path of the KRL
	files    *installer // of the KRL

	current   []byte // the last KRL received
	installed []byte // that KRL after merging
	polls     int    // since follow could last wait for a change
}

// encode returns TrustedUserCAKeys. sshd rejects all logins without the KRL, so a first installation
// waits for that. An existing file is always replaced, because it may contain a revoked CA.
func (f *sshdFiles) encode(_ context.Context, set *client.KeySet, _ []byte) (text []byte, err error) {
	if _, err := os.Stat(f.keys); err != nil {
		if list, err := f.files.loaded(); err != nil || list.generation == 0 {
			return nil, errors.New("the revocation list is not installed yet")
		}
	}
	text = []byte{}
	for _, kid := range set.KIDs() {
		key, err := ssh.NewPublicKey(set.PublicKey(kid))
		if err != nil {
			return nil, fmt.Errorf("encode key %s for OpenSSH: %w", kid, err)
		}
		text = fmt.Appendf(text, "%s %s %s\n", bytes.TrimSpace(ssh.MarshalAuthorizedKey(key)), f.follower.Key, kid)
	}
	return text, nil
}

func (f *sshdFiles) update(ctx context.Context) error {
	list, err := f.fetchRevoked(ctx)
	if err != nil {
		return err
	}
	return f.installRevoked(ctx, list)
}

// fetchRevoked uses the token only if no public listener serves the KRL, as with tls.plain_public.
func (f *sshdFiles) fetchRevoked(ctx context.Context) ([]byte, error) {
	list, err := f.follower.Client.WaitForKRL(ctx, f.follower.Key, nil, 0)
	if err == nil {
		return list, nil
	}
	list, errAPI := f.follower.Client.Export(ctx, f.follower.Key, client.Query(wire.QueryFormat, "krl"))
	if errAPI != nil {
		return nil, errors.Join(err, fmt.Errorf("fetch it from the API: %w", errAPI))
	}
	return list, nil
}

// installRevoked installs a KRL. If a later version is installed, which happens after a response
// from a lagging node, it keeps the entries of both. Ignoring the response instead would block new
// revocations if the cluster's versions had started over.
func (f *sshdFiles) installRevoked(ctx context.Context, list []byte) error {
	file, err := os.ReadFile(f.revoked)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read the revocation list: %w", err)
	}
	if bytes.Equal(list, f.current) && bytes.Equal(file, f.installed) {
		return nil
	}
	text := list
	var version *uint64 // unknown for a list of a later release
	if fetched, err := krl.Parse(list); err == nil {
		version = new(fetched.Version) // only the cluster's own version shows which revocations it covers
		for _, old := range slices.CompactFunc([][]byte{f.installed, file}, bytes.Equal) {
			if stored, err := krl.Parse(old); err == nil && stored.Comment == fetched.Comment && stored.Version > *version {
				f.follower.Log.Warn("the cluster's revocation list is older than the file; keeping the entries of both",
					"file", f.revoked, "file_version", stored.Version, "cluster_version", *version,
					"hint", "if the cluster was replaced, delete the file and restart this command")
				stored.Merge(fetched)
				fetched, text = stored, stored.Marshal()
			}
		}
	}
	f.current, f.installed = list, text
	err = f.files.update(ctx, func(c *contents) {
		f.files.stage(f.revoked, text, cmdutil.ReplacePublicFile)
		if c.krlVersion, c.lists = version, ""; version != nil {
			c.lists = fmt.Sprint(*version)
		}
	})
	if err != nil {
		return err
	}
	return f.files.repair(ctx)
}

// follow installs new revocations until ctx ends. While no node responds, the last list stays.
func (f *sshdFiles) follow(ctx context.Context, every time.Duration) {
	for ctx.Err() == nil {
		// Each change downloads the whole list, so combine the revocations of one second.
		earliest := time.Now().Add(min(every, time.Second))
		list, err := f.nextRevoked(ctx, jitter(every))
		if err == nil {
			if err = f.installRevoked(ctx, list); !bytes.Equal(list, f.current) {
				earliest = time.Now().Add(min(every, retryDelay))
			}
		}
		warn(ctx, f.follower, "cannot update the revocation list; will retry", err)
		sleepUntil(ctx, earliest)
	}
}

// nextRevoked returns the revocation list when it changes, or after the interval.
func (f *sshdFiles) nextRevoked(ctx context.Context, interval time.Duration) ([]byte, error) {
	poll := time.Now().Add(interval)
	// A node that does not wait responds to each attempt with the whole list, so retry less often.
	if f.polls < 3 || f.polls%6 == 0 {
		list, err := f.follower.Client.WaitForKRL(ctx, f.follower.Key, f.current, interval)
		if err == nil {
			f.polls = 0
			return list, nil
		}
		f.follower.Log.Debug("polling for the revocation list instead", "err", err)
	}
	if soon := time.Now().Add(retryDelay - rand.N(retryDelay/2)); f.polls < 3 && soon.Before(poll) {
		poll = soon
	}
	f.polls++
	sleepUntil(ctx, poll)
	list, err := f.fetchRevoked(ctx)
	if err != nil {
		f.polls = 0 // the cluster is unavailable, which does not show whether it would wait
	}
	return list, err
}
