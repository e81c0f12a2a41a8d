package kubesigner

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/transport/wire"
)

// signTimeout covers an election, and is well below kube-apiserver's limit for a request.
const signTimeout = 10 * time.Second

// tokenType is the only typ that kube-apiserver accepts.
const tokenType = "JWT"

// A token is a JWT in its three base64url parts.
type token struct{ header, claims, signature string }

func (a *Agent) handleSign(ctx context.Context, req request) ([]byte, error) {
	decoded, err := base64.RawURLEncoding.DecodeString(req.claims)
	if err != nil || len(decoded) == 0 || base64.RawURLEncoding.EncodeToString(decoded) != req.claims {
		return nil, statusErrorf(statusInvalidArgument, "the claims are missing, or are not unpadded base64url")
	}
	ctx, cancel := context.WithTimeout(ctx, signTimeout)
	defer cancel()
	signed, err := a.sign(ctx, req.claims)
	if err == nil {
		err = a.checkTrusted(signed)
	}
	if err != nil {
		a.signingWorks.Store(false)
		a.logSignFailure(err)
		return nil, &statusError{statusOf(err), errors.New(describe(err))}
	}
	return encodeSignResponse(signed.header, signed.signature), nil
}

func (a *Agent) logSignFailure(err error) {
	if !a.failureLog.Allow() {
		return
	}
	text := describe(err)
	if wire.CodeOf(err) == wire.ClaimsRefused { // the cluster's message may quote the claims
		text = "the cluster refused the claims, and kube-apiserver received the reason; " + a.claimsHint()
	}
	a.Log.Error("cannot sign a service account token", "err", text)
}

// sign has the cluster sign the claims unchanged, and checks the token's header.
func (a *Agent) sign(ctx context.Context, claims string) (token, error) {
	jwt, err := a.Cluster.SignJWT(ctx, a.Key, wire.JWTRequest{Payload: claims, Type: tokenType})
	if err != nil {
		return token{}, a.explain(err)
	}
	parts := strings.Split(jwt.Token, ".")
	if len(parts) != 3 || parts[1] != claims {
		return token{}, statusErrorf(statusFailedPrecondition, "node %s did not sign the claims unchanged", jwt.Node)
	}
	if err := a.checkHeader(parts[0]); err != nil {
		return token{}, statusErrorf(statusFailedPrecondition, "Kubernetes rejects the tokens of %s version %d: %w", a.Key, jwt.Version, err)
	}
	return token{header: parts[0], claims: claims, signature: parts[2]}, nil
}

// checkHeader applies kube-apiserver's rules, whose own errors would not say what to do.
func (a *Agent) checkHeader(encoded string) error {
	var header map[string]string
	text, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || json.Unmarshal(text, &header) != nil {
		return errors.New("their header is malformed")
	}
	if !isSupported(header["alg"]) {
		return fmt.Errorf("their algorithm is %s; %s", header["alg"], a.algorithmHint())
	}
	for _, name := range slices.Sorted(maps.Keys(header)) {
		if name != "alg" && name != "kid" && name != "typ" {
			return fmt.Errorf("their header has %s, as it does for a key that was imported with a certificate; "+
				"create a version without one: chancery key rotate %s", name, a.Key)
		}
	}
	if header["typ"] != tokenType || header["kid"] == "" || len(header["kid"]) > maxKIDSize {
		return fmt.Errorf("their header needs the typ %s and a kid of at most %d bytes", tokenType, maxKIDSize)
	}
	return nil
}

// checkTrusted fails unless a key of FetchKeys verifies the token. kube-apiserver does not check that,
// and would give a pod a token that it then rejects. It need not have fetched the key yet, because
// it fetches again when it sees an unknown kid.
func (a *Agent) checkTrusted(t token) error {
	jws, err := jose.ParseSignedCompact(t.header+"."+t.claims+"."+t.signature, algorithms)
	if err != nil {
		return statusErrorf(statusFailedPrecondition, "the cluster's token is malformed")
	}
	kid := jws.Signatures[0].Header.KeyID
	for _, key := range a.trusted.reload().keys {
		if key.kid != kid {
			continue
		}
		if _, err := jws.Verify(key.key); err == nil {
			return nil
		}
	}
	return statusErrorf(statusFailedPrecondition, "%s signs with the key pair %s, which is not in %s, so kube-apiserver would reject its tokens; "+
		"check that a trusted file has the current JWKS of %[1]s, from chancery consumer run", a.Key, kid, strings.Join(a.Trust, " or "))
}

// explain gives an error of the cluster its gRPC status, and the hint that fits this agent.
func (a *Agent) explain(err error) error {
	refusal, ok := errors.AsType[*wire.Error](err)
	if !ok {
		return err
	}
	a.mu.Lock()
	identity := a.identity
	a.mu.Unlock()
	expired := !identity.ExpiresAt.IsZero() && time.Now().After(identity.ExpiresAt.Time())
	_, unavailable := errors.AsType[*client.Unavailable](err)

	explained := *refusal
	switch {
	case refusal.Code == wire.Unauthenticated:
		explained.Hint = a.renewalHint(identity.Principal)
	case refusal.Code == wire.RateLimited && expired: // nodes limit failed authentications
		explained.Message = fmt.Sprintf("the agent's credential expired at %s: %s", identity.ExpiresAt, refusal.Message)
		explained.Hint = a.renewalHint(identity.Principal)
	case unavailable, refusal.Retryable, refusal.HTTPStatus() >= http.StatusInternalServerError:
		return err
	case refusal.Code == wire.ClaimsRefused:
		explained.Hint = a.claimsHint()
	}
	return &statusError{statusPermissionDenied, &explained}
}

func (a *Agent) renewalHint(principal string) string {
	if principal == "" {
		principal = "PRINCIPAL"
	}
	return a.RenewalHint(principal)
}

func (a *Agent) claimsHint() string {
	return "if max_ttl was lowered, restart kube-apiserver, which reads it only when it starts; see the policy: chancery key policy get " + a.Key
}

func (a *Agent) algorithmHint() string {
	return "rotate to RS256, ES256 or ES384: chancery key rotate " + a.Key + " --alg ES256"
}

// describe returns an error's message and hint in one line.
func describe(err error) string {
	if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Hint != "" {
		return err.Error() + "; " + refusal.Hint
	}
	return err.Error()
}
