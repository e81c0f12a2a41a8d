package api

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/authority/sample"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

func withConsumers(c *Config) {
	c.Consumers = consumer.New(consumer.Config{Ledger: c.Service.Ledger(), Signer: c.Signer, Peers: alone{}, Audit: c.Journal, Clock: c.Clock, Log: c.Logger})
}

// recordSamples runs a Recorder until the test ends.
func (n *node) recordSamples() {
	r := &sample.Recorder{Ledger: n.ledger, Sign: n.signer.SignSample, Log: slog.New(slog.DiscardHandler),
		Propose: func(ctx context.Context, c command.Body) (state.Outcome, error) {
			return n.service.Peer(n.ledger.NodeID(), "self").RecordSamples(ctx, c.(*command.RecordSamples))
		}}
	go r.Run(n.t.Context())
}

// prober enrols a consumer of one key, and returns a function that reads its samples.
func (n *node) prober(name, key string) func(query ...string) wire.Samples {
	reg := get[wire.ConsumerRegistration](n.t, n.ask("admin", "POST", wire.PathConsumers, wire.RegisterConsumer{Name: name, Owner: "o", Keys: []string{key}}))
	secrets[name] = get[wire.Enrolled](n.t, n.ask("", "POST", wire.Path(wire.PathEnrolConsumer, name), wire.Enrol{EnrolmentToken: reg.EnrolmentToken})).Token
	n.t.Cleanup(func() { delete(secrets, name) })
	return func(query ...string) wire.Samples {
		n.t.Helper()
		return get[wire.Samples](n.t, n.ask(name, "GET", wire.Path(wire.PathSamples, name)+"?key="+key+strings.Join(query, ""), nil))
	}
}

func (n *node) kid(key lifecycle.KeyID, version uint64) string {
	return n.ledger.View().Instance(key, version, n.ledger.NodeID()).KID
}

func (n *node) hasSample(key lifecycle.KeyID, version uint64) bool {
	n.t.Helper()
	signature, err := n.ledger.View().Sample(n.kid(key, version))
	if err != nil {
		n.t.Fatal(err)
	}
	return signature != nil
}

func (n *node) replaceKey(key lifecycle.KeyID, version uint64) {
	n.t.Helper()
	n.ledger.Must(n.t, &command.Replace{Key: key, Version: version, Reason: lifecycle.KeyCompromise,
		Instances: []command.Intent{{Node: n.ledger.NodeID(), CKAID: ledgertest.CKAID(fmt.Sprint(key, version))}}})
	n.bind(key, version)
}

// wantSamples compares serials, or the kids of signatures.
func wantSamples(t *testing.T, when string, got wire.Samples, samples, controls []string) {
	t.Helper()
	ids := func(list []wire.Sample) (ids []string) {
		for _, s := range list {
			if s.Serial == "" {
				s.Serial = s.KID
			}
			ids = append(ids, s.Serial)
		}
		return ids
	}
	if !slices.Equal(ids(got.Samples), samples) || !slices.Equal(ids(got.Controls), controls) {
		t.Errorf("%s: samples %q and controls %q, want %q and %q", when, ids(got.Samples), ids(got.Controls), samples, controls)
	}
}

func TestSamplesOutlastARevocation(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := startInMemory(t, withConsumers)
		n.recordSamples()
		n.create(createCI)
		revision := n.ledger.View().Instance("ci", 1, n.ledger.NodeID()).Rev
		time.Sleep(time.Second)
		if got := n.ledger.View().Instance("ci", 1, n.ledger.NodeID()).Rev; got != revision {
			t.Error("the sample has changed the instance's revision")
		}
		n.replaceKey("ci", 2)
		time.Sleep(time.Second)
		samples := n.prober("shop", "ci") // registered after the revocation
		first := samples()
		wantSamples(t, "after a replacement", first, []string{n.kid("ci", 1)}, []string{n.kid("ci", 2)})

		index := n.ledger.View().Position().Index
		time.Sleep(time.Minute)
		if signed := n.store.Calls(hsmtest.OpSign); signed != 2 || n.ledger.View().Position().Index != index || samples().Digest != first.Digest {
			t.Errorf("an idle cluster has signed %d samples, or changed its state", signed)
		}
		if use := n.journal.UseOf(n.kid("ci", 2)); use.Intents+use.Released != 0 {
			t.Errorf("a sample counts as a use: %+v", use)
		}

		n.replaceKey("ci", 3)
		time.Sleep(time.Second)
		n.ledger.Must(t, &command.Revoke{Key: "ci", Versions: []uint64{3}, Reason: lifecycle.CessationOfOperation})
		if got := samples(); len(got.Samples) != 2 || got.Samples[0].KID != n.kid("ci", 2) || len(got.Controls) != 1 || got.Digest == first.Digest {
			t.Errorf("a revoked key that stays published is not a control, or the order is wrong: %+v", got)
		}
	})
}

