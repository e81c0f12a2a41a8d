package state_test

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// newPopulated returns a cluster with one object of each type that a caller can change.
func newPopulated(t testing.TB) *pki {
	t.Helper()
	p := newPKI(t)
	p.active(1)
	p.ok(newIssuer("root2", lifecycle.RootIssuer, "", p.nodes[0]))
	p.ok(newIssuer("ext", lifecycle.ExternalIssuer, "", p.nodes...))
	p.use("ext", 1, p.nodes...)
	p.ok(webProfile(7))
	p.ok(github(idpKey("a")))
	p.ok(p.registering(verifier(eu, lifecycle.Required, 2, ci)))
	p.ok(withCertificate("ops", lifecycle.Admin, "*"))
	for _, name := range approverNames {
		p.ok(approver(name, ed25519Key(name)))
	}
	return p
}

func webProfile(days lifecycle.Milliseconds) *command.SetProfile {
	terms := compose.BuiltinProfiles()["server"]
	terms.DefaultValidity, terms.MaxValidity = lifecycle.Day, days*lifecycle.Day
	return &command.SetProfile{Name: "web", Terms: terms}
}

func (p *pki) editIssuer(name lifecycle.KeyID, organization string) *command.SetIssuer {
	c := &command.SetIssuer{Issuer: name, Terms: p.l.View().Issuer(name).IssuerTerms}
	c.Terms.Organization = organization
	return c
}

func (p *pki) editPolicy(maxTTL lifecycle.Milliseconds) *command.SetPolicy {
	k := p.l.View().Key(ci)
	c := &command.SetPolicy{Key: ci, Policy: k.Policy, Owner: k.Owner, Reason: k.Reason}
	c.Policy.MaxTTL += maxTTL
	return c
}

func (p *pki) externalCertificate() *command.BindCACert {
	f := p.caForm(1, 0)
	f.spki, f.subject = p.l.View().Instance("ext", 1, p.nodes[0]).SPKI, "ext 1"
	return &command.BindCACert{Issuer: "ext", Version: 1, Node: p.nodes[0], DER: f.cert(), Subject: f.subject}
}

// A staleCase is a command that must not execute after another one has changed what it depends on.
type staleCase struct {
	body   command.Body
	before command.Body // prepares the change, if it is not nil
	change command.Body

	// content is the encoding of what the statement's base line covers after the change. It is nil
	// if the line covers only the revision of the row.
	content []byte
}

