package api

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

type anyList = wire.List[json.RawMessage]

func hasWarning(l anyList, text string) bool {
	return slices.ContainsFunc(l.Warnings, func(w string) bool { return strings.Contains(w, text) })
}

// Every list either has the admin's rows or a warning, which is the same before hidden rows exist.
func TestListsReportHiddenRows(t *testing.T) {
	n := start(t)
	readLists := func(as string) map[string]anyList {
		lists := map[string]anyList{}
		for _, r := range routes() {
			if r.method != http.MethodGet || r.out == nil || strings.Contains(r.pattern, "{") {
				continue
			}
			var l anyList
			if reply := n.ask(as, r.method, r.pattern, nil); reply.status == http.StatusOK && json.Unmarshal(reply.body, &l) == nil {
				lists[r.name] = l
			}
		}
		return lists
	}
	before, hidden := readLists("signer"), createCI
	hidden.Name = "hidden"
	n.create(hidden)
	get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathRevoke, "hidden"), `{"reason": "keyCompromise"}`))

	all, filtered := readLists("admin"), 0
	for name, l := range readLists("signer") {
		if !slices.Equal(l.Warnings, before[name].Warnings) || hasWarning(all[name], "your roles") {
			t.Errorf("%s: warnings %q, earlier %q, for the admin %q", name, l.Warnings, before[name].Warnings, all[name].Warnings)
		}
		if len(l.Items) == len(all[name].Items) {
			continue
		}
		filtered++
		if !hasWarning(l, "your roles") {
			t.Errorf("%s hides rows without a warning", name)
		}
	}
	if filtered < 5 {
		t.Errorf("only %d lists hid rows", filtered)
	}
	for _, filter := range []string{wire.PathEvents + "?key=hidden", wire.PathCertificates + "?issuer=hidden"} {
		if l := get[anyList](t, n.ask("signer", "GET", filter, nil)); !hasWarning(l, "found no") {
			t.Errorf("%s reveals that the key exists: %q", filter, l.Warnings)
		}
	}
}

func TestListsReportRetention(t *testing.T) {
	n := start(t)
	for _, want := range []bool{false, true} {
		for _, path := range []string{wire.PathOperations, wire.PathTokens} {
			if l := get[anyList](t, n.ask(n.afresh("admin"), "GET", path, nil)); hasWarning(l, "are removed after") != want {
				t.Errorf("%s: warnings %q", path, l.Warnings)
			}
		}
		n.ledger.Pass(t, 8*24*time.Hour)
	}
}

func TestDependentsIncludeFormerChains(t *testing.T) {
	c, _, _ := newMovedCluster(t)
	c.pki.Revoke(c.pki.Issue(0, "revoked.test").Serial(), lifecycle.Superseded)
	for _, root := range []string{"root", "root2"} {
		items := get[wire.List[wire.DependentOf]](t, c.ask("admin", "GET", wire.Path(wire.PathDependents, root), nil)).Items
		if d := items[len(items)-1]; d.Kind != "issuer" || d.Name != "corp" || d.Count != 2 {
			t.Errorf("%s: %+v", root, items)
		}
	}
}

func TestCertificateListReportsRetention(t *testing.T) {
	c := newPKICluster(t)
	settings := c.ledger.View().Cluster().Settings
	settings.CertificateRetention = 9 * lifecycle.Day
	c.ledger.Must(t, &command.SetSettings{Settings: settings})
	serial := c.pki.Issue(0, "old.test").Serial()
	c.ledger.Pass(t, 20*24*time.Hour)
	for _, body := range []command.Body{
		&command.ArchiveHistory{Of: lifecycle.CertificateArchive, Serials: []lifecycle.Serial{serial}, Seal: true},
		&command.ReleaseArchive{ID: lifecycle.ArchiveID{Kind: lifecycle.CertificateArchive, Number: 1}, Voters: c.pki.Nodes[:1]},
		&command.DeleteArchive{Number: 1, BackedUpBy: c.pki.Nodes[0]},
	} {
		cmd := c.ledger.Command(body)
		cmd.Header.Actor = "system"
		if o, err := c.ledger.Propose(t.Context(), cmd); err != nil || !o.OK() {
			t.Fatalf("%s: %+v, %v", body.Kind(), o, err)
		}
	}
	for query, want := range map[string]bool{"": true, "?state=expired": true, "?state=good": false} {
		if l := get[anyList](t, c.ask(c.afresh("admin"), "GET", wire.PathCertificates+query, nil)); hasWarning(l, "certificate_retention") != want {
			t.Errorf("%q: warnings %q", query, l.Warnings)
		}
	}
}

func TestDependentsOmitExpiredCertificates(t *testing.T) {
	c := newPKICluster(t)
	count := func() (n uint64) {
		for _, d := range get[wire.List[wire.DependentOf]](t, c.ask(c.afresh("admin"), "GET", wire.Path(wire.PathDependents, "corp"), nil)).Items {
			n += d.Count
		}
		return n
	}
	c.pki.Issue(0, "old.test")
	before := count()
	c.ledger.Pass(t, 20*24*time.Hour)
	if after := count(); before == 0 || after != 0 {
		t.Errorf("counted %d certificates before their expiry, and %d after it", before, after)
	}
}

func TestCountsDistinguishFormerNode(t *testing.T) {
	n := start(t)
	gone := ledgertest.NodeID("node2")
	get[wire.Operation](t, n.ask("admin", "POST", wire.PathKeys, createCI))
	n.bind("ci", 1)
	n.ledger.Must(t, &command.BindInstance{Key: "ci", Version: 1, Node: gone, CKAID: n.ledger.View().Instance("ci", 1, gone).CKAID,
		SPKI: []byte{0x30, 0}, KID: strings.Repeat("A", 43), Driver: "soft"})
	n.ledger.Must(t, &command.ActivateVersion{Key: "ci", Version: 1})
	n.ledger.Must(t, &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Gone: []lifecycle.NodeID{gone}})
	n.ledger.Must(t, &command.SetNodeStatus{ID: gone, Status: lifecycle.Removed, Reason: "test"})
	l := get[anyList](t, n.ask("admin", "GET", wire.Path(wire.PathVersions, "ci"), nil))
	if !hasWarning(l, "the former node node2 ("+gone.Short()) || hasWarning(l, "down") {
		t.Errorf("warnings %q", l.Warnings)
	}
}
