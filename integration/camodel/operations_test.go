package camodel

import (
	"bytes"
	"crypto/rsa"
	"crypto/x509"
	"fmt"
	"math/big"
	"slices"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	comment = "model"
	owner   = "pki@example.test"
)

// An operation is something that an operator does, or that happens to a cluster. The product may refuse it.
type operation struct {
	name   string
	weight int
	effect effect
	run    func(*world) (succeeded bool)
}

type effect int

const (
	builds    effect = iota // it adds a CA, or a certificate of one
	withdraws               // no backup follows it, so a restore must repeat it from the evidence
	other
)

var operations = []*operation{
	{"create-root", 1, builds, (*world).createRoot},
	{"team-root", 1, builds, (*world).createTeamRoot},
	{"create", 2, builds, (*world).createIntermediate},
	{"offline-root", 0, builds, (*world).createOfflineRoot},
	{"certify", 1, builds, (*world).certifyOutsideCA},
	{"external", 2, builds, (*world).createExternal},
	{"import", 3, builds, (*world).importCA},
	{"recertify", 3, builds, (*world).recertify},
	{"cross-sign", 3, builds, (*world).crossSign},
	{"move", 4, builds, (*world).move},
	{"rotate", 4, builds, (*world).rotate},
	{"rotate-root", 0, builds, (*world).rotateRoot},
	{"rotate-below-root", 0, builds, (*world).rotateBelowRoot},
	{"move-to-active-root", 0, builds, (*world).moveToActiveRoot},
	{"revoke-leaf", 2, withdraws, (*world).revokeLeaf},
	{"revoke-ca-cert", 7, withdraws, (*world).revokeCACert},
	{"hold", 3, withdraws, (*world).hold},
	{"revoke-key", 6, withdraws, (*world).revokeKey},
	{"retire-key-pair", 0, withdraws, (*world).retireKeyPair},
	{"outside-revoke", 5, withdraws, (*world).revokeOutside},
	{"release", 2, other, (*world).release},
	{"replace", 3, other, (*world).replace},
	{"withdraw", 2, other, (*world).withdraw},
	{"prepare", 2, other, (*world).prepare},
	{"roll-back", 1, other, (*world).rollBack},
	{"suspend", 1, other, (*world).suspend},
	{"resume", 1, other, (*world).resume},
	{"deactivate", 1, other, (*world).deactivate},
	{"destroy", 1, other, (*world).destroy},
	{"set-issuer", 1, other, (*world).setIssuer},
	{"renew", 3, other, (*world).renew},
	{"ceremony", 3, other, (*world).ceremony},
	{"wait", 5, other, (*world).wait},
	{"lose-node", 1, other, (*world).loseNode},
	{"join", 1, other, (*world).join},
	{"raise-format", 1, other, (*world).raiseFormat},
	{"restore", 2, other, (*world).restoreBackup},
	{"set-limits", 0, other, (*world).setLimits},
	{"set-root-limits", 0, other, (*world).setRootLimits},
	{"shorten-root", 0, other, (*world).shortenRoot},
	{"re-sign", 0, other, (*world).reSign},
	{"create-uncertifiable", 0, other, (*world).createUncertifiable},
	{"create-beside-uncertifiable", 0, other, (*world).createBesideUncertifiable},
}

// limitChanges are the runs of steps that histories with different limits have in addition.
var limitChanges = []string{
	"set-limits re-sign",
	"set-limits re-sign renew",
	"set-limits move",
	"set-root-limits",
	"set-root-limits re-sign",
	"set-root-limits re-sign renew",
	"set-root-limits re-sign create",
	"shorten-root re-sign",
	"create-root cross-sign renew",
	"create-root cross-sign shorten-root re-sign",
	"create-root move renew",
	"create-uncertifiable create-beside-uncertifiable",
}

// openings are the first steps of the histories. Random steps alone would rarely reach these layouts.
var openings = []string{
	"create-root create create create-root move",
	"create-root create create-root cross-sign cross-sign",
	"create-root certify external create",
	"create-root certify import create-root move",
	"offline-root external create offline-root recertify",
	"offline-root certify import external import",
	"create-root create certify external certify recertify",
	"offline-root external import create-root cross-sign move",
	"create-root create rotate create",
	"team-root team-root create cross-sign",
	"create-root certify external import recertify",
}