// staleCases has a case for each command with a base row.
var staleCases = map[command.Kind]func(*pki) staleCase{
	command.KindSetSettings: func(p *pki) staleCase {
		change := p.settings(func(s *lifecycle.Settings) { s.PublicURL = "https://keys.test" })
		body := p.settings(func(s *lifecycle.Settings) { s.BreakGlass = []string{"ops"} })
		return staleCase{body: body, change: change, content: command.Marshal(change.Settings)}
	},
	command.KindAddPrincipal: func(*pki) staleCase {
		body, change := withCertificate("web-01", lifecycle.Admin, "*"), withCertificate("web-01", lifecycle.Auditor, "*")
		body.Principal.Kind, change.Principal.Kind, body.Replace, change.Replace = lifecycle.Service, lifecycle.Service, true, true
		return staleCase{body: body, change: change, content: command.Marshal(change.Principal)}
	},
	command.KindAddIDP: func(*pki) staleCase {
		body, change, content := github(idpKey("b")), github(idpKey("a")), github()
		body.Replace, change.Replace, change.Audience, content.Audience = true, true, "other", "other"
		return staleCase{body: body, change: change, content: command.Marshal(content)}
	},
	command.KindSetPolicy: func(p *pki) staleCase {
		change := p.editPolicy(-lifecycle.Minute)
		return staleCase{body: p.editPolicy(lifecycle.Minute), change: change, content: command.Marshal(change)}
	},
	command.KindResumeRotation: func(*pki) staleCase {
		return staleCase{body: unpause(), change: pause()}
	},
	command.KindResumeVersion: func(*pki) staleCase {
		return staleCase{body: resume(1), change: suspend(1), content: command.Marshal(command.Selection{Versions: []uint64{1}})}
	},
	command.KindDeactivateVersion: func(p *pki) staleCase {
		p.ok(suspend(1)) // deactivating needs a signature only then
		return staleCase{body: deactivate(1), before: resume(1), change: suspend(1)}
	},
	command.KindScheduleDestroy: func(p *pki) staleCase {
		return staleCase{body: &command.ScheduleDestroy{Key: ci, Version: 1, DestroyAt: p.now().Add(400 * lifecycle.Day)}, change: suspend(1),
			content: command.Marshal(command.Selection{})}
	},
	command.KindSetIssuer: func(p *pki) staleCase {
		change := p.editIssuer(corp, "second")
		return staleCase{body: p.editIssuer(corp, "first"), change: change, content: command.Marshal(change)}
	},
	command.KindBindCACert: func(p *pki) staleCase {
		change := p.editIssuer("ext", "second")
		return staleCase{body: p.externalCertificate(), change: change, content: command.Marshal(change)}
	},
	command.KindMoveIssuer: func(p *pki) staleCase {
		change := p.editIssuer(corp, "second")
		return staleCase{body: &command.MoveIssuer{Issuer: corp, Parent: "root2"}, change: change, content: command.Marshal(change)}
	},
	command.KindSetProfile: func(*pki) staleCase {
		return staleCase{body: webProfile(30), change: webProfile(2), content: command.Marshal(webProfile(2))}
	},
	command.KindDropProfile: func(*pki) staleCase {
		return staleCase{body: &command.DropProfile{Name: "web"}, change: webProfile(2), content: command.Marshal(webProfile(2))}
	},
	command.KindUpdateConsumer: func(*pki) staleCase {
		change := verifier(eu, lifecycle.Required, 3, ci)
		return staleCase{body: &command.UpdateConsumer{Consumer: verifier(eu, lifecycle.Required, 1, ci)}, change: &command.UpdateConsumer{Consumer: change}, content: command.Marshal(change)}
	},
	command.KindSetNodeRoles: func(p *pki) staleCase {
		return p.staleNode(&command.SetNodeRoles{ID: p.nodes[2], Voter: true, Signer: true})
	},
	command.KindSetNodeStatus: func(p *pki) staleCase {
		return p.staleNode(&command.SetNodeStatus{ID: p.nodes[2], Status: lifecycle.Member})
	},
	command.KindAcknowledgeJournalLoss: func(p *pki) staleCase {
		return p.staleNode(&command.AcknowledgeJournalLoss{Node: p.nodes[2], Comment: "the disk was replaced"})
	},
	command.KindAddJoinToken: func(p *pki) staleCase {
		return p.staleNode(&command.AddJoinToken{ID: "token-0001", PublicKey: make([]byte, 32), ExpiresAt: p.now().Add(lifecycle.Hour),
			Place: lifecycle.Place{Replaces: p.nodes[2]}})
	},
}

// staleNode returns the case of a command about the third node, which is then quarantined.
func (p *pki) staleNode(body command.Body) staleCase {
	return staleCase{body: body, change: &command.SetNodeStatus{ID: p.nodes[2], Status: lifecycle.Quarantined, Reason: "tampered with"},
		content: command.Marshal(command.NodeBase{Signer: true})}
}

func (f *fixture) checkBaseLine(body command.Body, revision uint64, content []byte) {
	f.Helper()
	change, err := f.l.View().ChangeOf(f.signedBy("ops", body))
	if err != nil {
		f.Fatal(err)
	}
	statement, err := change.Statement()
	if want := fmt.Sprintf("\nbase: %d %x\n", revision, sha256.Sum256(content)); err != nil || !strings.Contains(string(statement), want) {
		f.Errorf("got statement %q and error %v, want the line %q", statement, err, want)
	}
}

