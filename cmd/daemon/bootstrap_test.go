//go:build linux

package daemon

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/cmd/internal/bootstrap"
	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// bootstrapCluster has the configuration of three nodes that form a cluster.
type bootstrapCluster struct {
	nodes    [3]Config
	peers    bootstrap.Peers
	secret   bootstrap.Secret
	adminKey string
}

func newBootstrapCluster(t *testing.T) *bootstrapCluster {
	cert, key := selfSigned(t, &x509.Certificate{NotAfter: time.Now().Add(time.Hour)})
	c := &bootstrapCluster{adminKey: writeTemp(t, key), secret: must(bootstrap.ParseSecret("secret", []byte(testClusterSecret)))(t)}
	for i, name := range []string{"n1", "n2", "n3"} {
		c.nodes[i] = authzConfig(t, name)
		c.peers = append(c.peers, canonical(c.nodes[i].Advertise.Node))
	}
	for i := range c.nodes {
		n := &c.nodes[i].Cluster
		n.Peers, n.AdminCert, n.JoinTokenFile = PeerList(c.peers.String()), writeTemp(t, cert), filepath.Join(t.TempDir(), "join.token")
	}
	return c
}

// runInBackground starts a server without waiting for it, and returns the function that stops it.
func runInBackground(t *testing.T, c Config) (stop func()) {
	testenv.NeedServers(t)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- Run(ctx, c, "test", func(*Daemon) {}) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("%s: %v", c.NodeName, err)
		}
	})
	t.Cleanup(stop)
	return stop
}

// awaitCondition calls check until it returns "". Any other result describes what is missing.
func awaitCondition(t *testing.T, check func() string) {
	t.Helper()
	timeout, tick := time.After(authzTimeout), time.Tick(50*time.Millisecond)
	for missing := check(); missing != ""; missing = check() {
		select {
		case <-timeout:
			t.Fatal(missing)
		case <-tick:
		}
	}
}

// awaitNotReady waits until /readyz fails with a reason that contains want.
func awaitNotReady(t *testing.T, c Config, want string) {
	t.Helper()
	awaitCondition(t, func() string {
		resp, err := http.DefaultClient.Do(must(http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+c.Listen.Public+wire.PathReady, nil))(t))
		if err != nil {
			return err.Error()
		}
		defer func() { noError(t, resp.Body.Close()) }()
		var health wire.Health
		noError(t, json.NewDecoder(resp.Body).Decode(&health))
		if resp.StatusCode != http.StatusServiceUnavailable || !strings.Contains(string(health.Why), want) {
			return c.NodeName + " does not report " + want + ": " + toJSON(t, health)
		}
		return ""
	})
	if founded(c.DataDir) {
		t.Fatalf("%s belongs to a cluster", c.NodeName)
	}
}

func (c *bootstrapCluster) awaitFormed(t *testing.T) (status bootstrap.Status) {
	t.Helper()
	awaitCondition(t, func() string {
		var err error
		if status, err = bootstrap.Formed(bootstrap.Query(t.Context(), c.secret, c.peers, bootstrap.Request{})); err != nil {
			return err.Error()
		}
		return ""
	})
	return status
}

