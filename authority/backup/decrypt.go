package backup

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Decrypt returns the content of any file of a backup directory. The reader returns an error
// at its end if the file is not whole. identity is as for Open. The copy of a sealed audit
// segment is decompressed, so that all journal copies give JSON Lines.
func Decrypt(path string, identity io.Reader) (Note, io.ReadCloser, error) {
	if identity == nil {
		return Note{}, nil, errNoIdentity
	}
	identities, err := readIdentities(identity)
	if err != nil {
		return Note{}, nil, err
	}
	f, err := os.Open(path)
	if err != nil {
		return Note{}, nil, userinput.Unopened(path, err)
	}
	note, r, err := decrypt(f, identities)
	if err == nil && note.Kind == "" {
		err = errNoNote
	}
	if err == nil && note.SealedHash != "" {
		r, err = audit.Unseal(PlainName(path, note), r)
	}
	if err != nil {
		return note, nil, fmt.Errorf("%s: %w", path, errors.Join(err, f.Close()))
	}
	return note, struct {
		io.Reader
		io.Closer
	}{r, f}, nil
}

// PlainName is the name of a decrypted file. Copies of a journal get the names that the
// segments had, with which `chancery audit verify` reads them.
func PlainName(path string, note Note) string {
	name := strings.TrimSuffix(filepath.Base(path), suffix)
	switch note.Kind {
	case Journal:
		name = name[max(0, strings.Index(name, journalPrefix)):] // see preserveCopies
		number, _, _ := strings.Cut(strings.TrimPrefix(name, journalPrefix), "-")
		return segmentPrefix + number + segmentSuffix
	case Archive:
		return strings.TrimSuffix(filepath.Base(note.ArchiveFile), lifecycle.ArchiveSuffix) + lifecycle.ArchiveSuffix
	case Withdrawals:
		return name + ".json"
	}
	return name + ".snap"
}
