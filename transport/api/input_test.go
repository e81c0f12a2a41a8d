package api

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/chancery-project/chancery/transport/wire"
)

func utf16Text(order binary.AppendByteOrder, mark bool, s string) string {
	var b []byte
	if mark {
		b = order.AppendUint16(b, 0xfeff)
	}
	for _, u := range utf16.Encode([]rune(s)) {
		b = order.AppendUint16(b, u)
	}
	return string(b)
}

// TestBodiesAsProgramsSendThem: the same request in the encodings and under the media
// types that HTTP libraries choose is the same request, or the refusal names the cause.
func TestBodiesAsProgramsSendThem(t *testing.T) {
	n := start(t)
	const body = `{"name":"deploy","roles":["signer:ci-*"],"comment":"für Zoë 𝔸"}`
	id := newID()
	first := n.ask("admin", "POST", wire.PathPrincipals, body, wire.HeaderRequestID, id)
	get[wire.Operation](t, first)
	for _, c := range []struct{ name, body, media string }{
		{"UTF-8 mark", "\ufeff" + body, wire.TypeJSON},
		{"charset", body, "application/json; charset=UTF-8"},
		{"quoted charset", body, `Application/JSON;charset="utf-8"`},
		{"blanks around it", "\r\n\t " + body + " \r\n", wire.TypeJSON},
	} {
		r := n.ask("admin", "POST", wire.PathPrincipals, c.body, wire.HeaderRequestID, strings.ToUpper(id), "Content-Type", c.media)
		if op := get[wire.Operation](t, r); r.header.Get(wire.HeaderReplayed) != "true" || op.Subject != "deploy" {
			t.Errorf("%s: it is taken for another request: %s", c.name, r.body)
		}
	}
	for _, c := range []struct{ name, body, media, want string }{
		{"Latin-1", strings.ReplaceAll(body, "ü", "\xfc"), wire.TypeJSON, "at byte 53, the body is not UTF-8"},
		{"Latin-1 that says so", strings.ReplaceAll(body, "ü", "\xfc"), "application/json; charset=ISO-8859-1", `the charset "iso-8859-1"`},
		{"half of a character", `{"name":"x","roles":[],"comment":"\ud83d"}`, wire.TypeJSON, "at byte 34, the body has an escape that is invalid or half of a character"},
		{"UTF-16 of PowerShell", utf16Text(binary.LittleEndian, true, body), "application/json; charset=utf-16", `the charset "utf-16"`},
		{"UTF-16 without a mark", utf16Text(binary.LittleEndian, false, body), wire.TypeJSON, "the body is not UTF-8"},
		{"UTF-16, the other order", utf16Text(binary.BigEndian, true, body), wire.TypeJSON, "the body is not UTF-8"},
	} {
		if e := refused(t, n.ask("admin", "POST", wire.PathPrincipals, c.body, "Content-Type", c.media), wire.Malformed); !strings.Contains(e.Message, c.want) {
			t.Errorf("%s: %q does not say %q", c.name, e.Message, c.want)
		}
	}
	if e := refused(t, n.ask("admin", "POST", wire.PathPrincipals, body, "Content-Type", "application/x-www-form-urlencoded"), wire.UnsupportedMedia); !strings.Contains(e.Hint, wire.TypeJSON) {
		t.Errorf("what curl -d sends by itself is refused without a way out: %+v", e)
	}
}

// TestAddressesAsProgramsWriteThem: a slash at the end and what keeps caches away from a
// read change nothing; what could have been meant is refused.
func TestAddressesAsProgramsWriteThem(t *testing.T) {
	n := start(t)
	get[wire.Operation](t, n.ask("admin", "POST", wire.PathKeys+"/", createCI))
	plain := get[wire.List[wire.KeySummary]](t, n.ask("admin", "GET", wire.PathKeys+"?limit=1", nil))
	for _, path := range []string{"/v1/keys/?limit=1", "/v1/keys?t=1766000000&limit=1", "/v1/keys?limit=1&_=1&_=2", "/v1/keys?limit=%201", "/v1/keys/?_dc=7&limit=1%20"} {
		if l := get[wire.List[wire.KeySummary]](t, n.ask("admin", "GET", path, nil)); len(l.Items) != 1 || l.Items[0].Name != plain.Items[0].Name {
			t.Errorf("%s = %+v", path, l.Items)
		}
	}
	get[wire.Key](t, n.ask("admin", "GET", "/v1/keys/ci/?t=1", nil))
	get[json.RawMessage](t, n.ask("", "GET", wire.PathOpenAPI+"?t=1", nil))
	for _, path := range []string{"/v1/keys?page=2", "/v1/keys?limi=1", "/v1/keys?time=1"} {
		refused(t, n.ask("admin", "GET", path, nil), wire.Invalid)
	}
	refused(t, n.ask("admin", "POST", "/v1/keys/ci/rotate?t=1", struct{}{}), wire.Invalid)
	refused(t, n.ask("admin", "GET", "/v1/keys//", nil), wire.NotFound)
}

// TestHeadersAsProgramsWriteThem: RFC 9110 lets the scheme stand in any case, and proxies
// that pack answers weaken entity tags.
func TestHeadersAsProgramsWriteThem(t *testing.T) {
	n := start(t)
	for _, scheme := range []string{"bearer ", "BEARER ", "Bearer  "} {
		get[wire.WhoAmI](t, n.ask("", "GET", wire.PathWhoAmI, nil, "Authorization", scheme+secrets["admin"]))
	}
	r := n.ask("admin", "GET", wire.PathCluster, nil)
	settings := get[wire.Cluster](t, r).Settings
	tag := r.header.Get("ETag")
	for _, spelled := range []string{"W/" + tag, strings.Trim(tag, `"`)} {
		r := n.ask("admin", "PUT", wire.PathCluster+"?plan=true", wire.SetCluster{Settings: settings}, "If-Match", spelled)
		if r.status != http.StatusOK {
			t.Errorf("If-Match: %s = %d %s", spelled, r.status, bytes.TrimSpace(r.body))
		}
	}
}

// TestProbes: whatever a supervisor adds, a node that works is well; and one that does not
// says why.
func TestProbes(t *testing.T) {
	ill := errors.New("no lease")
	n := start(t, func(c *Config) {
		c.Ready = func(what string) error {
			if what == "sign" {
				return ill
			}
			return nil
		}
	})
	for _, path := range []string{"/livez", "/livez?verbose", "/livez/?verbose=1&x=2", "/readyz", "/readyz?verbose", "/readyz?exclude=etcd"} {
		if h := get[wire.Health](t, n.ask("", "GET", path, nil)); !h.OK || h.Node != "n1" {
			t.Errorf("%s = %+v", path, h)
		}
	}
	r := n.ask("", "GET", "/readyz?for=sign&verbose", nil)
	if r.status != http.StatusServiceUnavailable || !strings.Contains(string(r.body), "no lease") || r.header.Get("Retry-After") == "" {
		t.Errorf("a node that cannot sign = %d %s", r.status, r.body)
	}
	refused(t, n.ask("", "GET", "/readyz?for=lunch", nil), wire.Invalid)
}
