//go:build !linux

package osfile

import (
	"io/fs"
	"os"
)

// StatTrusted is os.Stat, because root acts for a service user only on Linux.
func StatTrusted(path string) (fs.FileInfo, error) { return os.Stat(path) }
