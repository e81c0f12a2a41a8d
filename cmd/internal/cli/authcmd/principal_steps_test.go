package authcmd_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/principalnames"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestNamesDoNotBlockReplace(t *testing.T) {
	stored := func(w http.ResponseWriter) {
		terms := principalnames.Terms("web", pki.Names{DNS: []string{"web.test"}})
		clitest.Respond(w, wire.Profile{Name: principalnames.ProfileName("web"), Terms: terms})
	}
	const ungrant = "chancery principal ungrant web --dns web.test"
	for _, c := range []struct {
		name, flags, want string
		read, drop        func(http.ResponseWriter)
	}{
		{"unreadable", "", "could not be read", clitest.RespondError(wire.NotLeader), nil},
		{"denied", "", ungrant, stored, clitest.RespondError(wire.Denied)},
		{"refused", "", ungrant, stored, clitest.RespondError(wire.Invalid)},
		{"request ID", " --request-id " + clitest.RequestID, ungrant, stored, nil},
	} {
		replaced := false
		got := clitest.RunUntilTimeout(t, func(w http.ResponseWriter, r *http.Request) {
			isProfile := strings.Contains(r.URL.Path, principalnames.ProfileName("web"))
			switch {
			case isProfile && r.Method == http.MethodGet:
				c.read(w)
			case isProfile:
				c.drop(w)
			default:
				if r.Method == http.MethodPost && !r.URL.Query().Has("plan") {
					replaced = true
				}
				clitest.Respond(w, wire.Operation{Reached: wire.Committed, Committed: &wire.Reached{At: 1}, Complete: true})
			}
		}, "principal add web --replace"+c.flags)
		if got.Code != 0 || !replaced || !strings.Contains(got.Stdout, c.want) {
			t.Errorf("%s: replaced is %t, and the result is %+v; want the warning %q", c.name, replaced, got, c.want)
		}
	}
}

func TestPendingReplaceWarnsAboutKeptNames(t *testing.T) {
	for _, format := range []string{"table", "text", "json"} {
		got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
			if name := principalnames.ProfileName("web"); strings.Contains(r.URL.Path, name) {
				clitest.Respond(w, wire.Profile{Name: name, Terms: principalnames.Terms("web", pki.Names{DNS: []string{"web.test"}})})
				return
			}
			clitest.Respond(w, wire.Operation{RequestID: clitest.RequestID, Status: wire.PendingApproval, Needs: 1})
		}, "principal add web --replace --request-id "+clitest.RequestID+" -o "+format)
		if got.Code != cmdutil.ExitPending || strings.Count(got.Stderr, "keeps its certificate names") != 1 {
			t.Errorf("%s: got %+v, want a pending change with one warning about its names", format, got)
		}
	}
}

func TestFailedWarningsDoNotBlockReplace(t *testing.T) {
	changes := 0
	got := clitest.RunUntilTimeout(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method != http.MethodGet:
			if !r.URL.Query().Has("plan") {
				changes++
			}
			clitest.Respond(w, wire.Operation{Reached: wire.Committed, Committed: &wire.Reached{At: 1}, Complete: true})
		case strings.Contains(r.URL.Path, principalnames.ProfileName("web")):
			clitest.RespondError(wire.ProfileNotFound)(w)
		default:
			clitest.RespondError(wire.NotLeader)(w)
		}
	}, "principal add web --replace --dns web.test")
	if got.Code != 0 || changes != 2 || strings.Count(got.Stdout, "could not check") != 4 {
		t.Errorf("got %d changes and %+v, want 2 changes and 4 warnings", changes, got)
	}
}
