package state_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"testing"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/chancery-project/chancery/fsm/archive"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/state"
)

// archiving is a PKI fixture with an archive directory.
type archiving struct {
	*pki
	dir *archive.Dir
}

func withArchive(p *pki) *archiving { return &archiving{p, archive.NewDir(p.TempDir())} }

func (p *archiving) view() *state.View { return p.l.View().WithArchive(p.dir) }

func (p *archiving) mustSystem(body command.Body) {
	p.Helper()
	if o := p.system(body); !o.OK() {
		p.Fatalf("%s: %s: %s", body.Kind(), o.Code, o.Detail)
	}
}

func (p *archiving) newest(kind lifecycle.ArchiveKind) *lifecycle.Archive {
	p.Helper()
	a, err := p.view().NewestArchive(kind)
	if err != nil || a == nil {
		p.Fatalf("NewestArchive(%s) = %v, %v", kind, a, err)
	}
	return a
}

// release writes the newest file of a kind and removes its content from the state.
func (p *archiving) release(kind lifecycle.ArchiveKind) *lifecycle.Archive {
	p.Helper()
	a := p.newest(kind)
	manifest, blocks, err := p.view().StagedArchive(a.ID)
	if err == nil {
		err = p.dir.Write(a, manifest, blocks)
	}
	if err != nil {
		p.Fatal(err)
	}
	voters := slices.DeleteFunc(slices.Clone(p.nodes[:2]), func(id lifecycle.NodeID) bool { return !p.view().Node(id).Voter })
	p.mustSystem(&command.ReleaseArchive{ID: a.ID, Voters: voters})
	return p.newest(kind)
}

func archiveCerts(seal bool, serials ...lifecycle.Serial) *command.ArchiveHistory {
	slices.SortFunc(serials, func(a, b lifecycle.Serial) int { return bytes.Compare(a[:], b[:]) })
	return &command.ArchiveHistory{Of: lifecycle.CertificateArchive, Serials: serials, Seal: seal}
}

func (p *archiving) search(q state.CertQuery) (serials []lifecycle.Serial) {
	p.Helper()
	q.Archived, q.Limit = true, 2
	for c, err := range p.view().AllCertificates(q) {
		if err != nil {
			p.Fatal(err)
		}
		serials = append(serials, c.Serial)
	}
	return archiveCerts(false, serials...).Serials
}

func countRows(r state.Reader, t state.Table) (n int) {
	r.Ascend(t, "", func(string, []byte) bool { n++; return true })
	return n
}

func TestArchivedCertificatesStayReadable(t *testing.T) {
	p := withArchive(newPKI(t))
	tables := []state.Table{state.TableCertificates, state.TableCertDERs, state.TableCertNames, state.TableCertRequesters,
		state.TableCertKeys, state.TableCertExpiry, state.TableArchiveBlocks}
	sizes := func() (n []int) {
		for _, table := range tables {
			n = append(n, countRows(p.l.Rows(), table))
		}
		return n
	}
	empty := sizes()
	var forms []form
	var rows []*lifecycle.Certificate
	var serials []lifecycle.Serial
	for i := range 20 { // more than fewCerts of one key, which gives the key a mark
		f := p.leafForm(fmt.Sprintf("h%d.test", i))
		f.spki = der(0x30, []byte("one key"))
		p.announce(p.item(f, "web-01"))
		p.each(p.record(f), "")
		forms, rows, serials = append(forms, f), append(rows, p.cert(f.serial)), append(serials, f.serial)
		p.pass(5 * lifecycle.Hour)
	}
	check := func(stage string) {
		t.Helper()
		for i, f := range forms {
			row, encoded, err := p.view().ArchivedCertificate(f.serial)
			if err != nil || !reflect.DeepEqual(row, rows[i]) || !bytes.Equal(encoded, f.cert()) {
				t.Fatalf("%s: certificate %d = %+v, %v", stage, i, row, err)
			}
		}
		if got := p.search(state.CertQuery{Requester: "web-01"}); !slices.Equal(got, serials) {
			t.Errorf("%s: a search by requester found %d of %d", stage, len(got), len(serials))
		}
		if got := p.search(state.CertQuery{Name: "www.H7.*"}); !slices.Equal(got, serials[7:8]) {
			t.Errorf("%s: a search by name found %v", stage, got)
		}
		if got := p.search(state.CertQuery{Profile: "server", From: forms[18].to}); !slices.Equal(got, serials[18:]) {
			t.Errorf("%s: a search by expiry found %v", stage, got)
		}
	}
	p.pass(32 * lifecycle.Day)
	p.mustSystem(archiveCerts(true, serials[:5]...))
	p.release(lifecycle.CertificateArchive)
	p.mustSystem(archiveCerts(false, serials[12:]...))
	p.mustSystem(archiveCerts(false, serials[5:12]...))
	check("open")
	p.mustSystem(archiveCerts(true))
	check("sealed")
	for _, id := range p.nodes[1:] {
		p.ok(&command.SetNodeRoles{ID: id, Voter: true, Signer: true})
	}
	sealed := p.newest(lifecycle.CertificateArchive)
	if o := p.system(&command.ReleaseArchive{ID: sealed.ID, Voters: p.nodes[:1]}); o.OK() {
		t.Error("a file that only one of three voters has was released")
	}
	file := p.release(lifecycle.CertificateArchive)
	check("released")
	if got := sizes(); !slices.Equal(got, empty) {
		t.Errorf("%v have %v rows, want %v", tables, got, empty)
	}

	// A node that was away must not revoke what it finds in its journal but not in the state.
	p.ok(&command.RevokeUnrecorded{Node: p.nodes[0], Items: []command.UnrecordedItem{
		{Serial: serials[0], KID: rows[0].IssuerKID, Digest: hash32(nil), At: forms[0].from, NotAfter: forms[0].to, Requester: "web-01"}}})
	if c, _ := p.view().CertificateOrArchived(serials[0]); c == nil || c.State != lifecycle.CertIssued {
		t.Errorf("after RevokeUnrecorded: %+v", c)
	}

	if err := os.Remove(p.dir.Path(file)); err != nil {
		t.Fatal(err)
	}
	if _, _, err := p.view().ArchivedCertificate(serials[10]); !errors.Is(err, state.ErrArchiveUnavailable) {
		t.Errorf("lookup in a missing file: %v", err)
	}
	if _, err := p.view().FindCertificates(state.CertQuery{Archived: true}); !errors.Is(err, state.ErrArchiveUnavailable) {
		t.Errorf("search of a missing file: %v", err)
	}
	if _, err := p.view().FindCertificates(state.CertQuery{Archived: true, From: p.now()}); err != nil {
		t.Errorf("a search for valid certificates needs the archive: %v", err)
	}
}