func TestSamplesAreRetried(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := startInMemory(t)
		for i := range 5 {
			k := createCI
			k.Name = fmt.Sprint("ci", i)
			n.create(k)
		}
		n.store.WrongSignatures(true)
		n.recordSamples()
		time.Sleep(10 * time.Minute)
		if calls := n.store.Calls(hsmtest.OpSign); calls > 60 || n.hasSample("ci0", 1) {
			t.Fatalf("a broken HSM was called %d times, or its signature was stored", calls)
		}
		n.store.WrongSignatures(false)
		n.ledger.Must(t, &command.Revoke{Key: "ci0", Versions: []uint64{1}, Reason: lifecycle.CessationOfOperation})
		n.create(createCI)
		if time.Sleep(time.Second); !n.hasSample("ci", 1) {
			t.Error("a new key waits for the backoff")
		}
		time.Sleep(2 * time.Minute)
		for i := range 5 {
			if got := n.hasSample(lifecycle.KeyID(fmt.Sprint("ci", i)), 1); got != (i > 0) {
				t.Errorf("ci%d has a sample: %t", i, got)
			}
		}
	})
}

func TestLeaderStoresOnlyValidSamples(t *testing.T) {
	n := start(t)
	n.create(createCI)
	id, kid := n.ledger.NodeID(), n.kid("ci", 1)
	signature, err := n.signer.SignSample(t.Context(), kid)
	if err != nil {
		t.Fatal(err)
	}
	forged := bytes.Clone(signature)
	forged[10] ^= 1
	_, err = n.service.Peer(id, "self").RecordSamples(t.Context(), &command.RecordSamples{Node: id, Samples: []command.Sample{{KID: kid, Signature: forged}}})
	if _, refused := errors.AsType[*authority.Refusal](err); !refused || n.hasSample("ci", 1) {
		t.Errorf("a forged sample: %v", err)
	}
	n.ledger.Must(t, &command.Revoke{Key: "ci", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
	n.ledger.Must(t, &command.RecordSamples{Node: id, Samples: []command.Sample{{KID: kid, Signature: signature}}})
	if n.hasSample("ci", 1) {
		t.Error("Apply has stored a sample after the revocation")
	}
}

func TestSampleIsNotValid(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := startInMemory(t)
		for _, purpose := range []lifecycle.Purpose{lifecycle.ForArtifact, lifecycle.ForToken} {
			for _, alg := range []lifecycle.Algorithm{lifecycle.ES384, lifecycle.EdDSA, lifecycle.MLDSA44} {
				name, policy := lifecycle.KeyID(strings.ToLower(fmt.Sprint(purpose, "-", alg))), lifecycle.DefaultPolicy(purpose, alg)
				policy.Strict = alg == lifecycle.ES384
				n.ledger.Must(t, &command.CreateKey{Name: name, Purpose: purpose, Alg: alg, Custody: lifecycle.Distributed, Owner: "o", Reason: "r",
					Policy: policy, Instances: []command.Intent{{Node: n.ledger.NodeID(), CKAID: ledgertest.CKAID(string(name))}}})
				n.bind(name, 1)
				n.ledger.Must(t, &command.ActivateVersion{Key: name, Version: 1})
				signature, err := n.signer.SignSample(t.Context(), n.kid(name, 1))
				if err != nil {
					t.Fatal(err)
				}
				message := lifecycle.SampleMessage(purpose, alg, n.kid(name, 1))
				requests := []wire.VerifyRequest{{Message: message, Signature: signature}}
				if !alg.SignsMessages() {
					requests = append(requests, wire.VerifyRequest{Digest: hsm.Digest(alg, message), Signature: signature})
				}
				if raw, err := signing.JOSESignature(alg, signature); purpose.SignsTokens() && err == nil {
					requests = append(requests, wire.VerifyRequest{Token: string(message) + "." + base64.RawURLEncoding.EncodeToString(raw)})
				}
				for _, r := range requests {
					got := get[wire.Verification](t, n.ask("admin", "POST", wire.Path(wire.PathVerify, string(name)), r))
					if got.Valid || got.Suspicious || !strings.Contains(string(got.Why), "it is a sample") {
						t.Errorf("%s: %+v", name, got)
					}
				}
			}
		}
	})
}

