package api

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/requesttime"
	"github.com/chancery-project/chancery/transport/wire"
)

// A signature is released only to a ResponseWriter that accepts a deadline.
type recorderWithDeadline struct{ *httptest.ResponseRecorder }

func (recorderWithDeadline) SetWriteDeadline(time.Time) error { return nil }

// timed serves a request and returns its timer. A leader gets it as a forwarded request.
func (n *node) timed(as, method, path, body string) (*requesttime.Timer, *httptest.ResponseRecorder) {
	n.t.Helper()
	timer := new(requesttime.Timer)
	timer.Start(context.Background())
	r := httptest.NewRequestWithContext(timer, method, path, strings.NewReader(body))
	r.Header.Set("Authorization", wire.BearerScheme+secrets[as])
	r.Header.Set("Content-Type", wire.TypeJSON)
	if n.ledger.Leadership().Self {
		r.Header.Set(headerForwarded, "node2")
	}
	w := httptest.NewRecorder()
	n.api.Handler().ServeHTTP(recorderWithDeadline{w}, r)
	if w.Code >= http.StatusMultipleChoices {
		n.t.Fatalf("%s %s: %d %s", method, path, w.Code, w.Body)
	}
	return timer, w
}

func TestTimerOfSigningRequest(t *testing.T) {
	n := start(t)
	n.create(createCI)
	timer, w := n.timed("signer", "POST", wire.Path(wire.PathSign, "ci"), `{"message":"aGk="}`)
	id := w.Header().Get(wire.HeaderRequestID)
	if got, want := timer.Labels(), (requesttime.Labels{ID: id, Route: "POST " + wire.PathSign, Authenticated: true}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if times := timer.Stop(); times[requesttime.KeyStore] == 0 || times[requesttime.Journal] == 0 {
		t.Errorf("the key store or the journal has no time: %v", times)
	}

	path := wire.PathAudit + "?" + wire.QueryRequest + "="
	records := get[wire.List[wire.AuditRecord]](t, n.ask("auditor", "GET", path+strings.ToUpper(id), nil)).Items
	if len(records) != 2 || records[0].RequestID != id || records[1].RequestID != id {
		t.Errorf("got %+v, want the intent and the release", records)
	}
	_ = refused(t, n.ask("signer", "GET", path+id, nil), wire.Denied)
	_ = refused(t, n.ask("auditor", "GET", path, nil), wire.Invalid)
	_ = refused(t, n.ask("auditor", "GET", path+id[:8], nil), wire.Invalid)
}

func TestWaitsAreNotLatency(t *testing.T) {
	const hold = 50 * time.Millisecond
	check := func(name string, timer *requesttime.Timer) {
		t.Helper()
		if times := timer.Stop(); times[requesttime.Excluded] == 0 {
			t.Errorf("%s: no time is excluded: %v", name, times)
		}
	}
	leader, follower := twoNodes(t)
	timer, w := follower.timed("admin", "POST", wire.PathKeys+"?wait=active&within="+hold.String(), `{"name":"ci","purpose":"artifact","alg":"ES256","owner":"o","business_reason":"r"}`)
	id := w.Header().Get(wire.HeaderRequestID)
	if timer.Labels().ID != id || timer.Times()[requesttime.OtherNode]+timer.Times()[requesttime.Excluded] < hold {
		t.Errorf("the leader responded to %s, and the follower has %+v and %v", id, timer.Labels(), timer.Times())
	}
	check("forwarded", timer)

	timer, w = leader.timed("admin", "GET", wire.Path(wire.PathOperation, id)+"?wait=active&within="+hold.String(), "")
	check("operation", timer)
	if w.Header().Get("Chancery-Waited-Ms") == "" {
		t.Error("the leader did not report its wait")
	}
	timer, _ = leader.timed("admin", "GET", wire.PathEvents+"?kind=key.destroyed&wait="+hold.String(), "")
	check("events", timer)
}

func TestWaitForTestedIsNotLatency(t *testing.T) {
	c := newEdgeCluster(t)
	op := c.revoke(c.pki.IssueClient(1, "a.test"))
	c.report(c.download(c.pki.Root.KID), nil)
	timer, w := c.timed("admin", "GET", testedPath(op), "")
	if times := timer.Stop(); w.Code != accepted || times[requesttime.Excluded] == 0 {
		t.Errorf("status %d, with the times %v", w.Code, times)
	}
}
