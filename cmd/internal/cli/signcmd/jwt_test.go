package signcmd_test

import (
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
)

func TestSignJWTWarnsAboutClaimTypes(t *testing.T) {
	t.Chdir(t.TempDir())
	node := func(w http.ResponseWriter, _ *http.Request) { clitest.Respond(w, map[string]string{"token": "a.b.c"}) }
	for claims, warnings := range map[string]int{
		`{"sub": 42}`: 1,
		`{"iss": null, "jti": 1, "aud": ["a", 2]}`: 3,
		`{"sub": ["a"]}`: 1,
		`{"sub": "a", "aud": ["a", "b"], "other": 1}`: 0,
	} {
		if err := os.WriteFile("claims.json", []byte(claims), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := clitest.Run(t, node, "jwt sign web --claims claims.json"); got.Code != 0 || strings.Count(got.Stderr, "not a string") != warnings {
			t.Errorf("%s: got %+v, want %d warnings", claims, got, warnings)
		}
	}
}
