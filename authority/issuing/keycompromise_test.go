package issuing_test

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

var reportWithKeys = authority.CertRevocationSpec{Reason: lifecycle.KeyCompromise, CA: true}

// newCodeCluster has root, its intermediate corp, the shared code key release, and the code key
// nightly with a key pair for each node.
func newCodeCluster(t *testing.T, format uint64) *cluster {
	c := newClusterInFormat(t, format)
	c.createIssuer("root", "", lifecycle.Shared, 2)
	c.createIssuer("corp", "root", lifecycle.Shared, 0)
	c.createCodeKey("release", &authority.SharingSpec{NoEscrow: true})
	c.createCodeKey("nightly", nil)
	return c
}

func (c *cluster) createCodeKey(name string, sharing *authority.SharingSpec) {
	spec := keySpec(name, sharing)
	spec.Purpose, spec.Issuer = string(lifecycle.ForCode), "corp"
	must(c.CreateKey(c.t.Context(), c.as("ada"), spec))
	c.activate(lifecycle.KeyID(name), pkitest.Key(c.t))
}

// ownCertificate returns the certificate of a key's nth key pair in version 1.
func (c *cluster) ownCertificate(key lifecycle.KeyID, n int) *x509.Certificate {
	i := c.View().Instances(key, 1)[n]
	if ca := c.View().CACertByKID(i.KID); ca != nil {
		return must(x509.ParseCertificate(ca.DER))
	}
	return must(x509.ParseCertificate(i.Certificate.DER))
}

func (c *cluster) report(req authority.Request, spec authority.CertRevocationSpec, certs ...*x509.Certificate) authority.Result {
	return must(c.RevokeSelection(c.t.Context(), req, c.selection(certs...), spec))
}

func (c *cluster) wantVersion(key lifecycle.KeyID, want lifecycle.State) {
	c.t.Helper()
	if got := c.View().Version(key, 1).State; got != want {
		c.t.Errorf("version 1 of %s is %s, want %s", key, got, want)
	}
}

// wantReported checks what status says about reported keys, such as "critical release".
func (c *cluster) wantReported(want ...string) {
	c.t.Helper()
	h := health.Cluster{View: c.View(), Now: c.Now()}
	status := health.Status{Cluster: h, Keys: h.ScanKeys(), Dependents: new(health.Dependents)}
	var got []string
	add := func(level string, findings []health.Finding) {
		for _, f := range findings {
			if f.Code != "key_reported_compromised" {
				continue
			}
			if !strings.Contains(f.Hint, "chancery key revoke "+f.Subject) {
				c.t.Errorf("the hint %q lacks the command", f.Hint)
			}
			if f.Critical {
				got = append(got, "critical "+f.Subject)
			} else {
				got = append(got, level+" "+f.Subject)
			}
		}
	}
	add("warning", status.Findings())
	add("notice", status.Notices())
	if !slices.Equal(got, want) {
		c.t.Errorf("status reports %q, want %q", got, want)
	}
}

func wantWarning(t *testing.T, r authority.Result, text string) {
	t.Helper()
	if !strings.Contains(strings.Join(r.Warnings, "\n"), text) {
		t.Errorf("got the warnings %q, want %q in them", r.Warnings, text)
	}
}

func TestOwnCertificateRevokesKeyPair(t *testing.T) {
	for _, key := range []lifecycle.KeyID{"release", "corp"} {
		t.Run(string(key), func(t *testing.T) {
			c := newCodeCluster(t, command.MaxFormat)
			spec, req := reportWithKeys, c.as("ada")
			spec.InvalidityAt = c.Now().Add(-lifecycle.Second)
			cert := c.ownCertificate(key, 0)
			r := c.report(req, spec, cert)
			c.wantVersion(key, lifecycle.Compromised)
			if got := c.View().Version(key, 1).Revocation; got.CompromisedSince != spec.InvalidityAt || got.By != "ada" {
				t.Errorf("revocation = %+v", got)
			}
			if f := c.View().Fence(r.Outcome.Index); f == nil || f.Key != key || f.Cause != state.EventKeyRevoked {
				t.Errorf("fence = %+v", f)
			}
			recorded := false
			err := c.View().Withdrawals(r.Outcome.Index-1, func(_ uint64, w *lifecycle.Withdrawal) bool {
				recorded = w.Kind == lifecycle.VersionRevoked && w.Key == key
				return !recorded
			})
			if err != nil || !recorded {
				t.Errorf("a restore would lose the revocation (%v)", err)
			}
			if again := c.report(req, spec, cert); !again.Outcome.Replayed || len(again.Warnings)+len(r.Warnings) > 0 {
				t.Errorf("got %+v, and %+v for the retry", r, again)
			}
			c.wantReported()
		})
	}
}

