package kms

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// reference names a key: KEY[@VERSION][?node=N].
type reference struct {
	key     string
	version uint64 // 0 = the active one
	node    string // "" = the one that answers
}

func parseReference(s string) (r reference, err error) {
	bad := func(why string) (reference, error) {
		return r, fmt.Errorf("%s: write chancery://KEY, chancery://KEY@VERSION or chancery://KEY?node=NAME", why)
	}
	path, query, _ := strings.Cut(s, "?")
	values, err := url.ParseQuery(query)
	if err != nil {
		return bad("the key reference cannot be read")
	}
	if r.node = values.Get("node"); values.Has("node") && strings.TrimSpace(r.node) == "" {
		return bad("the key reference has an empty node")
	}
	if values.Del("node"); len(values) > 0 {
		return bad("the key reference has an unknown parameter")
	}
	name, version, pinned := strings.Cut(path, "@")
	if r.key = name; pinned {
		if r.version, err = strconv.ParseUint(version, 10, 64); err != nil || r.version == 0 {
			return bad(fmt.Sprintf("%.20q is no version", version))
		}
	}
	if err := lifecycle.CheckName("key", name); err != nil {
		return bad(err.Error())
	}
	return r, nil
}
