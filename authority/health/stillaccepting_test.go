package health_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

var loadedDigest = "sha256:" + strings.Repeat("0", 64)

// edge is a world with the consumer edge, whose one machine verifies the certificates of a CA key.
type edge struct {
	*world
	key     lifecycle.KeyID // for which it is registered
	kid     string          // that signs the certificates
	lists   health.RevocationLists
	serials int
}

func newEdge(w *world, key lifecycle.KeyID, class lifecycle.ConsumerClass) *edge {
	w.do(&command.RegisterConsumer{
		Consumer:  command.ConsumerRecord{Name: "edge", Owner: "web-team", Class: class, Expect: 1, Keys: []lifecycle.KeyID{key}, Lifetime: 14 * lifecycle.Hour},
		Enrolment: command.Enrolment{Hash: make([]byte, 32), ExpiresAt: w.Clock().At().Add(lifecycle.Day)}})
	return &edge{world: w, key: key, kid: w.pki.Corp[0].KID}
}

func (e *edge) report(report *lifecycle.VerifierReport, kids ...string) {
	e.doAsSystem(&command.RecordConfirmations{Sets: []command.LoadedSet{{Key: e.key, Digest: loadedDigest, KIDs: kids}},
		Items: []command.ConfirmationItem{{Consumer: "edge", Instance: "web-1", Report: report}}})
}

func (e *edge) currentCRL() *lifecycle.VerifierReport {
	return &lifecycle.VerifierReport{Files: lifecycle.CRLFiles, Lists: []lifecycle.LoadedList{{KID: e.kid, Number: 1, Index: e.View().Position().Index}}}
}

func (e *edge) reload() { e.report(e.currentCRL()) }

// revoke revokes a new certificate, which is valid for 12 hours.
func (e *edge) revoke(reason lifecycle.Reason) lifecycle.Serial {
	serial := e.pki.IssueClient(0, "client.test").Serial()
	e.pki.Revoke(serial, reason)
	return serial
}

// revokeUntracked revokes a certificate that has no record. Its expiry may be 0 for unknown.
func (e *edge) revokeUntracked(reason lifecycle.Reason, notAfter lifecycle.Instant) lifecycle.UntrackedID {
	e.serials++
	id := lifecycle.UntrackedID{KID: e.kid, Serial: lifecycle.NewRawSerial([]byte{1, byte(e.serials >> 8), byte(e.serials)})}
	e.do(&command.RevokeCertificates{Untracked: []command.UntrackedItem{{ID: id, Reason: reason, NotAfter: notAfter}}})
	return id
}

// viewWith returns the current state with another source of cold rows.
func (e *edge) viewWith(cold state.Cold) *state.View {
	e.t.Helper()
	machine, err := state.LoadMachine(e.Rows())
	if err != nil {
		e.t.Fatal(err)
	}
	return state.NewView(machine.Root(), cold)
}

func (e *edge) accepting(v *state.View) *health.Acceptance {
	a := health.Cluster{View: v, Now: e.Clock().At(), Lists: &e.lists}.StillAccepting()
	a.WhyUntestable = func(raw []byte) string {
		if raw == nil {
			return "it is not stored"
		}
		return ""
	}
	return a
}

func (e *edge) trust(v *state.View) (trust health.ConsumerTrust, overdue bool) {
	a := e.accepting(v)
	return a.Consumer(v.Consumer("edge"), map[lifecycle.KeyID]string{e.key: loadedDigest}), len(a.LeakedCertificates()) > 0
}

const overdue, quiet = true, false

func (e *edge) want(state health.TrustState, notice bool) {
	e.t.Helper()
	got, gotNotice := e.trust(e.View())
	if got.State != state || gotNotice != notice || (got.Trusting == 1) != (state == health.TrustRevoked) {
		e.t.Errorf("got %+v and notice %t, want %s and notice %t", got, gotNotice, state, notice)
	}
}

func leakCertificate(class lifecycle.ConsumerClass, age time.Duration) func(*world) {
	return func(w *world) {
		e := newEdge(w, "corp", class)
		e.reload()
		e.revoke(lifecycle.KeyCompromise)
		w.pass(age)
	}
}

