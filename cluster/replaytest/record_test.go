package replaytest

import (
	"bytes"
	"compress/gzip"
	"encoding/gob"
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/chancery-project/chancery/cluster"
)

var (
	recordDir  = flag.String("record", "", "data directory of a stopped node, for TestRecord")
	recordName = flag.String("name", "", "name of the file that TestRecord creates in testdata, without its extension")
)

const extension = ".gob.gz"

// recording is the content of a file in testdata. Gob stores the field names, so they must not change.
type recording struct {
	Format   uint64 // the cluster's format after the last command
	Commands []entry
	End      summary // from the release's state file
}

// entry is a Raft entry that contains a command.
type entry struct {
	Index uint64
	Term  uint64
	Data  []byte
}

// summary identifies a state: two nodes with the same summary have the same rows and events.
type summary struct {
	Digest  [32]byte
	LogSize uint64
	LogRoot [32]byte
}

// TestRecord creates a file in testdata from the data directory of a stopped node. It applies no entry.
func TestRecord(t *testing.T) {
	if *recordDir == "" {
		t.Skip("runs only with -record")
	}
	if *recordName == "" {
		t.Fatal("-record requires -name")
	}
	stored := openStore(t, copyDir(t, filepath.Join(*recordDir, "state")))
	r := recording{
		Format:   stored.View().Cluster().Format,
		Commands: readCommands(t, copyDir(t, filepath.Join(*recordDir, "raft")), stored.Position().Index),
		End:      summarize(stored),
	}

	var file bytes.Buffer
	compressor, err := gzip.NewWriterLevel(&file, gzip.BestCompression)
	if err != nil {
		t.Fatal(err)
	}
	if err := gob.NewEncoder(compressor).Encode(r); err != nil {
		t.Fatal(err)
	}
	if err := compressor.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join("testdata", *recordName+extension), file.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
	t.Logf("recorded %d commands of format %d in %d bytes", len(r.Commands), r.Format, file.Len())
}

// copyDir returns a temporary copy of dir, because opening a log or a state file writes to it.
func copyDir(t *testing.T, dir string) string {
	t.Helper()
	copied := t.TempDir()
	if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	return copied
}

// readCommands returns the commands in entries 1 to last.
func readCommands(t *testing.T, raftDir string, last uint64) []entry {
	t.Helper()
	logs, err := cluster.OpenLogStore(filepath.Join(raftDir, "log.db"), cluster.LogStoreOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer logs.Close()
	var commands []entry
	for index := uint64(1); index <= last; index++ {
		var l raft.Log
		if err := logs.GetLog(index, &l); err != nil {
			t.Fatalf("read entry %d: %v; record a node whose log has not been compacted", index, err)
		}
		if l.Type == raft.LogCommand {
			commands = append(commands, entry{Index: l.Index, Term: l.Term, Data: l.Data})
		}
	}
	return commands
}

func readRecording(t *testing.T, path string) recording {
	t.Helper()
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	decompressor, err := gzip.NewReader(file)
	if err != nil {
		t.Fatalf("read %s: %v", path, err)
	}
	var r recording
	if err := gob.NewDecoder(decompressor).Decode(&r); err != nil {
		t.Fatalf("read %s: %v", path, err)
	}
	return r
}
