package api

import (
	"fmt"
	"testing"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestSamplesOfferSeveralClients(t *testing.T) {
	for clients, want := range map[int]struct {
		others          int
		hasOtherClients bool
	}{1: {0, false}, 3: {2, false}, 12: {8, true}} {
		t.Run(fmt.Sprint(clients), func(t *testing.T) {
			c := newEdgeCluster(t)
			for n := range 2 * clients {
				c.pki.IssueClient(1, fmt.Sprintf("client%d.test", n/2))
			}
			c.clock.Advance(time.Second)
			got := get[wire.Samples](t, c.ask("edge", "GET", wire.Path(wire.PathSamples, "edge")+"?key=corp", nil))
			if len(got.Controls) != 1 || len(got.OtherControls) != want.others || got.HasOtherClients != want.hasOtherClients {
				t.Errorf("got %d controls, %d others and %t, want %+v", len(got.Controls), len(got.OtherControls), got.HasOtherClients, want)
			}
		})
	}
}