func TestStillAcceptingCertificates(t *testing.T) {
	const grace = 2 * time.Minute
	for name, steps := range map[string]func(e *edge){
		"compromise until the reload": func(e *edge) {
			e.want(health.TrustLoaded, quiet)
			e.revoke(lifecycle.KeyCompromise)
			e.pass(grace - time.Second)
			e.want(health.TrustRevoked, quiet)
			e.pass(time.Second)
			e.want(health.TrustRevoked, overdue)
			e.reload()
			e.want(health.TrustLoaded, quiet)
		},
		"routine revocation after a loaded compromise": func(e *edge) {
			e.revoke(lifecycle.KeyCompromise)
			e.reload()
			e.revoke(lifecycle.Superseded)
			e.pass(time.Hour)
			e.want(health.TrustRevoked, quiet)
		},
		"later revocations do not restart the grace period": func(e *edge) {
			e.revoke(lifecycle.KeyCompromise)
			e.pass(grace / 2)
			e.revokeUntracked(lifecycle.Superseded, 0)
			e.revokeUntracked(lifecycle.KeyCompromise, 0)
			e.want(health.TrustRevoked, quiet)
			e.pass(grace / 2)
			e.want(health.TrustRevoked, overdue)
		},
		"hold becomes a compromise": func(e *edge) {
			serial := e.revoke(lifecycle.CertificateHold)
			e.pass(grace)
			e.want(health.TrustRevoked, quiet)
			e.pki.Revoke(serial, lifecycle.KeyCompromise)
			e.want(health.TrustRevoked, overdue)
		},
		"routine revocation becomes a compromise": func(e *edge) {
			serial := e.revoke(lifecycle.Superseded)
			e.pass(grace)
			e.want(health.TrustRevoked, quiet)
			e.pki.Revoke(serial, lifecycle.KeyCompromise)
			e.want(health.TrustRevoked, overdue)
		},
		"release of a hold hides no revocation": func(e *edge) {
			e.revoke(lifecycle.Superseded)
			held := e.revoke(lifecycle.CertificateHold)
			e.want(health.TrustRevoked, quiet)
			e.do(&command.ReleaseCertificates{Serials: []lifecycle.Serial{held}})
			e.want(health.TrustRevoked, quiet)
		},
		"expiry": func(e *edge) {
			e.revoke(lifecycle.KeyCompromise)
			e.pass(11 * time.Hour)
			e.want(health.TrustRevoked, overdue)
			e.pass(2 * time.Hour)
			e.want(health.TrustOutdated, quiet)
		},
		"unknown expiry, and the report expires": func(e *edge) {
			e.revokeUntracked(lifecycle.KeyCompromise, 0)
			e.pass(13 * time.Hour)
			e.want(health.TrustRevoked, overdue)
			e.pass(2 * time.Hour)
			e.want(health.TrustUnknown, overdue)
			e.pass(2 * day) // the CA has expired
			e.want(health.TrustUnknown, quiet)
		},
		"certificate that outlasts its CA": func(e *edge) {
			e.revokeUntracked(lifecycle.KeyCompromise, e.Clock().At().Add(30*lifecycle.Day))
			e.reload()
			e.pass(3 * day)
			e.report(&lifecycle.VerifierReport{Files: lifecycle.CRLFiles}) // a report omits the CRL of an expired CA
			e.want(health.TrustOutdated, quiet)
		},
		"retired machine": func(e *edge) {
			e.revoke(lifecycle.KeyCompromise)
			e.pass(grace)
			e.do(&command.RetireConsumer{Name: "edge", Instance: "web-1"})
			e.pass(time.Second)
			e.revoke(lifecycle.Superseded)
			e.want(health.TrustUnknown, quiet)
		},
		"machine that only probes": func(e *edge) {
			e.report(&lifecycle.VerifierReport{Files: lifecycle.NoFiles, Probe: &lifecycle.ProbeResult{}})
			e.revoke(lifecycle.KeyCompromise)
			e.pass(grace)
			e.want(health.TrustUnknown, overdue)
		},
		"machine that reports public keys": func(e *edge) {
			e.report(nil, e.kid)
			e.revoke(lifecycle.KeyCompromise)
			e.pass(grace)
			e.want(health.TrustUnknown, overdue)
			warnings := strings.Join(e.accepting(e.View()).Uncounted(e.View().Consumers()), "\n")
			if !strings.Contains(warnings, "machines of edge report no CRL") || !strings.Contains(warnings, "not registered") {
				e.t.Errorf("warnings: %s", warnings)
			}
		},
		"earlier certificate is untestable": func(e *edge) {
			e.revokeUntracked(lifecycle.Superseded, e.Clock().At().Add(lifecycle.Hour))
			serial := e.revoke(lifecycle.Superseded)
			report := e.currentCRL()
			report.Probe = &lifecycle.ProbeResult{Rejected: []lifecycle.ProbedSample{{KID: e.kid, Index: e.View().CertTally(e.kid).RevokedIndex, Serial: serial.String()}}}
			e.report(report)
			e.want(health.TrustLoaded, quiet)
			e.pass(2 * time.Hour)
			e.want(health.TrustTested, quiet)
		},
	} {
		for _, key := range []lifecycle.KeyID{pkitest.CorpName, pkitest.RootName} {
			if key == pkitest.RootName && strings.Contains(name, "public keys") {
				continue // the kid is not one of the root's
			}
			t.Run(fmt.Sprint(name, " for ", key), func(t *testing.T) {
				e := newEdge(newWorld(t), key, lifecycle.Required)
				e.reload()
				steps(e)
			})
		}
	}
}

