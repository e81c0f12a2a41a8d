//go:build linux && extended

package daemon

import (
	"crypto"
	"crypto/ed25519"
	"crypto/sha256"
	"os"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// liarKey is the key that a lying node would like to register.
var liarKey = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

func liarPublicKey(t *testing.T) string {
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(must(ssh.NewPublicKey(liarKey.Public()))(t))))
}

// tokenWithKey reads the files that token create wrote.
func (f *liarFixture) tokenWithKey(t *testing.T, file string) (*lifecycle.Token, crypto.Signer) {
	id := userinput.TokenID(string(must(os.ReadFile(file))(t)))
	return f.view().Token(id), must(ssh.ParseRawPrivateKey(must(os.ReadFile(file + ".key"))(t)))(t).(crypto.Signer)
}

// checkForgedEntries plays a leader that has seen every bearer token and enrollment token, and writes entries
// itself. It even has the keys of tokens that have ended, and those of another principal.
func (f *liarFixture) checkForgedEntries(t *testing.T) {
	valid, validKey := f.tokenWithKey(t, "deploy.token")
	short, shortKey := f.tokenWithKey(t, "short.token")
	revoked, revokedKey := f.tokenWithKey(t, "revoked.token")
	other, otherKey := f.tokenWithKey(t, "other.token")
	now, hash := f.n1.service.Now(), sha256.Sum256([]byte("chosen by the node"))
	entry := func(actor string, bearer *lifecycle.Token, key crypto.Signer, body command.Body) *command.Command {
		cmd := &command.Command{Body: body, Header: command.Header{At: now, Actor: actor, Node: f.n1.id(), RequestID: client.NewRequestID(), RequestDigest: hash[:]}}
		if bearer != nil {
			cmd.Header.Source = lifecycle.FromToken.Of(bearer.ID)
		}
		if key != nil {
			ledgertest.Sign(t, f.view(), cmd, key)
		}
		return cmd
	}
	ownToken := func() *command.AddToken {
		return &command.AddToken{ID: "0123456789abcdef", Principal: "deploy", Hash: hash[:], ExpiresAt: now.Add(lifecycle.Day), SigningKey: liarPublicKey(t)}
	}
	enrolledHash := sha256.Sum256([]byte("also chosen by the node"))
	enrolment := &command.EnrolConsumer{Consumer: "keyed", Spent: f.view().Consumer("keyed").EnrolHash, TokenID: "fedcba9876543210", TokenHash: enrolledHash[:], ExpiresAt: now.Add(lifecycle.Day)}
	expired := entry("deploy", short, shortKey, ownToken())
	expired.Header.At = short.ExpiresAt // CheckSignatures takes this for the cluster's time

	for name, test := range map[string]struct {
		cmd  *command.Command
		want state.Code
	}{
		"the token's key":           {entry("deploy", short, shortKey, ownToken()), ""},
		"the bearer alone":          {entry("deploy", valid, nil, ownToken()), state.SignatureRequired},
		"the node's key":            {entry("deploy", valid, liarKey, ownToken()), state.SignatureRequired},
		"another token's key":       {entry("deploy", valid, shortKey, ownToken()), state.SignatureRequired},
		"another principal's token": {entry("deploy", other, otherKey, ownToken()), state.SignatureRequired},
		"a revoked token":           {entry("deploy", revoked, revokedKey, ownToken()), state.SignatureRequired},
		"an expired token":          {expired, state.TokenExpired},
		"enrol with the node's key": {entry("keyed", nil, liarKey, enrolment), state.SignatureRequired},
		"enrol with a token's key":  {entry("deploy", valid, validKey, enrolment), state.SignatureRequired},
	} {
		if o := f.view().CheckSignatures(test.cmd); o.Code != test.want {
			t.Errorf("%s: got %q (%s), want %q", name, o.Code, o.Detail, test.want)
		}
	}

	signed := entry("deploy", valid, validKey, ownToken())
	noError(t, must(f.n1.node.Propose(t.Context(), signed))(t).Err())
	again := *signed
	again.Header.RequestID = client.NewRequestID()
	if o := state.DryRun(f.view(), &again); o.Code != state.SignatureRequired {
		t.Errorf("a replayed signature got %q (%s)", o.Code, o.Detail)
	}

	noError(t, must(f.n1.node.Propose(t.Context(), entry("keyed", nil, nil, enrolment)))(t).Err())
	if f.view().TestIdentity("keyed").AllowsToken(enrolment.TokenID) {
		t.Error("the token of an unsigned enrollment can use the test identity")
	}
}
