package api

import (
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"log/slog"
	"maps"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// enableIssuing lets the node issue certificates; what it announces goes straight into the log.
func (n *node) enableIssuing() {
	n.api.Issuing = issuing.New(issuing.Config{Ledger: n.ledger, Signer: n.signer, Propose: func(ctx context.Context, c command.Body) (state.Outcome, error) {
		return n.ledger.Propose(ctx, n.ledger.Command(pkitest.WithoutSalts(n.ledger.View(), c)))
	}, Journal: n.journal, Logger: slog.New(slog.DiscardHandler),
		Clock: n.clock.Now, Elapsed: n.elapsed, Bases: func() []string { return []string{"http://pki.test"} }})
	if err := n.api.Issuing.Recover(context.Background()); err != nil {
		n.t.Fatal(err)
	}
}

// certifyIssuers makes the CA certificates that lack.
func (n *node) certifyIssuers() {
	n.t.Helper()
	for range 2 { // a root, and what it signs
		v := n.ledger.View()
		for _, task := range issuing.Plan(v, n.ledger.NodeID(), n.clock.At()) {
			if err := n.api.Issuing.Do(context.Background(), n.ledger.View(), task); err != nil {
				n.t.Fatal(err)
			}
		}
	}
}

func newKey(t testing.TB) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func request(t testing.TB, key *ecdsa.PrivateKey, name string) string {
	t.Helper()
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}}, key)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}))
}

// TestStoryOfCertificates: two issuers of our own and one whose CA is elsewhere, and a
// certificate from its request to its revocation. Each answer is held against the description.
func TestStoryOfCertificates(t *testing.T) {
	n := start(t)
	n.enableIssuing()
	done := func(path string, body any) wire.Operation {
		t.Helper()
		return get[wire.Operation](t, n.ask("admin", "POST", path, body))
	}
	for _, is := range []wire.CreateIssuer{{Name: "root", Kind: lifecycle.RootIssuer, Node: "n1"}, {Name: "ci-corp", Kind: lifecycle.IssuingIssuer, Parent: "root"}, {Name: "ext", Kind: lifecycle.ExternalIssuer}} {
		is.Owner, is.Reason = "pki@example.com", "servers"
		if op := done(wire.PathIssuers, is); op.Verb != "issuer create" || op.Key != is.Name {
			t.Errorf("issuer create = %+v", op)
		}
		n.bind(lifecycle.KeyID(is.Name), 1)
		n.ledger.Must(t, &command.ActivateVersion{Key: lifecycle.KeyID(is.Name), Version: 1, Early: true, Comment: "test"})
	}
	n.certifyIssuers()
	get[wire.List[wire.Issuer]](t, n.ask("admin", "GET", wire.PathIssuers, nil))
	get[wire.Issuer](t, n.ask("admin", "GET", wire.Path(wire.PathIssuer, "ci-corp"), nil))
	done(wire.Path(wire.PathIssuerTerms, "ci-corp"), wire.IssuerTerms{CRLEvery: 2 * lifecycle.Hour})

	server := get[wire.Profile](t, n.ask("admin", "GET", wire.Path(wire.PathProfile, "server"), nil)).Terms
	server.Names = []lifecycle.NameRule{{Requester: "signer", DNS: []string{"*.example.com"}}}
	done(wire.Path(wire.PathProfile, "server"), wire.SetProfile{Terms: server})
	key := newKey(t)
	csr := request(t, key, "web.example.com")
	answer := n.ask("signer", "POST", wire.Path(wire.PathIssueCertificate, "ci-corp"), wire.IssueCertificate{Profile: "server", CSR: csr})
	issued := get[wire.IssuedCertificate](t, answer)
	answer.tellsOf(t, issued.Index)
	block, _ := pem.Decode([]byte(issued.PEM))
	if block == nil {
		t.Fatalf("issued = %+v", issued)
	}
	again, id := request(t, key, "web.example.com"), newID()
	now := lifecycle.Instant(n.clock.Now().UnixMilli())
	digest := sha256.Sum256(issuing.RenewalStatement(block.Bytes, id, now, []byte(again)))
	proof, err := ecdsa.SignASN1(rand.Reader, key, digest[:])
	if err != nil {
		t.Fatal(err)
	}
	answer = n.ask("", "POST", wire.Path(wire.PathRenewCertificate, issued.Serial), wire.RenewCertificate{CSR: again, At: wire.Time(now), Proof: proof}, wire.HeaderRequestID, id)
	answer.tellsOf(t, get[wire.IssuedCertificate](t, answer).Index)
	get[wire.List[wire.Certificate]](t, n.ask("admin", "GET", wire.Path(wire.PathAffected, "ci-corp")+"?node=n1", nil))
	held := done(wire.PathRevokeCertificates, wire.RevokeCertificates{Issuer: "ci-corp", Serials: []string{issued.Serial}, Reason: lifecycle.CertificateHold})
	if len(held.Revoked) != 1 || held.Revoked[0].Serial != issued.Serial || !strings.Contains(held.Revoked[0].Subject, "web.example.com") || held.Revoked[0].Issuer != "ci-corp" || held.Revoked[0].IssuerSubject == "" {
		t.Errorf("a revocation names %+v", held.Revoked)
	}
	done(wire.PathReleaseCertificates, wire.ReleaseCertificates{Issuer: "ci-corp", Serials: []string{issued.Serial}})

	order := get[wire.CACertRequest](t, n.ask("admin", "POST", wire.Path(wire.PathIssuerRequest, "ext"), wire.RequestCACert{}))
	done(wire.Path(wire.PathImportCACert, "ext"), wire.ImportCACert{Certificate: elsewhere(t, order.PEM, n.clock.Now())})
}

