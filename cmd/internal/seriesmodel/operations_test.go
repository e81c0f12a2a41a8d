package seriesmodel

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const (
	stepsPerHistory = 30
	quietSteps      = 7 // at the start, without revocations
	maxHistory      = 5 * 24 * time.Hour
)

// An operation is one kind of step. run reports false if the world offers nothing to do it with.
type operation struct {
	name    string
	weight  int
	revokes bool
	run     func(*world) bool
}

var operations = []operation{
	{"enroll", 3, false, (*world).enrollAgain},
	{"renew", 33, false, (*world).renew},
	{"steal", 6, false, (*world).steal},
	{"wait", 4, false, (*world).wait},
	{"rotate", 1, false, (*world).rotateIssuer},
	{"leak a token", 2, false, (*world).leakToken},
	{"backup", 3, false, (*world).takeBackup},
	{"restore", 3, true, (*world).restoreBackup},
	{"raise the format", 8, true, (*world).raiseFormat},
	{"revoke", 12, true, (*world).revoke},
	{"revoke again", 5, true, (*world).revokeAgain},
	{"release", 6, true, (*world).release},
	{"renewal overtakes revocation", 2, true, (*world).renewDuringRevocation},
	{"revocation overtakes renewal", 2, true, (*world).revokeDuringRenewal},
}

func (w *world) play() {
	for _, m := range w.judge.machines {
		w.pass(time.Minute)
		w.enroll(m)
	}
	var weighted []operation
	for _, op := range operations {
		weighted = append(weighted, slices.Repeat([]operation{op}, op.weight)...)
	}
	for step := range stepsPerHistory {
		w.pass(time.Minute)
		for {
			op := pick(w, weighted)
			if (step >= quietSteps || !op.revokes) && op.run(w) {
				w.reach(op.name)
				break
			}
		}
		w.checkStatuses()
	}
}

// An attempt is a request for a certificate through one protocol.
type attempt struct {
	request
	order
	protocol    string
	send        func(*order) (*file, error)
	predecessor *certificate // that the request names, if the cluster has it on record
	spareToken  bool         // the request has a token, although the key alone suffices

	file    *file
	refusal error
}

func (a *attempt) run() { a.file, a.refusal = a.send(&a.order) }

func (w *world) newAttempt(by *holder, k *key, issuer, profile string) *attempt {
	a := &attempt{request: request{by: by, key: k}}
	a.order = order{node: w.leader(), issuer: issuer, profile: profile, host: by.machine.host, pair: w.pairs[k], lifetime: pick(w, lifetimes)}
	if issuer == distributedCA {
		a.node = pick(w, w.nodes)
	}
	return a
}

func (w *world) addToken(a *attempt) {
	a.withCredential = true
	a.token = w.credentials[a.by.machine].token
}

func (w *world) useProtocol(a *attempt, protocol string) {
	a.protocol = protocol
	a.send = map[string]func(*order) (*file, error){
		"API": w.orderX509, "SSH": w.orderSSH, "EST": w.orderEST, "ACME": w.orderACME, "Vault": w.orderVault,
	}[protocol]
	if protocol == "ACME" {
		a.withCredential = true
		a.account = w.accountOf(a.by.machine, a.issuer)
	}
}

// finish tells the judge what became of an attempt.
func (w *world) finish(a *attempt, overtaken bool) {
	m := a.by.machine
	description := a.describe()
	if a.refusal != nil {
		w.logf("%s: refused: %.160s", description, a.refusal)
	} else {
		w.logf("%s: c%d from %s/%d on %s, until %s", description, len(w.judge.certs)+1, a.issuer, w.activeVersion(a.issuer), a.node.name, w.offset(a.file.notAfter))
	}
	w.judge.checkIssuance(a.request, a.refusal, overtaken)
	if a.refusal != nil {
		return
	}
	c := &certificate{machine: m, key: a.key, predecessor: a.predecessor, byCredential: a.withCredential,
		issuer: a.issuer, version: w.activeVersion(a.issuer), profile: a.profile, node: a.node.name, expiresAt: a.file.notAfter}
	switch {
	case a.account != nil:
		c.source = a.account.id()
	case a.withCredential:
		c.source = a.token.id
	default:
		c.source = a.predecessor.source
	}
	w.judge.recordIssuance(c)
	w.files[c] = a.file
	if !a.by.holds(c) {
		a.by.keys = append(a.by.keys, a.key)
	}
	w.reach(a.variant())
}

func (w *world) activeVersion(issuer string) int {
	return int(w.log.View().Key(lifecycle.KeyID(issuer)).Active)
}

