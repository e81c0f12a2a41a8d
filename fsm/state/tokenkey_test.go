package state_test

import (
	"crypto"
	"crypto/x509"
	"encoding/base64"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/state"
)

// tokenKey returns the private half of the key that keyedToken gives to a token.
func tokenKey(id string) crypto.Signer { return ed25519Key(id).private }

func (f *fixture) keyedToken(principal, id string, ttl lifecycle.Milliseconds) *command.AddToken {
	return &command.AddToken{ID: id, Principal: principal, Hash: secretHash(id), ExpiresAt: f.l.Clock().At().Add(ttl), SigningKey: publicLine(id)}
}

func publicLine(name string) string {
	return "ssh-ed25519 " + base64.StdEncoding.EncodeToString(ed25519Key(name).blob)
}

// withToken returns a command whose caller has the token bearer, and has signed with the key of the token signer.
func (f *fixture) withToken(actor, bearer, signer string, body command.Body) *command.Command {
	cmd := f.l.SignedCommand(f, actor, tokenKey(signer), body)
	cmd.Header.Source = lifecycle.FromToken.Of(bearer)
	return cmd
}

func withRole(name string, role lifecycle.Role, sshKeys ...string) *command.AddPrincipal {
	return &command.AddPrincipal{Principal: command.PrincipalRecord{Name: name, Kind: lifecycle.Service,
		Grants: []lifecycle.Grant{{Role: role, Keys: "*"}}, SSHKeys: sshKeys}}
}

func replacingPrincipal(c *command.AddPrincipal) *command.AddPrincipal {
	c.Replace = true
	return c
}

// withTokenKeys requires signatures. The admin deploy has token-one and token-two, and the admin other has token-other.
func withTokenKeys(t *testing.T) *fixture {
	f := requiringSignatures(t)
	f.signed(withRole("deploy", lifecycle.Admin))
	f.signed(withRole("other", lifecycle.Admin))
	f.signed(f.keyedToken("deploy", "token-one", lifecycle.Hour))
	f.signed(f.keyedToken("deploy", "token-two", lifecycle.Day))
	f.signed(f.keyedToken("other", "token-other", lifecycle.Day))
	return f
}

func TestTokenKeySignsOnlyForItsValidToken(t *testing.T) {
	getsSSHKey := func(f *fixture) {
		f.signed(replacingPrincipal(withRole("deploy", lifecycle.Admin, publicLine("laptop"))))
	}
	for name, test := range map[string]struct {
		before         func(*fixture)
		bearer, signer string
		want           state.Code
	}{
		"its token":                 {nil, "token-one", "token-one", ""},
		"another token":             {nil, "token-two", "token-one", state.SignatureRequired},
		"another principal's token": {nil, "token-other", "token-other", state.SignatureRequired},
		"an unknown token":          {nil, "token-none", "token-one", state.SignatureRequired},
		"expired":                   {func(f *fixture) { f.pass(2 * lifecycle.Hour) }, "token-one", "token-one", state.TokenExpired},
		"revoked":                   {func(f *fixture) { f.ok(&command.RevokeToken{ID: "token-one"}) }, "token-one", "token-one", state.SignatureRequired},
		"reported":                  {func(f *fixture) { f.ok(revokeSources("token:token-one")) }, "token-one", "token-one", state.SignatureRequired},
		"replaced by an SSH key":    {getsSSHKey, "token-one", "token-one", state.SignatureRequired},
		"the SSH key is removed again": {func(f *fixture) {
			getsSSHKey(f)
			f.ok(replacingPrincipal(withRole("deploy", lifecycle.Admin)))
		}, "token-one", "token-one", state.SignatureRequired},
		"created with a reported token": {func(f *fixture) {
			if o := f.propose(f.withToken("other", "token-other", "token-other", f.keyedToken("deploy", "token-child", lifecycle.Day))); !o.OK() {
				f.Fatal(o.Err())
			}
			f.ok(revokeSources("token:token-other"))
		}, "token-child", "token-child", state.SignatureRequired},
	} {
		t.Run(name, func(t *testing.T) {
			f := withTokenKeys(t)
			if test.before != nil {
				test.before(f)
			}
			o := f.propose(f.withToken("deploy", test.bearer, test.signer, withRole("second", lifecycle.Admin)))
			if o.Code != test.want || (f.l.View().Principal("second") != nil) != o.OK() {
				t.Errorf("got %q (%s), want %q", o.Code, o.Detail, test.want)
			}
		})
	}
}

