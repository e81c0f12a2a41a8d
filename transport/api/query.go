package api

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// parseQuery refuses unknown parameters, because a typing error such as ?pln=true would
// otherwise go unnoticed. It ignores parameters that programs add to a read only to avoid
// caches.
func (c *call) parseQuery() error {
	if c.r.URL.RawQuery == "" {
		return nil
	}
	q, err := url.ParseQuery(c.r.URL.RawQuery)
	if err != nil {
		return wire.Errorf(wire.Invalid, "the query cannot be read: %v", err)
	}
	for name, values := range q {
		switch {
		case c.route.method == http.MethodGet && (passesCaches(name) || c.route.kind == probe) && !slices.Contains(c.route.query, name):
			delete(q, name)
			continue
		case !slices.Contains(c.route.query, name):
			return wire.Errorf(wire.Invalid, "unknown query parameter %.40q: %s takes %v", name, c.route.pattern, c.route.query)
		case len(values) > 1 && c.route.kind != probe: // a probe combines its checks
			return wire.Errorf(wire.Invalid, "query parameter %s is given %d times", name, len(values))
		}
		if values[0] = strings.TrimSpace(values[0]); values[0] == "" && !slices.Contains(emptyParameters, name) {
			return emptyError("query parameter", name)
		}
	}
	c.query = q
	return nil
}

// cacheBusters are the names of such parameters: the underscore of jQuery, _dc of Ext JS, and
// those that people invent. None may be a word with a meaning, such as page or time.
var cacheBusters = []string{"_", "_t", "_ts", "_dc", "_cb", "t", "ts", "cb", "timestamp", "nocache", "no_cache", "no-cache", "cachebust", "cachebuster", "cache_bust", "cache-bust", "rand", "random"}

func passesCaches(name string) bool { return slices.Contains(cacheBusters, strings.ToLower(name)) }

// flag reads true or false. Without the parameter it is false.
func (c *call) flag(name string) (bool, error) {
	switch c.query.Get(name) {
	case "", "false":
		return false, nil
	case "true":
		return true, nil
	}
	return false, wire.Errorf(wire.Invalid, "%s is true or false, not %.20q", name, c.query.Get(name))
}

// number reads an integer. Without the parameter it is def.
func (c *call) number(name string, def uint64) (uint64, error) {
	s := c.query.Get(name)
	if s == "" {
		return def, nil
	}
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		return 0, wire.Errorf(wire.Invalid, "%s is a whole number, not %.40q", name, s)
	}
	return n, nil
}

// duration reads a duration such as 30s. Without the parameter it is def.
func (c *call) duration(name string, def time.Duration) (time.Duration, error) {
	s := c.query.Get(name)
	if s == "" {
		return def, nil
	}
	var d lifecycle.Milliseconds
	if err := d.UnmarshalText([]byte(s)); err != nil {
		return 0, wire.Errorf(wire.Invalid, "%s: %v", name, err)
	}
	return time.Duration(d) * time.Millisecond, nil
}

// instant reads an RFC 3339 time. Without the parameter it is zero.
func (c *call) instant(name string) (time.Time, error) {
	s := c.query.Get(name)
	if s == "" {
		return time.Time{}, nil
	}
	t, err := wire.ParseTime(s)
	if err != nil {
		return time.Time{}, wire.Errorf(wire.Invalid, "%s: %v", name, err)
	}
	return t.Time(), nil
}

// limit reads the size of a page.
func (c *call) limit() (int, error) {
	n, err := c.number(wire.QueryLimit, wire.DefaultLimit)
	if err != nil {
		return 0, err
	}
	if n == 0 || n > wire.MaxListLimit {
		return 0, wire.Errorf(wire.Invalid, "%s: 1 to %d items make a page", wire.QueryLimit, wire.MaxListLimit)
	}
	return int(n), nil
}