func TestStaleSignatureIsRejected(t *testing.T) {
	for kind, build := range staleCases {
		t.Run(kind.String(), func(t *testing.T) {
			p := newPopulated(t)
			p.l.RequireSignatures(t)
			c := build(p)
			withheld := p.signedBy("ops", c.body)
			if o := p.l.View().CheckSignatures(withheld); c.body.Kind() != kind || !o.OK() {
				t.Fatalf("a fresh signature of %s: %v", c.body.Kind(), o.Err())
			}
			if c.before != nil {
				p.fixture.signed(c.before)
			}
			change := p.l.Command(c.change)
			if p.l.View().ClassOf(change) == state.ClassCaller {
				change = p.signedBy(ledgertest.Admin, c.change)
			}
			changed := p.propose(change)
			if !changed.OK() {
				t.Fatal(changed.Err())
			}
			p.checkBaseLine(c.body, changed.Index, c.content)
			want := state.SignatureRequired
			if d := state.DeclarationOf(kind); d.Covers && !d.Replaces {
				want = state.Conflict
			}
			if o := p.propose(withheld); o.Code != want || !strings.Contains(o.Detail, "modified after signing") {
				t.Errorf("got %q (%s), want a rejection of the stale signature", o.Code, o.Detail)
			}
		})
	}
}

func TestStaleReleaseIsRejected(t *testing.T) {
	p := newPopulated(t)
	serial := p.issued("a.test", "web-01").serial
	p.l.RequireSignatures(t)
	hold, release := revokeCert(lifecycle.CertificateHold, serial), &command.ReleaseCertificates{Serials: []lifecycle.Serial{serial}}
	p.ok(hold)
	withheld := p.signedBy("ops", release)
	p.fixture.signed(release)
	p.l.Clock().Advance(time.Minute)
	p.ok(hold)
	p.checkBaseLine(release, 0, command.Marshal([]lifecycle.Instant{p.cert(serial).Revocation.At}))
	if o := p.propose(withheld); o.Code != state.Conflict {
		t.Errorf("got %q (%s), want conflict", o.Code, o.Detail)
	}
	p.is(serial, lifecycle.CertHeld, true)
}

func TestStaleReleaseOfSeriesIsRejected(t *testing.T) {
	p := newPopulated(t)
	r := &renewals{pki: p, forms: map[string]form{}}
	r.first("old")
	r.renew("old", "current", keepingKey)
	p.l.RequireSignatures(t)
	p.ok(revokeCert(lifecycle.CertificateHold, r.forms["old"].serial))
	withheld := p.signedBy("ops", &command.ReleaseCertificates{Serials: []lifecycle.Serial{r.forms["old"].serial}})
	p.l.Clock().Advance(time.Minute)
	p.ok(revokeCert(lifecycle.CertificateHold, r.forms["current"].serial))
	if o := p.propose(withheld); o.Code != state.Conflict {
		t.Errorf("got %q (%s), want conflict", o.Code, o.Detail)
	}
	p.is(r.forms["current"].serial, lifecycle.CertHeld, true)
}

func TestStaleApprovalIsRejected(t *testing.T) {
	for kind, build := range staleCases {
		if !state.DeclarationOf(kind).Replaces {
			continue // approvals cover only the content, which TestStaleSignatureIsRejected checks
		}
		t.Run(kind.String(), func(t *testing.T) {
			p := newPopulated(t)
			p.ok(p.settings(func(s *lifecycle.Settings) { s.Approvals, s.BreakGlass = allRules(), []string{ledgertest.Admin} }))
			c := build(p)
			p.ok(p.opening(1, c.body))
			p.approvedBy(1, "alice", "bob")
			if o := state.DryRun(p.l.View(), p.l.Command(p.execution(1, c.body))); !o.OK() {
				t.Fatalf("a fresh approval: %v", o.Err())
			}
			if state.DryRun(p.l.View(), p.l.Command(c.change)).Code == state.ApprovalRequired {
				c.change = &command.BreakGlass{Plan: command.PlanOf(c.change), Reason: "urgent"}
			}
			p.ok(c.change)
			if o := p.no(state.IntentMismatch, p.execution(1, c.body)); !strings.Contains(o.Detail, "what the change replaces") {
				t.Errorf("got %q, want a rejection of the stale approval", o.Detail)
			}
		})
	}
}
