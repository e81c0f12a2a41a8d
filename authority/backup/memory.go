package backup

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// memory is what a node remembers of its backups. It is in the data directory and not beside
// them, because others may be able to write there.
type memory struct {
	Version int       `json:"version"`
	Since   time.Time `json:"since"`            // when the first backup was due
	Written time.Time `json:"written,omitzero"` // the newest backup
	File    string    `json:"file,omitempty"`   // its name in the directory
	Size    int64     `json:"size,omitempty"`   // of its file
	Epoch   uint64    `json:"epoch,omitempty"`  // of Leaf; 0 = there is none yet
	Leaf    uint64    `json:"leaf,omitempty"`   // withdrawals before this leaf of the log are in the directory

	RecoveryEpoch uint64 `json:"recovery_epoch,omitempty"` // of the last confirmed recovery that is in a backup
	Inventory     string `json:"inventory,omitempty"`      // inventoryDigest of the newest backup
	Access        string `json:"access,omitempty"`         // its accessDigest

	AsOf         lifecycle.Instant `json:"as_of_ms,omitempty"`          // the cluster's clock in the newest backup
	UploadedAsOf lifecycle.Instant `json:"uploaded_as_of_ms,omitempty"` // the same for the newest one that the hook has uploaded

	Journal journalID `json:"journal,omitzero"`

	PendingUploads []string `json:"failed_uploads,omitempty"` // files for which the hook has not succeeded yet
	UploadedBy     string   `json:"uploaded_by,omitempty"`    // hookID of the last hook that succeeded for a snapshot
}

const memoryVersion = 1

// remembered protects a memory. Nobody holds it during a backup.
type remembered struct {
	mu   sync.Mutex
	path string
	save func(path string, b []byte) error
	memory
}

// load reads the file. Without one, and after an error, nothing is remembered.
func (r *remembered) load(now time.Time) error {
	b, err := os.ReadFile(r.path)
	if errors.Is(err, fs.ErrNotExist) {
		r.memory = memory{Version: memoryVersion, Since: now}
		return nil
	}
	if err == nil {
		err = json.Unmarshal(b, &r.memory)
	}
	if err == nil && r.Version != memoryVersion {
		err = fmt.Errorf("it is version %d, and this program knows %d", r.Version, memoryVersion)
	}
	if err != nil {
		r.memory = memory{Version: memoryVersion, Since: now}
		return fmt.Errorf("read %s: %w", r.path, err)
	}
	return nil
}

func (r *remembered) get() memory {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.memory
}

// reach notes that there is nothing to write up to a leaf. It is saved with the next change.
func (r *remembered) reach(leaf uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Leaf = max(r.Leaf, leaf)
}

func (r *remembered) change(f func(*memory)) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(&r.memory)
	b, err := json.Marshal(r.memory)
	if err == nil {
		err = r.save(r.path, append(b, '\n'))
	}
	if err != nil {
		return fmt.Errorf("remember what was backed up: %w", err)
	}
	return nil
}
