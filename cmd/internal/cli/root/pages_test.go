package root

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/api"
	"github.com/chancery-project/chancery/transport/wire"
)

// A pagingNode serves every paged route of the API in three empty pages, and refuses other requests.
type pagingNode struct {
	mu     sync.Mutex
	unread map[string]bool // by path: whether the latest page was not the last
}

func (n *pagingNode) handler() http.Handler {
	mux := http.NewServeMux()
	for _, e := range api.Endpoints() {
		if isPaged(e) {
			mux.HandleFunc(e.Method+" "+e.Pattern, n.servePage)
		}
	}
	return mux
}

func (n *pagingNode) servePage(w http.ResponseWriter, r *http.Request) {
	w.Header().Set(wire.HeaderEpoch, "1")
	w.Header().Set(wire.HeaderIndex, "7")
	w.Header().Set(wire.HeaderNode, "n1")
	page := map[string]any{"items": []any{}, "complete": true}
	if r.URL.Path == wire.PathNodes {
		page["items"] = []wire.Node{{Name: "n1"}}
	}
	// As a real node does, it returns all nodes unless the request has a limit.
	if r.URL.Path != wire.PathNodes || r.URL.Query().Has(wire.QueryLimit) {
		next := map[string]wire.Text{"": "1", "1": "2"}[r.FormValue(wire.QueryCursor)]
		page["next"] = next
		n.mu.Lock()
		n.unread[r.URL.Path] = next != ""
		n.mu.Unlock()
	}
	_ = json.NewEncoder(w).Encode(page) // the command reports a broken response
}

func isPaged(e api.Endpoint) bool {
	return e.Method == http.MethodGet && slices.Contains(e.Query, wire.QueryCursor)
}

// requiredFlags has the flags without which a list is a usage error.
var requiredFlags = map[string]string{"issuer affected": "--node n1"}

// TestEveryListReadsAllPages runs each command that has --limit or a paged route.
func TestEveryListReadsAllPages(t *testing.T) {
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	endpoints, tested := api.Endpoints(), 0
	var walk func(parent string, commands []*cmdutil.Command)
	walk = func(parent string, commands []*cmdutil.Command) {
		for _, c := range commands {
			name := strings.TrimSpace(parent + " " + c.Name)
			walk(name, c.Subcommands)
			hasLimit := slices.ContainsFunc(c.Flags, func(f cmdutil.Flag) bool { return f.Names()[0] == "limit" })
			row := access.Named(name)
			if hasPagedRoute := row != nil && isPaged(endpoints[row.Route]); !hasLimit && !hasPagedRoute {
				continue
			}
			tested++
			arguments := strings.Repeat(" 1", len(strings.Fields(c.Args)))
			t.Run(name, func(t *testing.T) { checkReadsAllPages(t, name+arguments+" "+requiredFlags[name], hasLimit) })
		}
	}
	walk("", newCmdRoot().Subcommands)
	if tested == 0 {
		t.Error("found no list")
	}
}

// checkReadsAllPages fails if a command succeeds before the last page. A command that is not a list may
// fail instead, because the pages lack the item that it looks for.
func checkReadsAllPages(t *testing.T, line string, isList bool) {
	node := &pagingNode{unread: map[string]bool{}}
	server := httptest.NewServer(node.handler())
	var output bytes.Buffer
	code := Run(strings.Fields("chancery "+line+" -o json --addr "+server.URL), strings.NewReader(""), &output, &output)
	server.Close()
	if len(node.unread) == 0 || (isList && code != cmdutil.ExitOK) {
		t.Fatalf("exit code %d after reading %d lists: %s", code, len(node.unread), &output)
	}
	for path, unread := range node.unread {
		if unread && code == cmdutil.ExitOK {
			t.Errorf("it succeeds without the last page of %s; use cmdutil.ListAll or cmdutil.PrintList", path)
		}
	}
}