func TestKeyRevokedWithItsCertificateIsANotice(t *testing.T) {
	c := newCodeCluster(t, command.MaxFormat)
	c.report(c.as("ada"), reportWithKeys, c.ownCertificate("release", 0))
	must(c.Revoke(t.Context(), c.as("ada"), authority.RevokeSpec{Key: "nightly", Reason: "cessationOfOperation"}))
	h := health.Cluster{View: c.View(), Now: c.Now()}
	status := health.Status{Cluster: h, Keys: h.ScanKeys(), Dependents: new(health.Dependents)}
	otherCode := func(f health.Finding) bool { return f.Code != "no_active_version" }
	if problems := slices.DeleteFunc(status.Findings(), otherCode); len(problems) > 0 {
		t.Errorf("problems = %+v", problems)
	}
	notices := slices.DeleteFunc(status.Notices(), otherCode)
	if len(notices) != 1 || !strings.Contains(notices[0].Hint, "chancery key replace release --emergency") {
		t.Errorf("notices = %+v", notices)
	}
}

func TestKeyPairsOfOneRequestShareItsFence(t *testing.T) {
	c := newCodeCluster(t, command.MaxFormat)
	r := c.report(c.as("ada"), reportWithKeys, c.ownCertificate("release", 0), c.ownCertificate("nightly", 1))
	if f := c.View().Fence(r.Outcome.Index); f == nil || len(f.Parts()) != 2 {
		t.Fatalf("fence = %+v", f)
	}
	c.wantVersion("nightly", lifecycle.Active)
	for n, i := range c.View().Instances("nightly", 1) {
		if revoked := i.Condition == lifecycle.InstanceBad && i.Revocation.FencedAt != 0; revoked != (n == 1) {
			t.Errorf("key pair %d is %s, with the revocation %+v", n, i.Condition, i.Revocation)
		}
	}
	if got := c.View().Version("release", 1).Revocation; got == nil || got.FencedAt == 0 {
		t.Errorf("revocation of release = %+v", got)
	}
}

func TestReporterNeedsNoPermissionOnTheKey(t *testing.T) {
	c := newCodeCluster(t, command.MaxFormat)
	c.addAdmin("bo", "corp")
	c.report(c.as("bo"), reportWithKeys, c.ownCertificate("release", 0))
	c.wantVersion("release", lifecycle.Compromised)
	c.wantReported()
}

// revokeInLog revokes a certificate in an entry that mentions no key pair.
func (c *cluster) revokeInLog(cert *x509.Certificate, reason lifecycle.Reason) state.Outcome {
	serial, _ := lifecycle.SerialOf(cert.SerialNumber.Bytes())
	return c.log.Must(c.t, &command.RevokeCertificates{Items: []command.RevokeItem{{Serial: serial, Reason: reason}}})
}

func TestKeyPairFollowsTheState(t *testing.T) {
	for _, test := range []struct {
		key    lifecycle.KeyID
		reason lifecycle.Reason
		want   lifecycle.State
	}{
		{"release", lifecycle.KeyCompromise, lifecycle.Compromised},
		{"release", lifecycle.CACompromise, lifecycle.Active},
		{"release", lifecycle.Superseded, lifecycle.Active},
		{"corp", lifecycle.KeyCompromise, lifecycle.Compromised},
		{"corp", lifecycle.CACompromise, lifecycle.Compromised},
		{"corp", lifecycle.PrivilegeWithdrawn, lifecycle.Active},
	} {
		t.Run(string(test.key)+" "+string(test.reason), func(t *testing.T) {
			c := newCodeCluster(t, command.MaxFormat)
			o := c.revokeInLog(c.ownCertificate(test.key, 0), test.reason)
			c.wantVersion(test.key, test.want)
			if f := c.View().Fence(o.Index); test.want == lifecycle.Compromised && (f == nil || f.Key != test.key) {
				t.Errorf("fence = %+v", f)
			}
		})
	}
}

