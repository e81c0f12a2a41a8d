//go:build linux

package daemon

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/provision"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/authority/usage"
	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/cluster/lease"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/peer"
	"github.com/chancery-project/chancery/transport/tlsmux"
	"github.com/chancery-project/chancery/transport/wire"
)

// peerFixture has one node of each kind. Each holds an instance of the key "strict" and a root
// issuer named after it. Only n1 still runs: the test calls it with the others' identities.
type peerFixture struct {
	*authzCluster
	nodes map[callerSet]authzNode

	// Prepared while every node was still allowed to sign.
	bindings  map[lifecycle.NodeID]provision.Binding
	announced map[lifecycle.NodeID]command.SignedItem
}

func newPeerFixture(t *testing.T) *peerFixture {
	f := &peerFixture{authzCluster: newAuthzCluster(t), bindings: map[lifecycle.NodeID]provision.Binding{}, announced: map[lifecycle.NodeID]command.SignedItem{}}
	f.nodes = map[callerSet]authzNode{asVoter: f.n1}
	const others = asNonVoter | asDrained | asQuarantined | asRemovedNode
	for c := range others.each {
		f.nodes[c] = f.join(t, callerNames[c])
		f.setup(t, "/v1/nodes/"+callerNames[c]+"/promote?wait=committed", `{"signer":true}`)
	}
	f.createKey(t, "strict", `"purpose":"code","policy":{"min_ready":5}`)
	for _, n := range f.nodes {
		f.createIssuer(t, n.config.NodeName, fmt.Sprintf(`"kind":"root","node":%q,"terms":{"acme":["server"],"shard_crl":true}`, n.config.NodeName))
	}
	provider := idptest.New(t)
	f.setup(t, "/v1/idps", toJSON(t, wire.AddIDP{Name: "ci", Issuer: provider.URL, Audience: "chancery", CA: provider.CA}))
	f.awaitActive(t, "strict")
	f.setup(t, "/v1/consumers", `{"name":"app","owner":"me","class":"advisory","keys":["strict"]}`)
	for _, n := range f.nodes {
		f.awaitCA(t, n.config.NodeName, n)
	}
	for c := range others.each {
		f.nodes[c].shutdown()
	}
	f.createKey(t, "pending", `"purpose":"artifact"`) // the stopped nodes have yet to bind their instances
	pollUntil(t, "n1 has bound its instance", func() bool { return f.view().Instance("pending", 1, f.n1.id()).KID != "" })
	// They also have yet to announce transport keys. n1's own service rejects holders that are down.
	unaware := authority.New(authority.Config{Ledger: f.n1.node, Audit: f.n1.journal, Clock: time.Now, Logger: f.n1.log})
	must(unaware.CreateKey(t.Context(), authority.Request{Caller: authority.Caller{Principal: f.view().Key("pending").Created.By}},
		authority.KeySpec{Name: "shared", Purpose: "artifact", Owner: "me", Reason: "test", Sharing: &authority.SharingSpec{NoEscrow: true}}))(t)
	pollUntil(t, "n1 has a transport key", func() bool { return f.transferTo(f.n1).TransportKey != nil })
	for _, n := range f.nodes {
		it := f.signedItem(t, n)
		f.bindings[n.id()], f.announced[n.id()] = f.binding(t, n), it
		must(f.n1.service.Peer(n.id(), "").IssueIntents(t.Context(), &command.IssueIntents{Node: n.id(), Items: []command.IssueItem{it.IssueItem}}))(t)
	}
	f.setup(t, "/v1/nodes/drained/quarantine?wait=committed", `{"reason":"test","drain":"1d"}`)
	f.setup(t, "/v1/nodes/quarantined/quarantine?wait=committed", `{"reason":"test"}`)
	f.setup(t, "/v1/nodes/removed/remove?wait=committed&within=60s", `{"reason":"test","lost":true}`)
	f.extendSigningDeadlines(t)
	return f
}

// subject is the node that a request is sent in the name of, and the one whose keys it refers to.
type subject struct{ name, keys authzNode }

// peerRow describes an RPC. If it names a node or refers to a node's keys, it is also sent for
// another node.
type peerRow struct {
	verb      string
	want      expect
	otherName bool // no caller may send it in another node's name
	otherKeys bool // no caller may send it in its own name for another node's keys
	request   func(t *testing.T, s subject) string
}

