package daemon

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/cmd/internal/bootstrap"
	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

const (
	bootstrapInterval = 500 * time.Millisecond
	// joinBackoff follows a rejected join, because the leader writes an audit record for each one.
	joinBackoff = 5 * time.Second
	// invitationTTL is how long the other peers have to join a new cluster.
	invitationTTL = lifecycle.Day
	// attemptCreate marks a directory in which a cluster is being created. An attempt to join is
	// named after its token.
	attemptCreate disk.Attempt = "create"
)

// A bootstrapper creates or joins a cluster for a server whose data directory has none.
type bootstrapper struct {
	config  Config
	version string
	log     *slog.Logger
	peers   bootstrap.Peers // nil if the node can only join with a token
	history string          // see findHistory

	rejected   string // ID of the last join token that failed
	rejectedAt time.Time

	mu     sync.Mutex
	status bootstrap.Status
}

// lockDataDir locks the data directory of a member. If the configuration allows it, it first waits
// until the directory belongs to a cluster.
func (d *Daemon) lockDataDir(ctx context.Context) (files *nodeFiles, err error) {
	if d.config.Cluster.unattended() && !founded(d.config.DataDir) {
		b := &bootstrapper{config: d.config, version: d.version, log: d.log}
		files, err = b.run(ctx)
	} else {
		files, err = lockNodeFiles(d.config)
	}
	if err != nil {
		return nil, err
	}
	if err := files.dir.FinishAttempt(); err != nil {
		return nil, errors.Join(err, files.dir.Abandon())
	}
	return files, nil
}

// run returns the locked data directory once it belongs to a cluster. While it waits, it does not
// hold the lock, so that an admin can run join or restore.
func (b *bootstrapper) run(ctx context.Context) (files *nodeFiles, err error) {
	if err := b.prepare(ctx); err != nil {
		return nil, err
	}
	listeners, err := b.listen(ctx)
	if err != nil {
		return nil, err
	}
	defer listeners.closeOrWarn()
	notify(b.log, "READY=1") // systemd must not give up on a node that waits for its peers
	for {
		if founded(b.config.DataDir) {
			if files, err = lockNodeFiles(b.config); !errors.Is(err, disk.ErrLocked) {
				notify(b.log, "STATUS=")
				return files, err
			}
		} else if err = b.step(ctx); err == nil {
			continue
		}
		if ctx.Err() == nil {
			b.setReason(err.Error())
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(bootstrapInterval):
		}
	}
}

// prepare discards a cluster whose creation was interrupted, and waits for the key store.
func (b *bootstrapper) prepare(ctx context.Context) (err error) {
	c := b.config
	b.status = bootstrap.Status{State: bootstrap.Joining, NodeName: c.NodeName, Address: canonical(c.Advertise.Node), Process: rand.Text(), Reason: "starting"}
	if b.peers, err = c.Cluster.parsePeers(); err != nil {
		return err
	}
	b.status.Config = bootstrap.Config{Name: c.Cluster.Name, Peers: b.peers}
	attempt, err := disk.UnfinishedAttempt(c.DataDir)
	if err != nil {
		return err
	}
	if attempt == attemptCreate {
		if err := b.withUnfinishedDir((*disk.Dir).DiscardAttempt); err != nil {
			return err
		}
	}
	b.history, err = findHistory(ctx, c, b.log)
	return err
}

// step creates or joins the cluster. An error says why the node has to wait.
func (b *bootstrapper) step(ctx context.Context) error {
	token, noToken := b.readJoinToken()
	if noToken == nil {
		return b.join(ctx, token)
	}
	attempt, err := disk.UnfinishedAttempt(b.config.DataDir)
	if err != nil {
		return err
	}
	if err := b.checkBlank(attempt); err != nil {
		b.setState(bootstrap.Used)
		return fmt.Errorf("%w; %w", err, noToken)
	}
	if !slices.Contains(b.peers, b.currentStatus().Address) {
		b.setState(bootstrap.Blank)
		return fmt.Errorf("%s is not in cluster.peers: to add this node, run `chancery node token --voter --signer` as an admin; %w", b.currentStatus().Address, noToken)
	}
	if err = b.formCluster(ctx, attempt); errors.Is(err, bootstrap.ErrNeedsToken) {
		return fmt.Errorf("%w: as an admin, run `chancery node token --replace %s` if this node lost its data, or `chancery node token --voter --signer` if it is new; %w", err, b.config.NodeName, noToken)
	}
	return err
}

