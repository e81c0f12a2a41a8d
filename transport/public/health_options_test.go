package public

import (
	"errors"
	"net/http"
	"testing"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestProbesAcceptOPTIONS(t *testing.T) {
	s := start(t, func(c *Config) { c.Ready = func(string) error { return errors.New("catching up") } })
	for path, want := range map[string]int{wire.PathLive: http.StatusOK, wire.PathReady: http.StatusServiceUnavailable, wire.PathWellKnownJWKS: http.StatusMethodNotAllowed} {
		if w := s.ask(http.MethodOptions, path); w.Code != want {
			t.Errorf("%s: got %d, want %d", path, w.Code, want)
		}
	}
}