func (f *peerFixture) matrix() matrix {
	members, trusted, signers := expect{allowed: memberNodes}, expect{allowed: trustedNodes}, expect{allowed: asVoter | asNonVoter}
	literal := func(body string) func(*testing.T, subject) string {
		return func(*testing.T, subject) string { return body }
	}
	now, digest, nonce := f.n1.service.Now, sha256Of(nil), strings.Repeat("0", 32)
	strictKID := func(n authzNode) string { return f.view().Instance("strict", 1, n.id()).KID }
	vaultLogin := func(id byte) command.VaultLogin {
		return command.VaultLogin{Principal: f.view().Key("pending").Created.By, ID: append(make([]byte, command.VaultLoginIDBytes-1), id),
			FirstExpiry: now().Add(lifecycle.VaultLoginTTL)}
	}

	table := []peerRow{
		// A quarantined node keeps replicating, and reports what it has done or lost.
		{verb: "members", want: members, request: literal(`{}`)},
		{verb: "refresh-idp", want: members, request: literal(`"ci"`)},
		{verb: "acme", want: members, request: literal(`{"method":"GET","host":"localhost","path":"/acme/n1/directory"}`)},
		{verb: "confirm", want: members, otherName: true, request: func(t *testing.T, s subject) string {
			return toJSON(t, cluster.ConfirmReq{Nonce: nonce, Term: 1, Leader: s.name.id()})
		}},
		{verb: "read-index", want: members, otherName: true, request: func(t *testing.T, s subject) string {
			return toJSON(t, cluster.ReadIndexReq{Nonce: nonce, Report: cluster.Report{Node: s.name.id(), WallMS: int64(now())}})
		}},
		{verb: "member-statements", want: trusted, request: literal(`"nonce"`)},
		{verb: "read-index: lease", want: signers, otherKeys: true, request: func(t *testing.T, s subject) string {
			c := f.view().Cluster()
			return toJSON(t, cluster.ReadIndexReq{Nonce: nonce, Report: cluster.Report{Node: s.name.id(), WallMS: int64(now())},
				Lease: &lease.Request{Cluster: c.ID, Epoch: c.Epoch, Node: s.keys.id(), Boot: nonce, Seq: 1, Nonce: nonce, Applied: 1, Root: digest, Digest: digest, HSMOK: true}})
		}},
		{verb: "fence", want: members, otherName: true, request: func(t *testing.T, s subject) string {
			c := f.view().Cluster()
			return toJSON(t, lease.FenceRequest{Cluster: c.ID, Epoch: c.Epoch, Nonce: nonce, Index: 1, Term: f.n1.node.Leadership().Term, Leader: s.name.id()})
		}},
		{verb: "update-node-base", want: members, request: literal(`{}`)},
		{verb: "update-node", want: members, otherName: true, request: func(t *testing.T, s subject) string {
			n := f.view().Node(s.name.id())
			return toJSON(t, command.UpdateNode{ID: n.ID, Addrs: n.Addrs, MaxFormat: n.MaxFormat, Version: n.Version, Driver: n.Driver})
		}},
		{verb: "report-seal", want: members, otherName: true, request: func(t *testing.T, s subject) string { return toJSON(t, sealOf(s.name.id())) }},
		{verb: "record-login", want: trusted, otherName: true, request: func(t *testing.T, s subject) string {
			return toJSON(t, command.RecordLogin{Node: s.name.id(), Person: "ci/carol@example.test", PersonSub: "ci/sub/00u1"})
		}},
		{verb: "create-acme-secret", want: trusted, request: literal(`{}`)},
		{verb: "renew-vault-login", want: trusted, request: func(t *testing.T, _ subject) string {
			return toJSON(t, command.RenewVaultLogin{Login: vaultLogin(1)})
		}},
		{verb: "revoke-vault-login", want: trusted, request: func(t *testing.T, _ subject) string {
			return toJSON(t, command.RevokeVaultLogin{Login: vaultLogin(2)})
		}},
		{verb: "record-samples", want: trusted, otherName: true, request: func(t *testing.T, s subject) string {
			return toJSON(t, command.RecordSamples{Node: s.name.id(), Samples: []command.Sample{{KID: strings.Repeat("A", 43), Signature: []byte{1}}}})
		}},
		{verb: "report-tally", want: members, otherName: true, otherKeys: true, request: func(t *testing.T, s subject) string {
			return toJSON(t, command.ReportTally{Node: s.name.id(), Seq: 1 << 20, Hash: digest, At: now(), More: true,
				Items: []command.TallyItem{{Key: "strict", Version: 1, KID: strictKID(s.keys)}}})
		}},
		{verb: "revoke-unrecorded", want: members, otherName: true, otherKeys: true, request: func(t *testing.T, s subject) string {
			it := f.signedItem(t, s.keys)
			return toJSON(t, command.RevokeUnrecorded{Node: s.name.id(),
				Items: []command.UnrecordedItem{{Serial: it.Serial, KID: it.KID, Digest: digest, At: now(), NotAfter: it.NotAfter, Requester: "admin"}}})
		}},
		{verb: "confirm-erased", want: expect{notDestroyed: memberNodes}, otherName: true, request: func(t *testing.T, s subject) string {
			return toJSON(t, command.ConfirmErased{Key: "strict", Version: 1, Node: s.name.id(), Evidence: "test"})
		}},
		{verb: "report-condition", want: members, otherName: true, request: func(t *testing.T, s subject) string {
			return toJSON(t, command.ReportCondition{Key: "pending", Version: 1, Node: s.name.id(), Condition: lifecycle.Lost, Detail: "test"})
		}},

		// A quarantined node gets no key certified or published, and cannot act for callers.
		{verb: "bind-instances", want: trusted, otherName: true, request: func(t *testing.T, s subject) string { return toJSON(t, []provision.Binding{f.bindings[s.name.id()]}) }},
		{verb: "bind-ca-certificate", want: trusted, otherName: true, request: func(t *testing.T, s subject) string {
			ca := f.rootOf(s.name)
			return toJSON(t, command.BindCACert{Issuer: ca.Issuer, Version: 1, Node: ca.Node, DER: ca.DER, Subject: ca.Subject})
		}},
		{verb: "bind-responder", want: trusted, otherKeys: true, request: func(t *testing.T, s subject) string {
			return toJSON(t, command.BindResponder{Node: f.n1.id(), Serial: f.view().ResponderUnder(f.rootOf(s.keys).KID, f.n1.id(), "").Serial})
		}},
		{verb: "announce-responder", want: trusted, otherName: true, request: func(t *testing.T, s subject) string {
			return toJSON(t, command.AnnounceResponder{Node: s.name.id(), SPKI: spkiOf(t, pkitest.Key(t))})
		}},
		{verb: "lost-entries", want: trusted, request: literal(`{}`)},
		{verb: "mark-reapplied", want: expect{allowed: asVoter}, request: literal(`{}`)},
		{verb: "read-ledger", want: trusted, request: func(t *testing.T, _ subject) string { return toJSON(t, usage.Query{Key: "strict", Limit: 1}) }},
		{verb: "sign-canaries", want: trusted, request: func(t *testing.T, _ subject) string {
			return toJSON(t, canariesReq{signing.Canary{Consumer: "app", Instance: "host", Key: "strict", KID: strictKID(f.n1), Nonce: nonce}, []int{0}})
		}},
		{verb: verbTestToken + ": without a test identity", request: literal(`{"key":"strict","consumer":"app","request_id":"1"}`)},
		{verb: "answer-challenges", want: trusted, request: literal(`[{"challenge":"expired","consumer":"app","instance":"host","key":"strict"}]`)},
		{verb: "list-unregistered", want: trusted, request: literal(`{}`)},
		{verb: "list-deprecated", want: trusted, request: literal(`{}`)},
		{verb: "report-fetches", want: trusted, request: func(t *testing.T, _ subject) string {
			return toJSON(t, []consumer.Fetch{{Consumer: "app", Instance: "host", Key: "strict", Digest: must(f.n1.sets.Set(f.view(), "strict"))(t).Digest}})
		}},

		// A quarantined node receives no shared key, but still cleans up.
		{verb: "announce-transport-key", want: expect{allowed: asVoter | asNonVoter, incomplete: asDrained}, otherName: true, request: func(t *testing.T, s subject) string {
			if s.name.id() == f.nodes[asDrained].id() { // without its key, n1 does not deal meanwhile
				return toJSON(t, command.AnnounceTransportKey{TransferRef: command.RefOf(f.transferTo(s.name))})
			}
			return toJSON(t, command.AnnounceTransportKey{TransferRef: command.RefOf(f.transferTo(s.name)), SPKI: f.transferTo(f.n1).TransportKey})
		}},
		{verb: "register-transport-key", want: trusted, otherName: true, request: func(t *testing.T, s subject) string {
			return toJSON(t, command.RegisterTransportKey{Node: s.name.id()})
		}},
		{verb: "deal-key", want: expect{incomplete: trustedNodes}, otherName: true, request: func(t *testing.T, s subject) string {
			spki := spkiOf(t, pkitest.Key(t))
			return toJSON(t, command.DealKey{Key: "shared", Version: 1, Dealer: s.name.id(), SPKI: spki, KID: must(publish.Thumbprint(spki))(t),
				Envelopes: []command.KeyEnvelope{{Node: s.name.id(), Transfer: f.transferTo(s.name).ID, Data: digest}}})
		}},
		{verb: "close-transfer", want: trusted, otherName: true, request: func(t *testing.T, s subject) string {
			return toJSON(t, command.CloseTransfer{TransferRef: command.RefOf(f.transferTo(s.name)), Reason: "test"})
		}},
		{verb: "confirm-cleanup", want: members, otherName: true, request: func(t *testing.T, s subject) string {
			return toJSON(t, command.ConfirmCleanup{TransferRef: command.RefOf(f.transferTo(s.name))})
		}},

		// A drained node does not sign or get secrets either.
		{verb: "gossip-key", want: signers, request: literal(`{}`)},
		{verb: "acme-secret", want: signers, request: literal(`{}`)},
		{verb: "record-signatures", want: signers, otherName: true, otherKeys: true, request: func(t *testing.T, s subject) string {
			return toJSON(t, command.RecordSignatures{Node: s.name.id(), Groups: []command.SignatureGroup{
				{Key: "strict", Version: 1, KID: strictKID(s.keys), Principal: "admin", Items: []command.SignatureItem{{TBS: digest, Sig: digest}}}}})
		}},
		{verb: "issue-intents", want: signers, otherName: true, otherKeys: true, request: func(t *testing.T, s subject) string {
			return toJSON(t, command.IssueIntents{Node: s.name.id(), Items: []command.IssueItem{f.signedItem(t, s.keys).IssueItem}})
		}},
		{verb: "record-issued", want: signers, otherName: true, otherKeys: true, request: func(t *testing.T, s subject) string {
			it := f.announced[s.keys.id()]
			return toJSON(t, command.RecordIssued{Node: s.name.id(), Items: []command.IssuedItem{{Serial: it.Serial, DER: it.DER}}})
		}},
		{verb: "issue-certificates", want: signers, otherName: true, otherKeys: true, request: func(t *testing.T, s subject) string {
			return toJSON(t, command.IssueCertificates{Node: s.name.id(), Items: []command.SignedItem{f.signedItem(t, s.keys)}})
		}},
		{verb: "write-archive", want: expect{noArchive: trustedNodes}, request: literal(`{"id":{"kind":"log","number":1}}`)},
		{verb: "read-archive", want: expect{noArchive: trustedNodes}, request: literal(`{"id":{"kind":"log","number":1}}`)},
		{verb: "back-up-archive", want: expect{noArchive: trustedNodes}, request: literal(`{"id":{"kind":"certificates","number":1}}`)},
		{verb: "reserve-unstored", want: signers, otherName: true, otherKeys: true, request: func(t *testing.T, s subject) string {
			return toJSON(t, command.ReserveUnstored{Node: s.name.id(), KID: f.signedItem(t, s.keys).KID, Until: now()})
		}},
		// The last shard is one that n1 does not allocate by itself meanwhile.
		{verb: verbCRL, want: trusted, request: func(t *testing.T, _ subject) string {
			kid := f.rootOf(f.n1).KID
			pollUntil(t, "n1 has a CRL", func() bool { return f.n1.crls.Get(kid, 0) != nil })
			return toJSON(t, crlRequest{KID: kid})
		}},
		{verb: "allocate-crl", want: signers, otherName: true, otherKeys: true, request: func(t *testing.T, s subject) string {
			return toJSON(t, command.AllocateCRL{Node: s.name.id(), KID: f.rootOf(s.keys).KID, Shard: command.MaxCRLShards, Number: 1, TBSHash: digest,
				ThisUpdate: now(), NextUpdate: now().Add(lifecycle.Hour), AtIndex: 1})
		}},

		{verb: "rescue-principal", want: expect{allowed: asVoter}, request: func(t *testing.T, s subject) string {
			name, cert := "admin-of-"+s.name.config.NodeName, authority.SPKIHash(spkiOf(t, pkitest.Key(t)))
			return toJSON(t, authority.RescueAsk{Name: name, Cert: cert, Code: authority.RescueCode(f.view().Cluster().ID, name, cert)})
		}},
	}

	m := matrix{entryPoints: f.n1.peers.Verbs(), rejections: expect{disconnected: asAnonymous | asRemovedNode}}
	for _, row := range table {
		verb, _, _ := strings.Cut(row.verb, ": ")
		add := func(variant string, want expect, pick func(self, other authzNode) subject) {
			m.rows = append(m.rows, matrixRow{row.verb + variant, allNodes, want, func(t *testing.T, c callerSet) response {
				self, other := f.nodes[c], f.nodes[asNonVoter]
				switch c {
				case asNonVoter:
					other = f.n1
				case asAnonymous:
					self = other
				}
				return f.call(t, c, verb, row.request(t, pick(self, other)))
			}})
		}
		if row.otherName {
			add(": in another node's name", nil, func(_, other authzNode) subject { return subject{other, other} })
		}
		if row.otherKeys {
			add(": for another node's key", nil, func(self, other authzNode) subject { return subject{self, other} })
		}
		add("", row.want, func(self, _ authzNode) subject { return subject{self, self} })
	}
	m.rows = append(m.rows, matrixRow{"members: on a connection from before the removal", asRemovedNode, expect{denied: asRemovedNode}, func(_ *testing.T, c callerSet) response {
		// The node closes such a connection within seconds, so call its per-request check directly.
		if err := f.n1.authorizePeer(peer.From{Node: f.nodes[c].id()}, "members"); err != nil {
			return peerErrors.classify(err.Error())
		}
		return response{outcome: allowed}
	}})
	return m
}

