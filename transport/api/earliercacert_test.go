package api

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// newClusterBelowExpiredRoot returns a cluster in which corp's newest certificate has expired, and its first has not.
func newClusterBelowExpiredRoot(t *testing.T) *pkiCluster {
	c := newPKICluster(t)
	settings := c.ledger.View().Cluster().Settings
	settings.TLSIssuer = string(pkitest.CorpName)
	settings.TLSNames = []string{"pki.example.test"}
	c.ledger.Must(t, &command.SetSettings{Settings: settings})
	c.pki.MoveToShortLivedRoot("short", time.Hour)
	c.pki.Pass(2 * time.Hour)
	return c
}

func TestExposureCountsEarlierCACertificate(t *testing.T) {
	c := newClusterBelowExpiredRoot(t)
	steps := fmt.Sprint(get[wire.NodeExposure](t, c.ask("admin", "GET", wire.Path(wire.PathNodeExposure, "n1"), nil)).Steps)
	want := fmt.Sprintf("the attacker signed with corp until %s", lifecycle.Instant(c.pki.Corp[0].Cert.NotAfter.UnixMilli()))
	if !strings.Contains(steps, want) {
		t.Errorf("the steps lack %q: %s", want, steps)
	}
}

func TestLostRecordsCountEarlierCACertificate(t *testing.T) {
	c := newClusterBelowExpiredRoot(t)
	c.ledger.Must(t, &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Base: c.ledger.View().Position().Index})
	v := c.ledger.View()
	if !(health.Cluster{View: v, Now: v.Clock()}).MayHaveLostRecords(v.Key(pkitest.CorpName)) {
		t.Error("certificates with the earlier chain can be unexpired, but their loss is not reported")
	}
}

func TestLookupCountsEarlierCACertificate(t *testing.T) {
	c := newClusterBelowExpiredRoot(t)
	query := wire.Lookup{Issuers: []string{lookupHash(c.pki.Corp[0].Cert.RawSubject)}}
	matches := get[wire.LookupResult](t, c.ask("admin", "POST", wire.PathLookup, query)).Matches
	if len(matches) != 1 || matches[0].Status != wire.MatchGood {
		t.Errorf("matches = %+v, want a good one", matches)
	}
}
