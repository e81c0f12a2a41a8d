package probe

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// tokenSamples has three controls, whose kids start with "new".
func tokenSamples(revoked, withdrawn int) *wire.Samples {
	generate := func(prefix string, n int) (samples []wire.Sample) {
		for i := range n {
			samples = append(samples, signedSample(lifecycle.ForToken, newKey(), fmt.Sprint(prefix, i)))
		}
		return samples
	}
	return &wire.Samples{Purpose: lifecycle.ForToken, Samples: generate("revoked", revoked), Withdrawn: generate("withdrawn", withdrawn), Controls: generate("new", 3)}
}

// A jwksClient records the requests whose kid it does not know.
type jwksClient struct {
	knows     string // a prefix of kids
	downloads []time.Time
	offers    map[string]int
}

func (c *jwksClient) prober(t *testing.T) *Prober {
	c.offers = map[string]int{}
	p := newProber(t, Config{URL: "http://127.0.0.1:1", Simulate: func(s wire.Sample) (accepts, saysRevoked bool) {
		c.offers[s.VerifierKID]++
		if strings.HasPrefix(s.VerifierKID, c.knows) {
			return true, false
		}
		c.downloads = append(c.downloads, time.Now())
		return false, false
	}})
	p.sleep = background.Sleep
	return p
}

func TestPacingAcrossRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		service, samples := &jwksClient{knows: "new"}, tokenSamples(9, 12)
		p := service.prober(t)
		for range 3 {
			if r := p.Run(t.Context(), samples); len(r.Rejected) != 9 || len(r.Details.WithdrawnRejected) != 12 {
				t.Fatalf("got %+v with %+v", r, r.Details)
			}
		}
		for n, at := range service.downloads[maxUnknownKIDs:] {
			if at.Sub(service.downloads[n]) <= time.Minute {
				t.Fatalf("more than %d downloads in a minute", maxUnknownKIDs)
			}
		}
		if got := service.offers["revoked0"]; got != 3+2 {
			t.Errorf("%d offers of a kid, want 3 in the first round and then one in each", got)
		}
	})
}

func TestPathsOfAServiceShareItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		urls := []string{"http://127.0.0.1:2/", "http://127.0.0.1:1/a", "http://127.0.0.1:1/b", "http://127.0.0.1:1/c"}
		var probers []*Prober
		var services []*jwksClient
		for _, url := range urls {
			service := &jwksClient{knows: "new"}
			config := service.prober(t).config
			config.URL = url
			p := newProber(t, config)
			p.sleep = background.Sleep
			probers = append(probers, p)
			services = append(services, service)
		}
		ShareLimits(probers...)
		samples, began := tokenSamples(3, 0), time.Now()
		var running sync.WaitGroup
		for _, p := range probers {
			running.Go(func() { check(t, p.Run(t.Context(), samples), "tested") })
		}
		running.Wait()
		if took := slices.MaxFunc(services[0].downloads, time.Time.Compare).Sub(began); took > paceWindow {
			t.Errorf("another service took %s", took)
		}
		downloads := slices.Concat(services[1].downloads, services[2].downloads, services[3].downloads)
		slices.SortFunc(downloads, time.Time.Compare)
		for n, at := range downloads[maxUnknownKIDs:] {
			if at.Sub(downloads[n]) <= time.Minute {
				t.Fatalf("more than %d downloads in a minute", maxUnknownKIDs)
			}
		}
	})
}