// notDestroyed is an error that only an authorized node gets.
const notDestroyed outcome = "not destroyed"

// incomplete is likewise an error about a step of a transfer that only an authorized node gets.
const incomplete outcome = "incomplete"

// noArchive is likewise an error that only an authorized node gets.
const noArchive outcome = "no such archive file"

var peerErrors = errorMessages{
	denied: {"may not do", "is quarantined", "the sender is not who", "wrong_sender", "only members get", "gets no status certificate",
		"its own certificate only", "must issue its own", "has no say", "the node may not sign", "has no instance", "cannot use its instance",
		"signed by its own instance", "was not signed by node", "another node announced it", "is not a member", "has no test identity"},
	incomplete:   {"the envelope for node", "has not announced", "a transport key must be"},
	noArchive:    {"has no archive file"},
	notDestroyed: {"nobody asked for this version to be erased"},
}

// muxAs returns a dialer with the TLS identity of n, or with an unknown one if n is zero.
func muxAs(t *testing.T, n authzNode) *tlsmux.Mux {
	mux := tlsmux.New(tlsmux.Config{})
	t.Cleanup(func() { noError(t, mux.Close()) })
	if n.Daemon == nil {
		mux.SetCertificate(selfSignedTLS(t))
	} else {
		mux.SetCertificate(n.cert.TLS())
	}
	return mux
}

