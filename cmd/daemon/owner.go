package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/chancery-project/chancery/fsm/shell"
)

// close releases the directory after a command of an operator. Root runs such commands, and the
// service has a user of its own, who gets what root has made.
func (p *nodeFiles) close() error {
	return errors.Join(p.dir.Close(), giveToOwner(p.dir.Root()))
}

// giveToOwner gives the files of root in a directory to the owner of the directory. It follows no
// links, so the owner cannot make root give anything else away.
func giveToOwner(dir string) (err error) {
	if os.Geteuid() != 0 {
		return nil
	}
	top, err := os.OpenRoot(dir)
	if err != nil {
		return fmt.Errorf("find the owner of the data directory: %w", err)
	}
	defer func() { err = errors.Join(err, top.Close()) }()
	info, err := top.Stat(".")
	if err != nil {
		return fmt.Errorf("find the owner of the data directory: %w", err)
	}
	owner, known := info.Sys().(*syscall.Stat_t)
	if !known || owner.Uid == 0 {
		return nil
	}
	err = fs.WalkDir(top.FS(), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		if s, known := info.Sys().(*syscall.Stat_t); !known || s.Uid != 0 || !d.IsDir() && s.Nlink > 1 {
			return nil
		}
		return top.Lchown(name, int(owner.Uid), int(owner.Gid))
	})
	if err != nil {
		return fmt.Errorf("give the files in %s to its owner: %w; next: chown -R --reference=%s %[3]s", dir, err, shell.Quote(dir))
	}
	return nil
}
