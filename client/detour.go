package client

import (
	"cmp"
	"net/http"
	"strings"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

const (
	detourTTL  = time.Minute
	maxDetours = 1024
	maxSigners = 16 // in one wire.HeaderSigners
)

// detour is the node that served a request after the preferred nodes could not.
type detour struct {
	base    string
	expires time.Time
}

// signersOf returns the base URLs of the nodes that a refusal recommends instead.
func signersOf(h http.Header) (out []string) {
	for addr := range strings.SplitSeq(cmp.Or(h.Get(wire.HeaderSigners), h.Get(wire.HeaderConnected)), ",") {
		if base, err := baseURL("https://" + addr); err == nil && len(out) < maxSigners {
			out = append(out, base)
		}
	}
	return out
}

// detourFor returns the base URL to try first for a path, or "". The caller holds c.mu.
func (c *Client) detourFor(path string) string {
	if d, ok := c.detours[path]; ok && time.Now().Before(d.expires) {
		return d.base
	}
	return ""
}

// setDetour sends later requests for a path to base first. "" removes the detour.
func (c *Client) setDetour(path, base string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if base == "" {
		delete(c.detours, path)
		return
	}
	if c.detours == nil || len(c.detours) >= maxDetours {
		c.detours = map[string]detour{}
	}
	c.detours[path] = detour{base, time.Now().Add(detourTTL)}
}
