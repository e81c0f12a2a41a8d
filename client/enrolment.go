package client

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/transport/wire"
)

// An enrolmentKey is the seed of the Ed25519 key that signs one enrollment. It travels with the enrollment
// token, on a second line, but is never sent to a node.
type enrolmentKey [ed25519.SeedSize]byte

func (k *enrolmentKey) signer() (ssh.Signer, error) {
	signer, err := ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(k[:]))
	if err != nil {
		return nil, fmt.Errorf("use the enrollment's key: %w", err)
	}
	return signer, nil
}

// cutEnrolmentKey splits the text of an enrollment. key is nil if it has only a token.
func cutEnrolmentKey(text string) (token string, key *enrolmentKey, err error) {
	words := strings.Fields(text)
	if len(words) < 2 {
		return text, nil, nil
	}
	encoded, isKey := strings.CutPrefix(words[1], wire.EnrolmentKeyPrefix)
	seed, err := base64.RawURLEncoding.DecodeString(encoded)
	if len(words) > 2 || !isKey || err != nil || len(seed) != ed25519.SeedSize {
		return "", nil, errors.New("the enrollment is damaged: copy both of its lines again, and nothing else")
	}
	return words[0], (*enrolmentKey)(seed), nil
}

func authorizedKey(signer ssh.Signer) string {
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(signer.PublicKey())))
}

// sendRegistration offers a key for the enrollment, and adds it to the token if the leader has registered it.
func (c *Client) sendRegistration(ctx context.Context, method, path string, r wire.RegisterConsumer, opts []Option) (*wire.ConsumerRegistration, error) {
	var key enrolmentKey
	rand.Read(key[:]) // never fails: crypto/rand ends the process instead
	signer, err := key.signer()
	if err != nil {
		return nil, err
	}
	offer := func(cl *call) { cl.header.Set(wire.HeaderNewKey, authorizedKey(signer)) }
	reg, err := send[wire.ConsumerRegistration](ctx, c, method, path, r, append([]Option{offer}, opts...))
	if err == nil && reg.EnrolmentToken != "" && reg.EnrolmentKey == authorizedKey(signer) {
		reg.EnrolmentToken += "\n" + wire.EnrolmentKeyPrefix + base64.RawURLEncoding.EncodeToString(key[:])
	}
	return reg, err
}

// sendEnrolment sends only the token of an enrollment, and signs with its key if it has one.
func (c *Client) sendEnrolment(ctx context.Context, path string, e wire.Enrol, opts []Option) (*wire.Enrolled, error) {
	token, key, err := cutEnrolmentKey(e.EnrolmentToken)
	if err != nil {
		return nil, err
	}
	e.EnrolmentToken = token
	if key != nil && !isPreview(opts) {
		signer, err := key.signer()
		if err != nil {
			return nil, err
		}
		signs := func(cl *call) {
			cl.signer = signer
			cl.header.Set(wire.HeaderNewKey, authorizedKey(signer))
		}
		opts = append([]Option{signs, Signed()}, opts...)
	}
	return send[wire.Enrolled](ctx, c, http.MethodPost, path, e, opts)
}
