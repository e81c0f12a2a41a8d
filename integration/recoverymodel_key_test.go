//go:build extended

package integration

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// slowSubjects take seconds, because they generate RSA keys, restart nodes or wait for leases.
var slowSubjects = []func(*recoveryModel, *trustSubject){exposedKeySubject, pausedNodeSubject, removedNodeSubject, intermediateSubject, rotatedKeySubject}

// trustSubjects, slowSubjects and certificateSubjects together must produce every kind of withdrawal.
var trustSubjects = []func(*recoveryModel, *trustSubject){
	revokedKeySubject, suspendedKeySubject, resumedKeySubject, deactivatedKeySubject, revokedInstanceSubject,
	rolledBackKeySubject, policySubject, sealSubject,
	importedCRLSubject, parentCRLSubject, issuerTermsSubject, narrowedProfileSubject, droppedProfileSubject,
	principalSubject, roleSubject, tokenSubject, stolenTokenSubject, removedProviderSubject, providerKeySubject,
	enrollmentSubject, testIdentitySubject, proposalSubject, approverSubject,
	acmeKeySubject, acmeAuthorizationSubject, acmeSecretSubject, backupKeySubject,
}

// modelKey is the expected state of a signing key.
type modelKey struct {
	m         *recoveryModel
	name      string
	untrusted map[string]bool // by kid: whether it must be absent from the JWKS
	stopped   map[*node]bool  // nodes that must refuse to sign
	dates     string          // of the revocations, as first seen
}

func (m *recoveryModel) watchKey(s *trustSubject, shared bool) *modelKey {
	req := wire.CreateKey{Name: s.name, Purpose: lifecycle.ForArtifact, Alg: lifecycle.ES256, Owner: "lab@example.test", BusinessReason: "model",
		Policy: fmt.Appendf(nil, `{"min_ready": %d, "verify_window": "30d"}`, len(m.nodes))}
	if shared {
		req.Sharing = &wire.Sharing{NoEscrow: true}
	}
	m.acknowledged(m.admin.CreateKey(ctx(m.t), req, client.Wait(wire.Activated, patience)))
	k := &modelKey{m: m, name: s.name, untrusted: map[string]bool{}, stopped: map[*node]bool{}}
	k.awaitVersion(1)
	s.checkLocal, s.checkLive = k.checkJWKS, k.checkSigning
	return k
}

func (k *modelKey) version(number uint64) wire.Version {
	key, err := k.m.admin.Key(ctx(k.m.t), k.name, client.Consistency(wire.Linearizable))
	k.m.noError(err)
	return key.Versions[slices.IndexFunc(key.Versions, func(v wire.Version) bool { return v.Version == number })]
}

func (k *modelKey) awaitVersion(number uint64) {
	k.m.retry(k.name+" is on every node", func() error {
		for _, i := range k.version(number).Instances {
			if i.KID == "" || i.PublishedAt == 0 {
				return errors.New("no key pair on " + i.Node)
			}
			k.untrusted[string(i.KID)] = false
		}
		return nil
	})
}

func (k *modelKey) distrust(version uint64, nodes ...*node) {
	for _, i := range k.version(version).Instances {
		if slices.ContainsFunc(nodes, func(n *node) bool { return n.name == i.Node }) {
			k.untrusted[string(i.KID)] = true
		}
	}
}

func (k *modelKey) setStopped(stopped bool) {
	for _, n := range k.m.nodes {
		k.stopped[n] = stopped
	}
}

func (k *modelKey) checkJWKS(n *node) error {
	body, err := k.m.fetchPublic(n, wire.Path(wire.PathKeyJWKS, k.name))
	if err != nil {
		return err
	}
	var set jose.JSONWebKeySet
	k.m.noError(json.Unmarshal(body, &set))
	for kid, untrusted := range k.untrusted {
		err = errors.Join(err, expectTrusted("the JWKS has "+kid, len(set.Key(kid)) > 0, untrusted))
	}
	return err
}

func (k *modelKey) checkSigning(n *node) error {
	return expectAllowed("sign", k.m.trySign(n, k.m.signerToken, k.name), k.stopped[n],
		wire.KeyRevoked, wire.KeySuspended, wire.NoActiveVersion, wire.InstanceNotHere, wire.Sealed, wire.Denied, wire.InputRefused)
}

