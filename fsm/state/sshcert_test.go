package state_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"slices"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const people lifecycle.KeyID = "people"

// sshForm is an SSH certificate of alpha's instance of people, with the row that announces
// it.
type sshForm struct {
	blob []byte
	item command.IssueItem
}

// newSSH makes a world with a key for SSH certificates, with which web-01 may sign.
func newSSH(t testing.TB) *pki {
	t.Helper()
	p := newPKI(t)
	p.ok(&command.CreateKey{Name: people, Purpose: lifecycle.ForSSH, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "platform", Reason: "logins",
		Policy: lifecycle.DefaultPolicy(lifecycle.ForSSH, lifecycle.ES256), Instances: intents(people, 1, p.nodes...)})
	p.use(people, 1, p.nodes...)
	p.ok(replace(&command.AddPrincipal{Principal: command.PrincipalRecord{Name: "web-01", Kind: lifecycle.Service, Grants: []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "*"}}}}))
	return p
}

func (p *pki) sshForm(requester string, logins ...string) sshForm {
	p.Helper()
	_, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		p.Fatal(err)
	}
	return p.sshFormWithKey(requester, private, logins...)
}

func (p *pki) sshFormWithKey(requester string, private ed25519.PrivateKey, logins ...string) sshForm {
	p.Helper()
	key, err := ssh.NewPublicKey(private.Public())
	if err != nil {
		p.Fatal(err)
	}
	ca, err := ssh.NewSignerFromKey(private)
	if err != nil {
		p.Fatal(err)
	}
	serial := p.serial()
	c := &ssh.Certificate{Key: key, Serial: serial.SSH(), CertType: ssh.UserCert, KeyId: requester, ValidPrincipals: logins,
		ValidAfter: uint64(p.now() / 1000), ValidBefore: uint64(p.now().Add(8*lifecycle.Hour) / 1000)}
	if err := c.SignCert(rand.Reader, ca); err != nil {
		p.Fatal(err)
	}
	f, err := lifecycle.ReadSSHCertificate(c.Marshal())
	if err != nil {
		p.Fatal(err)
	}
	return sshForm{c.Marshal(), command.IssueItem{Serial: serial, Issuer: people, Version: 1, KID: p.kid(people, 1, 0), Profile: lifecycle.ProfileSSHLogin, ProfileHash: hash32(nil),
		TBSHash: hash32(f.TBS), SPKIHash: hash32(f.Key), Logins: logins, NotBefore: f.NotBefore, NotAfter: f.NotAfter, DeadlineAt: p.now().Add(lifecycle.Minute), Requester: requester}}
}

func (p *pki) recordSSH(f sshForm, want state.Code) {
	p.Helper()
	p.each(p.ok(&command.RecordIssued{Node: p.nodes[0], Items: []command.IssuedItem{{Serial: f.item.Serial, DER: f.blob}}}), want)
}

func TestSSHCertificateIsRecorded(t *testing.T) {
	p := newSSH(t)
	f := p.sshForm("web-01", "Deploy", "web")
	p.announce(f.item)
	other := p.sshForm("web-01", "root")
	other.item.Serial = f.item.Serial
	p.recordSSH(other, state.TBSMismatch)
	p.recordSSH(f, "")
	p.recordSSH(f, "") // a repeat
	c := p.cert(f.item.Serial)
	if !c.SSH() || c.Requester != "web-01" || !slices.Equal(c.Logins, f.item.Logins) || c.Node != p.nodes[0] || c.State != lifecycle.CertIssued {
		t.Errorf("the row is %+v", c)
	}
	for _, q := range []state.CertQuery{{Name: "deploy"}, {Issuer: people}, {SPKIHash: f.item.SPKIHash}, {Requester: "web-01"}, {Node: p.nodes[0], Profile: lifecycle.ProfileSSHLogin}} {
		if page, err := p.l.View().FindCertificates(q); err != nil || len(page.Certificates) != 1 || page.Certificates[0].Serial != c.Serial {
			t.Errorf("%+v finds %+v, %v", q, page, err)
		}
	}
	p.ok(revokeCert(lifecycle.KeyCompromise, c.Serial))
	p.is(c.Serial, lifecycle.CertRevoked, true)
	again := p.sshForm("web-01", "web")
	again.item.SPKIHash = f.item.SPKIHash
	p.each(p.ok(&command.IssueIntents{Node: p.nodes[0], Items: []command.IssueItem{again.item}}), state.KeyCompromised)

	superseded := p.sshForm("web-01", "web")
	p.announce(superseded.item)
	p.recordSSH(superseded, "")
	c = p.cert(superseded.item.Serial)
	p.ok(revokeCert(lifecycle.Superseded, c.Serial))
	prune := &command.PruneRevoked{Serials: []lifecycle.Serial{c.Serial}}
	p.pass(9 * lifecycle.Hour)
	if o := p.system(prune); o.OK() {
		t.Error("it left the list while clocks that are behind accept it")
	}
	p.pass(lifecycle.Day)
	p.ok(&command.PauseRotation{Key: people, Reason: "an entry that moves the clock"})
	if due, err := p.l.View().Prunable(c.IssuerKID, 10); err != nil || !slices.Equal(due, prune.Serials) {
		t.Errorf("due are %v, %v", due, err)
	}
	if o := p.system(prune); !o.OK() {
		t.Error(o)
	}
	if o := p.system(&command.PruneRevoked{Serials: []lifecycle.Serial{f.item.Serial}}); o.OK() {
		t.Error("the compromised certificate was pruned")
	}
	if _, listed := p.crl(c.IssuerKID)[c.Serial]; listed {
		p.Errorf("%s is still listed", c.Serial)
	}
}

