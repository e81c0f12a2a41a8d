package signcmd_test

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/root"
	"github.com/chancery-project/chancery/fsm/fsmtest/memnet"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestSlowUploadWithUnreadableKey uploads for longer than the default timeout, as a caller who does
// not learn the algorithm.
func TestSlowUploadWithUnreadableKey(t *testing.T) {
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	cmdutil.DialNode = memnet.Dial
	defer func() { cmdutil.DialNode = nil }()
	for size, wantUpload := range map[int]bool{16 * wire.UploadStepBytes: true, wire.MaxUploadBytes + 1: false} {
		synctest.Test(t, func(t *testing.T) {
			node := &httptest.Server{Listener: memnet.Listen(), Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodGet {
					clitest.RespondError(wire.Denied)(w)
					return
				}
				if !wantUpload || r.Header.Get("Content-Type") != wire.TypeBinary {
					t.Errorf("%d bytes were sent as %s", size, r.Header.Get("Content-Type"))
				}
				for read, status := int64(0), http.StatusContinue; read < r.ContentLength; status = http.StatusProcessing {
					w.Header().Set(wire.HeaderReceived, strconv.FormatInt(read, 10))
					w.WriteHeader(status)
					n, err := io.CopyN(io.Discard, r.Body, max(1, min(wire.UploadStepBytes, r.ContentLength-1-read)))
					if err != nil {
						return
					}
					if read += n; read < r.ContentLength {
						time.Sleep(9 * time.Second)
					}
				}
				clitest.Respond(w, wire.Signature{})
			})}}
			node.Start()
			defer node.Close()
			var out bytes.Buffer
			code := root.RunContext(t.Context(), strings.Fields("chancery sign pq --in - --addr "+node.URL), bytes.NewReader(make([]byte, size)), &out, &out)
			if (code == 0) != wantUpload {
				t.Errorf("%d bytes: exit %d, %s", size, code, &out)
			}
		})
	}
}
