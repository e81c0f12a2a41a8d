package dev

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/chancery-project/chancery/cmd/daemon"
)

func TestOtherProgramOnThePortIsNotTheNode(t *testing.T) {
	for name, start := range map[string]func(http.Handler) *httptest.Server{"HTTP": httptest.NewServer, "HTTPS": httptest.NewTLSServer} {
		other := start(http.NotFoundHandler())
		defer other.Close()
		conf := daemon.Config{DataDir: t.TempDir()}
		conf.Listen.Public = other.Listener.Addr().String()
		if isListening(conf) {
			t.Errorf("an %s server passes for the node", name)
		}
	}
}