// sequels are the steps that may follow an operation, because they need what it leaves behind.
var sequels = map[string][]string{
	"rotate":         {"", "", "withdraw"},
	"prepare":        {"", "roll-back", "wait"},
	"recertify":      {"", "outside-revoke", "revoke-key"},
	"revoke-leaf":    {"", "wait wait"},
	"hold":           {"", "release"},
	"suspend":        {"", "resume", "wait resume"},
	"revoke-key":     {"", "", "", "ceremony", "restore"},
	"outside-revoke": {"", "release", "import"},
	"wait":           {"", "wait", "ceremony"},
	"destroy":        {"wait"},
	"lose-node":      {"", "wait"},
}

func (w *world) newName(prefix string) string { return fmt.Sprint(prefix, w.step.id) }

// escrowKey is an RSA public key for which nothing is ever wrapped.
var escrowKey = must(x509.MarshalPKIXPublicKey(&rsa.PublicKey{N: new(big.Int).SetBytes(bytes.Repeat([]byte{0xfd}, 384)), E: 65537}))

func (w *world) create(in wire.CreateIssuer, detail string) bool {
	return w.createAs(ledgertest.Admin, in, detail)
}

// createAs creates an issuer with some custody, and registers a consumer of it.
func (w *world) createAs(principal string, in wire.CreateIssuer, detail string) bool {
	in.Owner, in.Reason = owner, comment
	custody := pick(w, "custody", "own", "shared", "escrow")
	switch {
	case in.Sharing != nil && in.Sharing.Object != "":
		custody = "adopted"
	case in.Sharing != nil:
		custody = "imported"
	case custody == "shared":
		in.Sharing = &wire.Sharing{NoEscrow: true}
	case custody == "escrow":
		in.Sharing = &wire.Sharing{EscrowKey: escrowKey}
	case in.Kind == lifecycle.RootIssuer:
		custody = "singleton"
		in.Node = w.pickNode().name
	default:
		custody = "distributed"
	}
	w.login(principal)
	err := w.change(wire.PathIssuers, "", in)
	w.login(ledgertest.Admin)
	if !w.did(err, "issuer create %s %s, %s %s", in.Name, detail, custody, in.Node) {
		return false
	}
	w.done[custody] = true
	w.addIssuer(in)
	return true
}

func (w *world) addIssuer(in wire.CreateIssuer) {
	is := &issuer{Issuer: must(call[wire.Issuer](w.leader(), wire.Path(wire.PathIssuer, in.Name), nil))}
	is.limits = describeLimits(is.Terms) // those of an imported CA follow its certificate
	if in.Terms != nil {
		is.limits = describeLimits(in.Terms.Over(lifecycle.IssuerTerms{}))
	}
	w.issuers = append(w.issuers, is)
	must(call[struct{}](w.leader(), wire.PathConsumers, wire.RegisterConsumer{Name: consumerOf(is), Owner: in.Owner, Contact: in.Owner,
		Class: w.consumerClass(), Keys: []string{in.Name}}))
	if w.consumerClass() == lifecycle.Required { // otherwise a machine with old files would end the verify window
		policy := w.log.View().Key(lifecycle.KeyID(in.Name)).Policy
		policy.ConfirmWithdraw = false
		w.log.Must(w.t, &command.SetPolicy{Key: lifecycle.KeyID(in.Name), Policy: policy})
	}
	w.catchUp()
}

func consumerOf(is *issuer) string { return "verifier-of-" + is.Name }

// catchUp lets the cluster work within a step. checkRules reports the work that keeps failing.
func (w *world) catchUp() {
	_ = w.settle()
	w.showIssuers()
}

func (w *world) pickNode() *node {
	return w.nodes[draw(w.seed, w.step.id, "node")%uint64(len(w.nodes))]
}

func (w *world) roots() []*issuer {
	return filter(w.issuers, func(is *issuer) bool { return is.Kind == lifecycle.RootIssuer })
}

