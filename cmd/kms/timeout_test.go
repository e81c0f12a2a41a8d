package kms

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/fsmtest/memnet"
	"github.com/chancery-project/chancery/transport/wire"
)

type slowReader struct{}

func (slowReader) Read([]byte) (int, error) {
	time.Sleep(2 * timeout)
	return 0, io.EOF
}

func TestSlowMessageDoesNotTimeOut(t *testing.T) {
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	defer func() { newClient = client.FromEnv }()
	synctest.Test(t, func(t *testing.T) {
		node := &httptest.Server{Listener: memnet.Listen(), Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			response := `{"alg":"ES256","active_version":1,"versions":[{"version":1,"instances":[{"kid":"a","may_sign":true,"pem":"a"}]}]}`
			if r.Method == http.MethodPost {
				response = `{"kid":"a","signature":"AQID","valid":true}`
			}
			w.Header().Set(wire.HeaderEpoch, "1")
			w.Header().Set(wire.HeaderIndex, "1")
			if _, err := io.WriteString(w, response); err != nil {
				t.Error(err)
			}
		})}}
		node.Start()
		defer node.Close()
		newClient = func(...func(*client.Config)) (*client.Client, error) {
			return client.New(client.Config{Addrs: []string{node.URL}, Dial: memnet.Dial})
		}
		for _, method := range []string{"signMessage", "verifySignature"} {
			var out bytes.Buffer
			args := []string{Name, protocolVersion, `{"initOptions":{"keyResourceID":"ci"},"methodName":"` + method + `"}`}
			if code := Run(args, io.MultiReader(strings.NewReader("a"), slowReader{}), &out); code != 0 {
				t.Errorf("%s: exit %d, %s", method, code, &out)
			}
		}
	})
}
