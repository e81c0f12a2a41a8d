package kit

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"errors"
	"math/big"
	"strings"
	"sync"
	"testing"
	"time"

	"filippo.io/age"
	"filippo.io/age/armor"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func init() { workFactor = 2 }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got error %v, want %q", err, want)
	}
}

func newRSAKey() *rsa.PrivateKey { return must(rsa.GenerateKey(rand.Reader, 2048)) }

var (
	escrowKey    = sync.OnceValue(newRSAKey)
	transportKey = sync.OnceValue(newRSAKey)

	start = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
)

const year = 365 * 24 * time.Hour

func newKit() *Kit {
	root := must(GenerateRoot("Test Root", []string{"example.com"}, start, 20*year))
	return must(New(Options{Root: root, EscrowKey: escrowKey()}))
}

func passphrase(s string) func() (string, error) {
	return func() (string, error) { return s, nil }
}

func open(file []byte, a Access) (*Kit, error) {
	f, err := Parse("kit", file)
	if err != nil {
		return nil, err
	}
	k, _, err := f.openAs(a)
	return k, err
}

var (
	secret    = Access{Passphrase: "secret"}
	secretKey = PassphraseKey(secret.Passphrase)
)

// reopen returns a copy of the kit as a later ceremony would read it.
func reopen(k *Kit) *Kit { return must(open(must(k.Encrypt(secretKey)), secret)) }

func TestDecrypt(t *testing.T) {
	k := newKit()
	file := must(k.Encrypt(secretKey))
	if bytes.Contains(file, []byte(k.BackupKey)) {
		t.Fatal("the file is not encrypted")
	}
	windows := append([]byte("\ufeff"), bytes.ReplaceAll(file, []byte("\n"), []byte("\r\n"))...)
	if got := must(open(windows, secret)); got.BackupKey != k.BackupKey || !bytes.Equal(got.RootKey, k.RootKey) {
		t.Error("the keys have changed")
	}
	_, err := open(file, Access{Passphrase: "Secret"})
	wantError(t, err, "the passphrase is wrong")
	_, err = open(file[:len(file)-200], secret)
	wantError(t, err, "is damaged")
	public, _, err := Marshal(k.Public())
	_, err = Parse("kit.pub", must(public, err))
	wantError(t, err, "is not a kit")
	k.Format++
	_, err = open(must(k.Encrypt(secretKey)), secret)
	wantError(t, err, "later release")
}

// A cluster that runs the previous release restores with a kit that this one has written.
func TestKitIsCompatibleWithPreviousRelease(t *testing.T) {
	k := newKit()
	newCluster(k).ceremony(t, k)
	if len(reopen(k).LastSigned) != 1 {
		t.Fatal("the kit does not store the last certificate")
	}
	// That release decodes one JSON value, and rejects unknown fields.
	var released struct {
		Format, Root, Cluster, Nodes, Certificates, Revocations json.RawMessage

		EscrowKey   json.RawMessage `json:"escrow_key"`
		RecoveryKey json.RawMessage `json:"recovery_key"`
		BackupKey   json.RawMessage `json:"backup_key"`
		RootKey     json.RawMessage `json:"root_key"`
		RootKeyURI  json.RawMessage `json:"root_key_uri"`
		PermitDNS   json.RawMessage `json:"permit_dns"`
		ClusterID   json.RawMessage `json:"cluster_id"`
		LastRequest json.RawMessage `json:"last_request"`
		KeyNames    json.RawMessage `json:"key_names"`
		CRLNumber   json.RawMessage `json:"crl_number"`
	}
	if file := must(k.Encrypt(secretKey)); !bytes.HasPrefix(file, []byte(armor.Header)) {
		t.Fatalf("the previous release does not recognize a file that starts with %.40q", file)
	}
	d := json.NewDecoder(must(age.Decrypt(armor.NewReader(bytes.NewReader(must(k.Encrypt(secretKey)))), must(age.NewScryptIdentity("secret")))))
	d.DisallowUnknownFields()
	if err := d.Decode(&released); err != nil {
		t.Fatalf("the previous release cannot open the kit: %v", err)
	}

	var file bytes.Buffer
	armored, recipient := armor.NewWriter(&file), must(age.NewScryptRecipient("secret"))
	recipient.SetWorkFactor(workFactor)
	w := must(age.Encrypt(armored, recipient))
	must(w.Write(must(json.Marshal(released))))
	must(0, errors.Join(w.Close(), armored.Close()))
	if got := must(open(file.Bytes(), secret)); len(got.Certificates) != 1 || got.LastSigned != nil {
		t.Errorf("after the previous release has written the kit: %+v", got.record)
	}
}

