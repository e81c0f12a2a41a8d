//go:build !clientonly && !windows

package servercmd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/kit"
)

// openKit opens --kit and makes its backup key the session's. It returns nil without that flag.
func openKit(s *cmdutil.Session) (*kit.Kit, error) {
	switch {
	case !s.IsSet("kit") && s.IsSet("password-file"):
		return nil, cmdutil.Usagef("--password-file requires --kit")
	case !s.IsSet("kit") && s.IsSet("custodian"):
		return nil, cmdutil.Usagef("--custodian requires --kit")
	case !s.IsSet("kit"):
		return nil, nil
	case s.IsSet("identity"):
		return nil, cmdutil.Usagef("--kit and --identity cannot be used together")
	}
	k, _, err := custody.OpenKit(s)
	if err == nil {
		s.SetIdentity(k.BackupIdentity())
	}
	return k, err
}

// kitOrigin is like origin, but also trusts the nodes that the kit knows. k may be nil. The kit never
// signs a restore from a backup that neither it nor --ca has verified. --ca takes precedence, because a
// node may have been removed since the last ceremony.
func kitOrigin(s *cmdutil.Session, k *kit.Kit, i backup.Info) (writer string, err error) {
	if k == nil {
		return origin(s, i)
	}
	node, err := k.VerifyBackup(i)
	switch {
	case err != nil && !errors.Is(err, kit.ErrUnknownSigner):
		return "", cmdutil.CheckFailedf("%v", err)
	case err == nil && s.Profile.CA == "" && node == i.Node:
		return node + ", as the kit proves", nil
	case err == nil && s.Profile.CA == "":
		return fmt.Sprintf("%s, as the kit proves; it calls itself %s", node, i.Node), nil
	}
	kitErr := err
	writer, err = origin(s, i)
	switch {
	case err == nil:
		return writer, nil
	case cmdutil.DescribeError(err).Exit != cmdutil.ExitCheckFailed: // the bundle cannot be read
	case kitErr == nil:
		return "", cmdutil.CheckFailedf("the backup may be forged: the kit accepts its signer %s, but the CA bundle %s does not verify it. "+
			"If that is not the cluster's current bundle and no node was compromised since the kit's last ceremony, run the command without --ca, CHANCERY_CA and a context. "+
			"Otherwise specify another node's backup as FILE", node, s.Profile.CA)
	case s.Profile.CA == "":
		err = cmdutil.CheckFailedf("%v. It may be forged: specify another node's backup as FILE, or pass a CA bundle that contains its signer with --ca", kitErr)
	}
	return "", err
}

// unverifiedError adds the file's name to a failure of kitOrigin. If the command chose the file, it
// also names the newest backup that verifies. It does not restore that one, which may lack changes.
func unverifiedError(s *cmdutil.Session, k *kit.Kit, file string, err error) error {
	if cmdutil.DescribeError(err).Exit != cmdutil.ExitCheckFailed {
		return err
	}
	if s.Arg(0) == "" {
		if older := newestVerified(s, k, file); older != "" {
			return cmdutil.CheckFailedf("%s: %v. The newest backup that verifies is %s", file, err, older)
		}
	}
	if k == nil && !s.Bool("check") {
		return cmdutil.CheckFailedf("%s: %v. If nobody else could have changed the file, you can restore it with --unverified", file, err)
	}
	return cmdutil.CheckFailedf("%s: %v", file, err)
}

// newestVerified returns the newest backup before file in its directory whose signer is verified, or "".
func newestVerified(s *cmdutil.Session, k *kit.Kit, file string) string {
	dir, newest := filepath.Split(file)
	entries, _ := os.ReadDir(filepath.Clean(dir)) // sorted by name, and so by time
	for _, e := range slices.Backward(entries) {
		if e.Name() >= newest || !strings.HasPrefix(e.Name(), "state-") || !strings.HasSuffix(e.Name(), ".age") {
			continue
		}
		b, err := s.OpenBackup(dir + e.Name())
		if err != nil {
			continue
		}
		_ = b.Close() // read only
		if _, err := kitOrigin(s, k, b.Info); err == nil {
			return dir + e.Name()
		}
	}
	return ""
}
