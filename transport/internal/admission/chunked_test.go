package admission

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestChunkedResponseIsLimitedAsDownload(t *testing.T) {
	g := NewGate(t.Context(), 100, func(w http.ResponseWriter, _ Class) { w.WriteHeader(http.StatusServiceUnavailable) })
	g.maxDownloads = 0
	for encoding, want := range map[string]int{"": http.StatusOK, "chunked": http.StatusServiceUnavailable} {
		w := httptest.NewRecorder()
		g.Serve(w, httptest.NewRequest(http.MethodGet, "/", nil), nil, Class{Name: "read"}, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Transfer-Encoding", encoding)
			_, _ = io.WriteString(w, "body")
		}))
		if w.Code != want {
			t.Errorf("Transfer-Encoding %q: got %d, want %d", encoding, w.Code, want)
		}
	}
}
