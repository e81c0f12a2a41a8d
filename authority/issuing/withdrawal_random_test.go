package issuing_test

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"fmt"
	mathrand "math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// The subjects of forged withdrawals.
var (
	forgedIssuers    = []lifecycle.KeyID{"moved", "external", "limited", "open"}
	forgedKeys       = []lifecycle.KeyID{"ssh", "jwt", "open"}
	forgedProfiles   = []string{"web", "claimed", lifecycle.ProfileSSHLogin}
	forgedPrincipals = []string{"web-1", "web-2", "guest"}
)

// TestRandomWithdrawalsWidenNothing judges by requests and by crypto/x509, and not with the functions
// that compare or intersect settings.
func TestRandomWithdrawalsWidenNothing(t *testing.T) {
	j := newAccessJudge(t)
	initial := j.allowed(j.View())
	narrowed := map[lifecycle.WithdrawalKind]bool{}
	for seed := range uint64(150) {
		l := ledgertest.New(t, ledgertest.WithState(j.log.Rows()), ledgertest.WithClock(j.log.Clock()))
		f, before := forger{mathrand.New(mathrand.NewPCG(seed, 0))}, initial
		for range 10 {
			w := f.withdrawal(l.View())
			cmd := l.Command(&command.ReapplyWithdrawals{Records: []lifecycle.Withdrawal{w}})
			cmd.Header.Actor = "system"
			must(l.Propose(t.Context(), cmd))
			after := j.allowed(l.View())
			for request := range after {
				if !before[request] {
					t.Errorf("seed %d: %q is allowed after %s", seed, request, must(json.Marshal(w)))
					break
				}
			}
			if len(after) < len(before) {
				narrowed[w.Kind] = true
			}
			before = after
		}
	}
	for _, kind := range narrowingKinds {
		if !narrowed[kind] {
			t.Errorf("no %s record had an effect", kind)
		}
	}
}

var narrowingKinds = []lifecycle.WithdrawalKind{lifecycle.IssuerNarrowed, lifecycle.PolicyNarrowed, lifecycle.ProfileNarrowed, lifecycle.PrincipalNarrowed}

// A forger starts from the current settings, because Apply ignores most records that are wholly random.
type forger struct{ *mathrand.Rand }

func pick[T any](f forger, values []T) T { return values[f.IntN(len(values))] }

// forgedValues has meaningful values by field name. Any string can also be empty or unknown.
var forgedValues = map[string][]string{
	"ExtendedUsage":  {"serverAuth", "clientAuth", "codeSigning", "OCSPSigning", "any", "2.5.29.37.0", "1.3.6.1.5.5.7.3.3"},
	"PermittedDNS":   {"test", "corp.test", ".corp.test", "web.corp.test", "other.test"},
	"ExcludedDNS":    {"other.test", "db.corp.test"},
	"DNS":            {"**", "*.corp.test"},
	"Requester":      {"*", "web-*", "guest", "role:signer"},
	"AllowedCallers": {"*", "web-1", "guest"},
	"Audiences":      {"api", "other"},
	"Logins":         {"*", "root"},
	"Role":           {"signer", "admin", "operator"},
	"Keys":           {"*", "ssh", "P-256"},
	"Reason":         {"superseded", "certificateHold", "keyCompromise"},
}