func TestSamplesAreOnlyForTheConsumer(t *testing.T) {
	n := start(t, withConsumers)
	n.create(createCI)
	n.create(wire.CreateKey{Name: "other", Purpose: lifecycle.ForToken, Alg: lifecycle.ES256, Owner: "o", BusinessReason: "r"})
	n.prober("shop", "ci")
	n.prober("rival", "ci")
	path := wire.Path(wire.PathSamples, "shop")
	for _, as := range []string{"admin", "signer", "rival"} {
		_ = refused(t, n.ask(as, "GET", path+"?key=ci", nil), wire.Denied)
	}
	_ = refused(t, n.ask("", "GET", path+"?key=ci", nil), wire.Unauthenticated)
	_ = refused(t, n.ask("shop", "GET", path+"?key=other", nil), wire.Denied)
	hash := strings.Repeat("ab", sha256.Size)
	for _, query := range []string{"", "?key=ci&subject_keys=", "?key=ci&subject_keys=abcd", "?key=ci&subject_keys=" + strings.Repeat(hash+",", wire.MaxSubjectKeys) + hash} {
		_ = refused(t, n.ask("shop", "GET", path+query, nil), wire.Invalid)
	}
}

func (n *node) revokeSerial(issuer, serial string, reason lifecycle.Reason) {
	n.t.Helper()
	get[wire.Operation](n.t, n.ask("admin", "POST", wire.PathRevokeCertificates, wire.RevokeCertificates{Issuer: issuer, Serials: []string{serial}, Reason: reason}))
}

func (n *node) allowSigner(profile string, rule lifecycle.NameRule) {
	n.t.Helper()
	terms := get[wire.Profile](n.t, n.ask("admin", "GET", wire.Path(wire.PathProfile, profile), nil)).Terms
	rule.Requester = "signer"
	terms.Names = []lifecycle.NameRule{rule}
	get[wire.Operation](n.t, n.ask("admin", "POST", wire.Path(wire.PathProfile, profile), wire.SetProfile{Terms: terms}))
}

