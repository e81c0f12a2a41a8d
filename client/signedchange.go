package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

// maxSignatures limits how often one change is signed, because what it replaces can change meanwhile.
const maxSignatures = 3

// errUnwantedSharing ends a call. Without a signature, the cluster would create the same shared CA.
var errUnwantedSharing = errors.New("sign the change: the node planned a shared CA, which you did not request; run the command again")

// errOtherPrincipal also ends a call, because the cluster might create that token without a signature.
var errOtherPrincipal = errors.New("sign the change: the node reported another principal than yours, so nothing was signed: check that node for a compromise")

// change carries out a call. It signs it if the client has a key, or if the leader requires that.
func (c *Client) change(ctx context.Context, cl *call, out any) error {
	if !cl.mutation {
		return c.preview(ctx, cl, out)
	}
	if c.cfg.SignAs != nil {
		cl.header.Set(wire.HeaderSignature, wire.SignatureOffer)
	}
	if cl.header.Get(wire.HeaderSignature) != "" || !c.mayHaveKey(ctx) {
		_, err := c.signAndSend(ctx, cl, out)
		return err
	}
	cl.header.Set(wire.HeaderSignature, wire.SignatureOffer)
	unsignable, err := c.signAndSend(ctx, cl, out)
	if !unsignable {
		return err
	}
	// The caller has not asked for a signature, so a key that does not work must not stop a change that
	// the cluster accepts without one. The request ID is the same, so at most one attempt takes effect.
	cl.header.Del(wire.HeaderSignature)
	if _, errUnsigned := c.do(ctx, cl, out); signatureRequest(errUnsigned) == nil {
		return c.finishChange(cl, out, nil, errUnsigned)
	}
	return err
}

// mayHaveKey reports whether changeKeyOrFallback could find a key. It does not open ssh-agent or prompt.
func (c *Client) mayHaveKey(ctx context.Context) bool {
	if c.certificateKey != nil || c.cfg.FallbackKey != nil || os.Getenv("SSH_AUTH_SOCK") != "" {
		return true
	}
	key, _ := c.token.signingKey(ctx) // tokenSigner reports the error if a signature is required
	return key != ""
}

// signAndSend sends a change, and signs it if the leader asks for that. unsignable reports that it failed
// because the client has no key that the cluster accepts.
func (c *Client) signAndSend(ctx context.Context, cl *call, out any) (unsignable bool, err error) {
	_, err = c.do(ctx, cl, out)
	var signed *translate.Signable
	for range maxSignatures {
		refusal := signatureRequest(err)
		if refusal == nil {
			break
		}
		if signed != nil && !c.isOutdated(cl, signed, refusal.Signing) {
			break // another signature would be rejected for the same reason
		}
		if signed, err = c.signChange(ctx, cl, refusal); err != nil {
			final := errors.Is(err, errUnwantedSharing) || errors.Is(err, errOtherPrincipal)
			return !final, err
		}
		_, err = c.do(ctx, cl, out)
	}
	keyRejected := signatureRequest(err) != nil || wire.CodeOf(err) == wire.KeyCompromised
	return signed != nil && keyRejected, c.finishChange(cl, out, signed, err)
}

// isOutdated reports whether a concurrent change has altered what the caller must sign: the values that
// the call replaces, or a value that the leader chooses, such as the number of a new version.
func (c *Client) isOutdated(cl *call, signed *translate.Signable, in *wire.SigningInputs) bool {
	// A request ID is applied once for each actor and epoch, so a second signature must have the same.
	if old := signed.Change; old.Actor != in.Actor || old.Epoch != in.Epoch || old.Person != in.Person || old.PersonSub != in.PersonSub {
		return false
	}
	if base := signed.Change.Base; base.Revision != in.BaseRevision || !bytes.Equal(base.Content, in.Base) {
		return true
	}
	if signed.Signature.TokenID != "" || signed.Signature.Time != 0 {
		return false // the client's own secret or time makes every statement different
	}
	next, err := c.buildChange(cl, in)
	if err != nil {
		return false
	}
	before, errBefore := signed.Statement()
	after, errAfter := next.Statement()
	return errBefore == nil && errAfter == nil && !bytes.Equal(before, after)
}

// finishChange completes the response to a change that ended with err. signed is nil if it was unsigned.
func (c *Client) finishChange(cl *call, out any, signed *translate.Signable, err error) error {
	if err == nil && cl.method == http.MethodPut {
		c.reads.Delete(cl.path)
	}
	if err != nil || signed == nil {
		return err
	}
	return insertSecret(out, signed)
}

// signatureRequest returns err if it has the inputs for a signature, and otherwise nil.
func signatureRequest(err error) *wire.Error {
	if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Signing != nil {
		return refusal
	}
	return nil
}

