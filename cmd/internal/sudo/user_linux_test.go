//go:build extended

package sudo

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm"
)

// TestRootFollowsNoPlantedLink needs root.
func TestRootFollowsNoPlantedLink(t *testing.T) {
	const service, other = 12345, 12346
	t.Chdir(t.TempDir())
	file := func(name string, uid int) error {
		return errors.Join(os.WriteFile(name, []byte("1234"), 0o600), os.Chown(name, uid, uid))
	}
	link := func(name, target string, uid int) error {
		return errors.Join(os.Symlink(target, name), os.Lchown(name, uid, uid))
	}
	err := errors.Join(file("root", 0), file("service", service), file("other", other),
		link("root-root", "root", 0), link("root-service", "service", 0), link("service-service", "service", service),
		link("planted", "root", service), link("planted-other", "other", service), link("planted-dir", ".", service), link("root-planted", "planted", 0))
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]int{"root-root": 0, "root-service": service, "service-service": service} {
		if u, err := SecretOwner(path); err != nil || u.UID != want {
			t.Errorf("%s: got user %d, %v", path, u.UID, err)
		}
	}
	if _, err := hsm.ReadPIN("pin_file", "root-root"); err != nil {
		t.Error(err)
	}
	for _, path := range []string{"planted", "planted-other", "planted-dir/root", "root-planted"} {
		_, ownerErr := SecretOwner(path)
		_, readErr := hsm.ReadPIN("pin_file", path)
		for _, err := range []error{ownerErr, readErr} {
			if err == nil || !strings.Contains(err.Error(), "symbolic link") {
				t.Errorf("%s: got %v", path, err)
			}
		}
	}
}