// elsewhere is a CA that nobody here knows: it signs the request.
func elsewhere(t *testing.T, text string, now time.Time) string {
	t.Helper()
	block, _ := pem.Decode([]byte(text))
	csr, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	key := newKey(t)
	ca := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "elsewhere"}, NotBefore: now.Add(-time.Hour), NotAfter: now.Add(9000 * time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign, SubjectKeyId: []byte{1, 2, 3}}
	leaf := &x509.Certificate{SerialNumber: big.NewInt(2), Subject: csr.Subject, NotBefore: now.Add(-time.Hour), NotAfter: now.Add(8000 * time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature, MaxPathLenZero: true}
	der, err := x509.CreateCertificate(rand.Reader, leaf, ca, csr.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

// TestStoryOfARotation walks through what an operator does to a key's plan, to a node and
// to a consumer, and what approvers do.
func TestStoryOfARotation(t *testing.T) {
	n := start(t)
	quick := createCI
	quick.Policy = json.RawMessage(`{"min_ready":1}`)
	n.create(quick)
	done := func(path string, body any) wire.Operation {
		t.Helper()
		return get[wire.Operation](t, n.ask("admin", "POST", path, body))
	}
	done(wire.Path(wire.PathRotate, "ci"), wire.Rotate{})
	n.bind("ci", 2)
	n.ledger.Must(t, &command.PublishVersion{Key: "ci", Version: 2})
	get[wire.List[wire.KeyRotation]](t, n.ask("admin", "GET", wire.PathRotations, nil))
	get[wire.KeyRotation](t, n.ask("admin", "GET", wire.Path(wire.PathRotation, "ci"), nil))
	done(wire.Path(wire.PathPauseRotation, "ci"), wire.PauseRotation{Reason: "freeze"})
	done(wire.Path(wire.PathResumeRotation, "ci"), wire.ResumeRotation{})
	done(wire.Path(wire.PathSkipGate, "ci"), wire.SkipGate{Comment: "now"})
	done(wire.Path(wire.PathActivate, "ci"), wire.VersionVerb{Version: 2})
	done(wire.Path(wire.PathRotate, "ci"), wire.Rotate{})
	done(wire.Path(wire.PathRollBack, "ci"), wire.RollBack{Comment: "not yet"})
	get[wire.RotationReport](t, n.ask("admin", "GET", wire.PathRotationReport, nil))
	get[wire.List[wire.TrustNode]](t, n.ask("admin", "GET", wire.PathTrustMap, nil))
	get[wire.List[wire.NumberedEvent]](t, n.ask("admin", "GET", wire.PathLogSearch, nil))
	get[wire.List[wire.AuditRecord]](t, n.ask("admin", "GET", wire.PathDenials, nil))
	get[wire.List[wire.DueRenewal]](t, n.ask("admin", "GET", wire.PathRenewalReport, nil))
	get[wire.List[wire.DependentOf]](t, n.ask("admin", "GET", wire.Path(wire.PathDependents, "ci"), nil))
	done(wire.PathRotateGossip, wire.RotateGossipKey{})
	done(wire.PathRotateACME, wire.RotateACMESecret{AtOnce: true})
	seal := command.ReportSeal{Node: n.ledger.NodeID(), ID: "0011223344556677", Reason: "drill", By: "uid 0", SealedAt: n.clock.At()}
	n.ledger.Must(t, &seal)
	get[wire.Node](t, n.ask("admin", "GET", wire.Path(wire.PathNode, "n1"), nil))
	done(wire.Path(wire.PathUnseal, "n1"), wire.Unseal{Reason: "over"})
	for _, anew := range []bool{false, true} {
		n.ledger.Must(t, &command.ReportTally{Node: n.ledger.NodeID(), Seq: 1, Hash: make([]byte, 32), At: n.clock.At(), Anew: anew})
	}
	done(wire.Path(wire.PathAcknowledgeLoss, "n1"), wire.AcknowledgeJournalLoss{Comment: "deleted"})

	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	_, line := sshSign(t, key, "x", "x")
	done(wire.PathPrincipals, wire.AddPrincipal{Name: "eve", SSHKeys: []string{line}, Roles: []string{"approver"}})
	secrets["eve"] = "chy_eve_secret"
	defer delete(secrets, "eve")
	n.token("eve")
	settings := n.ledger.View().Cluster().Settings
	for _, v := range []lifecycle.ApprovalVerb{lifecycle.ApproveUnseal, lifecycle.ApprovePrincipals, lifecycle.ApproveCluster} {
		settings.Approvals = append(settings.Approvals, lifecycle.ApprovalRule{Verb: v, Needs: 1, Approvers: []string{"eve"}})
	}
	n.ledger.Must(t, &command.SetSettings{Settings: settings})
	for _, end := range []string{wire.PathReject, wire.PathApprove} {
		seal.ID = strings.Replace(seal.ID, "0", "8", 1)
		n.ledger.Must(t, &seal)
		p := done(wire.Path(wire.PathUnseal, "n1"), wire.Unseal{ID: seal.ID, Reason: "over"}).Proposal
		var body any = wire.EndProposal{Comment: "no"}
		if end == wire.PathApprove {
			text := n.ask("eve", "GET", wire.Path(wire.PathStatement, p), nil)
			signature, _ := sshSign(t, key, wire.ApprovalNamespace, string(text.body))
			body = wire.Approve{Signature: signature}
		}
		get[wire.Operation](t, n.ask("eve", "POST", wire.Path(end, p), body))
	}
}

// token gives a principal the bearer token that secrets has for it.
func (n *node) token(name string) {
	hash := sha256.Sum256([]byte(secrets[name]))
	n.ledger.Must(n.t, &command.AddToken{ID: "token-" + name, Principal: name, Hash: hash[:], ExpiresAt: n.clock.At().Add(lifecycle.Day)})
}

// examples are a state with something of each kind, and for each route that needs a body the
// smallest one that it reads far enough to ask who sends it; named says what stands in its path.
func (n *node) examples() (bodies map[string]string, named func(*route) string) {
	n.t.Helper()
	n.create(createCI)
	n.enableIssuing()
	ca, _ := n.rootOn("n1")
	serial := n.certify(ca, 1)[0]
	get[wire.Operation](n.t, n.ask("admin", "POST", wire.PathIssuers, wire.CreateIssuer{Name: "ext", Kind: lifecycle.ExternalIssuer, Owner: "o", Reason: "r"}))
	n.bind("ext", 1)
	n.ledger.Must(n.t, &command.ActivateVersion{Key: "ext", Version: 1, Early: true, Comment: "test"})
	bodies = map[string]string{
		"key.create": `{"name":"x","purpose":"artifact","alg":"ES256","owner":"a@example.com","business_reason":"r"}`, "key.confirm": `{"business_reason":"r"}`,
		"key.revoke": `{"reason":"superseded"}`, "key.replace": `{"emergency":true,"reason":"superseded"}`, "key.jwt": `{"claims":{}}`, "key.destroy": `{"version":1}`,
		"rotation.pause": `{"reason":"r"}`, "rotation.skip": `{"comment":"c"}`, "rotation.rollback": `{"comment":"c"}`,
		"auth.can-i": `{"verb":"sign"}`, "principal.add": `{"name":"p"}`, "idp.add": `{"name":"i","issuer":"https://idp.test","audience":"a","jwks":` + quoted(idptest.New(n.t).Keys()) + `}`, "consumer.enrol": `{"enrolment_token":"x"}`, "login": `{"challenge":"x","signature":"y"}`,
		"consumer.register": `{"name":"c","owner":"o@example.com","keys":["ci"]}`, "consumer.change": `{"owner":"o@example.com","keys":["ci"]}`,
		"consumer.waive": `{"key":"ci","version":1,"gate":"activate","comment":"c"}`, "consumer.confirm": `{"key":"ci","instance":"i","digest":"d"}`,
		"consumer.test-tokens": `{"key":"ci"}`,
		"consumer.end-report":  `{"key":"ci","instance":"i"}`,
		"proposal.approve":     `{"signature":"x"}`, "cert.renew": `{"csr":"x","at":"2026-01-01T00:00:00Z","proof":"AA=="}`,
		"ssh.renew":         `{"at":"2026-01-01T00:00:00Z","proof":"AA=="}`,
		"source.revoke":     `{"sources":["token:token-nobody"]}`,
		"audit.acknowledge": `{"comment":"c"}`,
		"token.create":      `{"principal":"admin"}`, "acme.bind": `{"principal":"signer","issuer":"root"}`,
		"acme.propose-binding": `{"principal":"signer","issuer":"root"}`, "proposal.combine": `{"parts":["p-000000000000"]}`,
		"node.promote": `{"voter":true}`, "node.unseal": `{"reason":"r"}`, "node.remove-orphan": `{"id":"000102030405060708090a0b0c0d0e0f"}`,
		"issuer.create": `{"name":"y","kind":"root","node":"n1","owner":"a@example.com","business_reason":"r"}`, "issuer.set": `{"crl_every":"2h"}`,
		"issuer.import": `{"certificate":` + quoted(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.DER})) + `}`,
		"cert.issue":    `{"profile":"server","csr":` + quoted([]byte(request(n.t, newKey(n.t), "a.example.com"))) + `}`, "cert.revoke-one": `{"reason":"superseded"}`,
		"ssh.sign":    `{"public_key":"ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIKOBn9Ve2VJ3NDjGHN6q6THiFJwQj3xWGXPSFUdlbUDd","logins":["signer"]}`,
		"cert.revoke": `{"issuer":"root","serials":["` + serial + `"],"reason":"superseded"}`, "cert.release": `{"issuer":"root","serials":["` + serial + `"]}`,
	}
	for name, v := range map[string]any{
		"key.policy.set": wire.SetPolicy{Policy: n.ledger.View().Key("ci").Policy}, "cluster.set": wire.SetCluster{Settings: n.ledger.View().Cluster().Settings},
		"profile.set": wire.SetProfile{Terms: get[wire.Profile](n.t, n.ask("admin", "GET", wire.Path(wire.PathProfile, "server"), nil)).Terms},
	} {
		b, err := json.Marshal(v)
		if err != nil {
			n.t.Fatal(err)
		}
		bodies[name] = string(b)
	}
	bodies["key.share"] = `{"node":"node2"}`
	bodies["key.envelopes"] = `{"version":1,"kid":"k","envelopes":[{"transfer":"000102030405060708090a0b0c0d0e0f","node":"n1","data":"AA=="}]}`
	bodies["issuer.import-crl"] = `{"crl":{"sha256":"` + strings.Repeat("A", 43) + `="}}`
	bodies["cert.import"] = `{"batches":[{"sha256":"` + strings.Repeat("A", 43) + `=","count":1}]}`
	bodies["cert.import-batch"] = `{"crl_sha256":"` + strings.Repeat("A", 43) + `=","certificates":["` + base64.StdEncoding.EncodeToString(ca.DER) + `"]}`
	bodies["issuer.cross-sign"], bodies["issuer.move"] = `{"by":"ext"}`, `{"parent":"ext"}`
	bodies["issuer.import-parent-crl"] = `{"crl":"MAA="}`
	bodies["profile.put"] = bodies["profile.set"]
	return bodies, func(r *route) string {
		switch noun, _, _ := strings.Cut(r.name, "."); {
		case noun == "node":
			return "n1"
		case r.name == "issuer.csr":
			return "ext"
		case noun == "issuer", r.name == "cert.issue", strings.HasPrefix(r.name, "cert.import"):
			return "root"
		case noun == "cert", r.name == "ssh.renew":
			return serial
		}
		return "ci"
	}
}

