package probe

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestFetchSendsInstanceAndKeys(t *testing.T) {
	ca, dir := newCA(), t.TempDir()
	issued := ca.withKeys(t, dir, "db", "db")
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		if query.Get(wire.QuerySubjectKeys) == "" || query.Get(wire.QueryInstance) != "h1" {
			t.Errorf("%s lacks the keys or the instance of the probe", r.URL)
		}
		w.Header().Set("Content-Type", "application/json")
		if err := json.NewEncoder(w).Encode(certificates(issued[0], issued[1])); err != nil {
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
	if report.Details == nil {
		t.Error("the report has no details")
	}
}