// signChange adds the signature of a call to its header.
func (c *Client) signChange(ctx context.Context, cl *call, refusal *wire.Error) (*translate.Signable, error) {
	// The leader has removed any token from the comments of its plan, and would reject one in a signed request.
	if body, err := encode(cl.body); err == nil && userinput.HasToken(string(body)) {
		cl.body = json.RawMessage(userinput.RedactComments(body))
	}
	signable, err := c.buildChange(cl, refusal.Signing)
	if err != nil {
		return nil, err
	}
	key := cl.signer
	if key == nil {
		var release func()
		if key, release, err = c.supportedKey(ctx, refusal); err != nil {
			return nil, err
		}
		defer release()
	}
	return signable, attach(cl, signable, func(statement []byte) ([]byte, error) { return sshsign.Sign(key, command.ChangeNamespace, statement) })
}

// buildChange builds what the caller signs from the call's own body.
func (c *Client) buildChange(cl *call, inputs *wire.SigningInputs) (*translate.Signable, error) {
	body, err := encode(cl.body)
	if err != nil {
		return nil, err
	}
	signable, err := translate.Command(translate.Request{Path: cl.path, Body: body, RequestID: cl.requestID,
		BreakGlass: cl.query.Get(wire.QueryBreak), NewKey: cl.header.Get(wire.HeaderNewKey), Now: lifecycle.Instant(time.Now().UnixMilli())}, inputs)
	if err != nil {
		return nil, fmt.Errorf("sign the change: %w", err)
	}
	if ca, ok := signable.Change.Body.(*command.CreateIssuer); ok && cl.unshared && ca.Key.Sharing != nil {
		return nil, errUnwantedSharing
	}
	if t, ok := signable.Change.Body.(*command.AddToken); cl.ownToken && (!ok || t.Principal != signable.Change.Actor) {
		return nil, errOtherPrincipal
	}
	return signable, cmp.Or(c.checkRead(cl, signable.Change), c.checkNodeNames(signable.Change))
}

// supportedKey is changeKey with errors that tell the caller how to get a key that can sign changes.
func (c *Client) supportedKey(ctx context.Context, refusal *wire.Error) (key ssh.Signer, release func(), err error) {
	key, release, err = c.changeKeyOrFallback(ctx, registeredKeys(refusal.Signing))
	if err != nil {
		return nil, nil, c.noKeyError(ctx, refusal, err)
	}
	if _, err := sshsig.ParseKey(key.PublicKey().Marshal()); err != nil {
		release()
		return nil, nil, wire.Errorf(wire.SignatureRequired, "cannot sign the change with a key of type %s: only P-256 and Ed25519 keys sign changes", key.PublicKey().Type()).
			WithHint("pass another key to --sign-as; to create one, run ssh-keygen -t ed25519 -f FILE, then have an admin run chancery principal grant %s --ssh-key FILE.pub", refusal.Signing.Actor)
	}
	return key, release, nil
}

// registeredKeys returns the caller's SSH keys, or the key of its token. No caller has both.
func registeredKeys(in *wire.SigningInputs) []string {
	if in.TokenKey != "" {
		return []string{in.TokenKey}
	}
	return in.SSHKeys
}

// noKeyError tells the caller how to get a key. cause is the error of changeKeyOrFallback.
func (c *Client) noKeyError(ctx context.Context, refusal *wire.Error, cause error) error {
	in := refusal.Signing
	hint := fmt.Sprintf("use a client certificate, or an SSH key of %s: add it to ssh-agent or pass --sign-as FILE", in.Actor)
	newToken := fmt.Sprintf("have an admin run chancery token create %s --out FILE, which also writes the signing key FILE.key", in.Actor)
	bearer, _ := c.token.bearer(ctx) // it has just authenticated the request, and only selects the hint
	switch {
	case in.TokenKey != "" && c.cfg.SignAs == nil:
		if _, err := c.tokenSigner(ctx, registeredKeys(in)); err != nil {
			cause = err
		}
		hint = "copy the .key file that came with the token, or pass it to --sign-as; if it is lost, " + newToken
	case len(in.SSHKeys) == 0 && strings.HasPrefix(bearer.Token, wire.TokenPrefix):
		hint = newToken
	case len(in.SSHKeys) == 0:
		hint += fmt.Sprintf("; to register one, have an admin run chancery principal grant %s --ssh-key FILE.pub", in.Actor)
	}
	return wire.Errorf(wire.SignatureRequired, "%s: %v", refusal.Message, cause).WithHint("%s", hint)
}

func attach(cl *call, s *translate.Signable, sign func(statement []byte) ([]byte, error)) error {
	statement, err := s.Statement()
	if err == nil {
		s.Signature.Armored, err = sign(statement)
	}
	if err != nil {
		return fmt.Errorf("sign the change: %w", err)
	}
	cl.header.Set(wire.HeaderSignature, s.Signature.Encode())
	return nil
}