func (f forger) withdrawal(v *state.View) (w lifecycle.Withdrawal) {
	kind := pick(f, narrowingKinds)
	if f.IntN(4) == 0 {
		kind = pick(f, lifecycle.WithdrawalKinds)
	}
	current := lifecycle.Withdrawal{Kind: kind, Key: pick(f, forgedKeys), Version: 1, Name: pick(f, forgedPrincipals), Remaining: &lifecycle.Remaining{}}
	switch kind {
	case lifecycle.IssuerNarrowed:
		current.Key = pick(f, forgedIssuers)
		current.Remaining.Issuer = &v.Issuer(current.Key).IssuerTerms
	case lifecycle.PolicyNarrowed:
		current.Remaining.Policy = &v.Key(current.Key).Policy
	case lifecycle.ProfileNarrowed, lifecycle.ProfileDropped:
		current.Name = pick(f, forgedProfiles)
		current.Remaining.Profile = &v.Profile(current.Name).ProfileTerms
	case lifecycle.CertificateRevoked:
		ca := v.CACerts(pick(f, forgedIssuers))[0]
		current.Reason = lifecycle.CertificateHold
		current.Certificate = &lifecycle.WithdrawnCertificate{ID: lifecycle.UntrackedID{KID: ca.ParentKID, Serial: lifecycle.NewRawSerial(ca.Serial)}}
	default:
		current.Remaining.Grants = v.Principal(current.Name).Grants
	}
	if err := command.Unmarshal(command.Marshal(&current), &w); err != nil { // a deep copy
		panic(err)
	}
	for _, settings := range []any{w.Remaining.Issuer, w.Remaining.Policy, w.Remaining.Profile, &w.Remaining.Grants} {
		if p := reflect.ValueOf(settings); !p.IsNil() {
			for range 1 + f.IntN(4) {
				f.mutate("", p.Elem())
			}
		}
	}
	if terms := w.Remaining.Issuer; terms != nil && f.IntN(2) == 0 { // an empty list has two meanings here
		f.mutate("ExtendedUsage", reflect.ValueOf(&terms.ExtendedUsage).Elem())
	}
	if f.IntN(3) == 0 {
		f.mutate("", reflect.ValueOf(&w).Elem())
	}
	return w
}

// mutate changes one random part of v, which is in the field with the given name.
func (f forger) mutate(name string, v reflect.Value) {
	if name != "" && f.IntN(3) == 0 {
		v.SetZero()
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		i := f.IntN(v.NumField())
		f.mutate(v.Type().Field(i).Name, v.Field(i))
	case reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		f.mutate(name, v.Elem())
	case reflect.Slice:
		i := f.IntN(v.Len() + 1)
		if i == v.Len() {
			v.Set(reflect.Append(v, reflect.Zero(v.Type().Elem())))
		} else if f.IntN(2) == 0 {
			v.Set(reflect.AppendSlice(v.Slice(0, i), v.Slice(i+1, v.Len())))
			return
		}
		f.mutate(name, v.Index(i))
	case reflect.String:
		v.SetString(pick(f, append([]string{"unknown"}, forgedValues[name]...)))
	case reflect.Bool:
		v.SetBool(!v.Bool())
	case reflect.Int, reflect.Int64:
		v.SetInt(pick(f, []int64{-1, 1, v.Int() / 2, v.Int() * 2}))
	default:
		v.SetUint(f.Uint64N(3))
	}
}

// An accessJudge tries a fixed set of requests against a state.
type accessJudge struct {
	*cluster
	key     crypto.Signer // of every subject
	root    *pki.CA
	nextCAs map[string][]string // caches nextCertificateAllows by the issuer's row
}

func newAccessJudge(t *testing.T) *accessJudge {
	c := newCluster(t)
	old := externalCA(t, nil, "Old root", nil)
	c.importCA("old", old, nil)
	for i, name := range []string{"moved", "external"} {
		c.importCA(name, externalCA(t, old, name, func(cert *x509.Certificate) {
			cert.SerialNumber.SetInt64(int64(10 + i))
			cert.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
		}), nil)
	}
	c.createIssuer("root", "", lifecycle.Singleton, 2)
	c.move("moved", "root", 0)
	c.createIssuer("open", "root", lifecycle.Shared, 1)
	c.createIssuer("limited", "root", lifecycle.Shared, 0)
	terms := c.View().Issuer("limited").IssuerTerms
	terms.ExtendedUsage = []string{"serverAuth", "clientAuth"}
	terms.Names = lifecycle.NameConstraints{PermittedDNS: []string{"corp.test"}, ExcludedDNS: []string{"db.corp.test"}}
	c.log.Must(t, &command.SetIssuer{Issuer: "limited", Terms: terms})
	terms = c.View().Issuer("external").IssuerTerms
	terms.PathLen = 0
	c.log.Must(t, &command.SetIssuer{Issuer: "external", Terms: terms})
	c.addForgedKeys()
	c.addForgedRequesters()
	c.log.RequireSignatures(t)
	root := must(pki.NewCA(must(x509.ParseCertificate(c.ca("root").DER)), c.View().Key("root").Alg, pki.Links{}))
	return &accessJudge{cluster: c, key: pkitest.Key(t), root: root, nextCAs: map[string][]string{}}
}

