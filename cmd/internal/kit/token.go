package kit

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const uriScheme = "pkcs11:"

// IsKeyURI reports whether s is a PKCS#11 URI rather than a file name.
func IsKeyURI(s string) bool { return strings.HasPrefix(strings.ToLower(s), uriScheme) }

// PINFunc supplies a token's PIN if its URI has no pin-source.
type PINFunc func() (string, error)

// TokenKey is a root key in a PKCS#11 token.
type TokenKey struct {
	ctx    context.Context // crypto.Signer has no parameter for it
	store  hsm.KeyStore
	ref    hsm.Ref
	public crypto.PublicKey
}

// OpenTokenKey finds the private key of root by a URI that has a module-path, a token and an object.
// It makes a test signature. The caller closes the key.
func OpenTokenKey(ctx context.Context, uri string, root *x509.Certificate, pin PINFunc) (*TokenKey, error) {
	k := &TokenKey{ctx: ctx, public: root.PublicKey, ref: hsm.Ref{SPKI: root.RawSubjectPublicKeyInfo}}
	switch public := root.PublicKey.(type) {
	case *rsa.PublicKey:
		k.ref.Alg = lifecycle.RS256
	case *ecdsa.PublicKey:
		if k.ref.Alg = lifecycle.ES256; public.Curve == elliptic.P384() {
			k.ref.Alg = lifecycle.ES384
		}
	default:
		return nil, errors.New("a root key in a token must be P-256, P-384 or RSA")
	}
	tokenURI, objectURI := splitKeyURI(uri)
	conf, _, err := hsm.Config{Driver: hsm.DriverPKCS11, TokenURI: tokenURI}.Resolve()
	if err != nil {
		return nil, err
	}
	if conf.Module == "" {
		return nil, errors.New("the URI must specify the PKCS#11 module, as in pkcs11:token=LABEL;object=LABEL?module-path=FILE")
	}
	if k.ref.Locator, err = hsm.ParseLocator(objectURI); err != nil {
		return nil, err
	}
	if conf.PINFile == "" {
		secret, err := pin()
		if err != nil {
			return nil, err
		}
		conf.PIN = []byte(secret)
	}
	if k.store, err = hsm.Open(ctx, conf, slog.New(slog.DiscardHandler)); err != nil {
		return nil, err
	}
	if _, err := k.Sign(nil, hsm.Digest(k.ref.Alg, []byte("kit self-test")), nil); err != nil {
		return nil, errors.Join(err, k.Close())
	}
	return k, nil
}

// splitKeyURI separates the attributes that select the token from those that select the key.
func splitKeyURI(uri string) (token, object string) {
	path, query, hasQuery := strings.Cut(uri[len(uriScheme):], "?")
	var ofToken, ofObject []string
	for attribute := range strings.SplitSeq(path, ";") {
		if name, _, _ := strings.Cut(attribute, "="); name == "object" || name == "id" || name == "type" {
			ofObject = append(ofObject, attribute)
		} else {
			ofToken = append(ofToken, attribute)
		}
	}
	if token = uriScheme + strings.Join(ofToken, ";"); hasQuery {
		token += "?" + query
	}
	return token, uriScheme + strings.Join(ofObject, ";")
}

// Public implements crypto.Signer.
func (k *TokenKey) Public() crypto.PublicKey { return k.public }

// Sign implements crypto.Signer for the hash that crypto/x509 chooses for the key.
func (k *TokenKey) Sign(_ io.Reader, digest []byte, _ crypto.SignerOpts) ([]byte, error) {
	signature, err := k.store.Sign(k.ctx, k.ref, digest)
	if err == nil {
		err = hsm.VerifySignature(k.ref.Alg, k.ref.SPKI, digest, signature)
	}
	if err != nil {
		return nil, fmt.Errorf("sign with the root key in its token: %w", err)
	}
	return signature, nil
}

// Close logs out of the token.
func (k *TokenKey) Close() error { return k.store.Close() }