func TestCACompromiseOfCodeCertificateSparesItsKey(t *testing.T) {
	c := newCodeCluster(t, command.MaxFormat)
	c.report(c.as("ada"), authority.CertRevocationSpec{Reason: lifecycle.CACompromise}, c.ownCertificate("release", 0))
	c.wantVersion("release", lifecycle.Active)
	c.wantReported()
}

func TestEarlierReportsApplyFromFormat10(t *testing.T) {
	c := newCodeCluster(t, command.Format9)
	c.revokeInLog(c.ownCertificate("release", 0), lifecycle.KeyCompromise)
	c.revokeInLog(c.ownCertificate("nightly", 1), lifecycle.KeyCompromise)
	c.wantVersion("release", lifecycle.Active)
	c.wantReported("critical nightly", "critical release")

	o := c.log.Must(t, &command.RaiseFormat{Format: command.Format10})
	c.wantVersion("release", lifecycle.Compromised)
	for n, i := range c.View().Instances("nightly", 1) {
		if revoked := i.Condition == lifecycle.InstanceBad; revoked != (n == 1) {
			t.Errorf("key pair %d is %s", n, i.Condition)
		}
	}
	if f := c.View().Fence(o.Index); f == nil || len(f.Parts()) != 2 {
		t.Errorf("fence = %+v", f)
	}
	c.wantReported()
}

func TestRevokedCertificateStillRevokesKeyPair(t *testing.T) {
	for _, earlier := range []lifecycle.Reason{lifecycle.CertificateHold, lifecycle.Superseded, lifecycle.CACompromise} {
		t.Run(string(earlier), func(t *testing.T) {
			c := newCodeCluster(t, command.MaxFormat)
			cert := c.ownCertificate("release", 0)
			c.report(c.as("ada"), authority.CertRevocationSpec{Reason: earlier}, cert)
			c.wantVersion("release", lifecycle.Active)
			if r := c.report(c.as("ada"), reportWithKeys, cert); r.Outcome.Key != "corp" || len(r.Outcome.Groups) != 1 {
				t.Errorf("outcome = %+v", r.Outcome)
			}
			c.wantVersion("release", lifecycle.Compromised)
			_, err := c.RevokeSelection(t.Context(), c.as("ada"), c.selection(cert), reportWithKeys)
			wantError(t, err, "was revoked at")
		})
	}
}

func TestDeniedReportSuggestsKeyRevoke(t *testing.T) {
	c := newCodeCluster(t, command.MaxFormat)
	c.addAdmin("lead", "corp")
	c.addAdmin("other", "release")
	for caller, want := range map[string]bool{"lead": true, "other": false} {
		_, err := c.RevokeSelection(t.Context(), c.as(caller), c.selection(c.ownCertificate("corp", 0)), reportWithKeys)
		wantError(t, err, "none of the roles")
		if strings.Contains(err.Error(), "chancery key revoke corp") != want {
			t.Errorf("%s got %v", caller, err)
		}
	}
}

func TestReportOfAnotherCertificateOfCA(t *testing.T) {
	t.Run("cross-certificate", func(t *testing.T) {
		c := newRollover(t, 1)
		c.crossSign("old", "new")
		cross := c.issue(c.live(), "corp")[2]
		c.addAdmin("bo", "new")
		c.report(c.as("bo"), reportWithKeys, cross)
		c.wantVersion("old", lifecycle.Compromised)
	})
	t.Run("before a move", func(t *testing.T) {
		c := newRollover(t, 1)
		before := c.issue(c.live(), "corp")
		c.move("corp", "new", 0)
		after := c.issue(c.live(), "corp")
		c.report(c.as("ada"), reportWithKeys, before[1])
		if i := c.View().Instance("corp", 1, c.live().id); i.Condition != lifecycle.InstanceBad {
			t.Errorf("the key pair is %s", i.Condition)
		}
		c.run(3)
		c.verify(after, "new", revoked)
	})
	t.Run("imported and replaced", func(t *testing.T) {
		c := newCluster(t)
		root, sub := externalHierarchy(t)
		c.importCA("root", root, nil)
		c.importCA("sub", sub, nil)
		c.recertify("sub", sub, root)
		c.report(c.as("ada"), reportWithKeys, sub.Cert)
		c.wantVersion("sub", lifecycle.Compromised)
	})
}

