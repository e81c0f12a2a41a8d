//go:build unix

package kubesigner

import (
	"fmt"
	"os"
	"syscall"
)

// checkOwner refuses another user's directory, which root can enter whatever its mode. The owner could
// replace the socket, and make kube-apiserver trust any key.
func checkOwner(dir string) error {
	info, err := os.Lstat(dir)
	if err != nil {
		return fmt.Errorf("check the owner of the agent's directory: %w", err)
	}
	if owner := int(info.Sys().(*syscall.Stat_t).Uid); owner != os.Geteuid() {
		return fmt.Errorf("%s belongs to user %d, who could replace the socket: run the agent as that user, or choose another --dir", dir, owner)
	}
	return nil
}