func (c *cluster) addForgedKeys() {
	for name, purpose := range map[lifecycle.KeyID]lifecycle.Purpose{"ssh": lifecycle.ForSSH, "jwt": lifecycle.ForToken} {
		policy := lifecycle.DefaultPolicy(purpose, lifecycle.ES256)
		policy.AllowedCallers, policy.MaxTTL, policy.Lead = []string{"web-*"}, 2*lifecycle.Hour, lifecycle.Hour
		if purpose == lifecycle.ForToken {
			policy.Audiences = []string{"api"}
		}
		c.log.Must(c.t, &command.CreateKey{Name: name, Purpose: purpose, Alg: lifecycle.ES256, Custody: lifecycle.Distributed, Owner: "o", Reason: "r",
			Policy: policy, Instances: []command.Intent{{Node: c.nodes[0].id, CKAID: ledgertest.CKAID(string(name))}}})
		c.provision(name, 1, nil)
		c.log.Must(c.t, &command.ActivateVersion{Key: name, Version: 1, Early: true, Comment: "test"})
	}
}

func (c *cluster) addForgedRequesters() {
	for name, grants := range map[string][]lifecycle.Grant{
		"web-1": {{Role: lifecycle.Signer, Keys: "*"}},
		"web-2": {{Role: lifecycle.Signer, Keys: "*"}, {Role: lifecycle.Auditor, Keys: "*"}},
		"guest": {{Role: lifecycle.Signer, Keys: "open"}, {Role: lifecycle.Signer, Keys: "jwt"}},
	} {
		c.log.Must(c.t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service, Grants: grants}})
	}
	terms := pki.Builtin("server").Terms
	terms.Names = []lifecycle.NameRule{{Requester: "role:auditor", DNS: []string{"web.corp.test"}}, {Requester: "web-*", DNS: []string{"*.corp.test"}}}
	c.log.Must(c.t, &command.SetProfile{Name: "web", Terms: terms})
	terms.URIs = []string{"spiffe://corp.test/{claim:team}"}
	c.log.Must(c.t, &command.SetProfile{Name: "claimed", Terms: terms})
	terms = pki.Builtin(lifecycle.ProfileSSHLogin).Terms
	terms.Names = []lifecycle.NameRule{{Requester: "web-2", Logins: []string{"deploy"}}, {Requester: "web-*", Logins: []string{"root"}}}
	c.log.Must(c.t, &command.SetProfile{Name: lifecycle.ProfileSSHLogin, Terms: terms})
}

var judgedHosts = []string{"web.corp.test", "db.corp.test", "other.test"}

