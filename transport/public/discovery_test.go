package public

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const cloud = "https://id.example.com/ci"

func (s *site) tokenKey(name lifecycle.KeyID, issuer string, publish bool) *lifecycle.Instance {
	s.t.Helper()
	return s.create(name, lifecycle.ForToken, func(p *lifecycle.Policy) { p.Issuer, p.Publish = issuer, publish })
}

func (s *site) document(url string) (d struct {
	Issuer  string   `json:"issuer"`
	Keys    string   `json:"jwks_uri"`
	Login   string   `json:"authorization_endpoint"`
	Signing []string `json:"id_token_signing_alg_values_supported"`
}) {
	s.t.Helper()
	r := s.ask("GET", url)
	if err := json.Unmarshal(r.Body.Bytes(), &d); err != nil || r.Code != http.StatusOK {
		s.t.Fatalf("%s: %d %s", url, r.Code, r.Body)
	}
	return d
}

// TestDiscovery: clients compare the issuer to the letter, and trust the keys for it.
func TestDiscovery(t *testing.T) {
	s := start(t)
	ours := s.tokenKey("ci", cloud, true)
	s.tokenKey("secret", cloud, false)
	s.tokenKey("any", "", true)
	s.tokenKey("other", "https://other.example.com/ci", true)
	root := s.tokenKey("root", "https://id.example.com/", true)

	d := s.document(cloud + "/.well-known/openid-configuration")
	if d.Issuer != cloud || !strings.HasPrefix(d.Keys, cloud+"/") || d.Login != cloud+"/authorize" || !slices.Equal(d.Signing, []string{"ES256"}) {
		t.Errorf("the document is %+v", d)
	}
	var set jose.JSONWebKeySet
	if err := json.Unmarshal(s.ask("GET", d.Keys).Body.Bytes(), &set); err != nil || len(set.Keys) != 1 || set.Keys[0].KeyID != ours.KID {
		t.Errorf("the issuer is trusted with %+v (%v): only keys that sign for it alone may be", set.Keys, err)
	}
	if d := s.document("https://id.example.com/.well-known/openid-configuration"); d.Issuer != "https://id.example.com/" || !strings.Contains(s.ask("GET", d.Keys).Body.String(), root.KID) {
		t.Errorf("the issuer without a path is %+v", d)
	}
	if r := s.ask("GET", "https://10.0.0.1:7601/ci/.well-known/openid-configuration"); r.Code != http.StatusNotFound {
		t.Errorf("two issuers have the path, the host is neither's, and the answer is %d", r.Code)
	}
	policy := s.ledger.View().Key("other").Policy
	policy.Publish = false
	s.ledger.Must(t, &command.SetPolicy{Key: "other", Policy: policy, Owner: "o", Reason: "r"})
	if d := s.document("https://10.0.0.1:7601/ci/.well-known/openid-configuration"); d.Issuer != cloud {
		t.Errorf("a proxy changed the host, and the issuer is %s", d.Issuer)
	}
	if r := s.ask("GET", "https://id.example.com/none/.well-known/openid-configuration"); r.Code != http.StatusNotFound {
		t.Errorf("an issuer that does not exist: %d", r.Code)
	}
	if r := s.ask("POST", cloud+"/.well-known/openid-configuration"); r.Code != http.StatusMethodNotAllowed {
		t.Errorf("POST: %d", r.Code)
	}
}

func TestBundleOfTokenKey(t *testing.T) {
	s := start(t)
	ours := s.tokenKey("ci", "", true)
	s.tokenKey("secret", "", false)
	var bundle struct {
		Keys []struct {
			Use string `json:"use"`
			KID string `json:"kid"`
		} `json:"keys"`
		Sequence uint64 `json:"spiffe_sequence"`
	}
	read := func() uint64 {
		t.Helper()
		r := s.ask("GET", "/issuers/ci/spiffe.json")
		if err := json.Unmarshal(r.Body.Bytes(), &bundle); err != nil || len(bundle.Keys) != 1 || bundle.Keys[0].Use != "jwt-svid" || bundle.Keys[0].KID != ours.KID {
			t.Fatalf("%d %s", r.Code, r.Body)
		}
		return bundle.Sequence
	}
	before := read()
	s.ledger.Must(t, &command.MarkCheckpoint{})
	if read() != before {
		t.Error("the sequence number changes without the bundle")
	}
	o := s.ledger.Must(t, &command.SuspendVersion{Key: "ci", Version: 1})
	if read() != o.Index {
		t.Errorf("the sequence number is %d after entry %d", bundle.Sequence, o.Index)
	}
	for _, path := range []string{"/issuers/secret/spiffe.json", "/issuers/none/spiffe.json", "/issuers/ci/spiffe.json?jwt=secret"} {
		if r := s.ask("GET", path); r.Code != http.StatusNotFound {
			t.Errorf("%s: %d %s", path, r.Code, r.Body)
		}
	}
}
