package state

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// ErrArchiveUnavailable means that a read needs an archive file that this node lacks or cannot
// verify. Another node may have it.
var ErrArchiveUnavailable = errors.New("an archive file is unavailable")

// ArchiveFiles reads a node's archive files. It returns only content that matches the hash in the
// file's row. Callers must not modify the results.
type ArchiveFiles interface {
	Manifest(a *lifecycle.Archive) ([]lifecycle.ArchiveBlock, error)
	Block(a *lifecycle.Archive, n int) ([]byte, error)
}

// WithArchive returns a copy of the View that reads released archive files from files.
func (v *View) WithArchive(files ArchiveFiles) *View {
	with := *v
	with.files = files
	return &with
}

// history reads archived rows. It uses one transaction for the archive's description and the live
// rows, because that transaction may be newer than the View.
type history struct {
	r     Reader
	files ArchiveFiles
	head  archiveHead

	// The last manifest and block, since consecutive reads are usually close together.
	of       lifecycle.ArchiveID
	manifest []lifecycle.ArchiveBlock
	block    int
	rows     []archivedRow
}

func (v *View) history(fn func(*history) error) error {
	return v.cold(func(r Reader) error {
		head, err := readArchiveHead(r)
		if err != nil {
			return fmt.Errorf("read the archive: %w", err)
		}
		return fn(&history{r: r, files: v.files, head: head})
	})
}

func (h *history) file(id lifecycle.ArchiveID) (*lifecycle.Archive, error) {
	a := new(lifecycle.Archive)
	if err := command.Unmarshal(h.r.Get(TableArchives, archiveKey(id)), a); err != nil {
		return nil, fmt.Errorf("read the description of archive %s: %w", id, err)
	}
	return a, nil
}

// blocks returns a file's manifest.
func (h *history) blocks(a *lifecycle.Archive) (manifest []lifecycle.ArchiveBlock, err error) {
	switch {
	case h.of == a.ID:
		return h.manifest, nil
	case a.Stage < lifecycle.ArchiveOnDisk:
		manifest, err = stagedManifest(h.r.Get, a)
	case h.files == nil:
		err = fmt.Errorf("%w: %s is not part of a snapshot", ErrArchiveUnavailable, a.FileName())
	default:
		manifest, err = h.files.Manifest(a)
	}
	if err == nil {
		h.of, h.manifest, h.rows = a.ID, manifest, nil
	}
	return manifest, err
}

// blockRows returns the rows of a block. Call blocks for the same file first.
func (h *history) blockRows(a *lifecycle.Archive, n int) (rows []archivedRow, err error) {
	if h.rows != nil && h.block == n {
		return h.rows, nil
	}
	var block []byte
	if a.Stage < lifecycle.ArchiveOnDisk {
		block = stagedBlock(h.r, a.ID, uint64(n))
	} else if block, err = h.files.Block(a, n); err != nil {
		return nil, err
	}
	h.block = n
	h.rows, err = decodeBlock(block)
	return h.rows, err
}

// get returns a row of a file, or nil if the file does not have it.
func (h *history) get(a *lifecycle.Archive, t Table, key string) ([]byte, error) {
	manifest, err := h.blocks(a)
	if err != nil {
		return nil, err
	}
	for n, b := range manifest {
		if b.Table != string(t) || key < string(b.FirstKey) || key > string(b.LastKey) {
			continue
		}
		rows, err := h.blockRows(a, n)
		if err != nil {
			return nil, err
		}
		if i, ok := slices.BinarySearchFunc(rows, key, func(r archivedRow, key string) int { return strings.Compare(r.key, key) }); ok {
			return rows[i].row, nil
		}
	}
	return nil, nil
}

// ErrNotStaged means that the content of an archive file is not in the state, or is not final yet.
var ErrNotStaged = errors.New("the state does not have the content of the sealed archive file")

// StagedArchive returns the manifest and blocks of a sealed file that is not released yet.
func (v *View) StagedArchive(id lifecycle.ArchiveID) (manifest []lifecycle.ArchiveBlock, blocks [][]byte, err error) {
	err = v.history(func(h *history) error {
		a, err := h.file(id)
		if err != nil {
			return err
		}
		if a.Stage != lifecycle.ArchiveSealed {
			return ErrNotStaged
		}
		for n := range a.Blocks {
			blocks = append(blocks, stagedBlock(h.r, id, n))
		}
		manifest, err = h.blocks(a)
		return err
	})
	return manifest, blocks, err
}
