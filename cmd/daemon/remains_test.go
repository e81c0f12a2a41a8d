package daemon

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
)

func TestEncryptedDataDirProvesItsOwner(t *testing.T) {
	testenv.NeedServers(t)
	c := configure(t, "n1")
	clusterID := must(Init(t.Context(), c, filepath.Join(t.TempDir(), "admin"), "test", slog.New(slog.DiscardHandler)))(t)
	start(t, c).stop(t)
	dir := filepath.Join(c.DataDir, "identity")
	if id, err := dataDirOwner(dir, clusterID); err != nil || id != must(NodeID(c))(t) {
		t.Errorf("got %q, %v", id, err)
	}
	if id, err := dataDirOwner(dir, "another cluster"); err == nil {
		t.Errorf("the directory belongs to %q in another cluster", id)
	}
	noError(t, os.Remove(filepath.Join(dir, ownerProofFile)))
	if id, err := dataDirOwner(dir, clusterID); !errors.Is(err, identity.ErrEncrypted) {
		t.Errorf("with only the node's certificate: got %q, %v", id, err)
	}
}
