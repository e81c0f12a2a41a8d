package keycmd_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestExportChoosesWhatVerifiersRead(t *testing.T) {
	version := func(number uint64, kids ...wire.Text) wire.Version {
		v := wire.Version{Version: number, State: lifecycle.Active, InTrustSet: true}
		for _, kid := range kids {
			v.Instances = append(v.Instances, wire.Instance{KID: kid, Condition: lifecycle.Ready})
		}
		return v
	}
	perNode := []wire.Version{version(2, "a", "b")}
	nowShared := []wire.Version{version(1, "a", "b"), version(2, "c", "c")}
	for _, c := range []struct {
		flags    string
		purpose  lifecycle.Purpose
		versions []wire.Version
		want     string // the query, or "" if the command must fail
	}{
		{"", lifecycle.ForSSH, perNode, "format=ssh"},
		{"", lifecycle.ForToken, perNode, "format=jwks"},
		{"", lifecycle.ForArtifact, nowShared, "format=pem"},
		{"", lifecycle.ForArtifact, perNode, ""},
		{"--version 1", lifecycle.ForArtifact, nowShared, ""},
		{"--out a.pem", lifecycle.ForToken, perNode, ""},
		{"--format pem", lifecycle.ForArtifact, perNode, "format=pem"},
		{"--node n1", lifecycle.ForArtifact, perNode, "format=pem&node=n1"},
		{"--out a.der", lifecycle.ForArtifact, nowShared, "format=der&version=2"},
		{"--out a.der", lifecycle.ForArtifact, perNode, ""},
	} {
		t.Chdir(t.TempDir())
		var query string
		got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/ci") {
				clitest.Respond(w, wire.Key{Name: "ci", Purpose: c.purpose, ActiveVersion: 2, Versions: c.versions})
				return
			}
			query = r.URL.Query().Encode()
			_, _ = io.WriteString(w, strings.Repeat("-----BEGIN PUBLIC KEY-----\nAA==\n-----END PUBLIC KEY-----\n", 2))
		}, "key export ci "+c.flags)
		if c.want == "" {
			if got.Code == 0 || got.Stdout != "" || !strings.Contains(got.Stderr, "--kid") {
				t.Errorf("%s key with %q: got %+v, want a refusal", c.purpose, c.flags, got)
			}
		} else if got.Code != 0 || got.Stderr != "" || query != c.want {
			t.Errorf("%s key with %q: got %+v for the query %q, want %q", c.purpose, c.flags, got, query, c.want)
		}
	}
}