// variant names the case that a successful attempt stands for.
func (a *attempt) variant() string {
	if a.predecessor == nil {
		return a.protocol + " enrollment"
	}
	who, how, which := "owner", "key alone", "same key"
	if a.by.isThief() {
		who = "thief"
	}
	if a.withCredential {
		how = "credential"
	}
	if a.key != a.predecessor.key {
		which = "new key"
	}
	return fmt.Sprintf("%s renewal: %s, %s, %s", a.protocol, who, how, which)
}

func (a *attempt) describe() string {
	what := "enrolls"
	if a.renews != nil {
		what = "renews " + a.renews.name
	} else if a.predecessor != nil {
		what = "replaces " + a.predecessor.name
	}
	text := fmt.Sprintf("%s %s for %s by %s, profile %s", a.by.name, what, a.key.name, a.protocol, a.profile)
	if a.withCredential {
		text += ", with a credential"
	}
	if a.spareToken {
		text += ", with a token that it does not need"
	}
	return text
}

// enroll starts a series. Vault's clients renew in this way.
func (w *world) enroll(m *machine) {
	var k *key
	if len(m.owner.keys) > 0 && w.chance(45) {
		k = pick(w, m.owner.keys)
	} else {
		k = w.newKey(m.owner)
	}
	issuer, profile, protocols := sshCA, sshProfile, []string{"SSH", "SSH", "Vault"}
	switch {
	case m.ssh:
	case w.chance(50):
		issuer, profile, protocols = distributedCA, pick(w, x509Profiles), []string{"API", "ACME"}
	default:
		issuer, profile, protocols = singletonCA, pick(w, x509Profiles), []string{"API", "ACME", "EST", "Vault"}
	}
	a := w.newAttempt(m.owner, k, issuer, profile)
	w.addToken(a)
	w.useProtocol(a, pick(w, protocols))
	a.run()
	w.finish(a, false)
}

func (w *world) enrollAgain() bool {
	w.enroll(w.pickMachine())
	return true
}

// newRenewal prepares the renewal of a certificate whose key h holds.
func (w *world) newRenewal(h *holder, old *certificate) *attempt {
	k, protocols := old.key, []string{"SSH"}
	if !h.machine.ssh {
		protocols = []string{"API", "API"}
		if old.issuer == singletonCA {
			protocols = append(protocols, "EST")
		}
		if !h.isThief() {
			protocols = append(protocols, "ACME")
		}
		if w.chance(7) {
			k = pick(w, h.keys) // returns to an earlier key
		} else if w.chance(55) {
			k = w.newKey(h)
		}
	}
	a := w.newAttempt(h, k, old.issuer, old.profile)
	w.useProtocol(a, pick(w, protocols))
	if old.onRecord() {
		a.predecessor = old
	}
	a.old = w.files[old]
	if a.protocol == "ACME" {
		// The server refuses to replace a certificate twice, and clients then order without naming it.
		if old.archived || len(w.judge.renewalsOf(old)) > 0 {
			a.old = nil
			a.predecessor = nil
		}
		return a
	}
	a.renews = old
	a.oldPair = w.pairs[old.key]
	a.oldLost = old.lost
	if !h.isThief() && !h.machine.tainted && old.onRecord() && a.protocol != "EST" && w.chance(20) {
		a.spareToken = true
		a.token = w.credentials[h.machine].token
	}
	return a
}

// pickRenewal returns nil if the holder that it picks has no certificate.
func (w *world) pickRenewal(m *machine) *attempt {
	h := m.owner
	if len(m.thieves) > 0 && w.chance(45) {
		h = pick(w, m.thieves)
	}
	old := w.pickCertificate(h.holds)
	if old == nil {
		return nil
	}
	return w.newRenewal(h, old)
}

func (w *world) renew() bool {
	m := w.pickMachine()
	a := w.pickRenewal(m)
	if a == nil {
		return false
	}
	w.runRenewal(a)
	hasValid := slices.ContainsFunc(w.judge.certs, func(c *certificate) bool { return m.owner.holds(c) && w.judge.valid(c) })
	if !hasValid && w.chance(50) {
		w.enroll(m)
	}
	return true
}

// runRenewal lets an owner add its token if the key alone is refused, as the error advises.
func (w *world) runRenewal(a *attempt) {
	a.run()
	w.finish(a, false)
	if a.refusal == nil {
		w.judge.reachIf(a.protocol == "ACME" && a.predecessor != nil && a.predecessor.status == revoked, "ACME replaces a revoked certificate")
		return
	}
	acceptsToken := a.protocol == "API" || (a.protocol == "SSH" && !a.oldLost)
	if acceptsToken && !a.by.isThief() {
		w.addToken(a)
		a.run()
		w.finish(a, false)
	}
}

