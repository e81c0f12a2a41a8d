package certcmd_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestProfileHintOnlyAfterOmission(t *testing.T) {
	for warning, wantHint := range map[string]bool{
		`the certificate omits the requested subject attribute "CN=app"`: true,
		"Go programs will reject the certificate":                        false,
	} {
		t.Chdir(t.TempDir())
		got := clitest.Run(t, func(w http.ResponseWriter, r *http.Request) {
			response := httptest.NewRecorder()
			countingCA(t, new(int64))(response, r)
			var issued wire.IssuedCertificate
			if err := json.Unmarshal(response.Body.Bytes(), &issued); err != nil {
				t.Error(err)
			}
			issued.Warnings = []string{warning}
			clitest.Respond(w, issued)
		}, "cert issue --issuer corp --cn app --out a.pem --key-out a.key")
		if got.Code != cmdutil.ExitOK || !strings.Contains(got.Stderr, warning) || strings.Contains(got.Stderr, "chancery profile show") != wantHint {
			t.Errorf("%s: %+v, want the hint: %v", warning, got, wantHint)
		}
	}
}
