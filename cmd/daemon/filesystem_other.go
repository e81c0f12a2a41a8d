//go:build !linux

package daemon

// onTemporaryFileSystem recognizes only the file systems of Linux.
func onTemporaryFileSystem(string) bool { return false }

func onRemoteFileSystem(string) bool { return false }

func isMountPoint(string) bool { return false }
