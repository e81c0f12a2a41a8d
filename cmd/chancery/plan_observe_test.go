//go:build !clientonly && !windows

package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"golang.org/x/crypto/acme"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// facts maps a property of a cluster, such as "state of ci/1", to its value. Absent objects have
// the value "".
type facts map[string]string

func (f facts) set(value any, format string, args ...any) {
	f[fmt.Sprintf(format, args...)] = fmt.Sprint(value)
}

// mismatches lists the facts that are neither as predicted nor, without a prediction, unchanged.
func mismatches(before, after, predicted facts) string {
	want := maps.Clone(before)
	maps.Copy(want, predicted)
	for name := range after {
		want[name] += ""
	}
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if after[name] != want[name] {
			fmt.Fprintf(&b, "%s: got %q, want %q\n", name, after[name], want[name])
		}
	}
	return b.String()
}

// An observation is what callers can read from a cluster at one time.
type observation struct {
	facts       facts
	lastRequest string

	keys   map[string]*wire.Key
	nodes  []wire.Node
	certs  []wire.Certificate
	tokens []wire.Token
}

// An observer watches the cluster of TestPlansMatchOutcomes through the API.
type observer struct {
	ctx        context.Context
	c          *client.Client
	signatures map[string]uint64 // how many it has requested, by "KEY/VERSION on NODE"
}

func newObserver(t *testing.T, env map[string]string) *observer {
	t.Helper()
	c, err := client.New(client.Config{Addrs: []string{env["N1"]}, CAFile: env["CHANCERY_CA"], CertFile: env["ADMIN_CERT"], KeyFile: env["ADMIN_KEY"]})
	if err != nil {
		t.Fatal(err)
	}
	return &observer{ctx: t.Context(), c: c, signatures: map[string]uint64{}}
}

func must[T any](value T, err error) func(*testscript.TestScript) T {
	return func(ts *testscript.TestScript) T {
		ts.Check(err)
		return value
	}
}

// observe reads everything that a command line could change. To save time, it reads only the keys
// on the line, unless the command is about a node.
func (o *observer) observe(ts *testscript.TestScript, line []string) *observation {
	fresh, all := client.Consistency(wire.Linearizable), client.Page(wire.MaxListLimit, "")
	f := facts{}
	s := &observation{facts: f, keys: map[string]*wire.Key{},
		nodes:  must(o.c.Nodes(o.ctx, fresh))(ts).Items,
		certs:  must(o.c.Certificates(o.ctx, all))(ts).Items,
		tokens: must(o.c.Tokens(o.ctx, all))(ts).Items,
	}
	for _, op := range must(o.c.Operations(o.ctx, client.Page(1, "")))(ts).Items {
		s.lastRequest = op.RequestID
	}
	for _, k := range must(o.c.Keys(o.ctx, all))(ts).Items {
		if line[1] == "node" || slices.Contains(line, k.Name) {
			o.observeKey(ts, s, k.Name)
		}
	}
	for _, n := range s.nodes {
		f.set(n.Status, "node %s", n.Name)
		if slices.Contains(line, "demote") {
			f.set(slices.Contains(n.Roles, "voter"), "node %s votes", n.Name)
		}
		if n.DrainedUntil != 0 {
			f.set("drained", "node %s", n.Name)
		}
		f.set(len(n.Seals), "seals of %s", n.Name)
	}
	for _, c := range s.certs {
		if !maintained(&c) {
			f.set(revocationStatus(&c), "certificate %s", c.Serial)
		}
	}
	for _, t := range s.tokens {
		f.set(t.RevokedAt != 0, "token %s is revoked", t.ID)
	}
	for _, p := range must(o.c.Principals(o.ctx, all))(ts).Items {
		f.set(p.RevokedAt != 0, "%s is revoked", p.Name)
		f.set(p.SSOOnly, "%s is limited to single sign-on", p.Name)
		f.set(strings.Join(p.Roles, " "), "roles of %s", p.Name)
		for kind, credentials := range map[string][]string{"SSH key": p.SSHKeys, "certificate": p.Certs, "JWT identity": p.JWTs} {
			for _, c := range credentials {
				f.set(true, "%s has the %s %s", p.Name, kind, c)
			}
		}
	}
	for _, p := range must(o.c.IDPs(o.ctx))(ts).Items {
		f.set(true, "idps.%s", p.Name)
	}
	for _, p := range must(o.c.Profiles(o.ctx))(ts).Items {
		if !p.Builtin {
			f.set(true, "profiles.%s", p.Name)
		}
	}
	for _, c := range must(o.c.Consumers(o.ctx))(ts).Items {
		if c.RetiredAt == 0 {
			f.set(true, "consumer %s", c.Name)
		}
	}
	if line[1] == "proposal" {
		f.set(must(o.c.Proposal(o.ctx, line[3]))(ts).Status, "proposal %s", line[3])
	}
	return s
}

