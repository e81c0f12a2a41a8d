package issuing_test

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"log/slog"
	"math/big"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/authority/timestamp"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/jwkset"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A credential is how a request is authenticated.
type credential string

const (
	apiToken       credential = "API token"
	clientCert     credential = "client certificate"
	workloadJWT    credential = "workload JWT"
	personLogin    credential = "single sign-on"
	acmeAccount    credential = "ACME account"
	certificateKey credential = "certificate's key"
	consumerLogin  credential = "consumer"
	anonymous      credential = "anonymous"
)

// A signatureKind is a path to the release check.
type signatureKind string

const (
	plainSignature  signatureKind = "signature"
	jwsSignature    signatureKind = "JWS"
	strictSignature signatureKind = "strict signature"
	jwtSignature    signatureKind = "JWT"
	jwtPayload      signatureKind = "JWT payload"
	x509Cert        signatureKind = "certificate"
	unstoredCert    signatureKind = "unstored certificate"
	x509Renewal     signatureKind = "renewal"
	sshCert         signatureKind = "SSH certificate"
	sshRenewal      signatureKind = "SSH renewal"
	issuerCSR       signatureKind = "CSR"
	timestampToken  signatureKind = "timestamp"
	canary          signatureKind = "canary"
)

// A signingCall is one combination of a credential and a kind of signature.
type signingCall struct {
	kind       signatureKind
	key        lifecycle.KeyID
	credential credential
	source     credential // for a renewal, what obtained the old certificate; otherwise credential
	send       func(*signingNode) error
}

func (r signingCall) String() string {
	return fmt.Sprintf("%s with %s (from %s)", r.kind, r.credential, r.source)
}

func (r signingCall) is(kinds ...signatureKind) bool { return slices.Contains(kinds, r.kind) }

// stored reports whether the log has the certificate before its release check.
func (r signingCall) stored() bool { return r.is(x509Cert, x509Renewal, sshCert, sshRenewal) }

// releaseWorld has keys of every purpose on one node, and the principal app with every kind of
// credential. corp is below mid, whose root is outside the cluster.
type releaseWorld struct {
	*cluster
	node     lifecycle.NodeID
	mid      *pkitest.CA
	provider *idptest.Provider
	callers  map[credential]authority.Caller
	calls    []signingCall
}

// signingKeys are the keys whose active versions sign.
var signingKeys = []lifecycle.KeyID{"plain", "strict", "tokens", "ssh", "tsa", "corp"}

const appPerson lifecycle.PersonID = "people/carol@example.test"

func newReleaseWorld(t *testing.T) *releaseWorld {
	w := &releaseWorld{cluster: newCluster(t), provider: idptest.New(t)}
	w.node = w.live().id
	w.mid = externalCA(t, externalCA(t, nil, "Offline root", nil), "Intermediate", func(c *x509.Certificate) { c.SerialNumber, c.MaxPathLen = big.NewInt(2), 1 })
	w.addKeys()
	w.addCredentials()
	w.addCalls()
	return w
}

func (w *releaseWorld) intent(key lifecycle.KeyID, version uint64, node lifecycle.NodeID) []command.Intent {
	return []command.Intent{{Node: node, CKAID: ledgertest.CKAID(fmt.Sprint(key, version))}}
}

func (w *releaseWorld) bind(t *testing.T, l *ledgertest.Ledger, name lifecycle.KeyID, version uint64) {
	key, i := pkitest.Key(t), l.View().Instances(name, version)[0]
	if l == w.log { // only these keys sign
		w.keys.bySPKI[string(spkiOf(key))] = key
	}
	l.Must(t, &command.BindInstance{Key: name, Version: version, Node: i.Node, CKAID: i.CKAID, SPKI: spkiOf(key), KID: must(publish.Thumbprint(spkiOf(key))), Driver: "soft"})
	if l.View().Version(name, version).PublishedAt == 0 {
		l.Must(t, &command.PublishVersion{Key: name, Version: version})
	}
}