func TestCertificateSamples(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := startInMemory(t, withConsumers)
		n.enableIssuing()
		for _, is := range []wire.CreateIssuer{{Name: "root", Kind: lifecycle.RootIssuer, Node: "n1"},
			{Name: "ci-a", Kind: lifecycle.IssuingIssuer, Parent: "root"}, {Name: "ci-b", Kind: lifecycle.IssuingIssuer, Parent: "root"}} {
			is.Owner, is.Reason = "o", "r"
			get[wire.Operation](t, n.ask("admin", "POST", wire.PathIssuers, is))
			n.bind(lifecycle.KeyID(is.Name), 1)
			n.ledger.Must(t, &command.ActivateVersion{Key: lifecycle.KeyID(is.Name), Version: 1, Early: true, Comment: "test"})
		}
		n.certifyIssuers()
		n.allowSigner("client", lifecycle.NameRule{DNS: []string{"*.test"}})
		n.allowSigner("server", lifecycle.NameRule{DNS: []string{"*.test"}})
		hashes := map[string]string{}
		issue := func(issuer, profile, name string, ttl lifecycle.Milliseconds) string {
			key := newKey(t)
			serial := get[wire.IssuedCertificate](t, n.ask("signer", "POST", wire.Path(wire.PathIssueCertificate, issuer),
				wire.IssueCertificate{Profile: profile, CSR: request(t, key, name+".test"), TTL: ttl})).Serial
			spki, _ := x509.MarshalPKIXPublicKey(key.Public())
			hashes[serial] = hex.EncodeToString(new(sha256.Sum256(spki))[:])
			return serial
		}
		samples, ofRoot := n.prober("edge", "ci-a"), n.prober("proxy", "root")
		server := issue("ci-a", "server", "web", 0)
		wantSamples(t, "with only a server certificate", samples(), nil, nil)

		held, old, control := issue("ci-a", "client", "held", 0), issue("ci-a", "client", "old", 0), issue("ci-a", "client", "valid", 2*lifecycle.Hour)
		expiring := issue("ci-a", "client", "short", 30*lifecycle.Minute)
		wantSamples(t, "before a revocation", samples(), nil, []string{control})
		get[wire.Certificate](t, n.ask("edge", "GET", wire.Path(wire.PathCertificate, control), nil)) // so the route reveals nothing new

		n.revokeSerial("ci-a", held, lifecycle.CertificateHold)
		n.revokeSerial("ci-a", old, lifecycle.KeyCompromise)
		n.revokeSerial("ci-a", held, lifecycle.KeyCompromise) // a CRL with the hold rejects it too
		n.revokeSerial("ci-a", expiring, lifecycle.KeyCompromise)
		n.revokeSerial("ci-a", server, lifecycle.KeyCompromise)
		wantSamples(t, "after the revocations", samples(), []string{expiring, old, held}, []string{control})
		n.clock.Advance(29 * time.Minute)
		time.Sleep(time.Minute)
		got := samples()
		wantSamples(t, "when the newest expires", got, []string{old, held}, []string{control})
		if s := got.Samples[0]; s.KID != n.kid("ci-a", 1) || len(s.Chain) != 2 {
			t.Errorf("kid %s with a chain of %d", s.KID, len(s.Chain))
		}
		renewed := issue("ci-a", "client", "old", 0)
		wantSamples(t, "with --probe-keys", samples("&subject_keys=", hashes[held], ",", hashes[renewed]), []string{held}, []string{renewed})
		time.Sleep(time.Minute)
		if again := samples(); len(again.Controls) != 2 || again.Controls[0].Serial != renewed || again.Digest == got.Digest {
			t.Errorf("the control with the sample's name is not preferred, or does not cause another probe")
		}

		released := issue("ci-a", "client", "released", 0)
		n.revokeSerial("ci-a", released, lifecycle.CertificateHold)
		get[wire.Operation](t, n.ask("admin", "POST", wire.PathReleaseCertificates, wire.ReleaseCertificates{Issuer: "ci-a", Serials: []string{released}}))
		n.revokeSerial("ci-a", released, lifecycle.Superseded)
		wantSamples(t, "after a released hold", samples(), []string{old, held}, []string{renewed, control})

		sibling := issue("ci-b", "client", "sibling", 0)
		n.ledger.Must(t, &command.Revoke{Key: "ci-a", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
		wantSamples(t, "a revoked CA", samples(), []string{control, renewed}, nil)
		wantSamples(t, "a revoked CA below the key", ofRoot(), []string{control, renewed}, []string{sibling})
		n.ledger.Must(t, &command.Revoke{Key: "root", Versions: []uint64{1}, Reason: lifecycle.KeyCompromise})
		if got := ofRoot(); len(got.Samples) != 3 || len(got.Controls) != 0 {
			t.Errorf("a revoked root has %d samples and %d controls", len(got.Samples), len(got.Controls))
		}
	})
}

