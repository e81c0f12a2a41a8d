package pki

import (
	"errors"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

var webSigner = Requester{Name: "web-01", Roles: []lifecycle.Role{lifecycle.Signer}}

func clientProfile(rules ...lifecycle.NameRule) *Profile {
	terms := Builtin("client").Terms
	terms.Names = rules
	return NewProfile("custom", 1, terms)
}

func TestDraftWithoutNamesRequiresRule(t *testing.T) {
	ca := newRoot(t, lifecycle.ES256).issuing(t, lifecycle.ES256, nil)
	forWeb := clientProfile(lifecycle.NameRule{Requester: "web-*"})
	limited := clientProfile(lifecycle.NameRule{Requester: "role:operator", DNS: []string{"*.web.test"}, Emails: []string{"*@web.test"}})
	for _, tt := range []struct {
		name      string
		profile   *Profile
		requester Requester
		cn        string
		want      error
	}{
		{"signer, code", Builtin("code"), webSigner, "", ErrName},
		{"signer, timestamp", Builtin("timestamp"), webSigner, "", ErrName},
		{"signer, client", Builtin("client"), webSigner, "web-01", ErrName},
		{"signer, no rules", clientProfile(), webSigner, "", ErrName},
		{"signer with rule", forWeb, webSigner, "", nil},
		{"signer with rule, free-form name", forWeb, webSigner, "root", ErrName},
		{"operator, code", Builtin("code"), operator, "Example Inc.", nil},
		{"operator without rule", forWeb, operator, "root", ErrName},
		{"operator, free-form name", limited, operator, "alice", nil},
		{"host within rule", limited, operator, "a.web.test", nil},
		{"host outside rule", limited, operator, "a.db.test", ErrName},
		{"host outside rule, other spelling", limited, operator, "A.DB.test.", ErrName},
		{"wildcard", limited, operator, "*.web.test", ErrName},
		{"email within rule", limited, operator, "a@web.test", nil},
		{"email outside rule", limited, operator, "a@db.test", ErrName},
		{"address outside rule", limited, operator, "127.0.0.1", ErrName},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := ca.Draft(Order{Request: request(t, keyOf(t, KeyP256), tt.cn, Names{}), Requester: tt.requester, Profile: tt.profile, Serial: serial(t), Now: now})
			if !errors.Is(err, tt.want) {
				t.Errorf("got %v, want %v", err, tt.want)
			}
		})
	}
}

func TestDraftSSHWithoutRuleAllowsOnlyOwnLogin(t *testing.T) {
	public := keyOf(t, KeyP256).Public()
	key, err := ssh.NewPublicKey(public)
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		profile       string
		logins, hosts []string
		want          error
	}{
		{lifecycle.ProfileSSHLogin, []string{"web-01"}, nil, nil},
		{lifecycle.ProfileSSHLogin, []string{"web-01", "root"}, nil, ErrName},
		{lifecycle.ProfileSSHLogin, nil, nil, ErrName},
		{lifecycle.ProfileSSHHost, nil, []string{"web-01"}, ErrName},
		{lifecycle.ProfileSSHHost, nil, []string{""}, ErrName},
		{lifecycle.ProfileSSHHost, nil, nil, ErrName},
	} {
		_, err := DraftSSH(SSHOrder{Key: key, Logins: tt.logins, Hosts: tt.hosts, Requester: webSigner, Profile: Builtin(tt.profile), Serial: serial(t), Now: now, CA: spkiOf(t, public)})
		if !errors.Is(err, tt.want) {
			t.Errorf("%s, logins %q, hosts %q: got %v, want %v", tt.profile, tt.logins, tt.hosts, err, tt.want)
		}
	}
}

func TestCheckProfileRequiresRule(t *testing.T) {
	if err := CheckProfile(&clientProfile().Terms); !errors.Is(err, ErrProfile) {
		t.Errorf("got %v, want ErrProfile", err)
	}
}

func TestCheckRuleQuotesPatternAsWritten(t *testing.T) {
	for want, rule := range map[string]lifecycle.NameRule{
		`email pattern "ops": write *@example.org`:                              {Emails: []string{"ops"}},
		`"{requester}-a": email pattern "x-a": write *@example.org`:             {Emails: []string{"{requester}-a"}},
		`dns pattern "=A": after '=' stands one name, as in =*.web.example.org`: {DNS: []string{"=A"}},
	} {
		if err := checkRule(&rule); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
