package authcmd

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/fsm/shell"
)

// writePrivate replaces a file of mode 0600 in one step.
func writePrivate(path string, b []byte) error {
	return cmdutil.ReplacePrivateFile(path, b, osfile.SyncIfSupported)
}

// NewCmdContext returns the context command group.
func NewCmdContext() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "context",
		Category: cmdutil.CategoryOther,
		Summary:  "manage saved connection settings",
		Subcommands: []*cmdutil.Command{
			newCmdContextAdd(),
			newCmdContextUse(),
			newCmdContextList(),
		},
	}
}

func newCmdContextAdd() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "add",
		Args:    "NAME",
		Summary: "save the connection options under a name",
		Description: `
			A context stores the values of --addr, --ca, --cert, --cert-key, --token-file and
			--sign-as. The stored key signs only when the cluster requires a signature. The first
			context that you add becomes the default. One address is enough, because commands learn
			the other nodes and cache them.`,
		Examples: []string{
			"chancery context add prod --addr n1.example.com:7600,n2.example.com:7600 --ca ca.pem",
		},
		Sentence: "Saved context {name}",
		Run:      addContext,
	}
}

func addContext(s *cmdutil.Session) error {
	name := s.Arg(0)
	if err := lifecycle.CheckName("context", name); err != nil {
		return cmdutil.Usagef("%v", err)
	}
	p := cmdutil.ContextFromFlags(s.Context).Or(config.Environment()) // without the current context
	if len(p.Addrs) == 0 {
		return cmdutil.Usagef("a context needs an address: --addr node1:7600,node2:7600")
	}
	for _, path := range []*string{&p.CA, &p.Cert, &p.CertKey, &p.TokenFile} {
		if *path == "" {
			continue
		}
		abs, err := filepath.Abs(*path)
		if err != nil {
			return fmt.Errorf("find %s: %w", *path, err)
		}
		*path = abs
	}
	all, err := config.Load()
	if err != nil {
		return err
	}
	if key := cmp.Or(s.String("sign-as"), os.Getenv("CHANCERY_SIGN_AS")); key != "" {
		credential := cmp.Or(p.TokenFile, p.Cert)
		if credential == "" {
			s.Notef("the context has no credential yet: run chancery login --context %s --ssh-key %s", shell.Quote(name), shell.Quote(key))
		} else if err := cmdutil.StoreSigningKey(credential, key); err != nil {
			return fmt.Errorf("store --sign-as: %w", err)
		}
	}
	all.Contexts[name] = p
	all.Current = cmp.Or(all.Current, name)
	if err := cmdutil.SaveContexts(all); err != nil {
		return err
	}
	summary := s.Summary(name)
	if all.Current == name {
		summary.AddSentence("It is the default.")
	} else {
		summary.Next = output.Step{Label: "To make it the default", Command: "chancery context use " + name}
	}
	s.Announce(summary)
	s.Receiptf("saved context %s; the default is %s", name, all.Current)
	return nil
}

func newCmdContextUse() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "use",
		Args:     "NAME",
		Summary:  "set the default context",
		Examples: []string{"chancery context use prod"},
		Complete: []cmdutil.Completer{cmdutil.ContextNames},
		Sentence: "Switched the default context to {name}",
		Run:      useContext,
	}
}

func useContext(s *cmdutil.Session) error {
	if config.IsFile(s.Arg(0)) {
		return cmdutil.Usagef("a context file cannot be the default: pass it to --context, or set CHANCERY_CONTEXT=%s", shell.Quote(s.Arg(0)))
	}
	all, err := config.Load()
	if err != nil {
		return err
	}
	name := s.Arg(0)
	if _, err := all.Find(name); err != nil {
		return cmdutil.UnknownContextError(all, name, err)
	}
	all.Current = name
	if err := cmdutil.SaveContexts(all); err != nil {
		return err
	}
	s.Announce(s.Summary(name))
	warnIfOverridden(s, all)
	return nil
}

// warnIfOverridden warns if the environment overrides the default context.
func warnIfOverridden(s *cmdutil.Session, all config.Contexts) {
	if _, warning := contextInUse(all); warning != "" {
		s.Notef("warning: %s", warning)
	}
}

// contextInUse returns the saved context whose addresses and credential commands use without flags,
// or "" if there is none. warning explains why that is not the default context.
func contextInUse(all config.Contexts) (name, warning string) {
	name = cmp.Or(os.Getenv("CHANCERY_CONTEXT"), all.Current)
	if all.Current == "" {
		return name, ""
	}
	if config.IsFile(name) {
		return "", fmt.Sprintf("commands use the file %s instead of %s, because CHANCERY_CONTEXT is set", name, all.Current)
	}
	env, saved := config.Environment(), all.Contexts[name]
	credential, savedCredential := cmp.Or(env.TokenFile, env.Cert), cmp.Or(saved.TokenFile, saved.Cert)
	const remedy = "unset the CHANCERY_ variables, or pass --context "
	switch {
	case len(env.Addrs) > 0 && !slices.Equal(env.Addrs, saved.Addrs):
		return "", fmt.Sprintf("commands go to %s, because CHANCERY_ADDR or CHANCERY_ADDRS is set; %s", strings.Join(env.Addrs, ","), remedy+name)
	case credential != "" && savedCredential != "" && credential != savedCredential && !cmdutil.SameFile(credential, savedCredential):
		return "", fmt.Sprintf("commands authenticate with %s, because CHANCERY_TOKEN_FILE or CHANCERY_CERT is set; %s", credential, remedy+name)
	case name != all.Current:
		return name, fmt.Sprintf("commands use the context %s instead of %s, because CHANCERY_CONTEXT is set", name, all.Current)
	}
	return name, ""
}

func newCmdContextList() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "list",
		Summary: "list contexts and mark the default with *",
		Description: `
			On a terminal, the star marks the context in use instead. That is another one, or none,
			if the environment overrides the default.`,
		Examples: []string{"chancery context list"},
		Run:      listContexts,
	}
}

func listContexts(s *cmdutil.Session) error {
	all, err := config.Load()
	if err != nil {
		return err
	}
	keys, err := config.LoadSigningKeys()
	if err != nil {
		return err
	}
	type listed struct {
		config.Context
		SignAs string   `json:"sign_as,omitempty"`
		Nodes  []string `json:"nodes,omitempty"` // learned API addresses
	}
	contexts := map[string]listed{}
	v := output.View{Header: []string{"USED", "NAME", "ADDRS", "CA", "TOKEN", "NODES", "SIGN AS"}, Value: struct {
		Current  string            `json:"current"`
		Contexts map[string]listed `json:"contexts"`
	}{all.Current, contexts}}
	used := all.Current // scripts rely on the star for the default
	if s.IsText() {
		used, _ = contextInUse(all)
	}
	for _, name := range output.SortedKeys(all.Contexts) {
		p, star := all.Contexts[name], ""
		if name == used {
			star = "*"
		}
		nodes := cmdutil.LearnedAddrs(p)
		contexts[name] = listed{p, keys.For(p), nodes}
		v.AddRow(name, star, name, strings.Join(p.Addrs, ","), p.CA, p.TokenFile, strings.Join(nodes, ","), keys.For(p))
	}
	warnIfOverridden(s, all)
	return s.Print(v)
}
