package publish

import (
	"encoding/base64"
	"fmt"
	"strconv"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// spiffeRefresh is how many seconds SPIFFE servers should wait before they fetch a bundle
// again, unless a token key has a shorter jwks_max_age.
const spiffeRefresh = 300

// SPIFFEBundle returns the trust bundle of a SPIFFE trust domain: the CA certificates of an
// issuer's instances, and the keys of token keys. Who reads it says which belong together.
// Its sequence number follows the last log entry that changed one of their rows.
func SPIFFEBundle(view *state.View, issuer lifecycle.KeyID, tokens []lifecycle.KeyID, now lifecycle.Instant) ([]byte, error) {
	var rows rowStamp
	refresh := spiffeRefresh
	b, n := []byte(`{"keys":[`), 0
	add := func(jwk []byte, use string, more []member) {
		if n++; n > 1 {
			b = append(b, ',')
		}
		b = append(b, jwk[:len(jwk)-1]...) // without the closing brace
		for _, m := range append([]member{{"use", use}}, more...) {
			b = append(b, `,"`+m.name+`":`+m.value...)
		}
		b = append(b, '}')
	}
	if issuer != "" {
		rows.key(view, view.Key(issuer))
		for _, c := range view.CACerts(issuer) {
			rows.row(c.Rev)
			if !CATrusted(view, c, now) {
				continue
			}
			jwk, err := bareJWK(view.InstancesByKID(c.KID)[0].SPKI)
			if err != nil {
				return nil, err
			}
			add(jwk, `"x509-svid"`, []member{{"x5c", `["` + base64.StdEncoding.EncodeToString(c.DER) + `"]`}})
		}
	}
	for _, name := range tokens {
		k := view.Key(name)
		if k == nil || !wellKnown(k) {
			return nil, fmt.Errorf("%w: %s is no token key that is published", ErrNoKey, name)
		}
		rows.key(view, k)
		refresh = min(refresh, int(newCachePlan(k).cap/lifecycle.Second))
		entries, _ := collect(view, k)
		for _, e := range entries {
			jwk, err := bareJWK(e.instance.SPKI)
			if err != nil {
				return nil, err
			}
			add(jwk, `"jwt-svid"`, []member{{"kid", `"` + e.kid + `"`}, {"alg", `"` + string(e.alg) + `"`}})
		}
	}
	b = append(b, `],"spiffe_sequence":`...)
	b = strconv.AppendUint(b, view.Sequence(rows.newest), 10)
	return append(b, `,"spiffe_refresh_hint":`+strconv.Itoa(refresh)+`}`...), nil
}

// bareJWK has the required members of a public key and nothing else.
func bareJWK(spki []byte) ([]byte, error) {
	ms, err := members(spki)
	if err != nil {
		return nil, fmt.Errorf("encode a key of a SPIFFE bundle: %w", err)
	}
	return object(nil, ms), nil
}
