package auditcmd_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestEventCSVEndsWithID(t *testing.T) {
	for _, command := range []string{"events", "key history ci"} {
		got := clitest.Run(t, func(w http.ResponseWriter, _ *http.Request) {
			clitest.Respond(w, wire.List[wire.Event]{Items: []wire.Event{{ID: "1-12"}}})
		}, command+" -o csv")
		header, row, _ := strings.Cut(got.Stdout, "\n")
		if header != "at,kind,subject,node,by,change,reason,epoch,index,kid,request,detail,id" || !strings.HasSuffix(row, ",1-12\n") || strings.Count(row, ",") != 12 {
			t.Errorf("%s: %+v", command, got)
		}
	}
}

// A journal is one node's: its second page is not taken from whoever answers.
func TestRunReadsOneJournal(t *testing.T) {
	first := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		clitest.Respond(w, wire.List[wire.AuditRecord]{Items: []wire.AuditRecord{{Seq: 2, Node: "n1", Kind: "sign"}}})
	}))
	defer first.Close()
	got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == wire.Path(wire.PathNode, "n1"):
			clitest.Respond(w, wire.Node{Name: "n1", Addrs: lifecycle.Addrs{API: first.URL}})
		case r.URL.Query().Get(wire.QueryCursor) == "": // n1 is asked first, and then not reached under this address
			clitest.Respond(w, wire.List[wire.AuditRecord]{Items: []wire.AuditRecord{{Seq: 1, Node: "n1", Kind: "sign"}}, Next: "1"})
		default:
			clitest.Respond(w, wire.List[wire.AuditRecord]{Items: []wire.AuditRecord{{Seq: 9, Node: "n2", Kind: "sign"}}})
		}
	}, "audit export --all-nodes=false")
	if strings.Contains(got.Stdout, "n2") || strings.Count(got.Stdout, `"n1"`) != 2 {
		t.Errorf("%+v", got)
	}
}

func TestRunFollowsEvents(t *testing.T) {
	got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get(wire.QueryFrom) == "1-8" { // taken up again behind the last event
			w.WriteHeader(http.StatusForbidden)
			clitest.Respond(w, wire.Errorf(wire.Denied, "your role was withdrawn"))
			return
		}
		fmt.Fprint(w, "id: 1-9\ndata: {\"id\":\"1-9\",\"kind\":\"key.revoked\",\"key\":\"ci\",\"version\":3,\"index\":9}\n\n")
	}, "events --follow --from 1-3 -o json")
	var e wire.Event
	if err := json.Unmarshal([]byte(got.Stdout), &e); err != nil || e.Kind != "key.revoked" || got.Code != cmdutil.ExitRefused || !strings.Contains(got.Stderr, "withdrawn") {
		t.Errorf("%+v, %v", got, err)
	}
}