// TestRequiredIsRequired: what the description calls required is missed when it is not sent,
// and nothing else is.
func TestRequiredIsRequired(t *testing.T) {
	n := start(t)
	bodies, named := n.examples()
	for _, r := range routes() {
		if r.in == nil {
			continue
		}
		schema := contract().at("paths", r.pattern, strings.ToLower(r.method), "requestBody", "content", wire.TypeJSON, "schema").(map[string]any)
		required, _ := schema["required"].([]any)
		if len(required) == 0 {
			continue
		}
		path := wire.Path(r.pattern, named(r))
		if slices.Contains(r.query, wire.QueryPlan) {
			path += "?plan=true"
		}
		ask := func(body map[string]json.RawMessage) reply {
			return n.ask("admin", r.method, path, body, "If-Match", `"1"`)
		}
		whole := map[string]json.RawMessage{}
		if err := json.Unmarshal([]byte(bodies[r.name]), &whole); err != nil {
			t.Errorf("%s has no example: %v", r.name, err)
			continue
		}
		full := string(ask(whole).body)
		for _, field := range required {
			less := maps.Clone(whole)
			delete(less, field.(string))
			if got := ask(less); got.status < 400 || string(got.body) == full || len(less) == len(whole) {
				t.Errorf("%s: %s is no more required than %d %.200s", r.name, field, got.status, got.body)
			}
		}
	}
}

