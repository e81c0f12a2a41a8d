package client

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"errors"
	"math/big"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/nodetrust"
	"github.com/chancery-project/chancery/transport/wire"
)

// testMember is a node's CA, and its server if it runs.
type testMember struct {
	t    *testing.T
	key  *ecdsa.PrivateKey
	ca   *x509.Certificate
	addr string
	stop func()
}

// newMember creates a CA that dates from a day in the past. A later day is a newer CA.
func newMember(t *testing.T, name string, day int) *testMember {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	m := &testMember{t: t, key: key, addr: name + ".test:7600"}
	m.ca = &x509.Certificate{Subject: pkix.Name{Organization: []string{"chancery test"}, CommonName: name}, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().AddDate(0, 0, day-100), KeyUsage: x509.KeyUsageCertSign}
	m.ca = m.issue(m.ca)
	return m
}

func (m *testMember) issue(template *x509.Certificate) *x509.Certificate {
	template.SerialNumber, template.NotAfter = big.NewInt(1), time.Now().AddDate(1, 0, 0)
	der, err := x509.CreateCertificate(rand.Reader, template, m.ca, m.key.Public(), m.key)
	if err != nil {
		m.t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		m.t.Fatal(err)
	}
	return cert
}

func listOf(nodes ...*testMember) *wire.MemberList {
	l := new(wire.MemberList)
	for _, n := range nodes {
		l.Members = append(l.Members, wire.Member{Name: n.ca.Subject.CommonName, API: n.addr, Public: n.addr, Voter: true, CA: n.ca.Raw})
	}
	return l
}

// states returns m's statement that the nodes are the members. Without a nonce, it is a stored one.
func (m *testMember) states(nonce string, nodes ...*testMember) wire.MemberStatement {
	claims := wire.MemberClaims{Nonce: nonce}
	if nonce != "" {
		claims.List = listOf(nodes...)
	}
	for _, n := range nodes {
		claims.KnownCAs = append(claims.KnownCAs, wire.CAFingerprint(n.ca.Raw))
	}
	s := wire.MemberStatement{CA: m.ca.Raw}
	var err error
	if s.Claims, err = json.Marshal(claims); err != nil {
		m.t.Error(err)
	}
	digest := sha256.Sum256(s.SignedBytes())
	if s.Signature, err = ecdsa.SignASN1(rand.Reader, m.key, digest[:]); err != nil {
		m.t.Error(err)
	}
	return s
}

func casOf(nodes ...*testMember) (out []*x509.Certificate) {
	for _, n := range nodes {
		out = append(out, n.ca)
	}
	return out
}

func TestVerifyMembers(t *testing.T) {
	n1, n2, n3 := newMember(t, "n1", 1), newMember(t, "n2", 2), newMember(t, "n3", 3)
	n4, n5, n6 := newMember(t, "n4", 4), newMember(t, "n5", 5), newMember(t, "n6", 6)
	x, y := newMember(t, "x", 9), newMember(t, "y", 9)
	type statements = []wire.MemberStatement
	const now = "nonce"
	misattributed := n3.states(now, n3, x)
	misattributed.CA = n2.ca.Raw
	chain := statements{n5.states(now, n4, n5, n6), n6.states(now, n4, n5, n6),
		n4.states("", n1, n2, n3, n4, n5, n6), n3.states("", n1, n2, n3, n4, n5, n6), n2.states("", n1, n2, n3, n4, n5), n1.states("", n1, n2, n3)}

	for _, c := range []struct {
		name       string
		trusts     []*x509.Certificate
		statements statements
		want       *wire.MemberList // nil = rejected
	}{
		{"two agree", casOf(n1, n2, n3), statements{n2.states(now, n2, n3, n4), n3.states(now, n2, n3, n4)}, listOf(n2, n3, n4)},
		{"one disagrees", casOf(n1, n2, n3), statements{n3.states(now, n3, x), n1.states(now, n1, n2), n2.states(now, n1, n2)}, listOf(n1, n2)},
		{"invalid statement is skipped", casOf(n1, n2, n3), statements{misattributed, n1.states(now, n1, n2), n2.states(now, n1, n2)}, listOf(n1, n2)},
		{"only trusted CA", casOf(n1), statements{n1.states(now, n1, n2)}, listOf(n1, n2)},
		{"chain from three CAs", casOf(n1, n2, n3), chain, listOf(n4, n5, n6)},
		{"chain from one CA", casOf(n1), chain, listOf(n4, n5, n6)},

		{"no statements", casOf(n1, n2, n3), nil, nil},
		{"one signer", casOf(n1, n2, n3), statements{n3.states(now, n3, x)}, nil},
		{"one signer twice", casOf(n1, n2, n3), statements{n3.states(now, n3, x), n3.states(now, n3, x)}, nil},
		{"one signer and CAs that only it knows", casOf(n1, n2, n3), statements{n3.states(now, n3, x, y), n3.states("", n3, x, y), x.states(now, n3, x, y), y.states(now, n3, x, y)}, nil},
		{"two lists", casOf(n1, n2, n3), statements{n1.states(now, n1, n2, n3), n3.states(now, n3)}, nil},
		{"another's signature", casOf(n1, n2, n3), statements{n3.states(now, n3, x), misattributed}, nil},
		{"replay from before a removal", casOf(n1, n2), statements{n1.states("old", n1, n2, n3), n2.states("old", n1, n2, n3), n3.states(now, n1, n2, n3)}, nil},
		{"keys of older nodes", casOf(n4, n5, n6), statements{n4.states("", n1, n2, n4), n5.states("", n1, n2, n5), n1.states(now, x), n2.states(now, x)}, nil},
		{"chain without its first link", casOf(n1), chain[:len(chain)-1], nil},
		{"too many statements", casOf(n1), slices.Repeat(statements{n1.states(now, n1)}, maxStatements+1), nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := verifyMembers(c.trusts, c.statements, now)
			if (err != nil) != (c.want == nil) || err == nil && got.Digest() != c.want.Digest() {
				t.Errorf("got %+v, %v", got, err)
			}
		})
	}
}

