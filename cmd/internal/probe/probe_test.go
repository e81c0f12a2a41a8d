package probe

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/transport/wire"
)

// An older node refuses the parameter instance, and the details of a report.
func TestFetchFallsBackForOlderNodes(t *testing.T) {
	ca, dir := newCA(), t.TempDir()
	issued := ca.withKeys(t, dir, "db", "db")
	for name, isOlder := range map[string]bool{"current": false, "older": true} {
		t.Run(name, func(t *testing.T) {
			node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				query := r.URL.Query()
				if query.Get(wire.QuerySubjectKeys) == "" {
					t.Errorf("%s lacks the keys of the probe", r.URL)
				}
				samples := certificates(issued[0], issued[1])
				samples.Extended = query.Get(wire.QueryInstance) == "h1"
				var response any = samples
				w.Header().Set("Content-Type", "application/json")
				if isOlder && query.Has(wire.QueryInstance) {
					w.WriteHeader(http.StatusBadRequest)
					response = wire.Errorf(wire.Invalid, "unknown query parameter")
				}
				if err := json.NewEncoder(w).Encode(response); err != nil {
					t.Error(err)
				}
			}))
			defer node.Close()
			c := must(client.New(client.Config{Addrs: []string{node.URL}}))
			defer c.Close()

			p := newProber(t, Config{Command: "cmp -s " + dir + `/1.pem "$CHANCERY_TEST/cert.pem"`, KeyDir: dir})
			samples, err := p.Fetch(t.Context(), c, "edge", "corp", "h1")
			if err != nil {
				t.Fatal(err)
			}
			report := p.Run(t.Context(), samples)
			check(t, report, "tested")
			if (report.Details == nil) != isOlder {
				t.Errorf("details = %+v", report.Details)
			}
		})
	}
}