func TestUnmarshal(t *testing.T) {
	file, fingerprint, err := Marshal(&Response{Cluster: "prod"})
	must(0, err)
	var r Response
	if got, err := Unmarshal("f", bytes.ReplaceAll(file, []byte("\n"), []byte("\r\n\t")), &r); err != nil || got != fingerprint || r.Cluster != "prod" {
		t.Errorf("with other white space: %q, %v, %+v", got, err, r)
	}
	_, err = Unmarshal("f", bytes.Replace(file, []byte("prod"), []byte("test"), 1), &r)
	wantError(t, err, "was modified")
	_, err = Unmarshal("f", file[:len(file)/2], &r)
	wantError(t, err, "is not a complete ceremony response")
	_, err = Unmarshal("f", file, new(Request))
	wantError(t, err, "is not a complete ceremony request")
}

func TestExistingRoot(t *testing.T) {
	root := must(GenerateRoot("Old Root", []string{"example.com"}, start, 20*year))
	root.CRL = must(x509.ParseRevocationList(must(x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(41), ThisUpdate: start, NextUpdate: start.Add(year),
		RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: big.NewInt(7), RevocationTime: start}}}, root.Certificate, root.Key))))
	k := must(New(Options{Root: root, EscrowKey: escrowKey()}))
	if crl := newCluster(k).ceremony(t, k).crl; crl.Number.Int64() != 42 || len(crl.RevokedCertificateEntries) != 1 {
		t.Errorf("CRL %d has %d entries, want CRL 42 with the old entry", crl.Number, len(crl.RevokedCertificateEntries))
	}
	_, err := New(Options{Root: root, PermitDNS: []string{"example.org"}, EscrowKey: escrowKey()})
	wantError(t, err, "permits only example.com")
	root.Key = ledgertest.NodeKey("other")
	_, err = New(Options{Root: root, EscrowKey: escrowKey()})
	wantError(t, err, "does not belong")
}

func TestVerifyBackup(t *testing.T) {
	k := newKit()
	c := newCluster(k)
	signedBy := func(node string) backup.Info {
		return backup.Info{Cluster: "c1", Signer: &x509.Certificate{RawSubjectPublicKeyInfo: spkiOf(ledgertest.NodeKey(node))}}
	}
	c.ceremony(t, k)
	if node, err := k.VerifyBackup(signedBy("n2")); node != "n2" || err != nil {
		t.Errorf("got %q, %v", node, err)
	}
	c.Nodes = c.Nodes[:1]
	c.ceremony(t, k)
	for _, i := range []backup.Info{signedBy("n2"), signedBy("stranger"), {Cluster: "c1"}} {
		_, err := k.VerifyBackup(i)
		wantError(t, err, ErrUnknownSigner.Error())
	}
	other := signedBy("n1")
	other.Cluster = "c2"
	_, err := k.VerifyBackup(other)
	wantError(t, err, "this kit belongs to")
}

