package certcmd_test

import (
	"bytes"
	"io"
	"net/http"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestNewKeyOmitsDiscardsKeyOnlyForOlderNode(t *testing.T) {
	for name, tc := range map[string]struct {
		refusal *wire.Error // of a request with the field
		renews  bool
	}{
		"format 5":       {wire.Errorf(wire.Malformed, `unknown field "discards_key"`), true},
		"format 6":       {&wire.Error{Code: wire.Malformed, Unrecognized: true}, true},
		"registered key": {wire.Errorf(wire.CertificateRefused, "admin logs in with this key"), false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			ca := countingCA(t, new(int64))
			if got := clitest.Run(t, ca, "cert issue --issuer corp --dns a.test --out a.pem --key-out a.key"); got.Code != cmdutil.ExitOK {
				t.Fatalf("%+v", got)
			}
			old := clitest.ReadFile(t, "a.key")
			var hadField []bool
			got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
				body, err := io.ReadAll(r.Body)
				if err != nil {
					t.Error(err)
				}
				has := bytes.Contains(body, []byte(`"discards_key"`))
				if hadField = append(hadField, has); has {
					w.WriteHeader(tc.refusal.HTTPStatus())
					clitest.Respond(w, tc.refusal)
					return
				}
				r.Body = io.NopCloser(bytes.NewReader(body))
				ca(w, r)
			}, "cert renew a.pem --key-file a.key --new-key")
			replaced := clitest.ReadFile(t, "a.key") != old
			if !slices.Contains(hadField, true) || slices.Contains(hadField, false) != tc.renews || replaced != tc.renews || (got.Code == cmdutil.ExitOK) != tc.renews {
				t.Errorf("requests with the field: %v; key replaced: %t; %+v", hadField, replaced, got)
			}
		})
	}
}