func (f *peerFixture) call(t *testing.T, c callerSet, verb, request string) response {
	rpc := peer.NewClient(muxAs(t, f.nodes[c]), f.n1.addressOf)
	defer rpc.Close()
	stream, err := peer.CallStream(t.Context(), rpc, f.n1.id(), verb, json.RawMessage(request))
	if e, ok := errors.AsType[*peer.Error](err); ok {
		return peerErrors.classify(e.Message)
	}
	if err != nil {
		return response{disconnected, err.Error()}
	}
	defer stream.Close()
	body := must(io.ReadAll(stream))(t)
	// Some RPCs succeed and report a rejection in the response.
	r, rejection := response{allowed, string(body)}, ""
	switch {
	case verb == verbCRL:
		must(x509.ParseRevocationList(body))(t)
	case verb == "bind-instances":
		rejection = fromJSON[[]string](t, r)[0]
	case verb == "read-index":
		rejection = fromJSON[cluster.ReadIndexResp](t, r).Refused
	case body[0] == '{':
		for _, g := range fromJSON[struct{ Groups []state.GroupOutcome }](t, r).Groups {
			rejection += string(g.Code) + g.Detail
		}
	}
	if rejection != "" {
		return peerErrors.classify(rejection)
	}
	return r
}

func sealOf(id lifecycle.NodeID) *command.ReportSeal {
	return &command.ReportSeal{Node: id, ID: "0123456789abcdef", Key: "unused", By: "test", SealedAt: lifecycle.Instant(time.Now().UnixMilli())}
}

