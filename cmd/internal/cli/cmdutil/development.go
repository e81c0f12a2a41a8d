package cmdutil

import (
	"net/netip"
	"slices"
	"strings"
)

// IsDevelopment reports whether the named cluster looks like that of chancery dev: it is called dev,
// and the command reaches it on loopback. Use it only to omit advice about production.
func (s *Session) IsDevelopment(cluster string) bool {
	isRemote := func(addr string) bool {
		parsed, err := netip.ParseAddrPort(strings.TrimPrefix(addr, "https://"))
		return err != nil || !parsed.Addr().IsLoopback()
	}
	return cluster == "dev" && !slices.ContainsFunc(s.Profile.Addrs, isRemote)
}
