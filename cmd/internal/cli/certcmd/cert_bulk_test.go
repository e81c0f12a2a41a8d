package certcmd_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/certcmd"
	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

// registry is a node with certificates; it ends at the batch that fails says.
type registry struct {
	rows    map[string]*wire.Certificate
	batches []wire.RevokeCertificates
	ids     []string
	asked   []string // queries of lists
	fails   int      // 0 = none; the batch that is refused, from 1 on
}

func newRegistry(n int) *registry {
	g := &registry{rows: map[string]*wire.Certificate{}}
	for i := range n {
		serial := fmt.Sprintf("01%038x", i)
		g.rows[serial] = &wire.Certificate{Serial: serial, Issuer: []string{"corp", "edge"}[i%2], IssuerNode: "n1", Requester: "web", Profile: "server", Status: "good", SAN: wire.SAN{DNS: []string{"a.test"}}}
	}
	return g
}

func (g *registry) serials() []string { return output.SortedKeys(g.rows) }

func inState(row *wire.Certificate, state string) bool {
	return row.Status == state || (state == wire.CertificateUnrevoked && row.Unrevoked()) || (state == wire.CertificateLate && row.Late)
}

func (g *registry) handle(w http.ResponseWriter, r *http.Request) {
	serial, one := strings.CutPrefix(r.URL.Path, wire.PathCertificates+"/")
	switch {
	case r.URL.Query().Has(wire.QueryPlan):
		var in wire.RevokeCertificates
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			panic(err)
		}
		if !slices.ContainsFunc(in.Serials, func(s string) bool { return g.rows[s].Status != wire.Revoked }) {
			clitest.RespondError(wire.CertificateRevoked)(w)
			return
		}
		clitest.Respond(w, wire.Operation{Verb: "cert revoke", Plan: true})
	case r.Method == http.MethodPost:
		var in wire.RevokeCertificates
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			panic(err)
		}
		if g.fails == len(g.batches)+1 {
			clitest.RespondError(wire.Denied)(w)
			return
		}
		g.batches, g.ids = append(g.batches, in), append(g.ids, r.Header.Get(wire.HeaderRequestID))
		for _, s := range in.Serials {
			if g.rows[s].Issuer != in.Issuer || g.rows[s].Status != "good" {
				panic("revoked " + s)
			}
			g.rows[s].Status = wire.Revoked
		}
		clitest.Respond(w, wire.Operation{RequestID: r.Header.Get(wire.HeaderRequestID), Verb: "cert revoke", Reached: wire.Committed, Committed: &wire.Reached{At: 1}})
	case one && g.rows[serial] == nil:
		clitest.RespondError("certificate_not_found")(w)
	case one:
		clitest.Respond(w, g.rows[serial])
	default:
		g.asked = append(g.asked, r.URL.RawQuery)
		q, l := r.URL.Query(), wire.List[wire.Certificate]{}
		if named := q.Get(wire.QuerySerials); named != "" {
			if n := strings.Count(named, ",") + 1; n > wire.MaxSerials || len(r.RequestURI) > wire.MaxRequestHeaderBytes/4*3 {
				panic(fmt.Sprintf("%d serials in one request", n))
			}
			for _, s := range strings.Split(named, ",") {
				if g.rows[s] != nil {
					l.Items = append(l.Items, *g.rows[s])
				}
			}
			clitest.Respond(w, l)
			return
		}
		for _, s := range g.serials() {
			row := g.rows[s]
			if s > q.Get(wire.QueryCursor) && inState(row, q.Get(wire.QueryState)) && (q.Get(wire.QueryIssuer) == "" || q.Get(wire.QueryIssuer) == row.Issuer) &&
				(q.Get(wire.QueryProfile) == "" || q.Get(wire.QueryProfile) == row.Profile) {
				if len(l.Items) == 500 {
					l.Next = wire.Text(l.Items[499].Serial)
					break
				}
				l.Items = append(l.Items, *row)
			}
		}
		clitest.Respond(w, l)
	}
}

func (g *registry) left() (n int) {
	for _, row := range g.rows {
		if row.Status == "good" {
			n++
		}
	}
	return n
}