// lookalike returns an untracked certificate from corp that is like the own one of a key, except for change.
func (c *cluster) lookalike(key lifecycle.KeyID, change func(*x509.Certificate)) *x509.Certificate {
	template, corp := c.ownCertificate(key, 0), c.copyOf("corp")
	template.SerialNumber = big.NewInt(7)
	change(template)
	return must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, template, corp.Cert, template.PublicKey, corp.Key))))
}

func TestCACompromiseOfUntrackedLeafSparesItsKey(t *testing.T) {
	c := newCodeCluster(t, command.MaxFormat)
	leaf := c.lookalike("release", func(cert *x509.Certificate) { cert.PublicKey = pkitest.Key(t).Public() })
	key := sha256.Sum256(leaf.RawSubjectPublicKeyInfo)
	c.report(c.as("ada"), authority.CertRevocationSpec{Reason: lifecycle.CACompromise}, leaf)
	if why := must(c.View().Compromised(key[:])); why != "" {
		t.Errorf("a report about the issuer has blocked the key: %s", why)
	}
	c.report(c.as("ada"), reportWithKeys, leaf)
	if must(c.View().Compromised(key[:])) == "" {
		t.Error("the report of the key has not blocked it")
	}
}

func TestOwnCertificateWithoutRecordRevokesKeyPair(t *testing.T) {
	c := newCodeCluster(t, command.MaxFormat)
	c.report(c.as("ada"), reportWithKeys, c.lookalike("release", func(*x509.Certificate) {}))
	c.wantVersion("release", lifecycle.Compromised)
}

func TestCertificateFromCAWithSameSubjectStopsNoKey(t *testing.T) {
	c := newCodeCluster(t, command.MaxFormat)
	template := c.ownCertificate("release", 0)
	namesake := externalCA(t, nil, "namesake", func(ca *x509.Certificate) {
		// An import requires only that the bytes of the subjects differ.
		name := template.Issuer.CommonName
		ca.RawSubject = bytes.Replace(template.RawIssuer, []byte(name), []byte(strings.ToUpper(name)), 1)
	})
	c.importCA("team", namesake, nil)
	c.addAdmin("lead", "team")
	template.SerialNumber, template.AuthorityKeyId = big.NewInt(7), nil
	issuer := &x509.Certificate{RawSubject: template.RawIssuer}
	cert := must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, template, issuer, template.PublicKey, namesake.Key))))
	c.report(c.as("lead"), reportWithKeys, cert)
	c.wantVersion("release", lifecycle.Active)
}

func TestSamePublicKeyStopsNoKey(t *testing.T) {
	for name, test := range map[string]struct {
		key    lifecycle.KeyID
		change func(*x509.Certificate)
	}{
		"leaf for a root": {"root", func(c *x509.Certificate) { c.IsCA, c.MaxPathLen, c.KeyUsage = false, -1, x509.KeyUsageDigitalSignature }},
		"other subject":   {"nightly", func(c *x509.Certificate) { c.RawSubject, c.Subject.CommonName = nil, "other" }},
		"other purpose":   {"nightly", func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth} }},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCodeCluster(t, command.MaxFormat)
			r := c.report(c.as("ada"), reportWithKeys, c.lookalike(test.key, test.change))
			wantWarning(t, r, "is not its own certificate")
			if kid := c.View().Instances(test.key, 1)[0].KID; c.View().UnrevokedKeyPair(kid) == nil {
				t.Error("the key pair was revoked")
			}
			if own := c.View().Instances(test.key, 1)[0].Certificate; own != nil && own.Revocation != nil {
				t.Errorf("its own certificate was revoked: %+v", own.Revocation)
			}
		})
	}
}

func TestParentCRLRevokesReportedKey(t *testing.T) {
	c := newCluster(t)
	root, sub := externalHierarchy(t)
	c.importCA("sub", sub, nil)
	entry := x509.RevocationListEntry{SerialNumber: sub.Cert.SerialNumber, RevocationTime: c.now(), ReasonCode: lifecycle.KeyCompromise.Code()}
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: c.now(), NextUpdate: c.now().Add(time.Hour), RevokedCertificateEntries: []x509.RevocationListEntry{entry}}
	crl := &command.ImportParentCRL{Issuer: "sub", CRL: must(x509.CreateRevocationList(rand.Reader, list, root.Cert, root.Key))}
	must(c.ImportParentCRL(t.Context(), c.as("ada"), crl))
	c.wantVersion("sub", lifecycle.Compromised)
	c.wantReported()
}
