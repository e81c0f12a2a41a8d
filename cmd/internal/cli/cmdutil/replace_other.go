//go:build !linux

package cmdutil

import (
	"errors"
	"io/fs"
	"os"
)

// canRenameOver is false because the ACLs of macOS and Windows are not extended attributes. To keep
// them, ReplaceFile writes existing files in place.
func canRenameOver(string, fs.FileInfo) bool { return false }

func copyMetadata(*os.File, string, fs.FileInfo) error { return errors.ErrUnsupported }

// lockDir has nothing to exclude, because ReplacePair needs canRenameOver.
func lockDir(*os.File) error { return nil }

// tryLockDir takes no lock.
func tryLockDir(*os.File) bool { return true }