func (f *peerFixture) transferTo(n authzNode) *lifecycle.Transfer {
	all := f.view().TransfersOf("shared")
	return all[slices.IndexFunc(all, func(t *lifecycle.Transfer) bool { return t.Node == n.id() })]
}

func (f *peerFixture) rootOf(n authzNode) *lifecycle.CACert {
	return f.view().CACert(lifecycle.KeyID(n.config.NodeName), 1, n.id())
}

// signedItem returns a new certificate of a node's root. Apply does not verify its signature.
func (f *peerFixture) signedItem(t *testing.T, n authzNode) command.SignedItem {
	ca, now, spki := f.rootOf(n), f.n1.service.Now(), spkiOf(t, pkitest.Key(t))
	it := command.IssueItem{Serial: lifecycle.NewSerial(now, [13]byte(sha256Of(spki))), Issuer: ca.Issuer, Version: 1, KID: ca.KID,
		Profile: "server", ProfileHash: pki.Builtin("server").Hash[:], SPKIHash: sha256Of(spki), Requester: "admin",
		NotBefore: ca.NotBefore, NotAfter: ca.NotAfter, DeadlineAt: now.Add(30 * lifecycle.Minute)}
	der, tbs := fsmtest.Certificate(it.Serial, spki, it.NotBefore, it.NotAfter)
	it.TBSHash = sha256Of(tbs)
	return command.SignedItem{IssueItem: it, DER: der}
}

