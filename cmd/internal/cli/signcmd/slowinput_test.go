package signcmd_test

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/root"
	"github.com/chancery-project/chancery/fsm/fsmtest/memnet"
)

type slowReader struct{}

func (slowReader) Read([]byte) (int, error) {
	time.Sleep(2 * time.Minute)
	return 0, io.EOF
}

func TestSlowInputDoesNotUseUpTimeout(t *testing.T) {
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	cmdutil.DialNode = memnet.Dial
	defer func() { cmdutil.DialNode = nil }()
	for _, line := range []string{"sign ci --in -", "sign ci --in - --timeout 5s", "jwt sign ci --claims -"} {
		synctest.Test(t, func(t *testing.T) {
			node := &httptest.Server{Listener: memnet.Listen(), Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				clitest.Respond(w, map[string]string{"purpose": "artifact", "alg": "ES256"})
			})}}
			node.Start()
			defer node.Close()
			var out bytes.Buffer
			in := io.MultiReader(strings.NewReader("{}"), slowReader{})
			if code := root.RunContext(t.Context(), strings.Fields("chancery "+line+" --addr "+node.URL), in, &out, &out); code != 0 {
				t.Errorf("%s: exit %d, %s", line, code, &out)
			}
		})
	}
}
