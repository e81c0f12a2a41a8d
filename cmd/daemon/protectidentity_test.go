//go:build linux

package daemon

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/softkey"
	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestProtectedIdentityRequiresItsKeyFile(t *testing.T) {
	testenv.NeedServers(t)
	c := configure(t, "n1")
	if _, err := Init(t.Context(), c, filepath.Join(t.TempDir(), "admin"), "test", slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	requireEncrypted := func(when string) {
		t.Helper()
		encrypted, plaintext, err := identity.NewStore(filepath.Join(c.DataDir, "identity")).ListSecrets()
		if err != nil || len(encrypted) == 0 || len(plaintext) > 0 {
			t.Fatalf("%s: encrypted %v, plaintext %v, %v", when, encrypted, plaintext, err)
		}
	}
	requireEncrypted("after init")

	other := c
	other.KeyStore.KeyFile = filepath.Join(t.TempDir(), "other.key")
	if err := softkey.CreateKeyFile(other.KeyStore.KeyFile); err != nil {
		t.Fatal(err)
	}
	if err := Run(t.Context(), other, "test", func(*Daemon) { t.Error("the node started") }); !errors.Is(err, ErrIdentityUnavailable) {
		t.Fatalf("Run with another key file = %v, want ErrIdentityUnavailable", err)
	}

	start(t, c).stop(t)
	requireEncrypted("after running")
}

func TestInitPrintsKeyStoreWarnings(t *testing.T) {
	c := configure(t, "n1")
	c.identityUnset = false
	out, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	if err != nil {
		t.Fatal(err)
	}
	stderr := os.Stderr
	os.Stderr = out
	_, err = Init(t.Context(), c, filepath.Join(t.TempDir(), "admin"), "test", slog.New(slog.DiscardHandler))
	os.Stderr = stderr
	if err := errors.Join(err, out.Close()); err != nil {
		t.Fatal(err)
	}
	// The software key store warns whenever it is opened.
	if printed, err := os.ReadFile(out.Name()); err != nil || !strings.Contains(string(printed), "WARN") {
		t.Errorf("stderr = %q, %v; want a warning", printed, err)
	}
}

// identityToken is a token that holds only identity encryption keys.
type identityToken struct {
	hsm.KeyStore
	protected, public []byte
	createErr         error
}

func (*identityToken) Driver() string     { return hsm.DriverPKCS11 }
func (*identityToken) Health() hsm.Health { return hsm.Health{} }

func (k *identityToken) IdentityKeys(context.Context) (keys [][]byte, _ error) {
	for _, key := range [][]byte{k.protected, k.public} {
		if key != nil {
			keys = append(keys, bytes.Clone(key))
		}
	}
	return keys, nil
}

func (k *identityToken) CreateIdentityKey(context.Context) error {
	if k.createErr == nil {
		k.protected = bytes.Repeat([]byte{1}, hsm.IdentityKeySize)
	}
	return k.createErr
}

func TestPublicIdentityKeyOnlyDecrypts(t *testing.T) {
	c := configure(t, "n1")
	c.identityUnset = false
	dir, err := disk.Open(c.DataDir, disk.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	p := &nodeFiles{dir: dir, store: identity.NewStore(dir.Identity())}
	token := &identityToken{public: bytes.Repeat([]byte{2}, hsm.IdentityKeySize), createErr: hsm.ErrNoNotes}
	if err := p.unlock(t.Context(), c, token); !errors.Is(err, errNoIdentityKey) {
		t.Errorf("unlock of a new node = %v, want errNoIdentityKey", err)
	}

	released, err := p.store.WithKeys([][]byte{token.public}, true)
	if err == nil {
		err = released.WriteSecret(identity.OCSPKeyFile, []byte("old"))
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, token.createErr = range []error{hsm.ErrNoNotes, nil} {
		if err := p.unlock(t.Context(), c, token); err != nil {
			t.Fatalf("unlock when CreateIdentityKey returns %v: %v", token.createErr, err)
		}
		if got, err := p.store.ReadSecret(identity.OCSPKeyFile); string(got) != "old" {
			t.Errorf("ReadSecret = %q, %v", got, err)
		}
	}
	if err := p.store.WriteSecret(identity.GossipKeysFile, []byte("new")); err != nil {
		t.Fatal(err)
	}
	if _, err := released.ReadSecret(identity.GossipKeysFile); !errors.Is(err, identity.ErrEncrypted) {
		t.Errorf("reading a new secret with the public key: %v, want ErrEncrypted", err)
	}
}

func TestCheckReportsWhyTokenHoldsNoIdentityKey(t *testing.T) {
	c := configure(t, "n1")
	c.identityUnset = false
	_, err := CheckIdentityProtection(t.Context(), c, &identityToken{}, &hsm.Report{IdentityKeyWhy: "CKR_FUNCTION_REJECTED"})
	const want = "keystore.protect_identity: this token cannot store data objects: remove the setting: CKR_FUNCTION_REJECTED"
	if err == nil || err.Error() != want {
		t.Errorf("CheckIdentityProtection = %v, want %s", err, want)
	}
}

func TestDefaultAcceptsKeyStoreThatCannotEncrypt(t *testing.T) {
	c := configure(t, "n1")
	dir := must(disk.Open(c.DataDir, disk.Options{}))(t)
	defer dir.Close()
	p := &nodeFiles{dir: dir, store: identity.NewStore(dir.Identity())}
	for createErr, accepted := range map[error]bool{hsm.ErrNoNotes: true, hsm.ErrDenied: true, hsm.ErrUnavailable: false} {
		if err := p.unlock(t.Context(), c, &identityToken{createErr: createErr}); (err == nil) != accepted || p.store.Encrypts() {
			t.Errorf("unlock when CreateIdentityKey returns %v: %v", createErr, err)
		}
	}
}

func TestExistingNodeEncryptsAfterRaiseAndBackup(t *testing.T) {
	enabled := lifecycle.Settings{Backup: new(lifecycle.Backup)}
	written := []cluster.Report{{}, {BackupMS: 1}}
	for name, c := range map[string]struct {
		cluster lifecycle.Cluster
		reports []cluster.Report
		want    bool
	}{
		"both":               {lifecycle.Cluster{Format: command.Format10, Settings: enabled}, written, true},
		"before the raise":   {lifecycle.Cluster{Format: command.Format9, Settings: enabled}, written, false},
		"no backup yet":      {lifecycle.Cluster{Format: command.Format10, Settings: enabled}, written[:1], false},
		"backups turned off": {lifecycle.Cluster{Format: command.Format10}, written, false},
	} {
		if got := mayEncryptIdentity(&c.cluster, func() []cluster.Report { return c.reports }); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

func TestRunningNodeEncryptsItsIdentity(t *testing.T) {
	testenv.NeedServers(t)
	c := configure(t, "n1")
	off := c
	off.KeyStore.ProtectIdentity = false
	must(Init(t.Context(), off, filepath.Join(t.TempDir(), "admin"), "test", slog.New(slog.DiscardHandler)))(t)
	requireOnly := func(when string, wantEncrypted bool) {
		t.Helper()
		encrypted, plaintext, err := identity.NewStore(filepath.Join(c.DataDir, "identity")).ListSecrets()
		if err != nil || (len(encrypted) > 0) != wantEncrypted || (len(plaintext) > 0) == wantEncrypted {
			t.Fatalf("%s: encrypted %v, plaintext %v, %v", when, encrypted, plaintext, err)
		}
	}
	n := start(t, c)
	requireOnly("without a backup", false)
	if !n.daemon.awaitsEncryption() {
		t.Error("the node does not report its plaintext identity")
	}
	earlierCopy := n.daemon.files.store
	noError(t, n.daemon.encryptIdentity(t.Context()))
	if n.daemon.awaitsEncryption() {
		t.Error("the node still reports a plaintext identity")
	}
	noError(t, earlierCopy.WriteSecret(identity.OCSPKeyFile, must(earlierCopy.ReadSecret(identity.OCSPKeyFile))(t)))
	requireOnly("while it runs", true)
	n.stop(t)
	start(t, c).stop(t)
	requireOnly("after a restart", true)
	start(t, off).stop(t)
	requireOnly("with protect_identity = false", false)
}

// wipedToken is a node's key store without the key pairs in gone, and with other identity keys.
type wipedToken struct {
	identityToken
	gone []hsm.Object
}

func (k *wipedToken) Inventory(ctx context.Context) ([]hsm.Object, error) {
	objects, err := k.KeyStore.Inventory(ctx)
	return slices.DeleteFunc(objects, func(o hsm.Object) bool {
		return slices.ContainsFunc(k.gone, func(gone hsm.Object) bool { return gone.ID == o.ID })
	}), err
}

func TestRunningNodeReplacesLostIdentityKey(t *testing.T) {
	f := newAuthzCluster(t)
	d, ctx := f.n1.Daemon, t.Context()
	must(f.admin.CreateKey(ctx, wire.CreateKey{Name: "web", Purpose: "token", Owner: "me", BusinessReason: "test"}))(t)
	pollUntil(t, "n1 has its key pair", func() bool { return f.view().Instance("web", 1, f.n1.id()).KID != "" })
	original := d.store.(identityKeyStore)
	wiped := &wipedToken{identityToken: identityToken{KeyStore: d.store}, gone: must(d.store.Inventory(ctx))(t)}

	// check runs one pass of watchIdentityKey, and compares what status reports.
	check := func(when string, ks identityKeyStore, want string) {
		t.Helper()
		d.reportIdentityKey(d.repairIdentityKey(ctx, ks), false)
		got := ""
		for _, p := range must(f.admin.Status(ctx))(t).Problems {
			if strings.Contains(p.Message, "cannot start again") {
				got = p.Message
			}
		}
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Fatalf("%s: status reports %q, want %q", when, got, want)
		}
	}
	// requireOpens decrypts every file as the next start would.
	requireOpens := func(when string, ks identityKeyStore) {
		t.Helper()
		files := must(identity.NewStore(d.files.dir.Identity()).WithKeys(must(ks.IdentityKeys(ctx))(t), false))(t)
		encrypted, plaintext, err := files.ListSecrets()
		if err != nil || len(encrypted) == 0 || len(plaintext) > 0 {
			t.Fatalf("%s: encrypted %v, plaintext %v, %v", when, encrypted, plaintext, err)
		}
		for _, name := range encrypted {
			if _, err := files.ReadSecret(name); err != nil {
				t.Errorf("%s: %v", when, err)
			}
		}
	}

	check("before the loss", original, "")
	check("after the loss", wiped, "chancery node reprovision n1")
	requireOpens("with a backup of the key store", original)
	if wiped.protected != nil {
		t.Error("the node created a key in a key store that no operator has accepted")
	}

	must(f.admin.Reprovision(ctx, "n1", wire.Reprovision{All: true, Comment: "wiped"}))(t)
	wiped.createErr = hsm.ErrNoNotes
	check("if the key store refuses a new key", wiped, "chancery node token --replace n1")
	wiped.createErr = nil
	check("after node reprovision", wiped, "")
	requireOpens("after node reprovision", wiped)

	d.reportIdentityKey(hsm.ErrUnavailable, false)
	if trouble := d.identityKeyTrouble.Load(); trouble != nil {
		t.Errorf("a short outage is reported as %q", *trouble)
	}
	d.reportIdentityKey(hsm.ErrUnavailable, true)
	if d.identityKeyTrouble.Load() == nil {
		t.Error("a long outage is not reported")
	}

	check("after the backup is restored anyway", original, "")
	f.n1.shutdown()
	startAuthzNode(t, d.config)
}
