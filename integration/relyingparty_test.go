package integration

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// relyingParty verifies tokens with a JOSE library that is not ours, and keeps the JWK
// Set for as long as Cache-Control says, never longer and never shorter: it does not even
// ask again when it meets a kid that it does not know.
type relyingParty struct {
	web        *http.Client
	url        string
	set        jose.JSONWebKeySet
	freshUntil time.Time
}

func (r *relyingParty) verify(token string) error {
	if time.Now().After(r.freshUntil) {
		if err := r.fetch(); err != nil {
			return err
		}
	}
	sig, err := jose.ParseSignedCompact(token, []jose.SignatureAlgorithm{jose.ES256, jose.PS256, jose.EdDSA})
	if err != nil {
		return fmt.Errorf("parse a token: %w", err)
	}
	kid := sig.Signatures[0].Header.KeyID
	keys := r.set.Key(kid)
	if len(keys) != 1 {
		return fmt.Errorf("kid %s is not in the set of %d keys that is fresh until %s", kid, len(r.set.Keys), r.freshUntil)
	}
	_, err = sig.Verify(keys[0])
	return err
}

func (r *relyingParty) fetch() error {
	asked := time.Now()
	resp, err := r.web.Get(r.url)
	if err != nil {
		return fmt.Errorf("fetch the JWK Set: %w", err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		return fmt.Errorf("fetch the JWK Set: %s %v", resp.Status, err)
	}
	age := -1
	for _, part := range strings.Split(resp.Header.Get("Cache-Control"), ",") {
		if s, ok := strings.CutPrefix(strings.TrimSpace(part), "max-age="); ok {
			if age, err = strconv.Atoi(s); err != nil {
				return fmt.Errorf("fetch the JWK Set: %w", err)
			}
		}
	}
	if age < 0 {
		return fmt.Errorf("fetch the JWK Set: no max-age in %q", resp.Header.Get("Cache-Control"))
	}
	r.freshUntil = asked.Add(time.Duration(age) * time.Second)
	return json.Unmarshal(body, &r.set)
}
