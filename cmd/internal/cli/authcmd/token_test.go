package authcmd_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestTokenArgumentsAreNeitherSentNorPrinted(t *testing.T) {
	const id, secret = "3f9c2a7be01d4c58", "S3cr3tS3cr3tS3cr3t-S3cr3t_S3cr3tS3cr3tS3cr3"
	for line, want := range map[string]string{
		"token revoke TOKEN":                        wire.Path(wire.PathRevokeToken, id),
		"token revoke TOKEN --compromised":          `token:` + id + `"`,
		"acme revoke TOKEN":                         wire.Path(wire.PathRevokeToken, id),
		"rotation pause ci --reason=leaked:TOKEN":   id + "_REDACTED",
		"principal show TOKEN --verbose":            id + "_REDACTED",
		"auth whoami --token-file=TOKEN":            id + "_REDACTED",
		"auth whoami --token-file=TOKEN -o json":    id + "_REDACTED",
		"status --check --token-file=missing/TOKEN": id + "_REDACTED",
		"TOKEN": id + "_REDACTED",
	} {
		var sent string
		got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body) // a short read fails the comparison
			sent += r.URL.String() + string(body)
			clitest.Respond(w, wire.Operation{Reached: wire.Committed, Complete: true})
		}, strings.Replace(line, "TOKEN", "chy_"+id+"_"+secret, 1))
		if all := sent + got.Stdout + got.Stderr; strings.Contains(all, "S3cr3t") || !strings.Contains(all, want) {
			t.Errorf("%s: sent %q, printed %+v; want %q and no secret", line, sent, got, want)
		}
	}
}

func TestTokenListShowsExpiredTokens(t *testing.T) {
	past, future := wire.AsTime(time.Now().AddDate(-1, 0, 0)), wire.AsTime(time.Now().AddDate(1, 0, 0))
	for want, token := range map[string]wire.Token{
		" live ":    {ExpiresAt: future},
		" expired ": {ExpiresAt: past},
		" revoked ": {ExpiresAt: past, RevokedAt: past},
	} {
		got := clitest.Run(t, func(w http.ResponseWriter, _ *http.Request) {
			clitest.Respond(w, wire.List[wire.Token]{Items: []wire.Token{token}})
		}, "token list")
		if !strings.Contains(got.Stdout, want) {
			t.Errorf("token list printed %+v for %+v, want the state %q", got, token, want)
		}
	}
}
