package certcmd

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/transport/wire"
)

// sshArguments returns the CA key and the public key's file of ssh sign. ca is empty if it is omitted,
// which is allowed only if the file is an argument.
func sshArguments(s *cmdutil.Session) (ca, file string, err error) {
	const seeHelp = "see chancery ssh sign --help"
	switch {
	case s.IsSet("public-key") && s.NArg() > 1:
		return "", "", cmdutil.Usagef("unexpected argument %q for chancery ssh sign: --public-key specifies the file", s.Arg(1))
	case s.IsSet("public-key"):
		return s.Arg(0), s.String("public-key"), nil
	case s.NArg() > 1:
		return s.Arg(0), s.Arg(1), nil
	case !looksLikeFile(s.Arg(0)):
		return "", "", withHint(cmdutil.Usagef("chancery ssh sign requires --public-key FILE"), seeHelp)
	}
	return "", s.Arg(0), nil
}

func looksLikeFile(arg string) bool {
	info, err := os.Stat(arg)
	exists := err == nil && !info.IsDir()
	return exists || arg == "-" || strings.HasSuffix(arg, ".pub") || strings.ContainsAny(arg, `/\`)
}

// hasDefaultLogin reports whether ssh sign may default to the caller's own login. A host's key has no
// default, because a forgotten --host would let that machine log in as the caller.
func hasDefaultLogin(s *cmdutil.Session, file string) bool {
	return !s.IsSet("public-key") && !strings.HasPrefix(filepath.Base(file), "ssh_host_")
}

// completeSSHRequest adds the caller's own login to a request without names, and returns the CA key.
func completeSSHRequest(s *cmdutil.Session, ca string, in *wire.SignSSH) (string, error) {
	hasNames := len(in.Logins)+len(in.Hosts) > 0
	if hasNames && ca != "" {
		return ca, nil
	}
	who, err := identifyCaller(s)
	if err != nil {
		return "", err
	}
	if !hasNames {
		in.Logins = []string{who.Principal}
	}
	if ca != "" {
		return ca, nil
	}
	return chooseSSHCA(who)
}

// chooseSSHCA returns the only SSH CA that the caller may use.
func chooseSSHCA(who *caller) (string, error) {
	list := func(c *client.Client, ctx context.Context, o ...client.Option) (wire.List[wire.KeySummary], error) {
		page, err := c.Keys(ctx, o...)
		page.Warnings = nil // a key that the caller's roles hide is no choice anyway
		return page, err
	}
	keys, err := cmdutil.ListAll(who.s, list, client.Query(wire.QueryPurpose, string(lifecycle.ForSSH)))
	if err != nil {
		return "", err
	}
	var cas []string
	for _, key := range keys.Items {
		if !cmdutil.IsRetired(key.State) {
			cas = append(cas, key.Name)
		}
	}
	usable, err := who.usableKeys("ssh sign", cas)
	switch {
	case err != nil:
		return "", err
	case len(usable) == 1:
		return usable[0], nil
	case len(usable) > 1:
		return "", withHint(cmdutil.Usagef("you may use several SSH CAs: %s", listChoices(usable)),
			"put one before the file: chancery ssh sign "+shell.Quote(usable[0])+" "+shell.Quote(who.s.Arg(0)))
	case len(cas) > 0:
		return "", who.missingSignerRole("SSH CA", cas)
	}
	// The list omits the keys on which the caller has no role.
	return "", wire.Errorf(wire.KeyNotFound, "there is no SSH CA that %s may use", who.Principal).
		WithHint("an admin can create one: chancery key create people --purpose ssh --custody shared --no-escrow --owner OWNER --reason TEXT\n"+
			"to use an existing one, you need its role: chancery principal grant %s --role signer:CA", shell.Quote(who.Principal))
}
