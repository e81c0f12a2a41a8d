package state_test

import (
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestImportedCertificateExpires(t *testing.T) {
	p := withArchive(newPKI(t))
	kid, crl := p.adoptRoot()
	p.ok(p.crlBatch(crl, 0, "01", "02"))
	leaf := p.leafForm("a.test")
	leaf.to = p.now().Add(30 * lifecycle.Day)
	batch := &command.ImportCertificates{Issuer: oldCA, CRLSHA256: crl.SHA256, Certificates: [][]byte{leaf.cert()}}
	p.ok(&command.AuthorizeImport{Issuer: oldCA, Batches: []command.ImportBatch{command.NewImportBatch(batch.Certificates)}})
	p.ok(batch)
	id := lifecycle.UntrackedID{KID: kid, Serial: lifecycle.NewRawSerial(leaf.serial[:])}
	twice := []lifecycle.UntrackedID{id, id}

	for _, step := range []struct {
		pass   lifecycle.Milliseconds
		events int
	}{{22 * lifecycle.Day, 0}, {2 * lifecycle.Day, 1}, {lifecycle.Day, 0}} {
		p.pass(step.pass)
		before := len(allEvents(t, p.view()))
		p.mustSystem(&command.WarnExpiring{Imported: twice})
		if got := len(allEvents(t, p.view())) - before; got != step.events {
			t.Errorf("%s before the expiry: %d events, want %d", lifecycle.Milliseconds(leaf.to-p.now()), got, step.events)
		}
	}

	p.pass(15 * lifecycle.Day)
	for _, retention := range []lifecycle.Milliseconds{0, 11 * lifecycle.Day, 9 * lifecycle.Day} {
		if retention != 0 {
			settings := p.view().Cluster().Settings
			settings.CertificateRetention = retention
			p.ok(&command.SetSettings{Settings: settings})
		}
		want := retention == 9*lifecycle.Day
		if due, err := p.view().ImportedPastRetention(p.now()); err != nil || slices.Contains(due, id) != want {
			t.Errorf("10 days after expiry, with a retention of %s: due %v, %v", retention, due, err)
		}
		o := p.system(&command.ArchiveHistory{Of: lifecycle.CertificateArchive, Imported: twice, Seal: true})
		if c, err := p.view().ImportedCertificate(id); err != nil || o.OK() != want || (c == nil) != want {
			t.Errorf("10 days after expiry, with a retention of %s: %+v, %v", retention, o, err)
		}
	}
	if a := p.release(lifecycle.CertificateArchive); a.Count != 1 || a.LastExpiry != leaf.to {
		t.Errorf("archive file: %+v", a)
	}
	if found := p.search(state.CertQuery{Name: "a.test"}); len(found) > 0 {
		t.Errorf("found %v in the archive", found)
	}
	p.mustSystem(&command.DeleteArchive{Number: 1, BackedUpBy: p.nodes[1]})
}

func TestImportedExpiryRequiresFormat6(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format5)
	ids := []lifecycle.UntrackedID{{KID: bind(oldCA, 1, "").KID, Serial: "01"}}
	f.no(state.FormatTooLow, &command.WarnExpiring{Imported: ids})
	f.no(state.FormatTooLow, &command.ArchiveHistory{Of: lifecycle.CertificateArchive, Imported: ids})
}
