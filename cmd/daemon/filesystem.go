package daemon

import (
	"os"
	"slices"
	"syscall"
)

// fileSystems describes the file systems of a machine. Tests replace it, because they cannot mount any.
type fileSystems struct {
	device      func(path string) (id uint64, ok bool)
	temporary   func(path string) bool // in memory, or a container's writable layer
	remote      func(path string) bool // served by another machine
	mountPoint  func(path string) bool
	inContainer func() bool
}

var hostFileSystems = fileSystems{device: deviceOf, temporary: onTemporaryFileSystem, remote: onRemoteFileSystem, mountPoint: isMountPoint, inContainer: inContainer}

func deviceOf(path string) (id uint64, ok bool) {
	info, err := os.Stat(path)
	if err != nil {
		return 0, false
	}
	return uint64(info.Sys().(*syscall.Stat_t).Dev), true //nolint:unconvert,nolintlint // its type depends on the platform
}

func inContainer() bool {
	exists := func(path string) bool {
		_, err := os.Stat(path)
		return err == nil
	}
	return os.Getenv("KUBERNETES_SERVICE_HOST") != "" || exists("/.dockerenv") || exists("/run/.containerenv")
}

// same reports whether both paths exist and are on one file system.
func (f fileSystems) same(a, b string) bool {
	deviceA, okA := f.device(a)
	deviceB, okB := f.device(b)
	return okA && okB && deviceA == deviceB
}

// lastsAsLongAs reports whether the files in dir survive every reboot, and every replacement of
// the container, that those in dataDir survive.
func (f fileSystems) lastsAsLongAs(dir, dataDir string) bool {
	if f.same(dir, dataDir) {
		return true
	}
	inImage := f.inContainer() && f.same(dir, "/")
	return !inImage && !f.temporary(dir)
}

// isSeparateVolume reports whether dir is on a volume that holds neither dataDir nor the operating
// system. Container runtimes mount /etc/hosts from the host's disk, which also has their local volumes.
// Outside a container, a volume is usually another partition of the same machine, so it must be remote.
func (f fileSystems) isSeparateVolume(dir, dataDir string) bool {
	if _, ok := f.device(dir); !ok || f.temporary(dir) {
		return false
	}
	if !f.inContainer() && !f.remote(dir) {
		return false
	}
	return !slices.ContainsFunc([]string{dataDir, "/", "/var", "/etc/hosts"}, func(own string) bool { return f.same(dir, own) })
}