func TestArchiveKeepsWhatVerifiersNeed(t *testing.T) {
	p := withArchive(newPKI(t))
	plain, listed, stolen, code := p.issued("a.test", "web-01"), p.issued("b.test", "web-01"), p.issued("c.test", "web-01"), p.signer("release")
	p.ok(revokeCert(lifecycle.Superseded, listed.serial))
	p.ok(revokeCert(lifecycle.KeyCompromise, stolen.serial))
	ca, _ := lifecycle.SerialOf(p.l.View().CACert(corp, 1, p.nodes[0]).Serial)
	before := p.l.View()
	try := func(when string, want ...lifecycle.Serial) {
		t.Helper()
		var planned, moved []lifecycle.Serial
		due, _, err := p.view().ArchivableCertificates(p.now(), lifecycle.CertMark{}, 10)
		for _, c := range due {
			planned = append(planned, c.Serial)
		}
		all := []lifecycle.Serial{plain.serial, listed.serial, stolen.serial, code.serial, ca}
		live := slices.DeleteFunc(all, func(s lifecycle.Serial) bool { c, _ := p.view().Certificate(s); return c == nil })
		p.system(archiveCerts(false, live...))
		for _, s := range live {
			if c, _ := p.view().Certificate(s); c == nil {
				moved = append(moved, s)
			}
		}
		if err != nil || !slices.Equal(planned, want) || !slices.Equal(moved, want) {
			t.Errorf("%s: planned %v and archived %v, want %v (%v)", when, planned, moved, want, err)
		}
	}
	p.pass(31 * lifecycle.Day)
	try("within the grace period")
	p.pass(2 * lifecycle.Hour)
	p.no(state.Invalid, archiveCerts(false, plain.serial)) // only the cluster itself may
	try("while two are on the CRL", plain.serial)
	p.ok(p.crlCommand(1, "after their expiry"))
	p.mustSystem(&command.PruneRevoked{Serials: []lifecycle.Serial{listed.serial, stolen.serial}})
	try("after they left the CRL", listed.serial)
	p.pass(400 * lifecycle.Day)
	try("after the CA certificate expired")
	if why, err := p.view().Compromised(hash32(stolen.spki)); why == "" || err != nil {
		t.Errorf("the key is no longer banned: %v", err)
	}
	if err := checkContinuity(before, p.view(), p.l.Rows()); err != nil {
		t.Errorf("a node that was away rejects the snapshot: %v", err)
	}
}