// TestRoutesAskForTheRightOfTheTable: whoever is denied by a route is denied by the table
// of verbs, and whoever is served is not, for each role. What a route refuses for other reasons
// says nothing about rights.
func TestRoutesAskForTheRightOfTheTable(t *testing.T) {
	n := start(t)
	bodies, named := n.examples()
	told := map[string]bool{}
	for _, role := range append(lifecycle.Roles, "") {
		p := &lifecycle.Principal{Name: "has-" + string(role) + "-role"}
		if role != "" {
			p.Grants = []lifecycle.Grant{{Role: role, Keys: "*"}}
		}
		n.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: p.Name, Kind: lifecycle.Service, Grants: p.Grants}})
		secrets[p.Name] = "chy_" + p.Name
		n.token(p.Name)
		for _, r := range routes() {
			if r.kind != read && r.kind != sign && r.kind != change || r.verb.Right == "" || ofOnes(r) {
				continue
			}
			path, body := wire.Path(r.pattern, named(r)), any(nil)
			if r.in != nil {
				body = json.RawMessage(`{}`)
				if b, ok := bodies[r.name]; ok {
					body = json.RawMessage(b)
				}
			}
			if r.kind == change {
				path += "?plan=true"
			}
			got := n.ask(p.Name, r.method, path, body, "If-Match", `"1"`)
			allowed, own := access.Decide(p, r.verb.Right, "ci").Allowed, r.verb.Own != "" && access.Decide(p, r.verb.Own, "ci").Allowed
			denied := strings.Contains(string(got.body), `"code":"denied"`)
			if denied && allowed {
				t.Errorf("%s denies %s, which has the right %s: %s", r.name, p.Name, r.verb.Right, got.body)
			}
			if got.status/100 == 2 && !allowed && !own && !isList(r) {
				t.Errorf("%s serves %s, which has no right %s", r.name, p.Name, r.verb.Right)
			}
			told[r.name] = told[r.name] || denied
		}
		delete(secrets, p.Name)
	}
	for _, r := range routes() {
		if r.verb.Right != "" && !told[r.name] && !isList(r) && !ofOnes(r) {
			t.Errorf("%s denied nobody", r.name)
		}
	}
}

