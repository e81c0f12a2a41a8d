package daemon

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestProfiles(t *testing.T) {
	h := withProfiles(http.NotFoundHandler())
	for path, want := range map[string]int{
		"heap": http.StatusOK, "allocs": http.StatusOK, "goroutine": http.StatusOK,
		"goroutine?debug=2": http.StatusBadRequest, "profile?seconds=121": http.StatusBadRequest, "heap?seconds=-1": http.StatusBadRequest,
		"": http.StatusNotFound, "cmdline": http.StatusNotFound, "trace": http.StatusNotFound, "symbol": http.StatusNotFound,
	} {
		const form = "--b\r\nContent-Disposition: form-data; name=\"debug\"\r\n\r\n2\r\n--b--\r\n"
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/debug/pprof/"+path, strings.NewReader(form))
		r.Header.Set("Content-Type", "multipart/form-data; boundary=b")
		h.ServeHTTP(w, r)
		if gzipped := bytes.HasPrefix(w.Body.Bytes(), []byte{0x1f, 0x8b}); w.Code != want || gzipped != (want == http.StatusOK) {
			t.Errorf("%s: got %d with %.40q, want %d", path, w.Code, w.Body, want)
		}
	}
}
