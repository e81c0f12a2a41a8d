//go:build extended

package integration

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/fsmtest/testport"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/integration/internal/testcluster"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestBootstrap starts three servers with the files of cluster bootstrap. With make kills, it kills
// each server whenever its data directory reaches a new step.
func TestBootstrap(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	peers := []string{testport.Reserve(t), testport.Reserve(t), testport.Reserve(t)}
	admin := []string{"CHANCERY_CONFIG_DIR=" + filepath.Join(dir, "contexts")}
	bootstrap := []string{"cluster", "bootstrap", "prod", "--dir", filepath.Join(dir, "admin"), "--peers", strings.Join(peers, ",")}
	must(t, admin, append(bootstrap, "--no-wait")...)
	keyFile := filepath.Join(dir, "seal.key")
	must(t, nil, "keystore", "create-key-file", keyFile)

	formed := make(chan struct{})
	var killers sync.WaitGroup
	stopKilling := sync.OnceFunc(func() {
		close(formed)
		killers.Wait()
	})
	defer stopKilling()
	var servers []*process
	for i, peer := range peers {
		name := fmt.Sprintf("n%d", i+1)
		data := filepath.Join(dir, name)
		p := &process{name: name, config: filepath.Join(dir, "admin", "node", "chancery.toml"), Process: testcluster.Process{Log: data + ".log"}, env: []string{
			"CHANCERY_NODE_NAME=" + name, "CHANCERY_DATA_DIR=" + data, "CHANCERY_KEYSTORE_DRIVER=soft", "CHANCERY_KEYSTORE_KEY_FILE=" + keyFile,
			"CHANCERY_KEYSTORE_MODULE=", "CHANCERY_KEYSTORE_TOKEN_LABEL=", "CHANCERY_KEYSTORE_PIN_FILE=",
			"CHANCERY_LISTEN_NODE=" + peer, "CHANCERY_LISTEN_METRICS=off", "CHANCERY_LISTEN_API=" + testport.Reserve(t),
			"CHANCERY_LISTEN_PUBLIC=" + testport.Reserve(t), "CHANCERY_LISTEN_GOSSIP=" + testport.Reserve(t),
		}}
		servers = append(servers, p)
		t.Cleanup(func() {
			p.Kill()
			noPanic(t, name, p.Text())
			if t.Failed() {
				t.Log(p.Tail(15))
			}
		})
		p.start(t)
		if full() {
			killers.Go(func() { killAtEachStep(t, p, data, formed) })
		}
	}
	must(t, admin, append(bootstrap, "--timeout", "5m")...)
	stopKilling()

	var nodes wire.List[wire.Node]
	if err := json.Unmarshal([]byte(must(t, admin, "node", "list", "-o", "json").stdout), &nodes); err != nil || len(nodes.Items) != len(peers) {
		t.Fatalf("got the nodes %+v, %v", nodes.Items, err)
	}
	must(t, admin, "cluster", "set", "signed_changes=required")
	must(t, admin, "key", "create", "ci", "--purpose", "artifact", "--owner", "ci@example.com", "--reason", "test")
	must(t, admin, "sign", "ci", "--in", servers[0].config, "--out", filepath.Join(dir, "sig"))
}

// killAtEachStep kills and restarts a server whenever its data directory has a set of files that it
// has not had before, until done is closed.
func killAtEachStep(t *testing.T, p *process, dataDir string, done <-chan struct{}) {
	seen := map[string]bool{"": true}
	for tick := time.Tick(200 * time.Microsecond); ; {
		select {
		case <-done:
			return
		case <-tick:
		}
		files := bootstrapFiles(dataDir)
		if seen[files] {
			continue
		}
		seen[files] = true
		p.Kill()
		t.Logf("killed %s with%s", p.name, bootstrapFiles(dataDir))
		if err := p.startProcess(binary(t)); err != nil {
			t.Error(err)
			return
		}
	}
}

// bootstrapFiles lists the files that mark the steps of creating or joining a cluster. It ignores
// errors, because the server is changing the directory.
func bootstrapFiles(dataDir string) (list string) {
	for _, dir := range []string{".", "identity", "raft", "state"} {
		entries, _ := fs.ReadDir(os.DirFS(dataDir), dir)
		for _, e := range entries {
			if e.Type().IsRegular() && !osfile.IsTemp(e.Name()) {
				list += " " + e.Name()
			}
		}
	}
	return list
}
