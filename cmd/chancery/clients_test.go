//go:build extended && !clientonly && !windows

package main

import (
	"strings"
	"testing"
)

// counted is a script that wants everything a key certified under the name of who asked for it, and
// the same number in the report of dependents and in the plan of a revocation. A node may be
// getting a certificate for itself meanwhile, so it asks until they agree.
func counted(key, requester string) string {
	return `for i in $(seq 100); do
  chancery cert list --issuer ` + key + ` -o json > counted.json
  jq -e 'all(.items[]; .requester != "") and any(.items[]; .requester == "` + requester + `")' counted.json
  n=$(jq '[.items[] | select(.status == "good")] | length' counted.json)
  reported=$(chancery report dependents ` + key + ` -o json | jq '[.items[] | select(.kind == "certificate").count] | add')
  planned=$(chancery key revoke ` + key + ` --reason keyCompromise --plan -o json | jq .blast_radius.certificates)
  test "$n $n" = "$reported $planned" && break
  sleep 0.2
done
test "$n $n" = "$reported $planned" || { echo "good: $n, reported: $reported, planned: $planned"; exit 1; }`
}

// spreadAPI is a proxy that takes another node's api listener for each connection.
func spreadAPI(t *testing.T, env []string) (url string) {
	t.Helper()
	s := &acmeShell{T: t}
	for _, kv := range env {
		if nodes, ok := strings.CutPrefix(kv, "CHANCERY_ADDRS="); ok {
			s.nodes = strings.Split(strings.ReplaceAll(nodes, "https://", ""), ",")
		}
	}
	return "https://" + s.balance()
}