// steal copies a key of a machine's owner. Most thieves renew at once.
func (w *world) steal() bool {
	m := w.pickMachine()
	c := w.pickCertificate(func(c *certificate) bool { return m.owner.holds(c) && w.judge.valid(c) })
	if c == nil {
		return false
	}
	thief := &holder{name: fmt.Sprint(m.owner.name, "-thief", len(m.thieves)+1), machine: m, keys: []*key{c.key}, stolen: c.key, stolenAt: w.clock.Now()}
	m.thieves = append(m.thieves, thief)
	w.logf("%s steals %s", thief.name, c.key.name)
	if w.chance(70) {
		w.runRenewal(w.newRenewal(thief, c))
	}
	return true
}

// wait lets short certificates expire, or waits until they are archived.
func (w *world) wait() bool {
	d := pick(w, []time.Duration{3 * time.Hour, 29 * time.Hour, 29 * time.Hour})
	if w.offset(w.clock.Now())+d > maxHistory {
		return false
	}
	w.pass(d)
	w.logf("%s have passed", d)
	if d < 24*time.Hour {
		return true
	}
	for _, serial := range w.archive() {
		for _, c := range w.judge.find(func(c *certificate) bool { return w.files[c].serial == serial.String() }) {
			c.archived = true
			w.logf("%s is archived", c)
		}
	}
	return true
}

// rotateIssuer discards the backup, because the CA model covers restores that lose a CA's key.
func (w *world) rotateIssuer() bool {
	c := w.pickCertificate(w.focus.owner.holds)
	if c == nil {
		return false
	}
	w.logf("%s is rotated", c.issuer)
	w.rotate(lifecycle.KeyID(c.issuer))
	w.backup = nil
	return true
}

// leakToken reports a machine's token, after which its certificates need a credential for their renewal.
func (w *world) leakToken() bool {
	m := w.pickMachine()
	w.logf("the token of %s is reported and replaced", m.owner.name)
	w.log.Must(w.t, &command.RevokeSources{Sources: []lifecycle.Source{lifecycle.FromToken.Of(w.credentials[m].token.id)}})
	w.credentials[m].token = w.newToken(m.principal)
	m.tainted = true
	return true
}

func (w *world) takeBackup() bool {
	w.logf("backup")
	w.backup = w.log.Rows()
	w.backupCheckpoint = w.judge.checkpoint()
	return true
}

func (w *world) restoreBackup() bool {
	if w.backup == nil {
		return false
	}
	w.logf("restore")
	w.restore(w.backup)
	w.backup = nil
	w.judge.recordRestore(w.backupCheckpoint, w.observe)
	if lost := w.judge.find(func(c *certificate) bool { return c.lost }); len(lost) > 0 {
		w.logf("the cluster has no record of %s", names(lost))
	}
	for _, m := range w.judge.machines {
		w.newCredentials(m) // the backup may lack the current ones
	}
	return true
}

func (w *world) raiseFormat() bool {
	if w.judge.coversSeries {
		return false
	}
	w.logf("cluster raise-format")
	w.proposeAsSystem(&command.RaiseFormat{Format: command.MaxFormat})
	w.judge.coversSeries = true
	w.raisedAt = w.judge.events
	return true
}

// pickRace returns a renewal that should succeed, and a revocation in the same series.
func (w *world) pickRace() (*attempt, *revocationRequest) {
	a := w.pickRenewal(w.pickMachine())
	if a == nil || a.predecessor == nil || !w.judge.valid(a.predecessor) {
		return nil, nil
	}
	return a, w.newRevocation(pick(w, w.judge.seriesOf(a.predecessor)))
}

// renewDuringRevocation commits a renewal after the CLI and the leader have read the state.
func (w *world) renewDuringRevocation() bool {
	a, r := w.pickRace()
	if r == nil {
		return false
	}
	isRevocation := func(body command.Body) bool {
		return body.Kind() == command.KindRevokeCertificates || body.Kind() == command.KindGatherRevocations
	}
	w.overtake(isRevocation, r.run, func() {
		w.logf("the next renewal overtakes the next revocation")
		w.runRenewal(a)
	})
	w.finishRevocation(r)
	return true
}

// revokeDuringRenewal commits a revocation after the node has signed the renewal.
func (w *world) revokeDuringRenewal() bool {
	a, r := w.pickRace()
	if r == nil {
		return false
	}
	recordsCertificate := func(body command.Body) bool {
		return slices.Contains([]command.Kind{command.KindIssueCertificates, command.KindRecordIssued, command.KindGatherIssuance}, body.Kind())
	}
	overtaken := w.overtake(recordsCertificate, a.run, func() {
		w.logf("the next revocation overtakes the next renewal")
		w.unreturned++
		r.run()
		w.finishRevocation(r)
	})
	w.finish(a, overtaken)
	if overtaken && a.refusal == nil {
		w.unreturned--
	} else if overtaken {
		w.reach("unreturned certificate")
		w.revokeUnreturned()
	}
	return true
}

func (w *world) history() string { return strings.Join(w.transcript, "\n") }
