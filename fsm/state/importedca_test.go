package state_test

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const oldCA lifecycle.KeyID = "old"

// adoptRoot imports a root whose CRL has two entries, none of which has arrived yet.
func (p *pki) adoptRoot() (kid string, crl lifecycle.ImportedCRL) {
	p.Helper()
	b := bind(oldCA, 1, p.nodes[0])
	b.SPKI = der(0x30, b.SPKI)
	cert := form{serial: p.serial(), issuer: "old CA", subject: "old CA", spki: b.SPKI, from: p.now(), to: p.now().Add(365 * lifecycle.Day)}
	crl = lifecycle.ImportedCRL{SHA256: hash32([]byte("CRL")), Number: 7, ThisUpdate: p.now(), Entries: 2}
	c := newIssuer(oldCA, lifecycle.RootIssuer, "", p.nodes[0])
	c.Key.Custody, c.Key.Node = lifecycle.Shared, ""
	c.Key.Sharing = &command.Sharing{Provenance: lifecycle.Adopted, Object: "old", SPKI: b.SPKI, KID: b.KID, Chain: [][]byte{cert.cert()}}
	c.Imported = &lifecycle.ImportedCA{Subject: "old CA", MaxPathLen: c.Terms.PathLen, CRL: &crl}
	p.ok(c)
	p.no(state.NotReady, p.crlBatch(crl, 0, "01"))
	p.ok(b)
	return b.KID, crl
}

func (p *pki) crlBatch(crl lifecycle.ImportedCRL, offset uint64, serials ...lifecycle.RawSerial) *command.ImportCRL {
	c := &command.ImportCRL{Issuer: oldCA, CRL: crl, Offset: offset}
	for _, s := range serials {
		c.Entries = append(c.Entries, lifecycle.CRLEntry{Serial: s, At: p.now(), Reason: lifecycle.Superseded})
	}
	return c
}

func TestImportCRL(t *testing.T) {
	p := newPKI(t)
	kid, crl := p.adoptRoot()
	p.no(state.Invalid, p.crlBatch(crl, 1, "02")) // it would skip the first entry
	p.ok(p.crlBatch(crl, 0, "01"))
	if p.l.View().CACertByKID(kid) != nil {
		t.Error("the CA can sign before its CRL is complete")
	}
	p.ok(p.crlBatch(crl, 1, "02"))
	v := p.l.View()
	if v.CACertByKID(kid) == nil || v.CertTally(kid).OnCRL != 2 || v.PreviousCRL(kid, 0).Number != crl.Number {
		t.Errorf("got CA certificate %v, tally %+v and previous CRL %+v", v.CACertByKID(kid), v.CertTally(kid), v.PreviousCRL(kid, 0))
	}

	older := crl
	older.Number--
	p.no(state.Invalid, p.crlBatch(older, 0, "03"))
	notImported := p.crlBatch(crl, 0, "03")
	notImported.Issuer = corp
	p.no(state.Invalid, notImported)
}

func TestImportCertificates(t *testing.T) {
	p := newPKI(t)
	kid, crl := p.adoptRoot()
	valid, expired := p.leafForm("a.test"), p.leafForm("b.test")
	expired.from, expired.to = p.now().Add(-2*lifecycle.Day), p.now().Add(-lifecycle.Day)
	batch := &command.ImportCertificates{Issuer: oldCA, CRLSHA256: crl.SHA256, Certificates: [][]byte{valid.cert(), expired.cert()}}
	authorize := &command.AuthorizeImport{Issuer: oldCA, Batches: []command.ImportBatch{command.NewImportBatch(batch.Certificates)}}
	p.no(state.NoCACertificate, authorize)
	p.ok(p.crlBatch(crl, 0, "01", "02"))
	p.no(state.Invalid, batch)
	p.ok(authorize)
	p.no(state.Invalid, &command.ImportCertificates{Issuer: oldCA, CRLSHA256: hash32([]byte("another CRL")), Certificates: batch.Certificates})
	p.no(state.Invalid, &command.ImportCertificates{Issuer: oldCA, CRLSHA256: crl.SHA256, Certificates: batch.Certificates[:1]})

	for _, want := range []state.Code{state.OK, state.AlreadyExists} {
		if o := p.ok(batch); o.Groups[0].Code != want || o.Groups[1].Code != state.CertificateExpired {
			t.Errorf("got %+v, want %q and certificate_expired", o.Groups, want)
		}
	}
	c, err := p.l.View().ImportedCertificate(lifecycle.UntrackedID{KID: kid, Serial: lifecycle.NewRawSerial(valid.serial[:])})
	if err != nil || c == nil || c.NotAfter != valid.to || c.Revocation != nil {
		t.Errorf("got certificate %+v and error %v", c, err)
	}
}
