package cmdutil

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/fsm/shell"
)

// findCluster merges flags, environment and context, in this order of priority. A context
// that --context names overrides the environment, because the user has just typed it. A context
// file ignores the environment, so that its token never goes to another cluster's address.
func findCluster(c *cli.Context) (config.Context, error) {
	name := selectedContext(c)
	if config.IsFile(name) {
		file, err := config.ReadFile(name)
		if err != nil {
			return config.Context{}, fmt.Errorf("read the context: %w", err)
		}
		return ContextFromFlags(c).Or(config.Context{Addrs: file.Addrs, SavedAddrs: true, CA: name, TokenFile: name}), nil
	}
	all, err := config.Load()
	if err != nil {
		return config.Context{}, err
	}
	stored, err := all.Find(name)
	if err != nil {
		return stored, UnknownContextError(all, name, err)
	}
	if c.IsSet("context") {
		return ContextFromFlags(c).Or(stored).Or(config.Environment()), nil
	}
	return ContextFromFlags(c).Or(config.Environment()).Or(stored), nil
}

func selectedContext(c *cli.Context) string {
	return cmp.Or(c.String("context"), os.Getenv("CHANCERY_CONTEXT"))
}

// ContextFromFlags reads the global flags. A command can have a --ca of its own: idp add.
func ContextFromFlags(c *cli.Context) config.Context {
	public := config.Split(c.StringSlice("public")...) // declared by commands, not globally
	all := c.Lineage()
	if len(all) > 1 {
		c = all[len(all)-2] // the last has no flags
	}
	return config.Context{Addrs: config.Split(c.StringSlice("addr")...), Public: public,
		CA: c.String("ca"), Cert: c.String("cert"), CertKey: c.String("cert-key"), TokenFile: c.String("token-file")}
}

// UnknownContextError reports a context name that is not configured.
func UnknownContextError(all config.Contexts, name string, err error) error {
	if _, errFile := config.ReadFile(name); errFile == nil {
		return Usagef("%v: to use the file of that name, pass --context %s", err, shell.Quote("./"+name))
	}
	return Usagef("%v%s", err, DidYouMean(name, output.SortedKeys(all.Contexts)))
}

// SaveContexts replaces the file of contexts.
func SaveContexts(all config.Contexts) error { return saveConfig(config.ContextsFile, all) }

func saveConfig(name string, content any) error {
	dir, err := config.Dir()
	if err != nil {
		return err
	}
	b, err := json.MarshalIndent(content, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", name, err)
	}
	return ReplacePrivateFile(filepath.Join(dir, name), append(b, '\n'), osfile.SyncIfSupported)
}