func TestStillAcceptingSSHCertificate(t *testing.T) {
	w := newWorld(t)
	w.planKey("hosts", func(c *command.CreateKey) {
		c.Purpose, c.Policy = lifecycle.ForSSH, lifecycle.DefaultPolicy(lifecycle.ForSSH, lifecycle.ES256)
	})
	w.bind("hosts", 1, 0, 1, 2)
	w.do(&command.ActivateVersion{Key: "hosts", Version: 1})
	e := newEdge(w, "hosts", lifecycle.Required)
	e.kid = w.View().Instances("hosts", 1)[0].KID
	loadKRL := func() {
		e.report(&lifecycle.VerifierReport{Lists: []lifecycle.LoadedList{{Number: 1, Index: e.View().Position().Index}}}, e.kid)
	}
	loadKRL()
	e.revokeUntracked(lifecycle.KeyCompromise, 0)
	e.pass(2 * time.Minute)
	e.want(health.TrustRevoked, overdue)
	loadKRL()
	e.want(health.TrustLoaded, quiet)

	// The ban of a leaked key also revokes its unstored certificates, which outlast the reported one.
	now := e.Clock().At()
	e.doAsSystem(&command.ReserveUnstored{Node: w.View().Instances("hosts", 1)[0].Node, KID: e.kid, Until: now.Add(2 * lifecycle.Hour)})
	e.revokeUntracked(lifecycle.KeyCompromise, now.Add(lifecycle.Minute))
	e.pass(time.Hour)
	e.want(health.TrustRevoked, overdue)
	e.pass(2 * time.Hour)
	e.want(health.TrustOutdated, quiet)
}

// The root revokes the cross-certificate of another root, whose consumers it does not concern otherwise.
func TestStillAcceptingCrossCertificate(t *testing.T) {
	w := newWorld(t)
	w.pki.CrossSignedRoot("root2", 0)
	e := newEdge(w, "root2", lifecycle.Required)
	e.kid = w.pki.Root.KID
	e.reload()
	w.pki.Revoke(w.View().CACerts("root2")[0].Cross.Serial, lifecycle.PrivilegeWithdrawn)
	e.pass(2 * time.Minute)
	e.want(health.TrustRevoked, quiet)
}

func TestStillAcceptingNamesNoHiddenCA(t *testing.T) {
	for name, tc := range map[string]struct {
		report func(*edge)
		want   string
	}{
		"counted":     {(*edge).reload, "web-1 trusts a revoked key of "},
		"not counted": {func(e *edge) { e.report(nil, e.kid) }, "may accept the revoked CA keys of "},
	} {
		e := newEdge(newWorld(t), "corp", lifecycle.Required)
		e.pki.Sibling("mesh")
		tc.report(e)
		e.pass(time.Second)
		e.do(&command.Revoke{Key: "mesh", Reason: lifecycle.KeyCompromise})
		for _, hidden := range []bool{false, true} {
			a := e.accepting(e.View())
			a.Hidden = func(key lifecycle.KeyID) bool { return hidden && key != "corp" }
			got := fmt.Sprint(a.Key(e.View().Consumer("edge"), "corp", loadedDigest), a.Uncounted(nil))
			if !strings.Contains(got, tc.want) || strings.Contains(got, "mesh") == hidden {
				t.Errorf("%s, hidden %t: %s", name, hidden, got)
			}
		}
	}
}

func TestStillAcceptingAfterReadError(t *testing.T) {
	e := newEdge(newWorld(t), "corp", lifecycle.Required)
	e.reload()
	e.revoke(lifecycle.Superseded)
	broken := e.viewWith(func(func(state.Reader) error) error { return errors.New("the disk has failed") })
	if got, notice := e.trust(broken); got.State != health.TrustRevoked || !notice {
		t.Errorf("got %+v and notice %t, want both to be alarming", got, notice)
	}
	if got := e.accepting(broken).Uncounted(nil); !strings.Contains(strings.Join(got, "\n"), "the disk has failed") {
		t.Errorf("warnings: %q", got)
	}
	e.want(health.TrustRevoked, quiet) // the failure was not cached
}