// allowed returns descriptions of the requests that succeed.
func (j *accessJudge) allowed(v *state.View) map[string]bool {
	allowed := map[string]bool{}
	note := func(ok bool, request ...any) {
		if ok {
			allowed[fmt.Sprintf("%v", request)] = true
		}
	}
	for _, name := range forgedPrincipals {
		signs := func(key lifecycle.KeyID) bool {
			return v.RightToSign(state.SigningRequest{Node: j.nodes[0].id, Key: key, Principal: name}).Lacks == 0
		}
		for _, key := range slices.Concat(forgedKeys, forgedIssuers) {
			note(signs(key), name, "signs with", key)
			for _, g := range v.Principal(name).Grants {
				note(g.Matches(key), name, "is", g.Role, "of", key)
			}
		}
		for _, profile := range forgedProfiles {
			for _, host := range judgedHosts {
				note(signs("open") && issuing.Allows(v, "open", name, profile, pki.Names{DNS: []string{host}}) == nil, name, "gets", profile, host)
			}
		}
		for _, login := range []string{"root", "deploy"} {
			for _, ttl := range []lifecycle.Milliseconds{lifecycle.Hour, 3 * lifecycle.Hour, 10 * lifecycle.Day} {
				_, err := pki.DraftSSH(pki.SSHOrder{Key: must(ssh.NewPublicKey(j.key.Public())), Logins: []string{login}, Requester: pki.Requester{Name: name},
					Profile: must(issuing.Profile(v, lifecycle.ProfileSSHLogin)), Now: j.Now(), TTL: ttl, MaxTTL: v.Key("ssh").Policy.MaxTTL, CA: j.root.Cert.RawSubjectPublicKeyInfo})
				note(err == nil, name, "logs in as", login, "for", ttl)
			}
		}
	}
	jwt := v.Key("jwt").Policy
	for _, value := range []string{"api", "other", "unknown"} {
		note(len(jwt.Audiences) == 0 || slices.Contains(jwt.Audiences, value), "audience", value)
		note(slices.Contains(jwt.Types, value), "type", value)
	}
	for _, ttl := range []lifecycle.Milliseconds{lifecycle.Hour, 2 * lifecycle.Hour, 3 * lifecycle.Hour} {
		note(ttl <= jwt.LongestTTL(), "JWT for", ttl)
	}
	for _, name := range forgedIssuers {
		for _, use := range j.nextCertificateAllows(*v.Issuer(name)) {
			note(true, "next certificate of", name, "allows", use)
		}
	}
	return allowed
}

// nextCertificateAllows returns what crypto/x509 accepts below the issuer's next CA certificate.
func (j *accessJudge) nextCertificateAllows(is lifecycle.Issuer) (uses []string) {
	id := string(is.Name) + string(command.Marshal(is.IssuerTerms))
	if cached, ok := j.nextCAs[id]; ok {
		return cached
	}
	if is.Kind == lifecycle.ExternalIssuer { // as after an admin has moved it
		is.ExternalCerts = []lifecycle.CACert{*j.ca(is.Name)}
	}
	instance := &lifecycle.Instance{Version: 1, KID: "next", SPKI: spkiOf(j.key)}
	draft, err := j.root.DraftCA(pki.NewCAOrder(&is, instance, nil, lifecycle.NewSerial(j.Now(), [13]byte{}), j.Now()))
	if err != nil {
		return nil
	}
	// The certificate is the trust anchor here, so it does not matter which key signs it.
	ca := must(x509.ParseCertificate(must(draft.Assemble(must(j.key.Sign(rand.Reader, draft.TBSHash[:], crypto.SHA256))))))
	for depth := range ca.MaxPathLen {
		uses = append(uses, fmt.Sprint("a CA at depth ", depth+1))
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca)
	for _, host := range judgedHosts {
		leaf := pkitest.Template("leaf", time.Hour)
		leaf.NotBefore, leaf.NotAfter, leaf.DNSNames, leaf.ExtKeyUsage = ca.NotBefore, ca.NotAfter, []string{host}, nil
		leaf = must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, leaf, ca, j.root.Cert.PublicKey, j.key))))
		for _, purpose := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageCodeSigning} {
			if _, err := leaf.Verify(x509.VerifyOptions{Roots: roots, CurrentTime: j.now(), KeyUsages: []x509.ExtKeyUsage{purpose}}); err == nil {
				uses = append(uses, fmt.Sprint(purpose, " for ", host))
			}
		}
	}
	j.nextCAs[id] = uses
	return uses
}