// isList tells routes that answer everybody with what they may see.
func isList(r *route) bool {
	return strings.HasSuffix(r.name, ".list") || r.name == "operation.show" || r.name == "report.revocations"
}

// ofOnes tells routes where it also counts who somebody is: a consumer speaks for itself, and a
// proposal names those who are asked.
func ofOnes(r *route) bool {
	return r.name == "consumer.challenge" || r.name == "consumer.samples" || r.name == "consumer.test-tokens" || r.name == "consumer.confirm" || r.name == "consumer.end-report" || strings.HasPrefix(r.name, "proposal.")
}

func quoted(b []byte) string {
	out, _ := json.Marshal(string(b)) // a string can be written
	return string(out)
}

// TestNobodyIsServed: a credential that is not known is refused everywhere but where none is needed.
func TestNobodyIsServed(t *testing.T) {
	n := start(t)
	for _, r := range routes() {
		var body any
		if r.in != nil {
			body = json.RawMessage(`{}`)
		}
		got := n.ask("", r.method, wire.Path(r.pattern, "ci"), body, "Authorization", "Bearer "+wire.TokenPrefix+"nobody_has_it", "If-Match", `"1"`)
		if got.status/100 == 2 && r.kind != open && r.kind != probe {
			t.Errorf("%s answers a stranger: %s", r.name, got.body)
		}
	}
}

// TestOperationsSayWhatWasTyped: also those that enter the same kind of command.
func TestOperationsSayWhatWasTyped(t *testing.T) {
	n := start(t)
	for _, c := range []struct {
		path string
		body any
		verb string
	}{
		{wire.PathPromote, wire.Promote{Voter: true}, "node promote"},
		{wire.PathDemote, wire.Demote{}, "node demote"},
		{wire.PathQuarantine, wire.Quarantine{Reason: "disk"}, "node quarantine"},
		{wire.PathQuarantine, wire.Quarantine{Release: true}, "node release"},
		{wire.PathRemoveNode, wire.RemoveNode{Lost: true}, "node remove"},
	} {
		op := get[wire.Operation](t, n.ask("admin", "POST", wire.Path(c.path, "node2"), c.body))
		again := get[wire.Operation](t, n.ask("admin", "GET", wire.Path(wire.PathOperation, op.RequestID), nil))
		if op.Verb != c.verb || again.Verb != c.verb {
			t.Errorf("%s is remembered as %s", op.Verb, again.Verb)
		}
	}
}