func TestTokenKeyNeedsItsCreatorsSignature(t *testing.T) {
	f := withTokenKeys(t)
	if o := f.as("deploy", f.keyedToken("deploy", "token-forged", lifecycle.Hour)); o.Code != state.SignatureRequired {
		t.Errorf("an unsigned token with a key got %q", o.Code)
	}
	for name, key := range map[string]string{"substituted": publicLine("forged"), "removed": ""} {
		token := f.keyedToken("deploy", "token-new", lifecycle.Hour)
		cmd := f.signedBy("ops", token)
		token.SigningKey = key
		if o := f.propose(cmd); o.Code != state.SignatureRequired {
			t.Errorf("a %s key got %q", name, o.Code)
		}
	}
}

func TestWhoGetsATokenKey(t *testing.T) {
	f := newFixture(t)
	f.ok(withRole("operator", lifecycle.Operator))
	f.ok(withRole("signer", lifecycle.Signer))
	f.ok(withRole("laptop", lifecycle.Admin, publicLine("laptop")))
	f.ok(f.keyedToken("operator", "token-operator", lifecycle.Hour))
	f.no(state.Denied, f.keyedToken("signer", "token-signer", lifecycle.Hour))
	f.no(state.Denied, f.keyedToken("laptop", "token-laptop", lifecycle.Hour))
}

func TestTokenKeyCannotAuthorizeARecovery(t *testing.T) {
	f := withTokenKeys(t)
	key := tokenKey("token-one")
	spki, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	signature, err := sshsign.SignWith(key, command.EpochNamespace, []byte("statement"))
	if err != nil {
		t.Fatal(err)
	}
	if admin, err := f.l.View().EpochSigner("statement", spki, signature); err == nil {
		t.Errorf("the key of a token authorizes a recovery as %s", admin)
	}
}

func TestTokenKeyDoesNotReplaceTheLastSigningAdmin(t *testing.T) {
	f := withTokenKeys(t)
	f.ok(&command.RevokePrincipal{Name: "ops"})
	f.no(state.IllegalTransition, &command.RevokePrincipal{Name: ledgertest.Admin})
}

func TestAdminWithOnlyATokenRequiresSignatures(t *testing.T) {
	f := newFixture(t)
	f.ok(withRole("deploy", lifecycle.Admin))
	old := f.keyedToken("deploy", "token-old", 20*lifecycle.Day)
	old.SigningKey = ""
	f.ok(old)
	f.ok(&command.RevokePrincipal{Name: ledgertest.Admin})
	if o := f.as("deploy", f.keyedToken("deploy", "token-one", 20*lifecycle.Day)); !o.OK() {
		t.Fatal(o.Err())
	}
	signed := func(body command.Body) {
		t.Helper()
		if o := f.propose(f.withToken("deploy", "token-one", "token-one", body)); !o.OK() {
			t.Fatal(o.Err())
		}
	}
	signed(f.settings(func(s *lifecycle.Settings) { s.SignedChanges = lifecycle.SignaturesRequired }))

	signed(f.keyedToken("deploy", "token-short", lifecycle.Hour))
	f.refused(state.IllegalTransition, "deploy", &command.RevokeToken{ID: "token-one"})
	signed(f.keyedToken("deploy", "token-two", 10*lifecycle.Day))
	for _, body := range []command.Body{&command.RevokeToken{ID: "token-one"}, revokeSources("token:token-two")} {
		if o := f.as("deploy", body); !o.OK() {
			t.Errorf("%s: %v", body.Kind(), o.Err())
		}
	}
}

func TestEarlierRecoveryAdminDoesNotReplaceTheLastTokenKey(t *testing.T) {
	f := newFixtureWithFormat(t, command.Format9)
	kit := hashesOnly(kitNamed("first"))
	f.ok(f.recording(kit))
	f.ok(&command.AddPrincipal{Principal: command.RecoveryAdmin(kit)})
	f.pass(lifecycle.Second)
	f.ok(&command.RaiseFormat{Format: command.Format10})
	f.ok(withRole("deploy", lifecycle.Admin))
	f.ok(f.keyedToken("deploy", "token-one", 20*lifecycle.Day))
	f.ok(&command.RevokePrincipal{Name: ledgertest.Admin})
	if f.l.View().HasPermanentSigningAdmin() {
		t.Error("the kit's admin counts as an admin who can sign changes")
	}
	require := f.settings(func(s *lifecycle.Settings) { s.SignedChanges = lifecycle.SignaturesRequired })
	if o := f.propose(f.withToken("deploy", "token-one", "token-one", require)); !o.OK() {
		t.Fatal(o.Err())
	}
	f.refused(state.IllegalTransition, "deploy", &command.RevokeToken{ID: "token-one"})
}
