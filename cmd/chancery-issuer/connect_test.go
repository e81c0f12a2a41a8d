package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/nodetrust"
	"github.com/chancery-project/chancery/transport/wire"
)

// node is the CA of a Chancery node.
type node struct {
	key *ecdsa.PrivateKey
	ca  *x509.Certificate
}

func newNode(t *testing.T, number int) node {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	template := &x509.Certificate{Subject: pkix.Name{Organization: []string{"chancery test"}, CommonName: fmt.Sprint(number)},
		IsCA: true, BasicConstraintsValid: true, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	check(t, err)
	ca, err := x509.ParseCertificate(der)
	check(t, err)
	return node{key, ca}
}

func bundleOf(nodes []node) (bundle string) {
	for _, n := range nodes {
		bundle += pemOf(n.ca.Raw)
	}
	return bundle
}

// setMembers makes Chancery serve a list of the nodes, of which only the first three are voters.
// It serves no statements of removed nodes.
func (f *fixture) setMembers(nodes []node) {
	list := new(wire.MemberList)
	for i, n := range nodes {
		list.Members = append(list.Members, wire.Member{Name: n.ca.Subject.CommonName, Voter: i < 3, CA: n.ca.Raw})
	}
	f.members = func(nonce string) (statements []wire.MemberStatement) {
		for _, n := range nodes {
			s := wire.MemberStatement{CA: n.ca.Raw}
			var err error
			if s.Claims, err = json.Marshal(wire.MemberClaims{Nonce: nonce, List: list}); err != nil {
				f.t.Error(err)
			}
			digest := sha256.Sum256(s.SignedBytes())
			if s.Signature, err = ecdsa.SignASN1(rand.Reader, n.key, digest[:]); err != nil {
				f.t.Error(err)
			}
			statements = append(statements, s)
		}
		return statements
	}
}

func (f *fixture) setBundle(bundle string) {
	f.t.Helper()
	trust, err := f.readTrust(f.t.Context())
	check(f.t, err)
	trust.Data[bundleKey] = bundle
	check(f.t, f.kube.Update(f.t.Context(), trust))
}

func TestTrustFollowsMembers(t *testing.T) {
	f := newFixture(t)
	var nodes []node
	for i := range 10 {
		nodes = append(nodes, newNode(t, i))
	}
	wantStored := func(bundle, learned []node) {
		t.Helper()
		trust, err := f.readTrust(t.Context())
		check(t, err)
		if want := map[string]string{bundleKey: bundleOf(bundle), learnedKey(trust): bundleOf(learned)}; !maps.Equal(trust.Data, want) {
			t.Fatalf("the ConfigMap has %v, want %v", trust.Data, want)
		}
	}
	f.setBundle(bundleOf(nodes[:3]))
	for replaced := range 4 {
		f.setMembers(nodes[replaced : replaced+4])
		restarted := *f.connector
		check(t, restarted.learnMembers(t.Context()))
		wantStored(nodes[:3], nodes[replaced:replaced+3])
	}

	f.setMembers(nodes[:3])
	if f.learnMembers(t.Context()) == nil {
		t.Error("the removed nodes are still trusted")
	}
	wantStored(nodes[:3], nodes[3:6])

	f.setBundle(bundleOf(nodes[7:]))
	f.setMembers(nodes[3:6])
	if f.learnMembers(t.Context()) == nil {
		t.Error("the learned nodes are still trusted after the admin replaced the bundle")
	}
	f.setMembers(nodes[7:])
	check(t, f.learnMembers(t.Context()))
	wantStored(nodes[7:], nodes[7:])
	if len(f.tokens) > 0 {
		t.Errorf("an unverified server received the tokens %v", f.tokens)
	}
}

func TestTrustFollowsSoleSurvivor(t *testing.T) {
	f := newFixture(t)
	survivor, lost, joined := newNode(t, 1), newNode(t, 2), newNode(t, 3)
	comments := nodetrust.FormerComments([]*lifecycle.Node{{CACert: survivor.ca.Raw, Voter: true}}, [][]byte{survivor.ca.Raw, lost.ca.Raw})
	f.setBundle(comments + bundleOf([]node{survivor, lost}))
	f.setMembers([]node{survivor, joined})
	check(t, f.learnMembers(t.Context()))
	trust, err := f.readTrust(t.Context())
	check(t, err)
	if got, want := trust.Data[learnedKey(trust)], bundleOf([]node{survivor, joined}); got != want {
		t.Errorf("learned %s, want %s", got, want)
	}
}

func TestStableCALearnsNothing(t *testing.T) {
	f := newFixture(t)
	check(t, f.learnMembers(t.Context()))
	trust, err := f.readTrust(t.Context())
	check(t, err)
	if len(trust.Data) != 1 {
		t.Errorf("the ConfigMap has %v", trust.Data)
	}
}