func (w *releaseWorld) addKeys() {
	w.importCA("mid", w.mid, nil)
	key := func(name lifecycle.KeyID, purpose lifecycle.Purpose) *command.CreateKey {
		return &command.CreateKey{Name: name, Purpose: purpose, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "o", Reason: "r",
			Policy: lifecycle.DefaultPolicy(purpose, lifecycle.ES256), Instances: w.intent(name, 1, w.node)}
	}
	corp := lifecycle.DefaultIssuerTerms(lifecycle.IssuingIssuer, "corp")
	corp.ACME = []string{"server", "unstored"}
	plain, strict, tokens, tsa := key("plain", lifecycle.ForArtifact), key("strict", lifecycle.ForArtifact), key("tokens", lifecycle.ForToken), key("tsa", lifecycle.ForTimestamp)
	plain.Policy.Inputs, strict.Policy.Strict, tsa.Issuer = []string{lifecycle.InputMessage, lifecycle.InputJWS}, true, "corp"
	w.log.Must(w.t, w.unstoredProfile("*.test"))
	hosts := pki.Builtin(lifecycle.ProfileSSHHost).Terms
	hosts.Names = []lifecycle.NameRule{{Requester: "role:operator", DNS: []string{"*.test"}}}
	w.log.Must(w.t, &command.SetProfile{Name: lifecycle.ProfileSSHHost, Terms: hosts})
	for _, create := range []command.Body{
		&command.CreateIssuer{Key: *key("corp", lifecycle.ForCertificate), Of: lifecycle.IssuingIssuer, Parent: "mid", Terms: corp},
		&command.CreateIssuer{Key: *key("external", lifecycle.ForCertificate), Of: lifecycle.ExternalIssuer, Terms: lifecycle.DefaultIssuerTerms(lifecycle.ExternalIssuer, "external")},
		plain, strict, tokens, tsa, key("ssh", lifecycle.ForSSH),
	} {
		name := w.log.Must(w.t, create).Key
		w.bind(w.t, w.log, name, 1)
		w.run(1) // issues the key's certificate
		w.log.Must(w.t, &command.ActivateVersion{Key: name, Version: 1, Early: true, Comment: "test"})
	}
	w.log.Must(w.t, &command.PrepareVersion{Key: "external", Version: 2, Instances: w.intent("external", 2, w.node)})
	w.bind(w.t, w.log, "external", 2)
}

func (w *releaseWorld) unstoredProfile(names string) *command.SetProfile {
	terms := pki.Builtin("server").Terms
	terms.Store, terms.DefaultValidity, terms.MaxValidity = new(false), lifecycle.Day, lifecycle.Day
	terms.Names = []lifecycle.NameRule{{Requester: "role:operator", DNS: []string{names}}}
	return &command.SetProfile{Name: "unstored", Terms: terms}
}

func (w *releaseWorld) idp(name string) *command.AddIDP {
	c := &command.AddIDP{Name: name, Issuer: w.provider.URL, Audience: name, Keys: must(jwkset.Parse(w.provider.Keys())).Keys}
	if name == "people" {
		c.SSO = &lifecycle.SSO{PersonClaim: lifecycle.EmailClaim}
	}
	return c
}

// app returns the principal of all callers, with a change if edit is set.
func (w *releaseWorld) app(edit func(*command.PrincipalRecord)) *command.AddPrincipal {
	c := &command.AddPrincipal{Replace: edit != nil, Principal: command.PrincipalRecord{Name: "app", Kind: lifecycle.Service,
		Grants:     []lifecycle.Grant{{Role: lifecycle.Signer, Keys: "*"}, {Role: lifecycle.Operator, Keys: "*"}},
		Certs:      []string{ledgertest.KeyHash(ledgertest.PrincipalKey("app"))},
		Identities: []lifecycle.Identity{must(lifecycle.ParseIdentity("jobs sub=build")), must(lifecycle.ParseIdentity("people sub=carol"))}}}
	if edit != nil {
		edit(&c.Principal)
	}
	return c
}

func (w *releaseWorld) addCredentials() {
	const secret = authority.TokenPrefix + "secret"
	hash, expires := authority.HashToken(secret), w.Now().Add(lifecycle.Day)
	for _, body := range []command.Body{w.idp("jobs"), w.idp("people"), w.app(nil),
		&command.AddToken{ID: "app-token", Principal: "app", Hash: hash[:], ExpiresAt: expires},
		&command.AddAccount{ID: "app-account", Principal: "app", Issuer: "corp", SPKI: spkiOf(pkitest.Key(w.t))},
		&command.RegisterConsumer{Consumer: command.ConsumerRecord{Name: "verifier", Owner: "o", Class: lifecycle.Required, Expect: 1, Keys: []lifecycle.KeyID{"plain"}, Lifetime: lifecycle.Day},
			Enrolment: command.Enrolment{Hash: make([]byte, 32), ExpiresAt: expires}},
	} {
		w.log.Must(w.t, body)
	}
	w.callers = map[credential]authority.Caller{acmeAccount: {Principal: "app", TokenID: "app-account", KeyHash: w.View().Token("app-account").Hash}}
	for name, shown := range map[credential]authority.Credential{
		apiToken:    {Token: secret},
		clientCert:  {CertSPKI: w.app(nil).Principal.Certs[0]},
		workloadJWT: {Token: w.provider.Token("jobs", "sub", "build")},
		personLogin: {Token: w.provider.Token("people", "sub", "carol", "email", appPerson.Name())},
	} {
		w.callers[name] = must(authority.Authenticate(w.View(), shown, w.now()))
	}
}