func TestRevokeMany(t *testing.T) {
	g := newRegistry(2400)
	got := clitest.Run(t, g.handle, "cert revoke --all --reason superseded --plan -o json")
	var plan certcmd.Bulk
	if err := json.Unmarshal([]byte(got.Stdout), &plan); err != nil || got.Code != cmdutil.ExitOK || plan.Count != 2400 || plan.Issuers["edge"] != 1200 || plan.Requesters["web"] != 2400 || len(plan.Sample) != certcmd.SampleSize || len(g.batches) != 0 {
		t.Fatalf("plan: %+v, %v", got, err)
	}
	if got = clitest.Run(t, g.handle, "cert revoke --issuer corp --reason superseded"); got.Code != cmdutil.ExitUsage || !strings.Contains(got.Stderr, "--yes") || len(g.batches) != 0 {
		t.Fatalf("unasked: %+v", got)
	}
	g.fails = 3
	got = clitest.Run(t, g.handle, "cert revoke --all --reason superseded --yes --request-id "+clitest.RequestID)
	if got.Code != cmdutil.ExitRefused || !strings.Contains(got.Stderr, "1024 of 2400") || !strings.Contains(got.Stderr, "run the command again") || g.left() != 1376 {
		t.Fatalf("refused in the middle: %+v, %d left", got, g.left())
	}
	g.fails = 0
	got = clitest.Run(t, g.handle, "cert revoke --all --reason superseded --yes --request-id "+clitest.RequestID)
	if got.Code != cmdutil.ExitOK || g.left() != 0 || !strings.Contains(got.Stdout, "1376 of 1376") {
		t.Fatalf("taken up again: %+v, %d left", got, g.left())
	}
	for _, b := range g.batches {
		if len(b.Serials) > certcmd.RevokeBatch || !slices.IsSorted(b.Serials) || b.Reason != "superseded" {
			t.Errorf("batch of %d by %s", len(b.Serials), b.Issuer)
		}
	}
	ids := slices.Clone(g.ids)
	if slices.Sort(ids); len(slices.Compact(ids)) != len(g.batches) {
		t.Errorf("request ids %v", g.ids)
	}
	if got = clitest.Run(t, g.handle, "cert revoke --all --reason superseded --yes"); got.Code != cmdutil.ExitOK || !strings.Contains(got.Stdout, "0 of 0") {
		t.Errorf("nothing left: %+v", got)
	}
}

// TestListOfManyNames: a table stays one; whoever wants all the names has the other forms.
func TestListOfManyNames(t *testing.T) {
	g := newRegistry(1)
	row := g.rows[g.serials()[0]]
	row.SAN.DNS = []string{"a.test", "b.test", "c.test", "d.test", "e.test"}
	for format, want := range map[string]string{"table": "a.test b.test c.test and 2 more ", "wide": "d.test e.test ", "csv": "d.test e.test,", "json": "\"e.test\""} {
		if got := clitest.Run(t, g.handle, "cert list --status good -o "+format); !strings.Contains(got.Stdout, want) {
			t.Errorf("%s: %+v", format, got)
		}
	}
}

// TestRevokeManySparesOwn: who means the certificates of people must not end issuers.
func TestRevokeManySparesOwn(t *testing.T) {
	g := newRegistry(6)
	list := g.serials()
	g.rows[list[0]].Profile, g.rows[list[2]].Profile = "ca", "ocsp"
	got := clitest.Run(t, g.handle, "cert revoke --issuer corp --node n1 --reason superseded --yes")
	if got.Code != cmdutil.ExitOK || !strings.Contains(got.Stdout, "1 of 1") || !strings.Contains(got.Stdout, "skipped profile ca") || !strings.Contains(got.Stdout, "skipped profile ocsp") || !strings.Contains(got.Stderr, "--profile ca") {
		t.Errorf("%+v", got)
	}
	got = clitest.Run(t, g.handle, "cert revoke --all --reason superseded --yes")
	if got.Code != cmdutil.ExitOK || g.rows[list[0]].Status != "good" || g.rows[list[2]].Status != "good" || g.left() != 2 {
		t.Errorf("%+v", got)
	}
	if got = clitest.Run(t, g.handle, "cert revoke --profile ca --reason superseded --yes"); got.Code != cmdutil.ExitOK || g.rows[list[0]].Status != wire.Revoked {
		t.Errorf("named: %+v", got)
	}
	if got = clitest.Run(t, g.handle, "cert revoke "+list[2]+" --reason superseded"); got.Code != cmdutil.ExitOK || g.left() != 0 {
		t.Errorf("by serial: %+v", got)
	}
}

func TestRevokeFile(t *testing.T) {
	g := newRegistry(4)
	list := g.serials()
	g.rows[list[3]].Status = wire.Revoked
	file := filepath.Join(t.TempDir(), "serials")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("# of the old rack\n" + list[0] + "\n\n  0x" + strings.ToUpper(list[1]) + " # twice\n" + list[1] + "\n" + list[3] + "\n")
	got := clitest.Run(t, g.handle, "cert revoke --file "+file+" --reason keyCompromise --yes")
	if got.Code != cmdutil.ExitOK || !strings.Contains(got.Stdout, "2 of 2") || !strings.Contains(got.Stdout, "skipped revoked") || g.left() != 1 || len(g.batches) != 2 {
		t.Errorf("%+v, batches %+v", got, g.batches)
	}
	for text, code := range map[string]int{"hello\n": cmdutil.ExitUsage, list[2] + "\n01" + strings.Repeat("f", 38) + "\n": cmdutil.ExitRefused} {
		write(text)
		if got := clitest.Run(t, g.handle, "cert revoke --file "+file+" --reason keyCompromise --yes"); got.Code != code || !strings.Contains(got.Stderr, "line ") || g.left() != 1 {
			t.Errorf("%q: %+v", text, got)
		}
	}
	for _, line := range []string{"", "--file " + file + " --all", "--file " + file + " " + list[0], "--all " + list[0]} {
		if got := clitest.Run(t, g.handle, "cert revoke --reason keyCompromise --yes "+line); got.Code != cmdutil.ExitUsage {
			t.Errorf("%s: %+v", line, got)
		}
	}
}
