package vault

import (
	"net/http"
	"net/url"
	"strconv"

	"github.com/chancery-project/chancery/cmd/internal/inproc"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// version is the Vault release that clients should assume.
const version = "1.14.0"

// sealed reports whether a load balancer should avoid this node.
func (c *call) sealed() bool {
	w := inproc.NewRecorder(c.w)
	r := http.Request{Method: http.MethodGet, URL: &url.URL{Path: wire.PathReady, RawQuery: "for=" + transport.ReadyForTraffic}, RemoteAddr: c.r.RemoteAddr}
	c.Public.ServeHTTP(w, r.WithContext(c.r.Context()))
	return w.Status() != http.StatusOK
}

func (c *call) health() error {
	sealed, status, override := c.sealed(), http.StatusOK, "activecode"
	if sealed {
		status, override = http.StatusServiceUnavailable, "sealedcode"
	}
	if text := c.r.URL.Query().Get(override); text != "" {
		var err error
		if status, err = strconv.Atoi(text); err != nil || status < 200 || status > 599 {
			return invalid("%s must be an HTTP status from 200 to 599", override)
		}
	}
	return c.writeJSON(status, object{"initialized": true, "sealed": sealed, "standby": false, "performance_standby": false,
		"server_time_utc": c.Clock().Unix(), "version": version})
}

func (c *call) sealStatus() error {
	return c.writeJSON(http.StatusOK, object{"type": "chancery", "initialized": true, "sealed": c.sealed(), "t": 0, "n": 0, "progress": 0, "version": version})
}

func (c *call) leader() error {
	return c.writeJSON(http.StatusOK, object{"ha_enabled": false, "is_self": false, "leader_address": ""})
}

// mountInfo responds like a Vault without this route, so that templates do not assume a KV mount.
func (c *call) mountInfo() error { return wire.Errorf(wire.NotFound, "unsupported path") }

// readMount confirms that a mount exists. Terraform checks that when it refreshes a certificate.
func (c *call) readMount() error {
	if err := c.authorize(); err != nil {
		return err
	}
	kind, rest := c.findMount(c.arg + "/")
	if kind == unmounted || rest != "" {
		return c.unsupportedPath()
	}
	return c.respond(object{"type": kind, "description": "", "accessor": "", "config": object{}, "options": nil, "local": false, "seal_wrap": false})
}
