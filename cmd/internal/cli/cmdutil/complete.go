package cmdutil

import (
	"context"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/sso"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// A Completer returns the shell completions of an argument or flag, or nil if it fails.
type Completer func() []string

// Completers for the objects that several command groups refer to.
var (
	KeyNames       = ListCompleter((*client.Client).Keys, func(k wire.KeySummary) string { return k.Name })
	IssuerNames    = ListCompleter((*client.Client).Issuers, func(i wire.Issuer) string { return i.Name })
	ProfileNames   = ListCompleter((*client.Client).Profiles, func(p wire.Profile) string { return p.Name })
	PrincipalNames = ListCompleter((*client.Client).Principals, func(p wire.Principal) string { return p.Name })
	NodeNames      = ListCompleter((*client.Client).Nodes, func(n wire.Node) string {
		if n.Status == lifecycle.Removed {
			return ""
		}
		return n.Name
	})
)

// Words completes a fixed list.
func Words[T ~string](words ...T) Completer {
	return func() []string { return Strings(words) }
}

// ContextNames completes the saved contexts.
func ContextNames() []string {
	all, err := config.Load()
	if err != nil {
		return nil
	}
	return output.SortedKeys(all.Contexts)
}

// ListCompleter completes the first page of a list, skipping items for which name returns "".
func ListCompleter[T any](list Request[wire.List[T]], name func(T) string) Completer {
	return RequestCompleter(list, func(page wire.List[T]) (names []string) {
		for _, item := range page.Items {
			if n := name(item); n != "" {
				names = append(names, n)
			}
		}
		return names
	})
}

// RequestCompleter completes the names in a response from the current cluster.
func RequestCompleter[T any](request Request[T], names func(T) []string) Completer {
	const timeout = 2 * time.Second // a shell must not hang on Tab
	return func() []string {
		c, err := client.FromEnv(sso.Configure, func(c *client.Config) { c.Timeout = timeout })
		if err != nil {
			return nil
		}
		defer c.Close()
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		response, err := request(c, ctx)
		if err != nil {
			return nil
		}
		return names(response)
	}
}