func TestArchiveKeepsCertificatesOfCompromisedSSHKey(t *testing.T) {
	p := withArchive(newSSH(t))
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	first, second, other := p.sshFormWithKey("web-01", key, "deploy"), p.sshFormWithKey("web-01", key, "deploy"), p.sshForm("web-01", "deploy")
	for _, f := range []sshForm{first, second, other} {
		p.announce(f.item)
		p.recordSSH(f, "")
	}
	p.pass(40 * lifecycle.Day)
	p.ok(&command.RevokeCertificates{Items: []command.RevokeItem{{Serial: second.item.Serial, Reason: lifecycle.KeyCompromise, Scope: lifecycle.ScopeRequester}}})
	due, _, err := p.view().ArchivableCertificates(p.now(), lifecycle.CertMark{}, 10)
	if err != nil || len(due) != 1 || due[0].Serial != other.item.Serial {
		t.Errorf("archivable: %+v, %v; want only the certificate of the other key", due, err)
	}
}

func TestDeleteArchiveRequiresRetention(t *testing.T) {
	p := withArchive(newPKI(t))
	f := p.issued("a.test", "web-01")
	p.pass(40 * lifecycle.Day)
	p.mustSystem(archiveCerts(true, f.serial))
	p.release(lifecycle.CertificateArchive)
	remove := &command.DeleteArchive{Number: 1, BackedUpBy: p.nodes[1]}
	for _, retention := range []lifecycle.Milliseconds{0, 11 * lifecycle.Day, 9 * lifecycle.Day} {
		if retention != 0 {
			settings := p.view().Cluster().Settings
			settings.CertificateRetention = retention
			p.ok(&command.SetSettings{Settings: settings})
		}
		if o := p.system(remove); o.OK() != (retention == 9*lifecycle.Day) {
			t.Errorf("10 days after expiry, with a retention of %s: %+v", retention, o)
		}
	}
	if c, _, err := p.view().ArchivedCertificate(f.serial); c != nil || err != nil || len(p.search(state.CertQuery{Profile: "server"})) != 0 {
		t.Errorf("a deleted certificate is still found: %v, %v", c, err)
	}
}

// recordSignature adds an event and returns the signature's hash.
func (p *archiving) recordSignature(n int) [sha256.Size]byte {
	p.Helper()
	sum := sha256.Sum256(fmt.Append(nil, "signature ", n))
	p.each(p.l.Must(p, &command.RecordSignatures{Node: p.nodes[0], Groups: []command.SignatureGroup{{Key: corp, Version: 1, KID: p.kid(corp, 1, 0),
		Principal: "web-01", Items: []command.SignatureItem{{TBS: sum[:], Sig: sum[:]}}}}}), "")
	return sum
}

func allEvents(t testing.TB, v *state.View) (events []string) {
	t.Helper()
	if err := v.Leaves(0, func(_ uint64, _ *state.Leaf, raw []byte) bool { events = append(events, string(raw)); return true }); err != nil {
		t.Fatal(err)
	}
	return events
}