func (w *world) createRoot() bool { return w.createRootAs(ledgertest.Admin, w.newName("root")) }

func (w *world) createRootAs(principal, commonName string) bool {
	terms := w.drawLimits("root", vary(w, "short", pick(w, "path length", 3, 4), 2, 3, 4))
	terms.CAValidity = vary[lifecycle.Milliseconds](w, "lifetime", 800, 380, 1500) * lifecycle.Day
	in := wire.CreateIssuer{Name: w.newName("root"), Kind: lifecycle.RootIssuer, Terms: requestOf(terms)}
	in.Terms.CommonName = commonName
	return w.createAs(principal, in, fmt.Sprintf("--root %s --ca-validity %s --cn %q as %s", describeLimits(terms), terms.CAValidity, commonName, principal))
}

// createTeamRoot has the lead of a new team create a root. All teams choose the same subject.
func (w *world) createTeamRoot() bool {
	const subject = "Team Root"
	lead := w.newName("lead")
	w.log.Must(w.t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: lead, Kind: lifecycle.Person,
		Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: w.newName("root")}}}})
	ok := w.createRootAs(lead, subject)
	if len(filter(w.roots(), func(is *issuer) bool { return is.Terms.CommonName == subject })) > 1 {
		w.done["same-subject"] = true
	}
	return ok
}

func (w *world) createIntermediate() bool {
	parent := pick(w, "parent", filter(w.issuers, func(is *issuer) bool { return is.Terms.PathLen > 0 })...)
	terms := w.drawLimits("intermediate", min(parent.Terms.PathLen-1, vary(w, "short", pick(w, "path length", 1, 2), 0, 1, 2)))
	terms.CAValidity = vary[lifecycle.Milliseconds](w, "lifetime", 400, 200, 900) * lifecycle.Day
	in := wire.CreateIssuer{Name: w.newName("ca"), Kind: lifecycle.IssuingIssuer, Parent: parent.Name, Terms: requestOf(terms)}
	return w.create(in, fmt.Sprintf("--parent %s %s --ca-validity %s", parent, describeLimits(terms), terms.CAValidity))
}

// setIssuer also turns on strict issuance.
func (w *world) setIssuer() bool { return w.extend(pick(w, "issuer", w.issuers...), new(true)) }

// prepare begins a rotation, and leaves the rest to the cluster.
func (w *world) prepare() bool {
	return w.prepareVersion(pick(w, "issuer", w.issuers...))
}

func (w *world) prepareVersion(is *issuer) bool {
	return w.did(w.change(wire.PathRotate, is.Name, wire.Rotate{}), "key rotate %s", is)
}

func (w *world) rotate() bool { return w.rotateIssuer(pick(w, "issuer", w.issuers...)) }

func (w *world) rotateIssuer(is *issuer) bool {
	if !w.prepareVersion(is) {
		return false
	}
	w.catchUp()
	w.certifyNewKeys(is)
	if is.Instances[len(is.Instances)-1].State == lifecycle.PreActivation.String() {
		w.did(w.change(wire.PathActivate, is.Name, wire.VersionVerb{Early: true, Comment: comment}), "key activate %s --early", is)
	}
	return true
}

// pickKey selects a key of the cluster whose version has one of the states, if any are given.
func (w *world) pickKey(states ...lifecycle.State) *caKey {
	return pick(w, "key", filter(w.keys, func(k *caKey) bool {
		return k.issuer != nil && (len(states) == 0 || slices.ContainsFunc(states, k.inState))
	})...)
}

func (k *caKey) inState(s lifecycle.State) bool {
	return slices.ContainsFunc(k.issuer.Instances, func(i wire.IssuerInstance) bool { return i.KID == k.kid && i.State == s.String() })
}

// changeVersion runs a command on the version of a key.
func (w *world) changeVersion(k *caKey, words, pattern string, in any) bool {
	return w.did(w.change(pattern, k.issuer.Name, in), "%s %s --version %d", words, k.issuer, k.version)
}

// disturbVersion is changeVersion for a command after which the version's certificates may fail.
func (w *world) disturbVersion(k *caKey, words, pattern string, in any) bool {
	if !w.changeVersion(k, words, pattern, in) {
		return false
	}
	for _, k := range w.keysOf(k.issuer, k.version) {
		k.disturbed = true
	}
	return true
}