func TestVerifyBackupOfLaterNode(t *testing.T) {
	id := func(node string) lifecycle.NodeID {
		return lifecycle.NodeID(sha256Hex(spkiOf(ledgertest.NodeKey(node))))
	}
	// signedBy returns a backup of the last node. Each node admitted the next one at the given time.
	signedBy := func(joined time.Time, nodes ...string) backup.Info {
		last := nodes[len(nodes)-1]
		i := backup.Info{Cluster: "c1", Node: last, Signer: &x509.Certificate{RawSubjectPublicKeyInfo: spkiOf(ledgertest.NodeKey(last))}}
		for n, node := range nodes[1:] {
			i.Lineage = must(i.Lineage.Extend(ledgertest.NodeKey(nodes[n]), "c1", id(node), lifecycle.Instant(joined.UnixMilli())))
		}
		return i
	}
	before, after := start.Add(-time.Second), start.Add(time.Second)
	otherCluster, stolenLineage, backdated := signedBy(after, "n1", "n4"), signedBy(after, "stranger"), signedBy(before, "n1", "n4")
	otherCluster.Cluster = "c2"
	stolenLineage.Lineage = signedBy(after, "n1", "n4").Lineage
	backdated.Lineage[0].Joined = lifecycle.Instant(after.UnixMilli())

	created := newKit()
	created.Founders = Founders{Keys: []lifecycle.NodeID{id("n1"), id("former")}, LastJoin: lifecycle.Instant(start.UnixMilli())}
	k := must(open(must(created.Encrypt(secretKey)), secret))
	check := func(acceptsFormer bool) {
		t.Helper()
		for name, tc := range map[string]struct {
			backup backup.Info
			want   bool
		}{
			"known node":                  {signedBy(before, "stranger", "n1"), true},
			"joined later":                {signedBy(after, "n1", "n4"), true},
			"joined through a later node": {signedBy(after, "stranger", "n1", "n4", "n5"), true},
			"removed earlier":             {signedBy(before, "n1", "n4"), false},
			"joined through a founder":    {signedBy(after, "former", "n4"), acceptsFormer},
			"joined through a stranger":   {signedBy(after, "stranger", "n4"), false},
			"another cluster":             {otherCluster, false},
			"another node's lineage":      {stolenLineage, false},
			"altered time":                {backdated, false},
		} {
			signer := "node " + id(tc.backup.Node).Short() // the name in the backup is only a claim
			if k.ClusterID != "" && tc.backup.Node == "n1" {
				signer = "n1"
			}
			if node, err := k.VerifyBackup(tc.backup); (err == nil) != tc.want || (tc.want && node != signer) {
				t.Errorf("%s: got %q, %v", name, node, err)
			}
		}
	}
	check(true)
	newCluster(k).ceremony(t, k)
	check(false)

	_, err := newKit().VerifyBackup(signedBy(after, "n1"))
	wantError(t, err, "has had no ceremony")
}

func FuzzUnmarshalAndPlan(f *testing.F) {
	k := newKit()
	c := newCluster(k)
	c.addTransfer("tls", "n2", "n2")
	f.Add(must(json.Marshal(c.Request)))
	f.Fuzz(func(t *testing.T, content []byte) {
		file, err := json.Marshal(container{"ceremony request", fingerprintOf(content), content})
		r := new(Request)
		if err == nil {
			_, err = Unmarshal("f", file, r)
		}
		if err != nil {
			return
		}
		p, err := k.Plan(r, RunOptions{Now: start, CRLValidity: year})
		if err != nil {
			return
		}
		for _, ca := range p.Certificates {
			if !within(k.PermitDNS, ca.template.PermittedDNSDomains) {
				t.Errorf("planned a CA for %q", ca.template.PermittedDNSDomains)
			}
		}
	})
}

func TestRootHasFullSubject(t *testing.T) {
	root := must(GenerateRoot("Test Root", nil, start, year, "DC=com", "DC=example"))
	resigned := must(resignRoot(root.Certificate, root.Key, start.Add(2*year)))
	for _, name := range [][]byte{root.Certificate.RawSubject, root.Certificate.RawIssuer, resigned.RawSubject} {
		if got, want := pki.FormatSubject(name), "CN=Test Root,DC=example,DC=com"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