// maintained reports whether the cluster issues and revokes a certificate by itself, at any time.
func maintained(c *wire.Certificate) bool {
	return c.Profile == lifecycle.ProfileCA || c.Profile == lifecycle.ProfileOCSP
}

func (o *observer) observeKey(ts *testscript.TestScript, s *observation, name string) {
	k, f := must(o.c.Key(o.ctx, name))(ts), s.facts
	s.keys[name] = k
	jwks := string(must(o.c.Export(o.ctx, name, client.Query(wire.QueryFormat, "jwks")))(ts))
	f.set(len(signers(k)) > 0, "%s signs", name)
	f.set(k.Rotation != nil && k.Rotation.Paused, "rotation of %s is paused", name)
	for _, v := range k.Versions {
		version := fmt.Sprintf("%s/%d", name, v.Version)
		f.set(v.State, "state of %s", version)
		f.set(v.DestroyAt != 0, "erasure of %s is scheduled", version)
		published := map[wire.Text]bool{}
		for _, i := range v.Instances {
			if i.KID != "" && strings.Contains(jwks, string(i.KID)) {
				published[i.KID] = true
			}
			f.set(i.Revocation != nil, "%s on %s is revoked", version, i.Node)
		}
		f.set(len(published), "public keys of %s", version)
	}
	if k.Custody == lifecycle.Shared {
		for _, t := range must(o.c.Transfers(o.ctx, name))(ts).Items {
			if !t.Initial && t.State != wire.TransferClosed {
				f.set(true, "%s requests %s/%d", t.Node, name, t.Version)
			}
		}
	}
	if k.Purpose == lifecycle.ForCertificate {
		if ca := must(o.c.Issuer(o.ctx, name))(ts).Imported; ca != nil && ca.CRL != nil {
			f.set(ca.CRL.Entries-ca.MissingEntries, "imported revocations of %s", name)
		}
	}
}

// signers returns the nodes that may sign with a key, as "KEY/VERSION on NODE".
func signers(k *wire.Key) (pairs []string) {
	for _, v := range k.Versions {
		for _, i := range v.Instances {
			if i.MaySign {
				pairs = append(pairs, fmt.Sprintf("%s/%d on %s", k.Name, v.Version, i.Node))
			}
		}
	}
	slices.Sort(pairs)
	return pairs
}

// sign checks with real requests that exactly the observed signers of each artifact key sign.
func (o *observer) sign(ts *testscript.TestScript, s *observation) {
	for _, k := range s.keys {
		for _, n := range s.nodes {
			if k.Purpose != lifecycle.ForArtifact || n.Status != lifecycle.Member {
				continue
			}
			want := slices.Contains(signers(k), fmt.Sprintf("%s/%d on %s", k.Name, k.ActiveVersion, n.Name))
			// A node that returns to service signs once it has a lease.
			for deadline := time.Now().Add(patience); o.signsOn(k.Name, &n) != want; time.Sleep(20 * time.Millisecond) {
				if !want || time.Now().After(deadline) {
					ts.Fatalf("%s signs with %s: %t, want %t", n.Name, k.Name, !want, want)
				}
			}
		}
	}
}

func (o *observer) signsOn(key string, n *wire.Node) bool {
	sig, err := o.c.Sign(o.ctx, key, wire.SignRequest{Message: []byte("test")}, client.At(n.Addrs.API))
	if err != nil {
		return false
	}
	o.signatures[fmt.Sprintf("%s/%d on %s", key, sig.Version, sig.Node)]++
	return sig.Node == n.Name
}

// registerAccount registers an ACME account with the binding in binding.json.
func registerAccount(ts *testscript.TestScript) error {
	var b wire.AccountBinding
	ts.Check(json.Unmarshal([]byte(ts.ReadFile("binding.json")), &b))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(ts.ReadFile(ts.Getenv("CHANCERY_CA"))))
	https := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	defer https.CloseIdleConnections()
	c := &acme.Client{DirectoryURL: b.Directory, HTTPClient: https, Key: must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))(ts)}
	binding := &acme.ExternalAccountBinding{KID: b.KeyID, Key: must(base64.RawURLEncoding.DecodeString(b.HMACKey))(ts)}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	_, err := c.Register(ctx, &acme.Account{ExternalAccountBinding: binding}, acme.AcceptTOS)
	return err
}

// revocationStatus is a certificate's status apart from its chain, whose changes a plan reports for the CA.
func revocationStatus(c *wire.Certificate) string {
	if c.Unrevoked() {
		return wire.Good
	}
	return c.Status
}
