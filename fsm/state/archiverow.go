package state

import "strings"

// IsArchiveFileRow reports whether the row with this key is a lifecycle.Archive.
func IsArchiveFileRow(t Table, key string) bool {
	return t == TableArchives && strings.HasPrefix(key, archiveFilePrefix)
}