// Cold rows can be newer than the view of a request.
func TestCompromiseAfterTheViewHidesNoOverdueOne(t *testing.T) {
	e := newEdge(newWorld(t), "corp", lifecycle.Required)
	before := e.currentCRL()
	e.report(before)
	e.revoke(lifecycle.KeyCompromise)
	e.pass(time.Hour)
	e.report(before) // advances the log's clock without an event
	old := e.viewWith(func(read func(state.Reader) error) error { return read(e.Rows()) })
	e.revokeUntracked(lifecycle.KeyCompromise, 0)
	e.trust(old)
	e.want(health.TrustRevoked, overdue)
}

func TestUnreadableCADoesNotCountAsExpired(t *testing.T) {
	e := newEdge(newWorld(t), "corp", lifecycle.Required)
	e.revokeUntracked(lifecycle.KeyCompromise, e.Clock().At().Add(30*lifecycle.Day))
	e.pass(3 * day)
	broken := e.viewWith(func(func(state.Reader) error) error { return errors.New("the disk has failed") })
	if _, notice := e.trust(broken); !notice {
		t.Error("got no notice")
	}
}

func TestRevocationListsAreNotReadAgain(t *testing.T) {
	e := newEdge(newWorld(t), "corp", lifecycle.Required)
	e.reload()
	for range 300 {
		e.revokeUntracked(lifecycle.KeyCompromise, 0)
	}
	e.pass(time.Hour)
	scanned := 0
	check := func(when string, want int) {
		t.Helper()
		scanned = 0
		v := e.viewWith(func(read func(state.Reader) error) error { return read(countingReader{e.Rows(), &scanned}) })
		if len(e.accepting(v).LeakedCertificates()) != 1 || (scanned >= 300) != (want >= 300) {
			t.Errorf("%s: scanned %d rows, want about %d and a notice", when, scanned, want)
		}
	}
	check("at first", 300)
	check("without a change", 0)
	e.revoke(lifecycle.Superseded)
	check("after a revocation", 0)
	e.beginEpoch(false)
	check("after a recovery", 300)
}

// countingReader counts the revocations of untracked certificates that are scanned.
type countingReader struct {
	state.Reader
	rows *int
}

func (r countingReader) Ascend(table state.Table, from string, fn func(string, []byte) bool) {
	r.Reader.Ascend(table, from, func(key string, row []byte) bool {
		if table == state.TableUntracked {
			*r.rows++
		}
		return fn(key, row)
	})
}

// The cached summary must agree with a plain list of all revocations after every step.
func TestStillAcceptingFollowsRandomChanges(t *testing.T) {
	type revoked struct {
		id        lifecycle.UntrackedID
		reason    lifecycle.Reason
		at, until lifecycle.Instant
		loaded    bool
	}
	e, random := newEdge(newWorld(t), "corp", lifecycle.Required), rand.New(rand.NewPCG(1, 109))
	e.reload()
	var all []revoked
	for step := range 600 {
		now := e.Clock().At()
		switch random.IntN(10) {
		case 0:
			e.reload()
			for n := range all {
				all[n].loaded = true
			}
		case 1, 2:
			if n := slices.IndexFunc(all, func(r revoked) bool { return r.reason == lifecycle.CertificateHold }); n >= 0 {
				e.do(&command.ReleaseCertificates{Untracked: []lifecycle.UntrackedID{all[n].id}})
				all = slices.Delete(all, n, n+1)
			}
		case 3, 4, 5:
			reason := []lifecycle.Reason{lifecycle.KeyCompromise, lifecycle.Superseded, lifecycle.CertificateHold}[random.IntN(3)]
			until := now.Add(lifecycle.Milliseconds(1+random.IntN(400)) * lifecycle.Second)
			all = append(all, revoked{id: e.revokeUntracked(reason, until), reason: reason, at: now, until: until})
		default:
			e.pass(time.Duration(random.IntN(90)) * time.Second)
		}
		now = e.Clock().At()
		accepted := func(r revoked) bool { return !r.loaded && now <= r.until }
		late := func(r revoked) bool {
			return accepted(r) && r.reason == lifecycle.KeyCompromise && now >= r.at.Add(2*lifecycle.Minute)
		}
		got, notice := e.trust(e.View())
		if (got.State == health.TrustRevoked) != slices.ContainsFunc(all, accepted) || notice != slices.ContainsFunc(all, late) {
			t.Fatalf("step %d: got %+v and notice %t for %+v", step, got, notice, all)
		}
	}
}