func TestSSHSamples(t *testing.T) {
	n := start(t, withConsumers)
	n.enableIssuing()
	n.create(wire.CreateKey{Name: "ci-ssh", Purpose: lifecycle.ForSSH, Alg: lifecycle.ES256, Owner: "o", BusinessReason: "r"})
	n.allowSigner(lifecycle.ProfileSSHLogin, lifecycle.NameRule{Logins: []string{"root", "ada", "admins"}})
	sign := func(logins ...string) string {
		public, _, _ := ed25519.GenerateKey(nil)
		key, _ := ssh.NewPublicKey(public)
		return get[wire.SSHCertificate](t, n.ask("signer", "POST", wire.Path(wire.PathSSH, "ci-ssh"), wire.SignSSH{PublicKey: string(ssh.MarshalAuthorizedKey(key)), Logins: logins})).Serial
	}
	samples := n.prober("servers", "ci-ssh")
	admins := sign("root", "admins") // sshd could accept it for a login that the sample lacks
	root, ada, control := sign("root"), sign("ada"), sign("root")
	n.revokeSerial("ci-ssh", root, lifecycle.KeyCompromise)
	wantSamples(t, "after a revocation", samples(), []string{root}, []string{control})
	n.revokeSerial("ci-ssh", ada, lifecycle.KeyCompromise)
	if got := samples(); len(got.Samples) != 2 || got.Controls[0].Serial != control {
		t.Errorf("the newest revocation has no control, so the one before it is needed too: %+v", got)
	}
	n.ledger.Must(t, &command.Revoke{Key: "ci-ssh", Versions: []uint64{1}, Reason: lifecycle.CessationOfOperation})
	if got := samples(); len(got.Samples) != 1 || got.Samples[0].Serial == root || got.Samples[0].Serial == ada || len(got.Controls) != 0 {
		t.Errorf("a CA key on the KRL needs an unrevoked certificate: %+v", got)
	}

	// A server that accepted a sample must be able to clear that, even if all certificates are revoked.
	n.create(createCI)
	kid := n.kid("ci-ssh", 1)
	probe := func(report wire.ProbeReport, want lifecycle.VerifierState) {
		t.Helper()
		report.Controls = []string{n.kid("ci", 1)} // a rejection counts only beside an accepted control
		get[wire.Confirmed](t, n.ask("servers", "POST", wire.Path(wire.PathConfirmations, "servers"), wire.ConfirmTrustSet{Key: "ci-ssh", Instance: "a", NoFiles: true, Probe: atOneEndpoint(report)}))
		items := get[wire.List[wire.KeyRevocation]](t, n.ask("admin", "GET", wire.PathRevocationReport+"?key=ci-ssh", nil)).Items
		if len(items) != 1 || len(items[0].Verifiers) != 1 || items[0].Verifiers[0].State != want {
			t.Errorf("report = %+v, want %s", items, want)
		}
	}
	probe(wire.ProbeReport{Accepted: []wire.SampleID{{KID: kid, Serial: control}}}, lifecycle.VerifierTrusts)
	n.revokeSerial("ci-ssh", admins, lifecycle.Superseded)
	n.revokeSerial("ci-ssh", control, lifecycle.Superseded)
	wantSamples(t, "after the last revocation", samples(), []string{control}, nil)
	probe(wire.ProbeReport{Rejected: []wire.SampleID{{KID: kid, Serial: control}}}, lifecycle.VerifierTested)
}

func TestSSHSamplesKeepALoginOfTheMachine(t *testing.T) {
	n := start(t, withConsumers)
	n.enableIssuing()
	n.create(wire.CreateKey{Name: "ci-ssh", Purpose: lifecycle.ForSSH, Alg: lifecycle.ES256, Owner: "o", BusinessReason: "r"})
	n.allowSigner(lifecycle.ProfileSSHLogin, lifecycle.NameRule{Logins: []string{"ada", "stranger"}})
	sign := func(login string) string {
		public, _, _ := ed25519.GenerateKey(nil)
		key, _ := ssh.NewPublicKey(public)
		return get[wire.SSHCertificate](t, n.ask("signer", "POST", wire.Path(wire.PathSSH, "ci-ssh"), wire.SignSSH{PublicKey: string(ssh.MarshalAuthorizedKey(key)), Logins: []string{login}})).Serial
	}
	samples, kid := n.prober("servers", "ci-ssh"), n.kid("ci-ssh", 1)
	leaked, valid, laptop, desktop := sign("ada"), sign("ada"), sign("stranger"), sign("stranger")
	n.revokeSerial("ci-ssh", leaked, lifecycle.KeyCompromise)
	report := wire.ProbeReport{Controls: []string{kid}, Rejected: []wire.SampleID{{KID: kid, Serial: leaked}}}
	get[wire.Confirmed](t, n.ask("servers", "POST", wire.Path(wire.PathConfirmations, "servers"), wire.ConfirmTrustSet{Key: "ci-ssh", Instance: "a", NoFiles: true, Probe: atOneEndpoint(report)}))
	wantSamples(t, "after the rejection", samples("&instance=a"), []string{leaked}, []string{valid})

	n.revokeSerial("ci-ssh", laptop, lifecycle.PrivilegeWithdrawn)
	wantSamples(t, "after a stranger's revocation", samples("&instance=a"), []string{laptop, leaked}, []string{desktop, valid})
	wantSamples(t, "for another machine", samples("&instance=b"), []string{laptop}, []string{desktop})
}

func TestProbesGetNoFalseSample(t *testing.T) {
	n := start(t, withConsumers)
	n.create(createCI)
	n.ledger.Must(t, &command.RecordSamples{Node: n.ledger.NodeID(), Samples: []command.Sample{{KID: n.kid("ci", 1), Signature: []byte("junk")}}})
	if !n.hasSample("ci", 1) {
		t.Fatal("the false sample was not stored")
	}
	wantSamples(t, "with a false sample", n.prober("web", "ci")(), nil, nil)
}