func TestBootstrapFormsOneCluster(t *testing.T) {
	testenv.NeedServers(t)
	t.Parallel()
	c := newBootstrapCluster(t)
	n1, n2, n3 := c.nodes[0], c.nodes[1], c.nodes[2]
	n3.KeyStore.ProtectIdentity = false
	leaveUnfinished(t, n1, attemptCreate)
	leaveUnfinished(t, n2, "0123456789abcdef")

	public := must(kit.CreateThrowaway(t.TempDir(), kit.Founders{}))(t)
	installKit := func(n Config) {
		noError(t, public.WriteFile(filepath.Join(filepath.Dir(n.Cluster.AdminCert), kit.PublicFileName)))
	}
	installKit(n2)
	installKit(n3)

	stop1 := runInBackground(t, n1)
	runInBackground(t, n2)
	awaitNotReady(t, n1, "waiting for "+n3.Advertise.Node)
	noError(t, os.WriteFile(n3.Cluster.SecretFile, bootstrap.NewSecretFile(), 0o600))
	runInBackground(t, n3)
	awaitNotReady(t, n1, "different secret")
	noError(t, os.WriteFile(n3.Cluster.SecretFile, []byte(testClusterSecret), 0o600))
	awaitNotReady(t, n1, "kit.pub differs")
	installKit(n1)
	formed := c.awaitFormed(t)
	for i, peer := range c.peers {
		if r := bootstrap.Query(t.Context(), c.secret, c.peers[:1], bootstrap.Request{From: peer})[0]; r.Err != nil || r.Status.Invitation != "" {
			t.Errorf("the secret still admits %s: %+v", peer, r)
		}
		if attempt := must(disk.UnfinishedAttempt(c.nodes[i].DataDir))(t); attempt != "" {
			t.Errorf("the data directory of %s can still be discarded as attempt %s", peer, attempt)
		}
	}

	// The first peer loses its volume. Only an admin can bring it back.
	stop1()
	noError(t, os.RemoveAll(n1.DataDir))
	runInBackground(t, n1)
	awaitNotReady(t, n1, "chancery node token --replace n1")
	admin := must(client.New(client.Config{Addrs: []string{n2.Advertise.API, n3.Advertise.API}, CAFile: writeTemp(t, formed.CABundle),
		CertFile: n1.Cluster.AdminCert, KeyFile: c.adminKey, Timeout: authzTimeout}))(t)
	defer admin.Close()
	if got := must(admin.Cluster(t.Context()))(t); got.Kit == nil || !bytes.Equal(got.Kit.EscrowKey, public.EscrowKey) || got.Settings.Backup == nil {
		t.Errorf("the cluster has the kit %+v and the backups %+v", got.Kit, got.Settings.Backup)
	}
	token := must(admin.CreateJoinToken(t.Context(), wire.CreateJoinToken{Replace: "n1"}))(t)
	noError(t, os.WriteFile(n1.Cluster.JoinTokenFile, []byte(token.Token), 0o600))
	if again := c.awaitFormed(t); again.ClusterID != formed.ClusterID {
		t.Errorf("the cluster is %s, and was %s", again.ClusterID, formed.ClusterID)
	}
}

// leaveUnfinished leaves what a crash leaves during an attempt for another cluster.
func leaveUnfinished(t *testing.T, c Config, attempt disk.Attempt) {
	b := &bootstrapper{config: c}
	noError(t, b.withUnfinishedDir(func(d *disk.Dir) error { return d.BeginAttempt(attempt) }))
	id := newClusterID()
	files := must(newNodeFiles(c, id, time.Now()))(t)
	if attempt == attemptCreate {
		genesis := newGenesis(c, files, id, "test", must(c.Cluster.readAdminCert(time.Now()))(t))
		noError(t, commitGenesis(t.Context(), c, files, slog.New(slog.DiscardHandler), genesis))
	}
	noError(t, files.close())
}

func TestBootstrapRequiresBlankNode(t *testing.T) {
	testenv.NeedServers(t)
	t.Parallel()
	for want, leave := range map[string]func(*testing.T, *Config){
		"the key store has key pairs": func(t *testing.T, c *Config) {
			ks := must(OpenKeyStore(t.Context(), *c, slog.New(slog.DiscardHandler)))(t)
			must(ks.Generate(t.Context(), hsm.Spec{ID: hsm.ObjectID{1}, Label: "ci/1", Alg: lifecycle.ES256}))(t)
			noError(t, ks.Close())
		},
		"backup.dir has its backups": func(t *testing.T, c *Config) {
			noError(t, os.WriteFile(filepath.Join(c.Backup.Dir, "state-20260102T150405.000Z-n1-0123abcd.age"), nil, 0o600))
		},
		"unfinished init, join or restore": func(t *testing.T, c *Config) {
			noError(t, must(newNodeFiles(*c, newClusterID(), time.Now()))(t).close())
		},
	} {
		t.Run(want, func(t *testing.T) {
			c := newBootstrapCluster(t)
			n1 := c.nodes[0]
			n1.Cluster.Peers = PeerList(c.peers[0]) // a blank node would create the cluster at once
			leave(t, &n1)
			runInBackground(t, n1)
			awaitNotReady(t, n1, want)
		})
	}
}
