package consumercmd

import (
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/rotation"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const jwtKey = "sessions"

// A jwtSubject is a token key with one key pair per version.
type jwtSubject struct {
	*world
	active, next *credential
	isEmpty      bool        // a node has yet to generate the key pair that replaces all others
	unsampled    *credential // a node has yet to sign its sample
}

func newJWTSubject(t *testing.T, w *world) subject {
	log := ledgertest.New(t)
	ledgertest.GenesisIn(t, log, w.format, "n1")
	w.modelCluster = newModelCluster(t, log)
	s := &jwtSubject{world: w}
	policy := lifecycle.DefaultPolicy(lifecycle.ForToken, lifecycle.ES256)
	policy.Lead, policy.JWKSMaxAge = pick(w, []lifecycle.Milliseconds{10 * lifecycle.Second, 3 * lifecycle.Minute}), lifecycle.Second
	policy.MaxTTL, policy.VerifyWindow = lifecycle.Minute, 2*lifecycle.Minute
	if w.testIdentity { // a JWT must outlast the cache of a correct service
		policy.MaxTTL, policy.VerifyWindow = 30*lifecycle.Minute, 31*lifecycle.Minute
	}
	log.Must(t, &command.CreateKey{Name: jwtKey, Purpose: lifecycle.ForToken, Alg: lifecycle.ES256, Custody: lifecycle.Distributed,
		Owner: "o", Reason: "r", Policy: policy, Instances: s.intents()})
	s.active = s.bind()
	log.Must(t, &command.ActivateVersion{Key: jwtKey, Version: 1})
	s.signSample()
	w.follower = w.register(jwtKey, w.setup)
	return s
}

func (s *jwtSubject) behaviors() []behavior {
	return []behavior{correct, correct, neverReloads, neverReloads, onlyAddsKeys, onlyAddsKeys, rejectsEverything}
}

func newCKAID() lifecycle.CKAID { return ledgertest.CKAID(rand.Text()) }

func (s *jwtSubject) intents() []command.Intent {
	return []command.Intent{{Node: s.log.NodeID(), CKAID: newCKAID()}}
}

// bind generates the key pair of the newest version.
func (s *jwtSubject) bind() *credential {
	key, version := pkitest.Key(s.t), uint64(len(s.watched)+1)
	spki := must(x509.MarshalPKIXPublicKey(key.Public()))
	s.store.keys[string(spki)] = key
	c := &credential{id: must(publish.Thumbprint(spki)), name: fmt.Sprint("version ", version), version: version, public: &key.PublicKey}
	i := s.log.View().Instance(jwtKey, version, s.log.NodeID())
	s.log.Must(s.t, &command.BindInstance{Key: jwtKey, Version: version, Node: i.Node, CKAID: i.CKAID, SPKI: spki, KID: c.id, Driver: hsm.DriverSoft})
	s.credentials[c.id] = c
	s.watched = append(s.watched, c)
	s.unsampled = c
	return c
}

func (s *jwtSubject) signSample() {
	if c := s.unsampled; c != nil {
		signature := must(s.signer.SignSample(s.t.Context(), c.id))
		s.log.Must(s.t, &command.RecordSamples{Node: s.log.NodeID(), Samples: []command.Sample{{KID: c.id, Signature: signature}}})
		s.unsampled = nil
	}
}

func (s *jwtSubject) operate() {
	version := uint64(len(s.watched) + 1)
	switch n := s.random.IntN(8); {
	case n == 0 || (n == 7 && !s.basic):
		s.replace()
		if s.basic || s.oneIn(2) { // otherwise the agent can be faster
			s.bindReplacement()
		}
	case n < 4 && s.next == nil:
		s.logf("rotate to version %d", version)
		s.log.Must(s.t, &command.PrepareVersion{Key: jwtKey, Version: version, Instances: s.intents()})
		s.next = s.bind()
		s.log.Must(s.t, &command.PublishVersion{Key: jwtKey, Version: version})
	}
	if !s.oneIn(3) { // otherwise the agent can be faster
		s.signSample()
	}
}

// replace revokes these versions, or all if there is none.
func (s *jwtSubject) replace(only ...uint64) {
	version := uint64(len(s.watched) + 1)
	s.logf("replace the versions %v with %d", only, version)
	s.log.Must(s.t, &command.Replace{Key: jwtKey, Version: version, Versions: only, Reason: lifecycle.KeyCompromise, Instances: s.intents()})
	for _, c := range s.watched {
		if !c.revoked && (len(only) == 0 || slices.Contains(only, c.version)) {
			c.revoked, c.revokedAt = true, time.Now()
			c.leakedAt = c.revokedAt
		}
	}
	s.next, s.isEmpty = nil, true
}

func (s *jwtSubject) bindReplacement() {
	if s.isEmpty {
		s.active, s.isEmpty = s.bind(), false
	}
}

func (s *jwtSubject) leak() []*credential {
	s.runAgent()
	leaked := s.active
	s.serveClients()
	if s.identical401s { // nothing can test such a service for an earlier version, whose JWTs have expired
		s.replace(leaked.version)
	} else {
		s.replace()
	}
	return []*credential{leaked}
}

func (s *jwtSubject) finishRotation() {
	if !s.runUntil(s.patience(), func() bool { return s.next == nil }) {
		s.broken("rotation-proceeds", "a correct service keeps %s from being activated", s.next.name)
	}
}

func (s *jwtSubject) settle() {
	s.bindReplacement()
	s.signSample()
	now := s.log.Clock().At()
	for _, step := range rotation.Plan(s.log.View(), now, newCKAID) {
		head := command.Header{At: now, Actor: "system", Node: s.log.NodeID(), Reads: step.Reads}
		if !must(s.log.Propose(s.t.Context(), &command.Command{Header: head, Body: step.Body})).OK() {
			continue // an earlier step has changed what it read
		}
		s.logf("%s", step.Body.Kind())
		switch body := step.Body.(type) {
		case *command.ActivateVersion:
			s.checkActivation()
			s.active, s.next = s.next, nil
		case *command.WithdrawVersion:
			s.watched[body.Version-1].withdrawn = true
		}
	}
}

// checkActivation requires that the rotation does not break the service as the agent last knew it.
func (s *jwtSubject) checkActivation() {
	s.seen["activation"]++
	for _, l := range s.listeners {
		// A service that caches gets a new key when it first sees its kid.
		known, now := l.reported, time.Now()
		if known != nil && known.behavior == caches {
			known = known.reload(s.published())
		}
		if known != nil && !l.provenByFiles[s.next] && known.acceptsAt(s.active, now) && !known.acceptsAt(s.next, now) {
			s.broken("rotation", "%s is active, and %s refuses it", s.next.name, l.url)
		}
	}
}

func (s *jwtSubject) describeFiles(files *contents) {
	set := must(publish.Set(s.log.View(), jwtKey))
	files.jwks, files.trustSet.digest = set.JWKS, set.Digest
	files.trustSet.changes = uint64(len(s.watched)) // a real agent's polls notice a version that came and went
}

func (s *jwtSubject) published() map[*credential]bool {
	keys := map[*credential]bool{}
	for _, i := range must(publish.Set(s.log.View(), jwtKey)).Instances {
		keys[s.credentials[i.KID]] = true
	}
	return keys
}

func (s *jwtSubject) signers() []lifecycle.KeyID { return []lifecycle.KeyID{jwtKey} }

func (s *jwtSubject) report(c *credential) []wire.KeyRevocation {
	return slices.DeleteFunc(s.revocations(wire.QueryKey+"="+jwtKey), func(r wire.KeyRevocation) bool { return !slices.Contains(r.Versions, c.version) })
}
