package crl

import (
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Shards is the number of shards of an issuer's list. It is fixed, because certificates
// contain the number of their shard.
const Shards = 16

// shardOf returns the shard of a certificate, counted from 1. The last byte of a serial
// number is random, so shards have about the same size.
func shardOf(serial []byte) uint64 { return uint64(serial[len(serial)-1]%Shards) + 1 }

// Path returns the path of a list below a node's public URL. Shard 0 is the full list.
func Path(issuer lifecycle.KeyID, kid string, shard uint64) string {
	return "/crl/" + string(issuer) + "/" + listID{kid, shard}.file()
}

// ParseFile parses the last element of a Path.
func ParseFile(name string) (kid string, shard uint64, ok bool) {
	kid, ok = strings.CutSuffix(name, suffix)
	if short, number, sharded := strings.Cut(kid, "."); ok && sharded {
		n, err := strconv.ParseUint(number, 10, 64)
		return short, n, err == nil && n >= 1 && n <= Shards
	}
	return kid, 0, ok
}

// ShardURL returns the URL that a shard and its certificates contain, "" if the cluster has
// no base URL.
func ShardURL(v *state.View, ca *lifecycle.CACert, shard uint64) string {
	row := v.Cluster()
	if row == nil || row.Settings.PublicURL == "" {
		return ""
	}
	return strings.TrimSuffix(row.Settings.PublicURL, "/") + Path(ca.Issuer, ca.KID, shard)
}
