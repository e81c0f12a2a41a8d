package public

import (
	"strings"

	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// tokenIssuer serves the discovery document of a token issuer, and its keys. Every node
// answers for every issuer: its URL names none of them.
func (c *call) tokenIssuer() error {
	host := c.r.Host
	path, document := strings.CutSuffix(c.r.URL.Path, publish.DiscoverySuffix)
	path = strings.TrimSuffix(path, publish.IssuerKeysSuffix)
	if !document {
		resource := host + path
		if issuer, err := c.findTokenIssuer(c.Ledger.View(), host, path); err == nil {
			resource = issuer.URL // any number of hosts can select one issuer
		}
		return c.serveSet(resource, func(v *state.View) (*publish.TrustSet, error) {
			issuer, err := c.findTokenIssuer(v, host, path)
			if err != nil {
				return nil, err
			}
			return issuer.Set, nil
		})
	}
	snap, err := c.readSets()
	if err != nil {
		return err
	}
	issuer, err := c.findTokenIssuer(snap.View, host, path)
	if err != nil {
		return err
	}
	if _, err := c.lasting(snap, issuer.Set); err != nil {
		return err
	}
	c.w.Header()["Access-Control-Allow-Origin"] = anyone
	c.cacheIfFresh(snap.Snapshot, certificateMaxAge)
	c.body(jsonType, issuer.Discovery)
	return nil
}

func (p *Public) findTokenIssuer(v *state.View, host, path string) (*publish.TokenIssuer, error) {
	all, err := p.Sets.TokenIssuers(v)
	if err != nil {
		return nil, err
	}
	issuer := publish.FindTokenIssuer(all, host, path)
	if issuer == nil {
		return nil, wire.Errorf(wire.NotFound, "no token key that is published has the issuer https://%.100s%.100s", host, path)
	}
	return issuer, nil
}

// queryJWT names a token key for a SPIFFE bundle.
const queryJWT = "jwt"

// spiffeBundle serves the bundle of a trust domain: what is named is an issuer, whose CA
// certificates it has, or a token key. ?jwt=KEY adds the keys of a token key.
func (c *call) spiffeBundle(name lifecycle.KeyID) error {
	snap, err := c.read()
	if err != nil {
		return err
	}
	if err := c.anchorsAllowed(snap); err != nil {
		return err
	}
	var tokens []lifecycle.KeyID
	if snap.Issuer(name) == nil {
		tokens, name = append(tokens, name), ""
	}
	for _, k := range c.r.URL.Query()[queryJWT] {
		tokens = append(tokens, lifecycle.KeyID(k))
	}
	if len(tokens) > maxBundleKeys {
		return wire.Errorf(wire.Invalid, "%d token keys: a bundle has at most %d", len(tokens), maxBundleKeys)
	}
	if err := transport.CheckConfirmed(snap.View, append(tokens, lifecycle.KeyID(c.r.PathValue("name")))...); err != nil {
		return err
	}
	bundle, err := publish.SPIFFEBundle(snap.View, name, tokens, instant(c.Clock()))
	if err != nil {
		return err
	}
	maxAge := certificateMaxAge
	for _, key := range tokens {
		set, err := c.Sets.Set(snap.View, key)
		if err != nil {
			return err
		}
		maxAge = min(maxAge, set.MaxAge(instant(c.Clock())))
	}
	c.cacheIfFresh(snap, maxAge)
	c.body(jsonType, bundle)
	return nil
}

// maxBundleKeys bounds the work of one request.
const maxBundleKeys = 16
