package probe

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"

	"github.com/chancery-project/chancery/authority/signing"
)

// A response is everything about a verifier's reply that can depend on a signature.
type response struct {
	text    string
	success bool // it would let a real request through
	failure bool // it cannot mean that the signature is valid
}

// A responder presents an item's message with a signature.
type responder func(ctx context.Context, it *item, signature []byte) (response, error)

var errUnstable = errors.New("equivalent signatures got different responses: the errors contain a time or an ID, or the workers have different keys")

const errForgedSignature = forgeryError("a forged signature was accepted: probe a URL or command that requires a valid one")

// corrupt flips one of eight bits. Their byte is inside the numbers of every algorithm, so the signature still parses.
func corrupt(signature []byte, bit int) []byte {
	signature = bytes.Clone(signature)
	signature[len(signature)*3/4] ^= 1 << bit
	return signature
}

// compareSignatures returns a protocol in which a key is trusted if the verifier responds to its
// signature differently than to a forgery.
func compareSignatures(respond responder) protocol {
	return func(ctx context.Context, it *item) (offer, error) {
		var forged response
		forgeries := 0
		forge := func() error {
			r, err := respond(ctx, it, corrupt(it.Signature, forgeries))
			switch {
			case err != nil:
				return err
			case r.success:
				return errForgedSignature
			case forgeries > 0 && r != forged:
				return errUnstable
			}
			forged = r
			forgeries++
			return nil
		}
		if err := forge(); err != nil {
			return nil, err
		}
		if !it.isToken { // each JWT can cost a download, and an offer detects unstable responses too
			if err := forge(); err != nil {
				return nil, err
			}
		}
		var valid *response
		return func(ctx context.Context) (verdict, error) {
			r, err := respond(ctx, it, it.Signature)
			switch {
			case err != nil:
				return verdict{}, err
			case r == forged:
				return verdict{rejected, r.text}, nil
			case r.failure:
				return verdict{unclear, r.text}, nil
			case valid == nil: // the difference could be due to a clock or a ban
				valid, err = &r, forge()
			case !r.success && r != *valid:
				err = errUnstable
			}
			return verdict{accepted, r.text}, err
		}, nil
	}
}

// token returns the JWT of a key that signs tokens.
func (it *item) token(signature []byte) (string, error) {
	raw, err := signing.JOSESignature(it.Alg, signature)
	return string(it.message) + "." + base64.RawURLEncoding.EncodeToString(raw), err
}

// runCommand provides no public key, because a command that used it would not test the verifier's own.
func (p *Prober) runCommand(ctx context.Context, it *item, signature []byte) (response, error) {
	files := map[string][]byte{"message": it.message, "signature": signature}
	if it.isToken {
		token, err := it.token(signature)
		if err != nil {
			return response{}, err
		}
		files["token"] = []byte(token)
	}
	return p.runWithFiles(ctx, files)
}
