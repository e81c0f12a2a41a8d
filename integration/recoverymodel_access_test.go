//go:build extended

package integration

import (
	"crypto"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"filippo.io/age"
	"golang.org/x/crypto/acme"

	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const bypassApproval = "--break-glass=model"

func (m *recoveryModel) createToken(principal string) (token *wire.CreatedToken) {
	m.retry("a token for "+principal, func() (err error) {
		if token, err = m.admin.CreateToken(ctx(m.t), wire.CreateToken{Principal: principal}, client.BreakGlass("model")); err != nil {
			return err
		}
		return expect("the response has the secret", token.Secret != "", true) // not if the SDK retried
	})
	return token
}

func (m *recoveryModel) addSigner(name string, flags ...string) {
	m.cli(append([]string{"principal", "add", name, "--role", "signer:" + controlKey, "--role", "signer:" + sshCA, bypassApproval}, flags...)...)
}

// watchCredential requires that a bearer token can read and use controlKey until withdraw runs.
func (m *recoveryModel) watchCredential(s *trustSubject, token string, withdraw func()) {
	// After many failed logins from one address, a node reports RateLimited in place of Unauthenticated.
	refusals := []wire.Code{wire.Unauthenticated, wire.RateLimited, wire.Denied}
	s.steps = []trustStep{{do: withdraw}}
	s.checkLocal = func(n *node) error {
		err := m.request(n, token, http.MethodGet, wire.Path(wire.PathKey, controlKey), "")
		return expectAllowed("read with the credential", err, s.withdrawn(), refusals...)
	}
	s.checkLive = func(n *node) error {
		return expectAllowed("sign with the credential", m.trySign(n, token, controlKey), s.withdrawn(), refusals...)
	}
}

func principalSubject(m *recoveryModel, s *trustSubject) {
	m.addSigner(s.name)
	m.watchCredential(s, m.createToken(s.name).Secret, func() { m.acknowledged(m.admin.RevokePrincipal(ctx(m.t), s.name)) })
}

func roleSubject(m *recoveryModel, s *trustSubject) {
	m.addSigner(s.name)
	m.watchCredential(s, m.createToken(s.name).Secret, func() {
		m.acknowledged(m.admin.AddPrincipal(ctx(m.t), wire.AddPrincipal{Name: s.name, Take: true, Roles: []string{"signer:" + controlKey}}))
	})
}

func tokenSubject(m *recoveryModel, s *trustSubject) {
	token := m.createToken("prober")
	m.watchCredential(s, token.Secret, func() { m.acknowledged(m.admin.RevokeToken(ctx(m.t), token.ID)) })
}

func stolenTokenSubject(m *recoveryModel, s *trustSubject) {
	token := m.createToken("prober")
	m.watchCredential(s, token.Secret, func() { m.cli("token", "revoke", token.ID, "--compromised") })
}

// addProvider returns a JWT, and a function that removes the key that signed it.
func (m *recoveryModel) addProvider(name string) (jwt string, removeKey func()) {
	p := idptest.New(m.t)
	p.Rotate("kept", "removed")
	req := wire.AddIDP{Name: name, Issuer: p.URL, Audience: "chancery", JWKS: string(p.Keys())}
	m.acknowledged(m.admin.AddIDP(ctx(m.t), req, client.BreakGlass("model")))
	m.addSigner(name, "--jwt", name+" sub=job")
	jwt = p.Token("chancery", "sub", "job")
	p.Rotate("kept")
	return jwt, func() {
		m.cli("idp", "add", name, "--replace", "--issuer", p.URL, "--audience", "chancery", "--jwks", m.writeFile("idp.jwks", p.Keys()), "--wait", "committed", bypassApproval)
	}
}

func removedProviderSubject(m *recoveryModel, s *trustSubject) {
	jwt, _ := m.addProvider(s.name)
	m.watchCredential(s, jwt, func() { m.acknowledged(m.admin.RemoveIDP(ctx(m.t), s.name)) })
}

func providerKeySubject(m *recoveryModel, s *trustSubject) {
	jwt, removeKey := m.addProvider(s.name)
	m.watchCredential(s, jwt, removeKey)
}

func (m *recoveryModel) setProfile(name, hosts string) {
	var terms lifecycle.ProfileTerms
	m.noError(json.Unmarshal(fmt.Appendf(nil, `{"usage": ["digitalSignature"], "extended_usage": ["serverAuth"], "keys": ["P-256"],
		"default_validity": "1d", "max_validity": "1d", "names": [{"requester": "admin", "dns": [%s]}]}`, hosts), &terms))
	m.acknowledged(m.admin.SetProfile(ctx(m.t), name, wire.SetProfile{Terms: terms}))
}

func (m *recoveryModel) checkProfile(n *node, profile, host string, withdrawn bool) error {
	_, err := m.admin.IssueCertificate(ctx(m.t), sharedIssuer, m.certificateRequest(profile, host), client.At(n.api))
	return expectAllowed("the profile allows "+host, err, withdrawn, wire.CertificateRefused, wire.ProfileNotFound)
}

func narrowedProfileSubject(m *recoveryModel, s *trustSubject) {
	m.setProfile(s.name, `"kept.corp.test", "removed.corp.test"`)
	s.steps = []trustStep{{do: func() { m.setProfile(s.name, `"kept.corp.test"`) }}}
	s.checkLive = func(n *node) error {
		return errors.Join(m.checkProfile(n, s.name, "kept.corp.test", false), m.checkProfile(n, s.name, "removed.corp.test", s.withdrawn()))
	}
}

func droppedProfileSubject(m *recoveryModel, s *trustSubject) {
	m.setProfile(s.name, `"dropped.corp.test"`)
	s.steps = []trustStep{{do: func() {
		m.acknowledged(m.admin.DropProfile(ctx(m.t), s.name, wire.DropProfile{}))
	}}}
	s.checkLive = func(n *node) error { return m.checkProfile(n, s.name, "dropped.corp.test", s.withdrawn()) }
}

func enrollmentSubject(m *recoveryModel, s *trustSubject) {
	r, err := m.admin.RegisterConsumer(ctx(m.t), wire.RegisterConsumer{Name: s.name, Owner: "lab@example.test", Keys: []string{controlKey}}, client.BreakGlass("model"))
	m.noError(err)
	enroll := func() error {
		_, err := m.admin.EnrolConsumer(ctx(m.t), s.name, wire.Enrol{EnrolmentToken: r.EnrolmentToken})
		return err
	}
	s.steps = []trustStep{{do: func() { m.noError(enroll()) }}}
	s.checkLive = func(*node) error {
		if !s.withdrawn() {
			return nil // a check would spend the token
		}
		return expectAllowed("reuse the enrollment token", enroll(), true, wire.LoginFailed)
	}
}

func (m *recoveryModel) addApprover(name string, flags ...string) {
	m.cli(append([]string{"principal", "add", name, "--role", "approver", "--ssh-key", m.writeFile("approver.pub", m.newSSHKey()), "--wait", "committed"}, flags...)...)
}

func (m *recoveryModel) setApprovers(names []string, flags ...string) {
	list, err := json.Marshal(names)
	m.noError(err)
	rules := fmt.Appendf(nil, `{"break_glass": ["admin"], "approvals": [{"verb": "cluster.write", "needs": 1, "approvers": %s},
		{"verb": "principal.write", "needs": 1, "approvers": ["dana"]}]}`, list)
	m.cli(append([]string{"cluster", "set", "--file", m.writeFile("rules.json", rules), "--wait", "committed"}, flags...)...)
}

func (m *recoveryModel) approvers() []string {
	c, err := m.admin.Cluster(ctx(m.t), client.Consistency(wire.Linearizable))
	m.noError(err)
	return lifecycle.Rule(c.Settings.Approvals, lifecycle.ApproveCluster).Approvers
}

func (m *recoveryModel) requireApprovals() {
	m.addApprover("dana")
	m.setApprovers([]string{"dana"})
}

func approverSubject(m *recoveryModel, s *trustSubject) {
	m.addApprover(s.name, bypassApproval)
	m.setApprovers(append(m.approvers(), s.name), bypassApproval)
	s.steps = []trustStep{{review: planItem{kind: lifecycle.ApprovalsChanged}, do: func() {
		names := m.approvers()
		if i := slices.Index(names, s.name); i >= 0 {
			m.setApprovers(slices.Delete(names, i, i+1), bypassApproval)
		}
	}}}
	s.checkLive = func(*node) error {
		return expectTrusted("may approve", slices.Contains(m.approvers(), s.name), s.withdrawn())
	}
}

func backupKeySubject(m *recoveryModel, s *trustSubject) {
	identity, err := age.GenerateX25519Identity()
	m.noError(err)
	recipient := identity.Recipient().String()
	recipients := func() []string {
		cluster, err := m.admin.Cluster(ctx(m.t), client.Consistency(wire.Linearizable))
		m.noError(err)
		return cluster.Settings.Backup.Recipients
	}
	set := func(list []string) {
		value, err := json.Marshal(map[string][]string{"recipients": list})
		m.noError(err)
		m.cli("cluster", "set", "backup="+string(value), "--wait", "committed", bypassApproval)
	}
	set(append(recipients(), recipient))
	s.steps = []trustStep{{review: planItem{kind: lifecycle.OfflineKeysRemoved}, do: func() {
		list := recipients()
		if i := slices.Index(list, recipient); i >= 0 {
			set(slices.Delete(list, i, i+1))
		}
	}}}
	s.checkLive = func(*node) error {
		return expectTrusted("decrypts backups", slices.Contains(recipients(), recipient), s.withdrawn())
	}
}

func proposalSubject(m *recoveryModel, s *trustSubject) {
	id := m.acknowledged(m.admin.AddPrincipal(ctx(m.t), wire.AddPrincipal{Name: s.name, Roles: []string{"operator"}, Comment: "model"})).Proposal
	s.steps = []trustStep{{do: func() { m.acknowledged(m.admin.WithdrawProposal(ctx(m.t), id, wire.EndProposal{Comment: "model"})) }}}
	s.checkLive = func(n *node) error {
		p, err := m.admin.Proposal(ctx(m.t), id, client.At(n.api))
		if err != nil {
			return err
		}
		return expectTrusted("the proposal is open", !p.Status.Ended(), s.withdrawn())
	}
}

func (m *recoveryModel) acmeClient(n *node, issuer string, key crypto.Signer) *acme.Client {
	return &acme.Client{Key: key, HTTPClient: m.https, DirectoryURL: "https://" + n.public + "/acme/" + issuer + "/directory"}
}

// expectACME is expectAllowed for an ACME request.
func expectACME(what string, result error, withdrawn bool) error {
	var problem *acme.Error
	refused := errors.Is(result, acme.ErrNoAccount) ||
		errors.As(result, &problem) && slices.Contains([]int{http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound}, problem.StatusCode)
	if result != nil && (!refused || !withdrawn) {
		return fmt.Errorf("%s: %w", what, result)
	}
	return expectTrusted(what, result == nil, withdrawn)
}

func (m *recoveryModel) bindAccount() *acme.Account {
	b, err := m.admin.BindAccount(ctx(m.t), wire.BindAccount{Principal: "admin", Issuer: sharedIssuer})
	m.noError(err)
	key, err := base64.RawURLEncoding.DecodeString(b.HMACKey)
	m.noError(err)
	return &acme.Account{ExternalAccountBinding: &acme.ExternalAccountBinding{KID: b.KeyID, Key: key}}
}

func (m *recoveryModel) registerAccount() (key crypto.Signer) {
	m.retry("register an ACME account", func() error {
		key = pkitest.Key(m.t)
		_, err := m.acmeClient(m.survivor, sharedIssuer, key).Register(ctx(m.t), m.bindAccount(), acme.AcceptTOS)
		return err
	})
	return key
}

func issuerTermsSubject(m *recoveryModel, s *trustSubject) {
	m.createIssuer(s.name, &wire.IssuerTerms{ACME: &[]string{"server"}})
	s.steps = []trustStep{{do: func() { m.acknowledged(m.admin.SetIssuer(ctx(m.t), s.name, wire.IssuerTerms{ACME: &[]string{}})) }}}
	s.checkLive = func(n *node) error {
		_, err := m.acmeClient(n, s.name, nil).Discover(ctx(m.t))
		return expectACME("the issuer serves ACME", err, s.withdrawn())
	}
}

func acmeKeySubject(m *recoveryModel, s *trustSubject) {
	key := m.registerAccount()
	s.steps = []trustStep{{do: func() {
		m.noError(m.acmeClient(m.running()[0], sharedIssuer, key).AccountKeyRollover(ctx(m.t), pkitest.Key(m.t)))
	}}}
	s.checkLive = func(n *node) error {
		_, err := m.acmeClient(n, sharedIssuer, key).GetReg(ctx(m.t), "")
		return expectACME("the first account key works", err, s.withdrawn())
	}
}

func acmeAuthorizationSubject(m *recoveryModel, s *trustSubject) {
	key := m.registerAccount()
	var path string
	s.steps = []trustStep{{do: func() {
		m.retry("deactivate an authorization", func() error {
			n := m.running()[0]
			c := m.acmeClient(n, sharedIssuer, key)
			order, err := c.AuthorizeOrder(ctx(m.t), acme.DomainIDs(s.name+".corp.test"))
			if err != nil {
				return err
			}
			path = strings.TrimPrefix(order.AuthzURLs[0], "https://"+n.public)
			return c.RevokeAuthorization(ctx(m.t), order.AuthzURLs[0])
		})
	}}}
	s.checkLive = func(n *node) error {
		c := m.acmeClient(n, sharedIssuer, key)
		if _, err := c.GetReg(ctx(m.t), ""); err != nil || !s.withdrawn() {
			return err
		}
		a, err := c.GetAuthorization(ctx(m.t), "https://"+n.public+path)
		if err == nil && a.Status != acme.StatusValid {
			return nil
		}
		return expectACME("the authorization is valid", err, true)
	}
}

func acmeSecretSubject(m *recoveryModel, s *trustSubject) {
	binding := m.bindAccount()
	s.steps = []trustStep{{review: planItem{kind: lifecycle.ACMESecretRevoked}, do: func() { m.acknowledged(m.admin.RotateACMESecret(ctx(m.t), true)) }}}
	s.checkLive = func(n *node) error {
		if !s.withdrawn() {
			return nil // a check would spend the binding
		}
		_, err := m.acmeClient(n, sharedIssuer, pkitest.Key(m.t)).Register(ctx(m.t), binding, acme.AcceptTOS)
		return expectACME("register with the old binding", err, true)
	}
}