// formCluster asks the peers, and then creates the cluster or joins it as one of its first nodes.
// It reads the files each time, so that a mistake in them can be corrected without a restart.
func (b *bootstrapper) formCluster(ctx context.Context, attempt disk.Attempt) error {
	secret, err := b.config.Cluster.readSecret()
	if err != nil {
		return err
	}
	admin, adminErr := b.config.Cluster.readAdminCert(time.Now())
	public, kitErr := b.config.Cluster.readKit()
	if kitErr != nil { // like an unusable certificate, it keeps every peer from creating the cluster
		admin, adminErr = nil, errors.Join(adminErr, kitErr)
	}
	b.setAdmin(admin, public)
	self := b.setState(bootstrap.Blank)
	next, err := bootstrap.Decide(self, bootstrap.Query(ctx, secret, b.peers, bootstrap.Request{From: self.Address, Resume: string(attempt)}))
	switch {
	case next.Invitation != "":
		token, err := authority.ParseJoinToken(next.Invitation)
		if err != nil {
			return err
		}
		joinSecret := secret.JoinSecret(token.Cluster, self.Address)
		token.Secret = joinSecret[:]
		return b.join(ctx, token)
	case adminErr != nil && !errors.Is(err, bootstrap.ErrNeedsToken): // only a new cluster needs the certificate
		return adminErr
	case next.Create:
		return b.create(ctx, secret, admin, public)
	}
	return err
}

// checkBlank fails if the node has anything that an earlier cluster left behind.
func (b *bootstrapper) checkBlank(attempt disk.Attempt) error {
	if b.history != "" {
		return fmt.Errorf("this node has belonged to a cluster (%[1]s): as an admin, run `chancery node token --adopt %[2]s` if it kept its key store, or `chancery node token --replace %[2]s` if not. "+
			"If the whole cluster is lost, run `chancery restore` here", b.history, b.config.NodeName)
	}
	blank, err := disk.Blank(b.config.DataDir)
	if err == nil && !blank && attempt == "" {
		return fmt.Errorf("%s contains files of an unfinished init, join or restore: finish that command, or move the directory aside and restart", b.config.DataDir)
	}
	return err
}

// readJoinToken returns the token in cluster.join_token_file. An error says how to supply one.
func (b *bootstrapper) readJoinToken() (t authority.JoinToken, err error) {
	file := b.config.Cluster.JoinTokenFile
	if file == "" {
		return t, errors.New("pass a join token to `chancery join` on this node")
	}
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		return t, fmt.Errorf("save a join token as %s", file)
	}
	text, err := readTokenFile(file)
	if err == nil {
		t, err = authority.ParseJoinToken(text)
	}
	if err == nil && lifecycle.Instant(time.Now().UnixMilli()) > t.ExpiresAt {
		err = fmt.Errorf("the token expired at %s", t.ExpiresAt)
	}
	if err != nil {
		return t, fmt.Errorf("save a new join token as %s (%w)", file, err)
	}
	return t, nil
}

