package publish

import (
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Paths below the URL of a token issuer.
const (
	DiscoverySuffix  = "/.well-known/openid-configuration"
	IssuerKeysSuffix = "/.well-known/openid-keys"
)

// TokenIssuer is an https issuer of tokens whose keys opt in to publication. Only keys whose
// policy has this issuer are in its set: they sign nothing with another one, and no other key
// is trusted for it.
type TokenIssuer struct {
	URL       string
	Set       *TrustSet
	Discovery []byte // the OpenID Connect discovery document
}

// TokenIssuers returns all token issuers, in the order of their URLs.
func TokenIssuers(view *state.View) ([]*TokenIssuer, error) {
	keys := map[string][]*lifecycle.Key{}
	view.EachKey("", func(k *lifecycle.Key) bool {
		if wellKnown(k) && strings.HasPrefix(k.Policy.Issuer, "https://") {
			keys[k.Policy.Issuer] = append(keys[k.Policy.Issuer], k)
		}
		return true
	})
	var out []*TokenIssuer
	for issuer, of := range keys {
		var entries []entry
		var algorithms []string
		plan := cachePlan{}
		for _, k := range of {
			es, p := collect(view, k)
			entries, plan = append(entries, es...), plan.merge(p)
			for _, e := range es {
				if !slices.Contains(algorithms, string(e.alg)) {
					algorithms = append(algorithms, string(e.alg))
				}
			}
		}
		if len(entries) == 0 {
			continue // nobody could verify a token yet
		}
		set, err := build("", entries, plan)
		if err != nil {
			return nil, err
		}
		// Nobody logs in here, so nothing is served at the authorization endpoint. OpenID Connect
		// Discovery requires one, and the Rust and Ruby libraries fail without its URL.
		base := strings.TrimSuffix(issuer, "/")
		document, err := json.Marshal(struct {
			Issuer    string   `json:"issuer"`
			Keys      string   `json:"jwks_uri"`
			Responses []string `json:"response_types_supported"`
			Subjects  []string `json:"subject_types_supported"`
			Signing   []string `json:"id_token_signing_alg_values_supported"`
			Login     string   `json:"authorization_endpoint"`
		}{issuer, base + IssuerKeysSuffix, []string{"id_token"}, []string{"public"}, algorithms, base + "/authorize"})
		if err != nil {
			return nil, fmt.Errorf("describe the issuer %s: %w", issuer, err)
		}
		out = append(out, &TokenIssuer{URL: issuer, Set: set, Discovery: document})
	}
	slices.SortFunc(out, func(a, b *TokenIssuer) int { return strings.Compare(a.URL, b.URL) })
	return out, nil
}

// FindTokenIssuer finds the issuer that a request below its URL is for, nil if there is none.
// A proxy may have changed the host. Then the path decides, if only one issuer has it.
func FindTokenIssuer(all []*TokenIssuer, host, path string) (found *TokenIssuer) {
	others := 0
	for _, i := range all {
		u, err := url.Parse(i.URL)
		if err != nil || strings.TrimSuffix(u.Path, "/") != path {
			continue
		}
		if strings.EqualFold(u.Host, host) {
			return i
		}
		found = i
		others++
	}
	if others != 1 {
		return nil
	}
	return found
}