// binding returns a request that binds a node's instance of the key "pending", with a valid
// proof of possession. For n1 it is a retry.
func (f *peerFixture) binding(t *testing.T, n authzNode) provision.Binding {
	own, key := f.view().Instance("pending", 1, f.n1.id()), pkitest.Key(t)
	b := command.BindInstance{Key: "pending", Version: 1, Node: n.id(), CKAID: f.view().Instance("pending", 1, n.id()).CKAID,
		SPKI: spkiOf(t, key), Driver: own.Driver, Attributes: own.Attributes}
	sign := func(digest []byte) ([]byte, error) { return ecdsa.SignASN1(rand.Reader, key, digest) }
	if n.id() == f.n1.id() {
		b.SPKI = own.SPKI
		sign = func(digest []byte) ([]byte, error) {
			return n.store.Sign(t.Context(), hsm.Ref{ID: hsm.ObjectID(b.CKAID), SPKI: b.SPKI, Alg: lifecycle.ES256}, digest)
		}
	}
	b.KID = must(publish.Thumbprint(b.SPKI))(t)
	message := []byte("chancery-pop/1")
	for _, field := range [][]byte{[]byte(f.view().Cluster().ID), []byte(b.Key), be64(b.Version), []byte(b.Node), b.SPKI} {
		message = append(message, lengthPrefixed(field)...)
	}
	return provision.Binding{Bind: b, Proof: provision.Proof{Signature: must(sign(sha256Of(message)))(t)}}
}
