//go:build unix

// Package sudo lets a command that root started work on a node as the node's service user.
//
// The process changes its user, rather than changing the owner of files afterwards, because a
// PKCS#11 module finds its configuration by user and writes files that Chancery does not know.
package sudo

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"strconv"
	"syscall"

	"github.com/chancery-project/chancery/fsm/osfile"
)

// PackageUser is the account that the Debian package creates for the service.
const PackageUser = "chancery"

// User is a system account.
type User struct {
	Name, Home string
	UID, GID   int
	Groups     []int
}

// Owner returns the account that owns path. The account need not be in the user database.
func Owner(path string) (User, error) {
	return owner(path, os.Stat)
}

// SecretOwner is like Owner, but refuses a symbolic link with which one user could make root act
// as another, or stay root.
func SecretOwner(path string) (User, error) {
	return owner(path, osfile.StatTrusted)
}

func owner(path string, lookUp func(string) (os.FileInfo, error)) (User, error) {
	info, err := lookUp(path)
	if err != nil {
		return User{}, fmt.Errorf("find the owner of %s: %w", path, err)
	}
	stat := info.Sys().(*syscall.Stat_t)
	u := User{Name: strconv.Itoa(int(stat.Uid)), Home: "/", UID: int(stat.Uid), GID: int(stat.Gid)}
	if u.UID == 0 {
		return User{Name: "root"}, nil
	}
	account, err := user.LookupId(u.Name)
	if errors.Is(err, user.UnknownUserIdError(u.UID)) || errors.Is(err, os.ErrNotExist) {
		return u, nil
	}
	if err != nil {
		return User{}, fmt.Errorf("look up the owner of %s: %w", path, err)
	}
	return fromAccount(account)
}

func fromAccount(account *user.User) (User, error) {
	groups, err := account.GroupIds()
	if err != nil {
		return User{}, fmt.Errorf("list the groups of user %s: %w", account.Username, err)
	}
	var ids []int
	for _, text := range append([]string{account.Uid, account.Gid}, groups...) {
		id, err := strconv.Atoi(text)
		if err != nil {
			return User{}, fmt.Errorf("look up user %s: %w", account.Username, err)
		}
		ids = append(ids, id)
	}
	return User{Name: account.Username, Home: account.HomeDir, UID: ids[0], GID: ids[1], Groups: ids[2:]}, nil
}