// testCluster runs nodes that present certificates from their own CAs.
type testCluster struct {
	t       *testing.T
	mu      sync.Mutex
	members []*testMember
}

func (c *testCluster) set(members ...*testMember) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.members = members
}

func (c *testCluster) start(name string, day int) *testMember {
	m := newMember(c.t, name, day)
	leaf := m.issue(&x509.Certificate{URIs: []*url.URL{{Scheme: "chancery", Host: "test", Path: "/node/" + name}}})
	server := quietTLS(c.t, &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{leaf.Raw}, PrivateKey: m.key}}}, func(w http.ResponseWriter, r *http.Request) {
		c.mu.Lock()
		defer c.mu.Unlock()
		w.Header().Set(wire.HeaderMembers, listOf(c.members...).Digest())
		if r.URL.Path != wire.PathMembers {
			answer(w, 1, 1, wire.Node{Name: name})
			return
		}
		if r.Header.Get("Authorization") != "" {
			c.t.Error("the token was sent to an unverified server")
		}
		var out wire.MemberStatements
		for _, signer := range c.members {
			out.Statements = append(out.Statements, signer.states(r.URL.Query().Get(wire.QueryNonce), c.members...))
		}
		answer(w, 1, 1, out)
	})
	m.addr, m.stop = hostOf(server.URL), server.Close
	return m
}

func writeBundle(t *testing.T, file string, nodes ...*testMember) {
	t.Helper()
	var b []byte
	for _, n := range nodes {
		b = append(b, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: n.ca.Raw})...)
	}
	if err := os.WriteFile(file, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

// threeNodes returns a cluster, and the configuration of a client that knows only its first node.
func threeNodes(t *testing.T) (*testCluster, []*testMember, Config) {
	c, dir := &testCluster{t: t}, t.TempDir()
	nodes := []*testMember{c.start("n1", 1), c.start("n2", 2), c.start("n3", 3)}
	c.set(nodes...)
	cfg := Config{Addrs: []string{nodes[0].addr}, CAFile: filepath.Join(dir, "ca.pem"), CacheDir: dir}
	writeBundle(t, cfg.CAFile, nodes[0])
	return c, nodes, cfg
}

// runOnce makes one call with a new client, as a command does.
func runOnce(t *testing.T, cfg Config) error {
	t.Helper()
	c := newClient(t, cfg)
	defer c.Close()
	_, err := c.Node(t.Context(), "any")
	return err
}

func TestCachedMembersOutliveEveryNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, nodes, cfg := threeNodes(t)
		for day := 4; day <= 7; day++ {
			if err := runOnce(t, cfg); err != nil {
				t.Fatalf("after %d replacements: %v", day-4, err)
			}
			nodes[0].stop()
			nodes = append(nodes[1:], cluster.start("new", day))
			cluster.set(nodes...)
		}
	})
}

func TestOnlyAllNodesFailsOverFromMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, nodes, cfg := threeNodes(t)
		if err := runOnce(t, cfg); err != nil {
			t.Fatal(err)
		}
		nodes[0].stop()
		if _, ok := errors.AsType[*Unavailable](runOnce(t, cfg)); !ok {
			t.Error("a client for one node used another")
		}
		cfg.AllNodes = true
		if err := runOnce(t, cfg); err != nil {
			t.Error(err)
		}
	})
}

func TestRemovedCAIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, nodes, cfg := threeNodes(t)
		c := newClient(t, cfg)
		atRemoved := At(nodes[0].addr)
		if _, err := c.Node(t.Context(), "any", atRemoved); err != nil { // leaves a connection open
			t.Fatal(err)
		}
		synctest.Wait()
		cluster.set(nodes[1:]...)
		if err := c.RefreshMembers(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, c := range []*Client{c, newClient(t, cfg)} {
			if _, err := c.Node(t.Context(), "any", atRemoved); !isUnknownCA(err) {
				t.Errorf("got %v, want an unknown CA although the CA file has it", err)
			}
		}
	})
}

func TestNewCAFileResetsTrust(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, nodes, cfg := threeNodes(t)
		if err := runOnce(t, cfg); err != nil {
			t.Fatal(err)
		}
		writeBundle(t, cfg.CAFile, nodes[1])
		c := newClient(t, cfg)
		if got := c.NodeCAs(); len(got) != 1 || !got[0].Equal(nodes[1].ca) || len(c.Members()) != 3 {
			t.Errorf("got %d CAs and %d addresses, want the file's CA and the cached addresses", len(got), len(c.Members()))
		}
	})
}

func TestRunningClientRereadsCAFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, nodes, cfg := threeNodes(t)
		restored := cluster.start("restored", 4)
		cfg.Addrs = append(cfg.Addrs, restored.addr)
		c := newClient(t, cfg)
		if err := c.RefreshMembers(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, n := range nodes {
			n.stop()
		}
		cluster.set(restored)
		if _, err := c.Node(t.Context(), "any"); err == nil {
			t.Fatal("the client trusts a node that is not in its CA file")
		}
		writeBundle(t, cfg.CAFile, restored)
		if _, err := c.Node(t.Context(), "any"); err != nil {
			t.Error(err)
		}
	})
}

// A bundle that is exported after a recovery still has the CAs of the lost nodes.
func TestBundleOfSoleSurvivor(t *testing.T) {
	for name, save := range map[string]func(string) string{
		"as exported":  func(s string) string { return s },
		"BOM and CRLF": func(s string) string { return "\ufeff" + strings.ReplaceAll(s, "\n", "\r\n") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster, nodes, cfg := threeNodes(t)
				writeBundle(t, cfg.CAFile, nodes...)
				running := newClient(t, cfg)
				if err := running.RefreshMembers(t.Context()); err != nil {
					t.Fatal(err)
				}
				nodes[1].stop()
				nodes[2].stop()
				joined := cluster.start("n4", 4)
				cluster.set(nodes[0], joined)
				if _, err := running.Node(t.Context(), "any", At(joined.addr)); err == nil {
					t.Fatal("one of three nodes has added a member")
				}

				comments := "# saved by J\xfcrgen in Latin-1\n" + nodetrust.FormerComments([]*lifecycle.Node{
					{CACert: nodes[0].ca.Raw, Status: lifecycle.Member, Voter: true},
					{CACert: nodes[1].ca.Raw, Status: lifecycle.Quarantined},
					{CACert: nodes[2].ca.Raw, Status: lifecycle.Removed},
				}, [][]byte{nodes[0].ca.Raw, nodes[1].ca.Raw, nodes[2].ca.Raw})
				bundle, err := os.ReadFile(cfg.CAFile)
				if err == nil {
					err = os.WriteFile(cfg.CAFile, []byte(save(comments+string(bundle))), 0o600)
				}
				if err != nil {
					t.Fatal(err)
				}
				for name, c := range map[string]*Client{"new": newClient(t, cfg), "running": running} {
					if _, err := c.Node(t.Context(), "any", At(joined.addr)); err != nil {
						t.Errorf("%s client: %v", name, err)
					}
				}
			})
		})
	}
}

func TestFollowMembersRereadsCAFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, cfg := threeNodes(t)
		c := newClient(t, cfg)
		go c.FollowMembers(t.Context())
		time.Sleep(time.Second)
		writeBundle(t, cfg.CAFile, newMember(t, "restored", 4))
		time.Sleep(followInterval)
		if _, err := c.Node(t.Context(), "any", Consistency(wire.Stale)); !isUnknownCA(err) {
			t.Errorf("got %v from a node of the old file", err)
		}
	})
}

func TestPublicAddrsNeedNoToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, nodes, cfg := threeNodes(t)
		cfg.TokenSource = func(context.Context) (Bearer, error) { return Bearer{}, os.ErrNotExist }
		if got, err := newClient(t, cfg).PublicAddrs(t.Context()); err != nil || len(got) != len(nodes) {
			t.Errorf("got %q, %v", got, err)
		}
	})
}

func TestDamagedMemberCacheIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, cfg := threeNodes(t)
		if err := os.WriteFile(newClient(t, cfg).cache.path, []byte("{"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := runOnce(t, cfg); err != nil {
			t.Fatal(err)
		}
		if got := newClient(t, cfg).Members(); len(got) != 3 {
			t.Errorf("got %d members, want 3", len(got))
		}
	})
}

func TestFollowMembersWhileIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, nodes, cfg := threeNodes(t)
		c := newClient(t, cfg)
		go c.FollowMembers(t.Context())
		for day := 4; day <= 6; day++ {
			<-time.After(2 * followInterval) // on the fake clock
			nodes[0].stop()
			nodes = append(nodes[1:], cluster.start("new", day))
			cluster.set(nodes...)
		}
		if _, err := c.Node(t.Context(), "any"); err != nil {
			t.Error(err)
		}
	})
}

func TestFollowMembersLeavesNodeThatHidesItsRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, nodes, cfg := threeNodes(t)
		var digest string // n1 keeps reporting the list that contains it
		leaf := nodes[0].issue(&x509.Certificate{URIs: []*url.URL{{Scheme: "chancery", Host: "test", Path: "/node/n1"}}})
		n1 := quietTLS(t, &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{leaf.Raw}, PrivateKey: nodes[0].key}}}, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(wire.HeaderMembers, digest)
		})
		nodes[0].addr = hostOf(n1.URL)
		digest = listOf(nodes...).Digest()
		cfg.Addrs = []string{nodes[0].addr, nodes[1].addr}
		c := newClient(t, cfg)
		if err := c.RefreshMembers(t.Context()); err != nil {
			t.Fatal(err)
		}
		go c.FollowMembers(t.Context())
		cluster.set(nodes[1:]...)
		<-time.After(6 * time.Minute) // on the fake clock
		if slices.ContainsFunc(c.NodeCAs(), nodes[0].ca.Equal) {
			t.Error("the client still trusts the removed node")
		}
	})
}

func TestSignFollowsSignersHeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signer := quietTLS(t, nil, func(w http.ResponseWriter, _ *http.Request) { answer(w, 1, 1, wire.Signature{Node: "n1"}) })
		balancer := startNode(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(wire.HeaderSigners, hostOf(deadAddr(t))+","+hostOf(signer.URL))
			refuse(w, wire.InstanceNotHere)
		})
		c := newClient(t, Config{Addrs: []string{balancer.URL}, CA: poolOf([]*x509.Certificate{signer.Certificate()})})
		for range 3 {
			if _, err := c.Sign(t.Context(), "ci", wire.SignRequest{}); err != nil {
				t.Fatal(err)
			}
		}
		if n := len(balancer.requests()); n != 1 {
			t.Errorf("the balancer got %d requests, want only the first", n)
		}
		if _, err := c.Sign(t.Context(), "ci", wire.SignRequest{}, At(balancer.URL)); wire.CodeOf(err) != wire.InstanceNotHere {
			t.Errorf("a call for one node: got %v", err)
		}
	})
}

func TestPoolVerifiesMembers(t *testing.T) {
	n1, n2, n3, n4, n5 := newMember(t, "n1", 1), newMember(t, "n2", 2), newMember(t, "n3", 3), newMember(t, "n4", 4), newMember(t, "n5", 5)
	x := newMember(t, "x", 9)
	type statements = []wire.MemberStatement
	const now = "nonce"
	for _, c := range []struct {
		name       string
		trusts     []*x509.Certificate
		statements statements
		ok         bool
	}{
		{"only trusted CA", casOf(n1), statements{n1.states(now, n1, n2)}, true},
		{"chain from one CA", casOf(n1), statements{n1.states("", n1, n2, n3), n2.states(now, n2, n3), n3.states(now, n2, n3)}, true},
		{"two of three", casOf(n1, n2, n3), statements{n1.states(now, n1, n2, n4), n2.states(now, n1, n2, n4)}, true},
		{"one of two", casOf(n1, n2), statements{n2.states(now, n2, x), n2.states(now, n2, x)}, false},
		{"strangers", casOf(n1), statements{n2.states(now, n2, x), x.states(now, n2, x)}, false},
		{"newest CA withheld", casOf(n1, n2, n5), statements{n1.states("", n3, n4), n2.states("", n3, n4), n3.states(now, x), n4.states(now, x)}, false},
	} {
		if _, err := viewOfPool(poolOf(c.trusts)).verify(c.statements, now); (err == nil) != c.ok {
			t.Errorf("%s: got %v", c.name, err)
		}
	}
	other := x.issue(&x509.Certificate{Subject: pkix.Name{CommonName: "another CA"}})
	if viewOfPool(poolOf(append(casOf(n1), other))).learns() {
		t.Error("a member list would drop the pool's other CA")
	}
}