func (w *releaseWorld) addCalls() {
	for _, cred := range []credential{apiToken, clientCert, workloadJWT, personLogin, acmeAccount} {
		w.addX509Calls(cred)
		if cred != acmeAccount {
			w.addSSHCalls(cred)
			w.addSignatureCalls(cred)
		}
	}
	query := slices.Concat([]byte{0x30, 0x36, 2, 1, 1, 0x30, 0x31, 0x30, 0x0d, 6, 9, 0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 1, 5, 0, 4, 32}, make([]byte, 32)) // a SHA-256 imprint
	w.add(timestampToken, "tsa", anonymous, anonymous, func(n *signingNode) error {
		_, err := timestamp.New(n.log, n.signer, w.now).Stamp(n.ctx, timestamp.Request{Key: "tsa", DER: query})
		return err
	})
	challenge := signing.Canary{Consumer: "verifier", Instance: "one", Key: "plain", KID: w.View().Instance("plain", 1, w.node).KID, Nonce: strings.Repeat("0", 32)}
	w.add(canary, "plain", consumerLogin, consumerLogin, func(n *signingNode) error {
		_, err := n.signer.SignCanaries(n.ctx, challenge, []int{0})
		return err
	})
}

func (w *releaseWorld) add(kind signatureKind, key lifecycle.KeyID, cred, source credential, send func(*signingNode) error) {
	w.calls = append(w.calls, signingCall{kind, key, cred, source, send})
}

func (w *releaseWorld) requestID() string { return w.as("app").RequestID }

func (w *releaseWorld) addSignatureCalls(cred credential) {
	caller, id, message := w.callers[cred], w.requestID(), []signing.Input{{Message: []byte("hello")}}
	request := func(key string) signing.Request { return signing.Request{Caller: caller, ID: id, Key: key} }
	for kind, key := range map[signatureKind]string{plainSignature: "plain", strictSignature: "strict"} {
		w.add(kind, lifecycle.KeyID(key), cred, cred, func(n *signingNode) error {
			_, err := n.signer.Sign(n.ctx, request(key), message)
			return err
		})
	}
	w.add(jwsSignature, "plain", cred, cred, func(n *signingNode) error {
		_, err := n.signer.SignJWS(n.ctx, request("plain"), message)
		return err
	})
	w.add(jwtSignature, "tokens", cred, cred, func(n *signingNode) error {
		_, err := n.signer.SignJWT(n.ctx, request("tokens"), []byte(`{"sub":"a"}`), "", 0)
		return err
	})
	w.add(jwtPayload, "tokens", cred, cred, func(n *signingNode) error {
		now := n.signer.Clock().Unix()
		payload := base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, `{"iat":%d,"exp":%d}`, now, now+60))
		_, err := n.signer.SignJWTPayload(n.ctx, request("tokens"), payload, "")
		return err
	})
	w.add(issuerCSR, "external", cred, cred, func(n *signingNode) error {
		_, err := n.issuing.MakeCSR(n.ctx, issuing.CSRSpec{Caller: caller, RequestID: id, Issuer: "external", Version: 2})
		return err
	})
}

// renewer returns the credential that renews a certificate from cred.
func renewer(cred credential) credential {
	if cred == personLogin {
		return cred
	}
	return certificateKey
}

func (w *releaseWorld) addX509Calls(cred credential) {
	caller := w.callers[cred]
	order := func(profile string, key crypto.Signer) issuing.Order {
		csr := must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{"web.test"}}, key))
		return issuing.Order{Caller: caller, RequestID: w.requestID(), Issuer: "corp", Profile: profile, CSR: csr}
	}
	profiles := map[signatureKind]string{x509Cert: "server", unstoredCert: "unstored"}
	if cred == personLogin { // a person's certificates are always stored
		delete(profiles, unstoredCert)
	}
	for kind, profile := range profiles {
		o := order(profile, pkitest.Key(w.t))
		w.add(kind, "corp", cred, cred, func(n *signingNode) error {
			_, err := n.issuing.Issue(n.ctx, o)
			return err
		})
	}
	key := pkitest.Key(w.t)
	first := order("server", key)
	old := must(w.live().issuing.Issue(w.t.Context(), first))
	r := issuing.Renewal{Serial: old.Serial, CSR: first.CSR, At: w.Now(), RequestID: w.requestID()}
	digest := sha256.Sum256(issuing.RenewalStatement(old.DER, r.RequestID, r.At, r.CSR))
	r.Proof = must(key.Sign(rand.Reader, digest[:], crypto.SHA256))
	if cred == personLogin {
		r.Authenticate = func() (authority.Caller, error) { return caller, nil }
	}
	w.add(x509Renewal, "corp", renewer(cred), cred, func(n *signingNode) error {
		_, err := n.issuing.Renew(n.ctx, r)
		return err
	})
}