func TestArchivedLogStaysVerifiable(t *testing.T) {
	p := withArchive(newPKI(t))
	p.ok(&command.RevokePrincipal{Name: "web-02"})
	away := p.l.View()
	var sums [][sha256.Size]byte
	for n := range state.LiveEvents + 700 {
		sums = append(sums, p.recordSignature(n))
	}
	if o := p.system(&command.ArchiveHistory{Of: lifecycle.LogArchive, LogEnd: 300}); o.Code != state.WaitNotPassed {
		t.Errorf("archiving recent events: %+v", o)
	}
	p.pass(state.EventGrace + lifecycle.Hour)
	full := p.l.View()
	events, size := allEvents(t, full), full.Position().LogSize
	if o := p.system(&command.ArchiveHistory{Of: lifecycle.LogArchive, LogEnd: size - state.LiveEvents + 1}); o.OK() {
		t.Error("one of the newest events was archived")
	}
	for _, end := range []uint64{100, 256, 601} {
		p.mustSystem(&command.ArchiveHistory{Of: lifecycle.LogArchive, LogEnd: end - 33})
		p.mustSystem(&command.ArchiveHistory{Of: lifecycle.LogArchive, LogEnd: end, Seal: true})
		p.release(lifecycle.LogArchive)
	}
	p.mustSystem(&command.ArchiveHistory{Of: lifecycle.LogArchive, LogEnd: 651})
	for _, e := range events[:651] {
		p.archivedEvents = append(p.archivedEvents, []byte(e))
	}
	p.mustSystem(&command.ArchiveHistory{Of: lifecycle.SignatureArchive, Seal: true})
	p.release(lifecycle.SignatureArchive)
	v := p.view()

	if live := countRows(p.l.Rows(), state.TableLog); uint64(live) != v.Position().LogSize-651 || countRows(p.l.Rows(), state.TableRecorded) > live {
		t.Errorf("the state still has %d events and %d signatures", live, countRows(p.l.Rows(), state.TableRecorded))
	}
	if got := allEvents(t, v); !slices.Equal(got[:size], events) {
		t.Error("the events changed")
	}
	for n := int64(0); n < 700; n += 7 {
		root := tlog.Hash(v.Position().LogRoot)
		proof, err := tlog.ProveRecord(int64(v.Position().LogSize), n, v.Hashes())
		if err := errors.Join(err, tlog.CheckRecord(proof, int64(v.Position().LogSize), root, n, tlog.RecordHash([]byte(events[n])))); err != nil {
			t.Fatalf("prove event %d: %v", n, err)
		}
		want, _ := full.LeafAfter(uint64(n))
		if got, err := v.LeafAfter(uint64(n)); got != want || err != nil {
			t.Errorf("LeafAfter(%d) = %d, %v, want %d", n, got, err, want)
		}
		if leaf, err := v.Recorded(sums[n]); err != nil || leaf == nil || !bytes.Equal(leaf.Items[0].Sig, sums[n][:]) {
			t.Errorf("Recorded(signature %d) = %+v, %v", n, leaf, err)
		}
	}
	for at, want := range map[lifecycle.Instant]uint64{1: 0, p.now(): size} {
		if got, err := v.EventSince(at); got != want || err != nil {
			t.Errorf("EventSince(%s) = %d, %v, want %d", at, got, err, want)
		}
	}
	if leaf, err := v.Recorded([sha256.Size]byte{1}); leaf != nil || err != nil {
		t.Errorf("Recorded(unknown) = %+v, %v", leaf, err)
	}

	var file bytes.Buffer
	if _, err := snapshot.Write(&file, p.l.Rows()); err != nil {
		t.Fatal(err)
	}
	for name, old := range map[string]*state.View{"was away": away, "is current": full} {
		rd, err := snapshot.NewReader(bytes.NewReader(file.Bytes()))
		if err == nil {
			err = rd.RowsContinuing(old, rd.Header.Index, func(state.Table, string, []byte) error { return nil })
		}
		if err != nil {
			t.Errorf("a node that %s rejects the snapshot: %v", name, err)
		}
	}

	// Without the files, old reads fail instead of claiming absence, and a recovery still works.
	bare := p.l.View()
	if _, err := bare.Recorded(sums[0]); !errors.Is(err, state.ErrArchiveUnavailable) {
		t.Errorf("Recorded without files: %v", err)
	}
	if got, err := bare.EventSince(p.now()); got != size || err != nil {
		t.Errorf("EventSince without files = %d, %v, want %d", got, err, size)
	}
	shared, err := bare.SharedEvents(size, func(n uint64) (tlog.Hash, error) { return tlog.TreeHash(int64(n), full.Hashes()) })
	if shared != size || err != nil {
		t.Errorf("SharedEvents without files = %d, %v, want %d", shared, err, size)
	}
	var records []*lifecycle.Withdrawal
	if err := bare.Withdrawals(0, func(_ uint64, w *lifecycle.Withdrawal) bool { records = append(records, w); return true }); err != nil || len(records) != 1 {
		t.Fatalf("Withdrawals without files: %v, %v", records, err)
	}
	other := *records[0]
	other.Entry = "0123456789abcdef"
	for w, want := range map[*lifecycle.Withdrawal]bool{records[0]: true, &other: false} {
		if got, err := bare.HasWithdrawal(w); got != want || err != nil {
			t.Errorf("HasWithdrawal(entry %s) without files = %t, %v", w.Entry, got, err)
		}
	}

	// Archiving must not hide a fork.
	for _, c := range []struct {
		name   string
		events int
		wait   lifecycle.Milliseconds
	}{{"current node", 10, state.EventGrace}, {"node that was away", 600, 0}} {
		fork := withArchive(newPKI(t))
		for n := range c.events {
			fork.recordSignature(-n)
		}
		fork.pass(c.wait)
		if err := checkContinuity(fork.view(), v, p.l.Rows()); !errors.Is(err, state.ErrDiscontinuous) {
			t.Errorf("a %s accepts a forked log: %v", c.name, err)
		}
	}
}

func TestSharedEventsFindsDivergence(t *testing.T) {
	v := newPKI(t).l.View()
	size := v.Position().LogSize
	for want := range size + 1 {
		got, err := v.SharedEvents(size, func(n uint64) (tlog.Hash, error) {
			if n > want {
				return tlog.Hash{}, nil
			}
			return tlog.TreeHash(int64(n), v.Hashes())
		})
		if got != want || err != nil {
			t.Errorf("SharedEvents = %d, %v, want %d", got, err, want)
		}
	}
}
