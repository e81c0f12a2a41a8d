package backup

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"math/big"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

func TestAdvanceSequencesFromOldBackup(t *testing.T) {
	l := ledgertest.New(t)
	ledgertest.GenesisIn(t, l, command.Format4, "n1")
	l.Must(t, &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677"})
	last := l.View().Sequence(0)
	for _, age := range []time.Duration{100 * time.Hour, 101 * time.Hour} { // the header's time is the same for both
		trial, err := state.NewTrial(l.View())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := FirstCommands(trial, command.Header{At: l.Clock().At(), Actor: "admin", Node: l.NodeID()}, l.Clock().Now().Add(age)); err != nil {
			t.Fatal(err)
		}
		next := trial.View().Sequence(0)
		if next <= last {
			t.Errorf("sequence %d follows %d", next, last)
		}
		last = next
	}
}

func TestRecoveryMigratesOldState(t *testing.T) {
	for format := uint64(3); format <= command.MaxFormat; format++ {
		for _, signed := range []bool{false, format >= command.Format5} {
			l := ledgertest.New(t)
			ledgertest.GenesisIn(t, l, format, "n1")
			if signed {
				l.RequireSignatures(t)
			}
			trial, err := state.NewTrial(l.View())
			if err != nil {
				t.Fatal(err)
			}
			v, key := l.View(), ledgertest.PrincipalKey(ledgertest.Admin)
			head := command.Header{At: v.Clock(), Actor: ledgertest.Admin, Node: l.NodeID()}
			begin := &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Base: v.Position().Index - 1}
			begin.Statement = begin.StatementFor(v.Cluster().ID, l.NodeID(), "2026-01-02T12:00:00Z")
			if begin.SPKI, err = x509.MarshalPKIXPublicKey(key.Public()); err != nil {
				t.Fatal(err)
			}
			if begin.Signature, err = sshsign.SignWith(key, command.EpochNamespace, []byte(begin.Statement)); err != nil {
				t.Fatal(err)
			}
			if o, err := trial.Do(&command.Command{Header: head, Body: begin}); err != nil || !o.OK() {
				t.Fatalf("format %d, signed = %t: %+v, %v", format, signed, o, err)
			}
			if _, err := FirstCommands(trial, head, l.Clock().Now()); err != nil {
				t.Fatalf("format %d, signed = %t: %v", format, signed, err)
			}
			if c := trial.View().Cluster(); c.Format != max(format, command.MinServedFormat) || c.Recovery.WallTime == 0 {
				t.Errorf("format %d, signed = %t: got format %d and the time %d", format, signed, c.Format, c.Recovery.WallTime)
			}
		}
	}
}

func TestReadCRLNumbers(t *testing.T) {
	p, other := pkitest.NewPKI(t, 1), pkitest.NewPKI(t, 1)
	sign := func(ca *pkitest.CA, exponent uint) *fstest.MapFile {
		now := p.Ledger.Clock().Now()
		der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: new(big.Int).Lsh(big.NewInt(1), exponent), ThisUpdate: now, NextUpdate: now.Add(time.Hour)}, ca.Cert, ca.Key)
		if err != nil {
			t.Fatal(err)
		}
		return &fstest.MapFile{Data: der}
	}
	var e Evidence
	got, err := e.ReadCRLNumbers(p.Ledger.View(), fstest.MapFS{"n2/crls/a.crl": sign(p.Root, 50), "foreign.crl": sign(other.Root, 60),
		"huge.crl": sign(p.Root, 70), "damaged.crl": {Data: []byte("x")}})
	if want := []command.LostCRL{{KID: p.Root.KID, Number: 1 << 50}}; err != nil || !slices.Equal(got, want) || len(e.Refused) != 2 {
		t.Errorf("got %v, %v, refused %v; want %v and two refused files", got, err, e.Refused, want)
	}
}

func TestVersion1CRLIsRefusedWithRemedy(t *testing.T) {
	p := pkitest.NewPKI(t, 1)
	type tbs struct { // without the version field
		Algorithm  pkix.AlgorithmIdentifier
		Issuer     pkix.RDNSequence
		ThisUpdate time.Time
	}
	alg := pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 2, 840, 10045, 4, 3, 2}}
	der, err := asn1.Marshal(struct {
		TBS       tbs
		Algorithm pkix.AlgorithmIdentifier
		Signature asn1.BitString
	}{TBS: tbs{alg, p.Root.Cert.Subject.ToRDNSequence(), p.Ledger.Clock().Now()}, Algorithm: alg})
	if err != nil {
		t.Fatal(err)
	}
	var e Evidence
	_, err = e.ReadCRLNumbers(p.Ledger.View(), fstest.MapFS{"old.crl": {Data: der}})
	if err != nil || len(e.Refused) != 1 || !strings.Contains(e.Refused[0].Why, "crlnumber") {
		t.Errorf("got %v, refused %v; want a refusal that mentions crlnumber", err, e.Refused)
	}
}
