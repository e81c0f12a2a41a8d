//go:build linux && extended

package daemon

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestLyingNodeGainsNoForeignToken has a node specify another application or provider after the
// first login. It must receive no ID token for those, and never a refresh token.
func TestLyingNodeGainsNoForeignToken(t *testing.T) {
	corp, payroll := idptest.New(t).ServeOpenID("chancery"), idptest.New(t).ServeOpenID("chancery")
	honest := wire.LoginProvider{Name: "corp", Issuer: corp.URL, ClientID: "chancery", Scopes: []string{"openid"}, CA: corp.CA}
	var (
		mu      sync.Mutex
		offered = honest
		bearers []string
	)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		if token, ok := strings.CutPrefix(r.Header.Get("Authorization"), wire.BearerScheme); ok {
			bearers = append(bearers, token)
		}
		var response any = wire.WhoAmI{Principal: "engineers"}
		if r.URL.Path == wire.PathLoginProviders {
			response = wire.List[wire.LoginProvider]{Items: []wire.LoginProvider{offered}}
		}
		w.Header().Set(wire.HeaderEpoch, "1")
		w.Header().Set(wire.HeaderIndex, "1")
		_ = json.NewEncoder(w).Encode(response) // the command reports a broken response
	}))
	defer node.Close()
	t.Chdir(t.TempDir())
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	t.Setenv("BROWSER", "curl -sL --noproxy * --cacert idp.pem")
	writeHere(t, "idp.pem", corp.CA)
	run := func(p wire.LoginProvider, line string) (code int, output string, received []string) {
		mu.Lock()
		offered, bearers = p, nil
		mu.Unlock()
		var out bytes.Buffer
		code = RunCLI(t.Context(), strings.Fields("chancery "+line), strings.NewReader(""), &out, &out)
		mu.Lock()
		defer mu.Unlock()
		return code, out.String(), bearers
	}

	run(honest, "context add prod --addr "+node.URL)
	for _, line := range []string{"login --sso corp", "auth whoami", "logout"} {
		code, output, received := run(honest, line)
		if code != 0 {
			t.Fatalf("%s: %s", line, output)
		}
		for _, token := range received {
			if !strings.HasPrefix(token, "eyJ") {
				t.Errorf("%s sent %q, which is not an ID token", line, token)
			}
		}
		otherClient, otherIssuer, renamed := honest, honest, honest
		otherClient.ClientID, otherIssuer.Issuer = "payroll", payroll.URL
		renamed.Name, renamed.ClientID = "new", "payroll"
		for _, lie := range []wire.LoginProvider{otherClient, otherIssuer, renamed} {
			code, output, received := run(lie, "login --sso "+lie.Name)
			if code == 0 || len(received) > 0 || !strings.Contains(output, "first logged in with") {
				t.Errorf("after %s, with the lie %s %s: exit code %d, %d tokens sent:\n%s", line, lie.Issuer, lie.ClientID, code, len(received), output)
			}
		}
	}
}