// create creates the cluster, with a join token for each of the other peers.
func (b *bootstrapper) create(ctx context.Context, secret bootstrap.Secret, admin *x509.Certificate, public *kit.Public) error {
	b.setState(bootstrap.Joining)
	if err := b.withUnfinishedDir(func(d *disk.Dir) error { return errors.Join(d.DiscardAttempt(), d.BeginAttempt(attemptCreate)) }); err != nil {
		return err
	}
	clusterID := newClusterID()
	var invitations []command.AddJoinToken
	for _, peer := range b.peers[1:] {
		invitations = append(invitations, command.AddJoinToken{
			ID:        bootstrap.JoinTokenID(clusterID, peer),
			PublicKey: compose.JoinPublicKey(compose.JoinSeed(secret.JoinSecret(clusterID, peer))),
			ExpiresAt: lifecycle.Instant(time.Now().UnixMilli()).Add(invitationTTL),
			Place:     lifecycle.Place{Signer: true, Vote: lifecycle.VoteSoon},
		})
	}
	p, err := newNodeFiles(b.config, clusterID, time.Now())
	if err != nil {
		return fmt.Errorf("create the cluster: %w", err)
	}
	genesis := newGenesis(b.config, p, clusterID, b.version, admin)
	genesis.JoinTokens = invitations
	lineage, err := backup.Lineage{}.Extend(secret.FounderKey(), clusterID, p.key.NodeID(), lifecycle.Instant(time.Now().UnixMilli()))
	if err == nil {
		err = addKit(genesis, public)
	}
	if err == nil {
		err = commitGenesis(ctx, b.config, p, b.log, genesis)
	}
	if err == nil {
		err = p.finishInit(b.config, clusterID, lineage)
	}
	if err := errors.Join(err, p.close()); err != nil {
		return fmt.Errorf("create the cluster: %w", err)
	}
	b.log.Info("created the cluster", "cluster", b.config.Cluster.Name, "id", clusterID)
	return nil
}

func (b *bootstrapper) join(ctx context.Context, t authority.JoinToken) error {
	if t.ID == b.rejected && time.Since(b.rejectedAt) < joinBackoff {
		return errors.New(b.currentStatus().Reason)
	}
	b.setState(bootstrap.Joining)
	// A directory with an unfinished `chancery join` is used as it is.
	err := b.withUnfinishedDir(func(d *disk.Dir) error { return d.BeginAttempt(disk.Attempt(t.ID)) })
	if err == nil || errors.Is(err, disk.ErrNotBlank) {
		_, err = joinWithToken(ctx, b.config, t, b.version)
	}
	if err != nil {
		b.rejected, b.rejectedAt = t.ID, time.Now()
		return err
	}
	b.log.Info("joined the cluster", "id", t.Cluster)
	return nil
}

// withUnfinishedDir calls f with the locked data directory, unless it belongs to a cluster by now.
func (b *bootstrapper) withUnfinishedDir(f func(*disk.Dir) error) error {
	dir, err := disk.Open(b.config.DataDir, disk.Options{})
	if err != nil {
		return err
	}
	if founded(dir.Root()) {
		return errors.Join(inCluster(dir.Root()), dir.Abandon())
	}
	return errors.Join(f(dir), dir.Close())
}

func (b *bootstrapper) currentStatus() bootstrap.Status {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.status
}

// setState changes what the peers are told, and returns the new status.
func (b *bootstrapper) setState(s bootstrap.State) bootstrap.Status {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.status.State = s
	return b.status
}

// setAdmin tells the peers the key of the first admin. cert is nil if the file is not usable.
func (b *bootstrapper) setAdmin(cert *x509.Certificate, public *kit.Public) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.status.Config.AdminKey = ""
	if cert != nil {
		b.status.Config.AdminKey = identity.SPKIHashOf(cert)
	}
	b.status.Config.Kit = ""
	if public != nil {
		b.status.Config.Kit = string(public.Fingerprint())
	}
}

func (b *bootstrapper) setReason(reason string) {
	b.mu.Lock()
	changed := b.status.Reason != reason
	b.status.Reason = reason
	b.mu.Unlock()
	if changed {
		b.log.Info("this node is not a member yet", "reason", reason)
		notify(b.log, "STATUS="+userinput.Line(reason))
	}
}