// changeKey selects the key that signs changes: Config.SignAs, the token's or the client certificate's
// key, or one of the caller's SSH keys in ssh-agent. release closes the connection to the agent.
func (c *Client) changeKey(ctx context.Context, sshKeys []string) (key ssh.Signer, release func(), err error) {
	if c.cfg.SignAs != nil {
		key, err = c.cfg.SignAs()
		return key, func() {}, err
	}
	if key, err := c.tokenSigner(ctx, sshKeys); err == nil {
		return key, func() {}, nil
	}
	why := "a bearer token cannot sign it"
	if private, ok := c.certificateKey.(crypto.Signer); ok && c.cfg.Token == "" && c.cfg.TokenFile == "" && c.cfg.TokenSource == nil {
		if key, err = ssh.NewSignerFromSigner(private); err == nil {
			if _, err = sshsig.ParseKey(key.PublicKey().Marshal()); err == nil {
				return key, func() {}, nil
			}
		}
		why = "the client certificate's key is neither P-256 nor Ed25519"
	}
	var candidates []ssh.PublicKey
	for _, line := range sshKeys {
		if public, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line)); err == nil {
			candidates = append(candidates, public)
		}
	}
	if len(candidates) == 0 {
		return nil, nil, fmt.Errorf("%s, and the caller has no SSH key", why)
	}
	held, err := sshsign.FromAgent(ctx, candidates...)
	if err != nil {
		return nil, nil, fmt.Errorf("%s, and %w", why, err)
	}
	return held, held.Close, nil
}

// checkCluster rejects a request to sign for another cluster than the configured one, or than the
// one whose CA certified the responding node.
func (c *Client) checkCluster(conn *tls.ConnectionState, claimed string) error {
	want := c.cfg.Cluster
	if want == "" && conn != nil {
		want = clusterOf(conn.PeerCertificates, c.view.Load().roots)
	}
	if want != "" && want != claimed {
		return fmt.Errorf("a node of cluster %s asked for a signature for cluster %.40q, so nothing was signed: check that node for a compromise", want, claimed)
	}
	return nil
}

// clusterOf returns the cluster that the root of a chain specifies, or "" for another CA.
func clusterOf(chain []*x509.Certificate, roots *x509.CertPool) string {
	between := x509.NewCertPool()
	for _, cert := range chain[1:] {
		between.AddCert(cert)
	}
	// The connection is verified already, but may have outlived its certificate.
	chains, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: between, CurrentTime: chain[0].NotBefore})
	if err != nil {
		return "unknown"
	}
	return clusterOfCA(chains[0][len(chains[0])-1])
}

// insertSecret adds the secret that this client drew to the response, which the leader cannot.
func insertSecret(out any, s *translate.Signable) (err error) {
	switch r := out.(type) {
	case *wire.CreatedToken:
		if r.ID == s.Signature.TokenID {
			r.Secret = s.Token
		}
	case *wire.Enrolled:
		if r.TokenID == s.Signature.TokenID {
			r.Token = s.Token
		}
	case *wire.JoinToken:
		if r.ID == s.Signature.TokenID && r.Token != "" {
			r.Token, err = withJoinSecret(r.Token, s.JoinSecret[:])
		}
	}
	return err
}

func withJoinSecret(token string, secret []byte) (string, error) {
	prefix, encoded, _ := strings.Cut(token, "_")
	var fields map[string]json.RawMessage
	b, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || json.Unmarshal(b, &fields) != nil || fields == nil {
		return "", errors.New("the leader returned an invalid join token")
	}
	fields["secret"] = fmt.Appendf(nil, "%q", base64.StdEncoding.EncodeToString(secret))
	if b, err = json.Marshal(fields); err != nil {
		return "", fmt.Errorf("encode the join token: %w", err)
	}
	return prefix + "_" + base64.RawURLEncoding.EncodeToString(b), nil
}

// signedLogin logs in to a cluster that requires signed changes. The SSH key signs the new token's
// hash in place of the challenge.
func (c *Client) signedLogin(ctx context.Context, who wire.ChallengeRequest, ch *wire.Challenge, sign func(namespace string, text []byte) (string, error), opts []Option) (*wire.Login, error) {
	t := ch.SignedToken
	if who.Principal != "" && who.Principal != t.Principal {
		return nil, fmt.Errorf("log in: %w", translate.ErrPlanMismatch)
	}
	cl := newCall(http.MethodPost, wire.PathLogin, opts)
	cl.body, cl.mutation = wire.LoginRequest{Challenge: ch.Challenge}, true
	if cl.requestID == "" {
		cl.requestID = NewRequestID()
	}
	signable, err := translate.Login(translate.Request{RequestID: cl.requestID, Now: lifecycle.Instant(time.Now().UnixMilli())},
		&wire.SigningInputs{Cluster: t.Cluster, Epoch: t.Epoch, Actor: t.Principal}, t.ExpiresAt.Instant())
	if err != nil {
		return nil, fmt.Errorf("log in: %w", err)
	}
	if err := attach(cl, signable, func(statement []byte) ([]byte, error) {
		armored, err := sign(command.ChangeNamespace, statement)
		return []byte(armored), err
	}); err != nil {
		return nil, err
	}
	login, err := answerTo[wire.Login](ctx, c, cl)
	if err == nil {
		login.Token = signable.Token
	}
	return login, err
}

// ChangeStatement returns the statement that the caller of a change signed, and its signature.
// Filter: wire.QueryActor.
func (c *Client) ChangeStatement(ctx context.Context, requestID string, opts ...Option) (*wire.ChangeStatement, error) {
	return one[wire.ChangeStatement](ctx, c, wire.Path(wire.PathChangeStatement, requestID), opts)
}
