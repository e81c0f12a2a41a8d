package cmdutil

import (
	"bytes"
	"errors"
	"io"
	"io/fs"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Identity returns the content of the file of --identity, nil without one.
func (s *Session) Identity() (io.Reader, error) {
	file := s.String("identity")
	if file == "" && s.identity == nil {
		return nil, nil
	}
	if s.identity == nil {
		b, err := s.ReadFile(file, userinput.MaxKeyFile)
		if err != nil {
			return nil, err
		}
		s.identity = b
	}
	return bytes.NewReader(s.identity), nil
}

// SetIdentity supplies the backup key instead of --identity.
func (s *Session) SetIdentity(identity []byte) { s.identity = identity }

// OpenBackup opens a backup with the identity of --identity.
func (s *Session) OpenBackup(name string) (*backup.Backup, error) {
	identity, err := s.Identity()
	if errors.Is(err, userinput.ErrEmpty) {
		return nil, CheckFailedf("%v", err)
	} else if err != nil {
		return nil, err
	}
	progress := s.StartProgress("verifying the backup")
	b, err := backup.Open(name, identity)
	progress.Stop()
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission):
		return nil, err
	case err != nil:
		return nil, CheckFailedf("%v", err)
	}
	return b, nil
}