// TestSSHRightEnds: what was signed after a right had ended is revoked in the entry that
// records it.
func TestSSHRightEnds(t *testing.T) {
	for name, end := range map[string]func(p *pki) command.Body{
		"principal": func(*pki) command.Body { return &command.RevokePrincipal{Name: "web-01"} },
		"key":       func(*pki) command.Body { return &command.Revoke{Key: people, Reason: lifecycle.KeyCompromise} },
		"instance": func(p *pki) command.Body {
			return &command.Revoke{Key: people, Node: p.nodes[0], Reason: lifecycle.KeyCompromise}
		},
		"node": func(p *pki) command.Body {
			return &command.SetNodeStatus{ID: p.nodes[0], Status: lifecycle.Quarantined}
		},
		"suspended": func(*pki) command.Body { return &command.SuspendVersion{Key: people, Version: 1} },
	} {
		t.Run(name, func(t *testing.T) {
			p := newSSH(t)
			f, late := p.sshForm("web-01", "web"), p.sshForm("web-01", "web")
			p.announce(f.item)
			p.ok(end(p))
			o := p.ok(&command.RecordIssued{Node: p.nodes[0], Items: []command.IssuedItem{{Serial: f.item.Serial, DER: f.blob}}})
			if o.Groups[0].Code == "" {
				t.Error("it may be given out")
			}
			p.is(f.item.Serial, lifecycle.CertRevoked, true)
			if o := p.ok(&command.IssueIntents{Node: p.nodes[0], Items: []command.IssueItem{late.item}}); o.Groups[0].Code == "" {
				t.Error("another one may be signed")
			}
		})
	}
}

func TestSSHAnnouncementsRefused(t *testing.T) {
	p := newSSH(t)
	for name, c := range map[string]struct {
		edit func(*command.IssueItem)
		want state.Code
	}{
		"an issuer's key":        {func(it *command.IssueItem) { it.Issuer, it.KID = corp, p.kid(corp, 1, 0) }, state.WrongPurpose},
		"no such key":            {func(it *command.IssueItem) { it.Issuer = "nope" }, state.KeyNotFound},
		"another key's instance": {func(it *command.IssueItem) { it.KID = p.kid(corp, 1, 0) }, state.InstanceNotHere},
		"another node's":         {func(it *command.IssueItem) { it.KID = p.kid(people, 1, 1) }, state.InstanceNotHere},
		"no signer":              {func(it *command.IssueItem) { it.Requester = "web-02" }, state.Denied},
		"for a node":             {func(it *command.IssueItem) { it.Requester = "node:alpha" }, state.Denied},
		"X.509 of an SSH key": {func(it *command.IssueItem) {
			it.Logins, it.DNS = nil, []string{"a.test"}
		}, state.IssuerNotFound},
	} {
		f := p.sshForm("web-01", "web")
		c.edit(&f.item)
		t.Run(name, func(*testing.T) {
			p.each(p.ok(&command.IssueIntents{Node: p.nodes[0], Items: []command.IssueItem{f.item}}), c.want)
		})
	}
}

// TestSSHNeedsFormat4: an older node must never read what it does not know.
func TestSSHNeedsFormat4(t *testing.T) {
	p := newPKIWithFormat(t, command.Format4-1)
	p.no(state.FormatTooLow, &command.CreateKey{Name: people, Purpose: lifecycle.ForSSH, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "platform", Reason: "logins",
		Policy: lifecycle.DefaultPolicy(lifecycle.ForSSH, lifecycle.ES256), Instances: intents(people, 1, p.nodes...)})
	terms := profileTerms()
	terms.Names = []lifecycle.NameRule{{Requester: "*", Logins: []string{"web"}}}
	p.no(state.FormatTooLow, &command.SetProfile{Name: lifecycle.ProfileSSHLogin, Terms: terms})
}

func (p *pki) sshHostItem() command.IssueItem {
	p.Helper()
	it := p.sshForm("web-01", "web").item
	it.Profile, it.Logins, it.Hosts = lifecycle.ProfileSSHHost, nil, []string{"a.test"}
	return it
}

func TestSSHUserCertificateCannotRenew(t *testing.T) {
	p := newSSH(t)
	user := p.sshForm("web-01", "web")
	p.announce(user.item)
	p.recordSSH(user, "")
	host := p.sshHostItem()
	host.SPKIHash, host.Replaces, host.ByCertificate = user.item.SPKIHash, &user.item.Serial, true
	p.each(p.ok(&command.IssueIntents{Node: p.nodes[0], Items: []command.IssueItem{host}}), state.Denied)

	again := p.sshForm("web-01", "web").item
	again.Replaces, again.ByCertificate = &user.item.Serial, true
	if err := (&command.IssueIntents{Node: p.nodes[0], Items: []command.IssueItem{again}}).Check(); err == nil {
		t.Error("a user certificate can be a renewal")
	}
}

func TestSSHRenewalNeedsFormat6(t *testing.T) {
	p := newSSH(t)
	it, old := p.sshHostItem(), p.serial()
	it.Replaces = &old
	announced := command.IssueIntents{Items: []command.IssueItem{it}}
	signed := command.IssueCertificates{Items: []command.SignedItem{{IssueItem: it}}}
	for _, body := range []command.Body{&announced, &signed,
		&command.GatherIssuance{Announcements: []command.IssueIntents{announced}}, &command.GatherIssuance{Unannounced: []command.IssueCertificates{signed}}} {
		if got := command.FormatOf(body); got != command.Format6 {
			t.Errorf("%s needs format %d, want 6", body.Kind(), got)
		}
	}
}