// checkRevocation also requires that the compromise keeps its dates and author.
func (k *modelKey) checkRevocation(n *node) error {
	v := k.version(1)
	r, dates := v.Revocation, ""
	for _, i := range v.Instances {
		if k.untrusted[string(i.KID)] {
			r = cmp.Or(r, i.Revocation)
		}
	}
	if r != nil {
		dates = fmt.Sprintf("%s since %s, revoked at %s by %s", r.Reason, r.CompromisedSince, r.At, r.By)
	}
	k.dates = cmp.Or(k.dates, dates)
	return errors.Join(k.checkSigning(n), undoneIf(true, expect("key revocation", dates, k.dates)))
}

func (k *modelKey) revoke(node string) {
	k.m.acknowledged(k.m.admin.Revoke(ctx(k.m.t), k.name, wire.Revoke{Node: node, Reason: lifecycle.KeyCompromise, CompromisedSince: wire.AsTime(time.Now().Add(-time.Hour))}))
}

func (k *modelKey) suspend() {
	k.m.acknowledged(k.m.admin.Suspend(ctx(k.m.t), k.name, wire.VersionVerb{Version: 1}))
	k.setStopped(true)
}

func (k *modelKey) resume() {
	k.m.acknowledged(k.m.admin.Resume(ctx(k.m.t), k.name, wire.VersionVerb{Version: 1}))
	k.setStopped(false)
}

func (k *modelKey) prepareRotation(r wire.Rotate) {
	k.m.acknowledged(k.m.admin.Rotate(ctx(k.m.t), k.name, r))
	k.awaitVersion(2)
}

func revokedKeySubject(m *recoveryModel, s *trustSubject) {
	k := m.watchKey(s, *recoveryClusters > 0 && choose(m, true, false))
	s.checkLive = k.checkRevocation
	s.steps = []trustStep{{do: func() {
		k.revoke("")
		k.distrust(1, m.nodes...)
		k.setStopped(true)
	}}}
}

func revokedInstanceSubject(m *recoveryModel, s *trustSubject) {
	k, n := m.watchKey(s, false), choose(m, m.nodes...)
	s.checkLive = k.checkRevocation
	s.steps = []trustStep{{do: func() {
		k.distrust(1, n)
		k.revoke(n.name)
		k.stopped[n] = true
	}}}
}

func suspendedKeySubject(m *recoveryModel, s *trustSubject) {
	k := m.watchKey(s, false)
	s.steps = []trustStep{{do: k.suspend}, {do: k.resume, lifts: true}, {do: k.suspend}}
}

func resumedKeySubject(m *recoveryModel, s *trustSubject) {
	k := m.watchKey(s, false)
	s.steps = []trustStep{{do: k.suspend}, {do: k.resume, lifts: true}}
}

func deactivatedKeySubject(m *recoveryModel, s *trustSubject) {
	k := m.watchKey(s, false)
	s.steps = []trustStep{{do: func() {
		m.acknowledged(m.admin.Deactivate(ctx(m.t), k.name, wire.VersionVerb{Version: 1}))
		k.setStopped(true)
	}}}
}

func rolledBackKeySubject(m *recoveryModel, s *trustSubject) {
	k := m.watchKey(s, false)
	k.prepareRotation(wire.Rotate{})
	s.steps = []trustStep{{do: func() {
		m.acknowledged(m.admin.RollBack(ctx(m.t), k.name, wire.RollBack{Version: 2, Comment: "model"}))
		k.distrust(2, m.nodes...)
	}}}
}

func rotatedKeySubject(m *recoveryModel, s *trustSubject) {
	k := m.watchKey(s, false)
	k.prepareRotation(wire.Rotate{Alg: lifecycle.ES384})
	s.steps = []trustStep{{review: planItem{lifecycle.VersionUnpublished, k.name}, do: func() {
		m.retry("activate "+k.name, func() error {
			_, err := m.admin.Activate(ctx(m.t), k.name, wire.VersionVerb{Version: 2, Early: true, Comment: "model"})
			return err
		})
		m.acknowledged(m.admin.SkipGate(ctx(m.t), k.name, wire.SkipGate{Version: 1, Gate: lifecycle.GateWithdraw, Comment: "model"}))
		m.retry("unpublish "+k.name, func() error { return expect("in the trust set", k.version(1).InTrustSet, false) })
		k.distrust(1, m.nodes...)
	}}}
}

