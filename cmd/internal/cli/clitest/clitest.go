package clitest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/root"
	"github.com/chancery-project/chancery/fsm/fsmtest/memnet"
	"github.com/chancery-project/chancery/transport/wire"
)

// RequestID is a valid request ID.
const RequestID = "01900000-0000-7000-8000-00000000000a"

// RespondError returns a function that responds with the given error code.
func RespondError(code wire.Code) func(http.ResponseWriter) {
	return func(w http.ResponseWriter) {
		e := wire.Errorf(code, "no")
		w.WriteHeader(e.HTTPStatus())
		Respond(w, e)
	}
}

// ReadFile returns the contents of a file, or "" if it does not exist.
func ReadFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return string(b)
}

// Result is the exit code and output of a command.
type Result struct {
	Code           int
	Stdout, Stderr string
}

// Run runs a command line against a fake node.
func Run(t *testing.T, handle http.HandlerFunc, line string) Result {
	t.Helper()
	return RunArgs(t, handle, strings.Fields(line)...)
}

// RunArgs is like Run, for arguments that contain spaces.
func RunArgs(t *testing.T, handle http.HandlerFunc, args ...string) Result {
	t.Helper()
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	node := httptest.NewServer(handle)
	defer node.Close()
	var out, errOut bytes.Buffer
	code := root.Run(append(append([]string{"chancery"}, args...), "--addr", node.URL), strings.NewReader(""), &out, &errOut)
	return Result{code, out.String(), errOut.String()}
}

// RunUntilTimeout is like Run, for commands that time out. It uses a fake clock, which advances
// only while both the command and the node are blocked.
func RunUntilTimeout(t *testing.T, handle http.HandlerFunc, line string) Result {
	t.Helper()
	var out, errOut bytes.Buffer
	code := RunWithStreams(t, handle, line, &out, &errOut)
	return Result{code, out.String(), errOut.String()}
}

// RunWithStreams is RunUntilTimeout with the caller's stdout and stderr. It returns the exit code.
func RunWithStreams(t *testing.T, handle http.HandlerFunc, line string, out, errOut io.Writer) (code int) {
	t.Helper()
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	cmdutil.DialNode = memnet.Dial
	defer func() { cmdutil.DialNode = nil }()
	synctest.Test(t, func(t *testing.T) {
		node := &httptest.Server{Listener: memnet.Listen(), Config: &http.Server{Handler: handle}}
		node.Start()
		defer node.Close()
		// The timeout is no multiple of a polling interval, so it never expires during a request.
		args := strings.Fields("chancery " + line + " --timeout 2513ms --addr " + node.URL)
		code = root.RunContext(t.Context(), args, strings.NewReader(""), out, errOut)
	})
	return code
}

// Respond writes v as a node's JSON response.
func Respond(w http.ResponseWriter, v any) {
	w.Header().Set(wire.HeaderEpoch, "1")
	w.Header().Set(wire.HeaderIndex, "7")
	_ = json.NewEncoder(w).Encode(v) // the program sees what arrived
}

// Pages serves items as a list with at most two items per page. A cursor is an item's index.
func Pages[T any](items []T) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		start, _ := strconv.Atoi(r.FormValue(wire.QueryCursor)) // 0 if absent
		limit, _ := strconv.Atoi(r.FormValue(wire.QueryLimit))
		end := min(start+min(cmp.Or(limit, 2), 2), len(items))
		page := wire.List[T]{Items: items[start:end]}
		if end < len(items) {
			page.Next = wire.Text(strconv.Itoa(end))
		}
		Respond(w, page)
	}
}
