package health_test

import (
	"cmp"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func init() {
	ruleCases = append(ruleCases,
		ruleCase{"kit_cannot_restore", warns(cluster, "", "no admin of all keys has its recovery key"), recordKit},
		ruleCase{"backups_off", warns(cluster, "", "on your workstation: chancery cluster set-kit"), func(*world) {}},
		ruleCase{"backups_off", warns(cluster, "", "with the public file of the cluster's kit"), recordKit},
		ruleCase{"backups_off", nil, enableBackups},
		ruleCase{"kit_unknown", warns(cluster, "", "the cluster has no kit"), enableBackups},
		ruleCase{"kit_unknown", warns(cluster, "", "chancery cluster set-kit --kit kit.pub"), recordKit},
		ruleCase{"kit_unknown", warns(cluster, "", "-kit/kit.pub"), func(w *world) {
			recordKit(w)
			kit := *w.View().Cluster().Kit
			kit.RootKeySHA256 = ""
			w.do(&command.SetSettings{Settings: w.View().Cluster().Settings, Kit: &kit})
		}},
		ruleCase{"kit_unknown", nil, func(w *world) {
			recordKit(w)
			kit := *w.View().Cluster().Kit
			kit.EscrowKey = []byte("escrow")
			kit.EscrowKeySHA256 = fmt.Sprintf("%x", sha256.Sum256(kit.EscrowKey))
			w.do(&command.SetSettings{Settings: w.View().Cluster().Settings, Kit: &kit})
		}},
		ruleCase{"root_retired", warns(issuer, "tls", "remove that root"), func(w *world) {
			certifyByKit(w)
			recordKit(w)
			w.do(&command.Revoke{Key: "tls", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
		}},
	)
}

// recordKit records a kit whose keys the cluster does not use.
func recordKit(w *world) {
	hash := strings.Repeat("0", 64)
	w.do(&command.SetSettings{Settings: w.View().Cluster().Settings,
		Kit: &lifecycle.Kit{RecoveryKeySHA256: hash, BackupRecipient: "age1test", EscrowKeySHA256: hash, RootKeySHA256: hash}})
}

// certifyByKit creates the issuer "tls", with a certificate like those of a kit.
func certifyByKit(w *world) {
	rootKey := pkitest.Key(w.t)
	sign := func(name string, key crypto.PublicKey, parent *x509.Certificate) *x509.Certificate {
		c := pkitest.Template(name, day)
		c.NotBefore, c.NotAfter = w.Clock().Now(), w.Clock().Now().Add(1000*day)
		c.IsCA, c.BasicConstraintsValid, c.MaxPathLenZero, c.KeyUsage = true, true, parent != nil, x509.KeyUsageCertSign|x509.KeyUsageCRLSign
		c.CRLDistributionPoints = []string{"http://127.0.0.1/parent-crl/01.crl"}
		der, err := x509.CreateCertificate(rand.Reader, c, cmp.Or(parent, c), key, rootKey)
		if err == nil {
			c, err = x509.ParseCertificate(der)
		}
		if err != nil {
			w.t.Fatal(err)
		}
		return c
	}
	root := sign("Offline Root", rootKey.Public(), nil)
	ca := sign("tls", pkitest.Key(w.t).Public(), root)
	externalIssuerWithKey([]byte("escrow"), ca.RawSubjectPublicKeyInfo)(w)
	w.do(&command.BindCACert{Issuer: "tls", Version: 1, Node: w.nodes[0], Subject: "tls", DER: ca.Raw, Above: [][]byte{root.Raw}})
}

func TestRecoveryThatLosesAReplacement(t *testing.T) {
	revoke := &command.Revoke{Key: "ci", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise}
	lost := newWorld(t)
	lost.activeKey(0, 1, 2)
	lost.do(revoke)
	var records []lifecycle.Withdrawal
	if err := lost.View().Withdrawals(0, func(_ uint64, w *lifecycle.Withdrawal) bool { records = append(records, *w); return true }); err != nil {
		t.Fatal(err)
	}

	for want, again := range map[bool]command.Body{true: &command.ReapplyWithdrawals{Records: records}, false: revoke} {
		w := newWorld(t)
		w.activeKey(0, 1, 2)
		w.pass(time.Hour)
		w.beginEpoch(false, w.nodes[1:]...)
		w.do(again)
		found := w.findings("no_active_version")
		if got := len(found) == 1 && strings.Contains(found[0].Hint, "chancery key replace ci"); got != want {
			t.Errorf("after %s: %+v", again.Kind(), found)
		}
	}
}