// exposedKeySubject is a shared key whose copy is stolen from one node's key store.
func exposedKeySubject(m *recoveryModel, s *trustSubject) {
	k := m.watchKey(s, true)
	s.checkLive = func(*node) error {
		return expectTrusted("the key counts as unexposed", len(k.version(1).Shared.Exposed) == 0, s.withdrawn())
	}
	s.steps = []trustStep{{do: func() {
		n := choose(m, m.running()...)
		instances := k.version(1).Instances
		n.stop(m.t)
		for _, i := range instances {
			files, err := filepath.Glob(n.data("keys", "*"+i.CKAID+"*"))
			m.noError(err)
			for _, f := range files {
				m.noError(os.Remove(f))
			}
		}
		n.start(m.t)
		m.retry("reprovision "+n.name, func() error {
			_, err := m.admin.Reprovision(ctx(m.t), n.name, wire.Reprovision{Reason: lifecycle.KeyCompromise, Comment: "model"})
			return err
		})
	}}}
}

func policySubject(m *recoveryModel, s *trustSubject) {
	k := m.watchKey(s, false)
	policy := choose(m, `{"allowed_callers": ["admin"]}`, `{"inputs": ["digest"]}`)
	s.steps = []trustStep{{do: func() {
		m.cli("key", "policy", "set", k.name, "--policy", m.writeFile("policy.json", []byte(policy)), "--wait", "committed")
		k.setStopped(true)
	}}}
}

// seal seals one key on a node and waits until the log has the seal.
func (m *recoveryModel) seal(n *node, key string) (id string) {
	n.must("seal", "--local", "--key", key, "--reason", "model", "--config", n.config)
	m.retry("the seal is in the log", func() error {
		row, err := m.admin.Node(ctx(m.t), n.name)
		if err != nil {
			return err
		}
		for _, seal := range row.Seals {
			if seal.Key == key && seal.LiftedAt == 0 {
				id = seal.ID
				return nil
			}
		}
		return errors.New("not yet")
	})
	return id
}

// sealSubject is a key that stays sealed on one node until an admin replaces that node.
func sealSubject(m *recoveryModel, s *trustSubject) {
	k := m.watchKey(s, false)
	var sealed *node
	var rejoins int
	var ids []string
	s.steps = []trustStep{{do: func() {
		if sealed = m.survivor; !sealed.Alive() {
			sealed = m.running()[0]
		}
		rejoins = m.rejoins[sealed]
		ids = append(ids, m.seal(sealed, k.name))
		s.steps[0].review = planItem{lifecycle.NodeSealed, "(" + strings.Join(ids, "|") + ")"}
	}}}
	s.checkLive = func(n *node) error {
		k.stopped[n] = n == sealed && m.rejoins[n] == rejoins
		return k.checkSigning(n)
	}
}

// pausedNodeSubject stops a node in each temporary way. No recovery may stop it again.
func pausedNodeSubject(m *recoveryModel, s *trustSubject) {
	s.checkLive = func(n *node) error { return m.trySign(n, m.signerToken, controlKey) }
	s.steps = []trustStep{{do: func() {
		n := choose(m, m.running()...)
		for _, q := range []wire.Quarantine{{Drain: lifecycle.Hour}, {Release: true}, {}, {Release: true}} {
			q.Reason = "model"
			m.acknowledged(m.admin.Quarantine(ctx(m.t), n.name, q))
		}
		m.acknowledged(m.admin.Unseal(ctx(m.t), n.name, wire.Unseal{ID: m.seal(n, controlKey), Reason: "model"}))
	}}}
}

func removedNodeSubject(m *recoveryModel, s *trustSubject) {
	n := m.layOut()
	m.enrol(n, client.BreakGlass("model"))
	m.nodes, m.retired = m.others(n), append(m.retired, n)
	m.reconnect(m.nodes...)
	s.steps = []trustStep{{review: planItem{lifecycle.NodeRemoved, n.name + ","}, do: func() {
		m.retry("remove "+n.name, func() error {
			_, err := m.admin.RemoveNode(ctx(m.t), n.name, wire.RemoveNode{Reason: "model"})
			return err
		})
		n.Kill()
	}}}
	s.checkLive = func(at *node) error {
		list, err := m.admin.Nodes(ctx(m.t), client.At(at.api))
		if err != nil || !s.withdrawn() { // a recovery quarantines the node even if it was not removed
			return err
		}
		member := slices.ContainsFunc(list.Items, func(row wire.Node) bool { return row.Name == n.name && row.Status == lifecycle.Member })
		return expectTrusted("the removed node is a member", member, true)
	}
}