func (w *releaseWorld) addSSHCalls(cred credential) {
	caller, key := w.callers[cred], must(ssh.NewSignerFromKey(pkitest.Key(w.t)))
	order := issuing.SSHOrder{Caller: caller, RequestID: w.requestID(), Key: "ssh", PublicKey: key.PublicKey(), Hosts: []string{"web.test"}}
	old := must(w.live().issuing.IssueSSH(w.t.Context(), order))
	order.RequestID = w.requestID()
	w.add(sshCert, "ssh", cred, cred, func(n *signingNode) error {
		_, err := n.issuing.IssueSSH(n.ctx, order)
		return err
	})
	r := issuing.SSHRenewal{Serial: old.Serial, At: w.Now(), RequestID: w.requestID()}
	r.Proof = ssh.Marshal(must(key.Sign(rand.Reader, issuing.SSHRenewalStatement(old.DER, r.RequestID, r.At))))
	if cred == personLogin {
		r.Authenticate = func() (authority.Caller, error) { return caller, nil }
	}
	w.add(sshRenewal, "ssh", renewer(cred), cred, func(n *signingNode) error {
		_, err := n.issuing.RenewSSH(n.ctx, r)
		return err
	})
}

// holdingLedger stops each release check before it reads the state, until resume is closed.
type holdingLedger struct {
	*ledgertest.Ledger
	held   chan struct{}
	resume chan struct{}
}

func (l *holdingLedger) View() *state.View {
	pc, _, _, _ := runtime.Caller(1)
	if name := runtime.FuncForPC(pc).Name(); strings.HasSuffix(name, ".verifyRelease") || strings.HasSuffix(name, ".verifyCanaryRelease") {
		select {
		case l.held <- struct{}{}:
			<-l.resume
		case <-l.resume:
		}
	}
	return l.Ledger.View()
}

// signingNode is the world's node on its own copy of the state.
type signingNode struct {
	ctx     context.Context
	log     *holdingLedger
	signer  *signing.Signer
	issuing *issuing.Service
}

func (w *releaseWorld) fork(t *testing.T) *signingNode {
	l := ledgertest.New(t, ledgertest.WithNode(w.node), ledgertest.WithClock(w.log.Clock()), ledgertest.WithState(w.log.Rows()))
	n := &signingNode{ctx: t.Context(), log: &holdingLedger{l, make(chan struct{}), make(chan struct{})}}
	journal, elapsed := w.openJournal(), func() time.Duration { return 0 }
	propose := func(ctx context.Context, body command.Body) (state.Outcome, error) {
		return l.Propose(ctx, l.Command(body))
	}
	n.signer = signing.New(signing.Config{Ledger: n.log, Lease: l, Store: w.keys, Audit: journal, Clock: w.now, Elapsed: elapsed, MaxAge: time.Hour,
		Record: func(ctx context.Context, groups []command.SignatureGroup) (state.Outcome, error) {
			return propose(ctx, &command.RecordSignatures{Node: w.node, Groups: groups})
		}})
	n.issuing = issuing.New(issuing.Config{Ledger: l, Signer: n.signer, Propose: propose, Journal: journal, Logger: slog.New(slog.DiscardHandler),
		Clock: w.now, Elapsed: elapsed, Bases: func() []string { return nil }})
	if err := n.issuing.Recover(n.ctx); err != nil {
		t.Fatal(err)
	}
	return n
}

// hold sends the calls, and returns when all wait before their release checks. resume lets them
// continue, and returns their errors.
func (n *signingNode) hold(t *testing.T, calls []signingCall) (resume func() []error) {
	results := make([]chan error, len(calls))
	for i, call := range calls {
		results[i] = make(chan error, 1)
		go func() { results[i] <- call.send(n) }()
		select {
		case <-n.log.held:
		case err := <-results[i]:
			close(n.log.resume)
			t.Fatalf("%s did not reach the release check: %v", call, err)
		}
	}
	return func() (errs []error) {
		close(n.log.resume)
		for _, result := range results {
			errs = append(errs, <-result)
		}
		return errs
	}
}