func (w *world) withdraw() bool {
	k := w.pickKey(lifecycle.Deactivated)
	return w.disturbVersion(k, "rotation skip --gate withdraw", wire.PathSkipGate, wire.SkipGate{Version: k.version, Gate: lifecycle.GateWithdraw, Comment: comment})
}

func (w *world) rollBack() bool {
	k := w.pickKey(lifecycle.PreActivation)
	return w.disturbVersion(k, "rotation rollback", wire.PathRollBack, wire.RollBack{Version: k.version, Comment: comment})
}

func (w *world) suspend() bool {
	k := w.pickKey(lifecycle.Active)
	return w.disturbVersion(k, "key suspend", wire.PathSuspend, wire.VersionVerb{Version: k.version, Comment: comment})
}

func (w *world) resume() bool {
	k := w.pickKey(lifecycle.Suspended)
	return w.changeVersion(k, "key resume", wire.PathResume, wire.VersionVerb{Version: k.version, Comment: comment})
}

func (w *world) deactivate() bool {
	k := w.pickKey(lifecycle.Active)
	return w.changeVersion(k, "key deactivate", wire.PathDeactivate, wire.VersionVerb{Version: k.version, Comment: comment})
}

func (w *world) destroy() bool {
	k := w.pickKey(lifecycle.Deactivated, lifecycle.Compromised)
	return w.disturbVersion(k, "key destroy", wire.PathDestroy, wire.Destroy{Version: k.version, Comment: comment})
}

// wait outlasts the CRL of an intermediate, that of a root, or half of a CA certificate.
func (w *world) wait() bool {
	days := pick(w, "days", 4, 40, 210, 230)
	w.pass(time.Duration(days) * day)
	return w.did(nil, "wait %d days", days)
}

// loseKeys marks the keys that none of the remaining nodes has.
func (w *world) loseKeys() {
	for _, k := range w.keys {
		if k.issuer == nil {
			continue
		}
		if !slices.ContainsFunc(w.nodes, func(n *node) bool { return k.heldBy(n) || slices.Contains(k.retiredOn, n.name) }) {
			k.disturbed = true
		}
	}
}

func (k *caKey) heldBy(n *node) bool {
	return slices.ContainsFunc(k.issuer.Instances, func(i wire.IssuerInstance) bool {
		return i.KID == k.kid && i.Node == n.name && i.Condition == lifecycle.Ready
	})
}

func (w *world) loseNode() bool {
	last := len(w.nodes) - 1
	name := w.nodes[last].name
	if last == 0 || !w.did(w.change(wire.PathRemoveNode, name, wire.RemoveNode{Lost: true, Reason: comment}), "node remove %s --lost", name) {
		return false
	}
	w.nodes = w.nodes[:last]
	w.loseKeys()
	return true
}

func (w *world) join() bool {
	name := w.newName("node")
	w.startNode(ledgertest.Join(w.t, w.log, name), name)
	w.did(nil, "join %s", name)
	for _, is := range w.issuers {
		if is.Custody == lifecycle.Shared {
			w.did(w.change(wire.PathShare, is.Name, wire.ShareKey{Node: name}), "key share %s --node %s", is, name)
		}
	}
	w.catchUp()
	w.pass(day + time.Hour) // the pre-publication period of its key pairs
	return true
}

func (w *world) restoreBackup() bool {
	if w.backup == nil {
		return false
	}
	w.did(nil, "restore node1 with its key store, from before the last run of revocations")
	w.restore(w.backup)
	for _, is := range w.issuers {
		is.machine = validator{} // the restore may have lost its last report
	}
	for _, c := range w.known {
		if c.seenAt.After(w.backupAt) {
			c.unrecorded = true
		}
	}
	w.loseKeys()
	return true
}

func (w *world) raiseFormat() bool {
	if w.format == command.MaxFormat {
		return false
	}
	w.format++
	check(w.leader().propose(&command.RaiseFormat{Format: w.format}))
	return w.did(nil, "cluster raise-format")
}