func TestTimeUntilALeakIsTested(t *testing.T) {
	for _, c := range []struct {
		nodes, rejections int
		within            time.Duration
	}{{1, 11, 0}, {3, 7, paceWindow}, {5, 3, paceWindow}} {
		synctest.Test(t, func(t *testing.T) {
			service, samples := &jwksClient{knows: "new"}, tokenSamples(c.nodes+4, 12)
			p, earlier := service.prober(t), *samples
			earlier.Samples = samples.Samples[c.nodes:]
			check(t, p.Run(t.Context(), &earlier), "tested")
			time.Sleep(time.Hour)

			began, took := time.Now(), time.Hour
			p.Probe(t.Context(), samples, Hooks{Progress: func(e wire.EndpointReport) {
				if !e.Pending && len(e.Result.Rejected) >= c.nodes && len(e.Result.Controls) == 3 {
					took = min(took, time.Since(began))
				}
			}})
			if took > c.within || service.offers["revoked0"] != c.rejections {
				t.Errorf("%d nodes: tested after %s and %d rejections", c.nodes, took, service.offers["revoked0"])
			}
		})
	}
}

func TestServiceThatNeverReloads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		service := &jwksClient{knows: "revoked2"}
		r := service.prober(t).Run(t.Context(), tokenSamples(3, 0))
		if len(r.Accepted) != 1 || r.Inconclusive == "" || service.offers["revoked0"] != 1 || service.offers["new0"] != 1 {
			t.Errorf("got %+v after %v, want an acceptance and no repeated offer", r, service.offers)
		}
	})
}

func TestAcceptanceEndsShortRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		service, samples := &jwksClient{}, tokenSamples(1, 0)
		p := service.prober(t)
		for _, knows := range []string{"new", "", "new"} {
			service.knows = knows
			clear(service.offers)
			p.Run(t.Context(), samples)
		}
		if got := service.offers["revoked0"]; got != maxUnknownKIDs-1 {
			t.Errorf("a kid that was accepted is rejected after %d offers", got)
		}
	})
}

func TestPacerCountsEveryUnknownKID(t *testing.T) {
	for name, body := range map[string]func(r *http.Request, n int32) string{
		"correct":        func(r *http.Request, _ int32) string { return authenticate(r, current) },
		"identical 401s": func(*http.Request, int32) string { return "" },
		"request IDs":    func(_ *http.Request, n int32) string { return fmt.Sprint(n) },
	} {
		var requests, unknown atomic.Int32
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if authenticate(r, current) == "unknown kid" {
				unknown.Add(1)
			}
			http.Error(w, body(r, requests.Add(1)), http.StatusUnauthorized)
		}))
		p := newProber(t, Config{URL: server.URL})
		p.Run(t.Context(), signedSamples(lifecycle.ForToken))
		server.Close()
		recorded := len(p.pacer.sent)
		if n := int(unknown.Load()); n == 0 || n > recorded || recorded > maxUnknownKIDs {
			t.Errorf("%s: %d unknown kids were sent, and %d recorded", name, n, recorded)
		}
		if p.Run(t.Context(), signedSamples(lifecycle.ForToken)); len(p.pacer.sent) > recorded {
			t.Errorf("%s: a refused connection counts as a download", name)
		}
	}
}

func TestFailedControlStopsTheRound(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		status := http.StatusUnauthorized
		if requests.Add(1) > 2 { // it has reached its limit
			status = http.StatusInternalServerError
		}
		w.WriteHeader(status)
	}))
	defer server.Close()
	check(t, newProber(t, Config{URL: server.URL}).Run(t.Context(), tokenSamples(3, 3)), "responds with status 500")
	if n := requests.Load(); n != 3 {
		t.Errorf("%d requests, want a forgery, a sample and a control", n)
	}
}

func TestHookPreventsUnknownKIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		service, began := &jwksClient{knows: "new"}, time.Now()
		e := service.prober(t).Probe(t.Context(), tokenSamples(3, 3), Hooks{BeforeUnknownKID: func(context.Context) error {
			if time.Since(began) > 0 { // a replacement began while the round waited
				return errors.New("no active version")
			}
			return nil
		}})
		if slices.ContainsFunc(service.downloads, began.Before) || len(e.Result.Rejected) > 0 {
			t.Errorf("got %+v after downloads at %v", e.Result, service.downloads)
		}
	})
}
