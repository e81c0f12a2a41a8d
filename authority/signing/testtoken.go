package signing

import (
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/idp"
	"github.com/chancery-project/chancery/authority/internal/testgrant"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// maxTestTokenTTL is the lifetime of a test token, unless the key's policy allows less. It leaves a
// service time to refresh its cached keys after a revocation.
const maxTestTokenTTL = lifecycle.Hour

// testTokensPerTTL is how many tokens a node signs at most during the lifetime of one, for each consumer
// and key. Agents renew a token after a third of its lifetime, and must then get a newer one.
const testTokensPerTTL = 6

// A TestTokenRequest asks a node for a JWT of a consumer's test identity. It has nothing from which a claim
// is built, so neither a consumer nor another node chooses what is signed.
type TestTokenRequest struct {
	Key       lifecycle.KeyID     `json:"key"`
	Consumer  string              `json:"consumer"`
	TokenID   string              `json:"token_id,omitempty"`
	Admission lifecycle.Admission `json:"admission,omitzero"`
	Person    lifecycle.PersonID  `json:"person,omitempty"`
	RequestID string              `json:"request_id"`
	Remote    string              `json:"remote,omitempty"`
}

// A TestToken is a real JWT of a consumer's test identity.
type TestToken struct {
	KID     string         `json:"kid"`
	Compact string         `json:"compact"`
	Basis   TestTokenBasis `json:"basis"`
}

// TestTokenBasis identifies the identity and the policy from which the claims of a test token were built.
type TestTokenBasis struct {
	IdentityIndex uint64 `json:"identity_index"`
	PolicyVersion uint64 `json:"policy_version"`
}

// testTokenBasis must only be called with a state that grants the right to sign.
func testTokenBasis(v *state.View, r *Request) TestTokenBasis {
	return TestTokenBasis{IdentityIndex: v.TestIdentity(r.Caller.Principal).Index, PolicyVersion: v.Key(lifecycle.KeyID(r.Key)).PolicyVersion}
}

type testTokenKey struct {
	consumer string
	key      lifecycle.KeyID
}

// cachedTestToken lets all machines of a consumer share one signature.
type cachedTestToken struct {
	busy     chan struct{} // held while the other fields are used, so that concurrent requests sign once
	token    TestToken
	signedAt time.Time
}

// SignTestToken returns a test token of this node's key pair to the node from, which has authenticated the
// consumer. That node must be allowed to sign with the key itself. A faulty node therefore obtains no
// credential that it could not have signed.
func (s *Signer) SignTestToken(ctx context.Context, from lifecycle.NodeID, r TestTokenRequest) (TestToken, error) {
	caller := authority.Caller{Principal: r.Consumer, TokenID: r.TokenID, Admission: r.Admission, Person: r.Person, Remote: r.Remote}
	req := Request{Caller: caller, ID: r.RequestID, Key: string(r.Key), ReceivedAt: s.Elapsed()}
	checkAsker := func(v *state.View) error {
		if v.RightToSign(state.SigningRequest{Node: from, Key: r.Key, Itself: true}).Lacks != 0 {
			return &authority.Denied{Why: fmt.Sprintf("node %s may not sign with %s, so it gets no test tokens of that key", from.Short(), r.Key)}
		}
		return nil
	}
	j, err := s.admitTestToken(req, checkAsker)
	if err != nil {
		return TestToken{}, err
	}
	return s.testToken(ctx, j)
}

// admitTestToken admits a request for a test token. It calls check now, and in every release check.
func (s *Signer) admitTestToken(req Request, check func(*state.View) error) (*job, error) {
	req.use = state.ForTestToken
	j, err := s.admit(req)
	if err != nil {
		return nil, err
	}
	if err := check(j.view); err != nil {
		return nil, s.refused(req, err)
	}
	basis := testTokenBasis(j.view, &req)
	j.verb = audit.TestTokenVerb
	j.checkRelease = func(v *state.View) error {
		if testTokenBasis(v, &req) != basis {
			return authority.Refuse(state.Conflict, "send the request again", "%s or the test identity of %s changed while signing: nothing was released", req.Key, req.Caller.Principal)
		}
		return check(v)
	}
	return j, nil
}

// testToken returns a recent token of this node's key pair. A cached one passes the release check again.
func (s *Signer) testToken(ctx context.Context, j *job) (TestToken, error) {
	entry, _ := s.testTokens.LoadOrStore(testTokenKey{j.Caller.Principal, j.right.Key.ID}, &cachedTestToken{busy: make(chan struct{}, 1)})
	cached := entry.(*cachedTestToken)
	select {
	case cached.busy <- struct{}{}:
		defer func() { <-cached.busy }()
	case <-ctx.Done():
		return TestToken{}, ctx.Err()
	}

	basis, now := testTokenBasis(j.view, &j.Request), s.Clock()
	ttl := min(maxTestTokenTTL, j.right.Key.Policy.LongestTTL())
	age := now.Round(0).Sub(cached.signedAt) // by the wall clock, as the claims are
	isRecent := age >= 0 && age < time.Duration(ttl)*time.Millisecond/testTokensPerTTL
	if isRecent && cached.token.Basis == basis && cached.token.KID == j.right.Instance.KID {
		if _, err := s.verifyRelease(j); err != nil {
			return TestToken{}, s.refused(j.Request, err)
		}
		return cached.token, nil
	}

	identity := j.view.TestIdentity(j.Caller.Principal)
	claims := map[string]any{"sub": identity.Name, "aud": identity.Audience, "jti": idp.TestTokenPrefix + rand.Text()}
	if identity.Issuer != "" {
		claims["iss"] = identity.Issuer
	}
	typ, err := chooseType(j.right.Key, "")
	if err != nil {
		return TestToken{}, err
	}
	signed, err := s.signClaims(ctx, j, claimSet{values: claims}, typ, ttl)
	if err != nil {
		return TestToken{}, err
	}
	cached.token = TestToken{KID: signed.KID, Compact: signed.Compact, Basis: basis}
	cached.signedAt = now
	return cached.token, nil
}

// whyNoTestToken explains what the caller lacks.
func whyNoTestToken(v *state.View, r *Request, right *state.SigningRight) string {
	name := r.Caller.Principal
	unusable := testgrant.WhyUnusable(v, name, lifecycle.KeyID(r.Key))
	switch {
	case right.Lacks&state.LacksCaller != 0:
		return fmt.Sprintf("the principal of consumer %s was revoked", name)
	case v.TestIdentity(name) == nil:
		return fmt.Sprintf("consumer %s has no test identity: register it with --probe-as and --probe-audience", name)
	case unusable != "":
		return unusable
	case right.Token != nil && right.Token.Unsigned:
		return "the cluster requires signed changes, and none has accepted this token's enrolment: run the command that chancery consumer enrol printed"
	case !v.TestIdentity(name).AllowsToken(r.Caller.TokenID):
		return fmt.Sprintf("this token may not use the test identity of %s, for example because it is older: run chancery consumer register %[1]s --again, and enrol again", name)
	case right.Lacks&state.LacksRole != 0:
		return fmt.Sprintf("the test identity of %s gets no JWTs of %s: that needs a JWT key for which the consumer is registered, and --probe-audience", name, r.Key)
	case right.Lacks&state.LacksPermission != 0:
		return fmt.Sprintf("the policy of %s lets only %v sign: add %s to its allowed_callers", r.Key, right.Key.Policy.AllowedCallers, name)
	case right.Denial != "":
		return right.Denial
	}
	return "the token was revoked, or has expired"
}
