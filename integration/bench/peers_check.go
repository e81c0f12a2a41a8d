//go:build linux && cgo

package main

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"golang.org/x/crypto/ssh"
)

const (
	poolSize = 8192 // different requests of each kind
	audience = "bench"
	sshLogin = "bench"
)

// inputs are what every product is asked to sign.
type inputs struct {
	messages [poolSize][]byte
	csrs     [poolSize]csrInput
	sshKeys  [poolSize]ssh.PublicKey
}

type csrInput struct {
	name, pem string
	key       *ecdsa.PublicKey
}

func newInputs() (*inputs, error) {
	in := new(inputs)
	for i := range poolSize {
		in.messages[i] = fmt.Appendf(nil, "%064d", i)

		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			return nil, err
		}
		name := fmt.Sprintf("host-%d.mesh.example.com", i)
		der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}}, key)
		if err != nil {
			return nil, err
		}
		in.csrs[i] = csrInput{name, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})), &key.PublicKey}

		public, _, err := ed25519.GenerateKey(rand.Reader)
		if err != nil {
			return nil, err
		}
		if in.sshKeys[i], err = ssh.NewPublicKey(public); err != nil {
			return nil, err
		}
	}
	return in, nil
}

func checkSignature(key any, message, signature []byte) error {
	digest := sha256.Sum256(message)
	if public, ok := key.(*ecdsa.PublicKey); !ok || !ecdsa.VerifyASN1(public, digest[:], signature) {
		return errors.New("the signature does not verify")
	}
	return nil
}

func checkJWT(keys *jose.JSONWebKeySet, token string) error {
	parsed, err := jwt.ParseSigned(token, []jose.SignatureAlgorithm{jose.ES256})
	if err != nil {
		return err
	}
	var claims jwt.Claims
	if err := parsed.Claims(keys, &claims); err != nil {
		return err
	}
	if claims.Subject == "" || claims.Expiry == nil {
		return errors.New("the token lacks sub or exp")
	}
	return claims.Validate(jwt.Expected{AnyAudience: jwt.Audience{audience}, Time: time.Now()})
}

func checkSSHCertificate(cas []ssh.PublicKey, subject ssh.PublicKey, line string) error {
	parsed, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line))
	if err != nil {
		return err
	}
	cert, ok := parsed.(*ssh.Certificate)
	if !ok || !bytes.Equal(cert.Key.Marshal(), subject.Marshal()) || len(cert.ValidPrincipals) == 0 {
		return errors.New("not a certificate for the requested key and login")
	}
	if !slices.ContainsFunc(cas, func(ca ssh.PublicKey) bool { return bytes.Equal(ca.Marshal(), cert.SignatureKey.Marshal()) }) {
		return errors.New("the certificate is signed by an unknown CA")
	}
	return new(ssh.CertChecker).CheckCert(sshLogin, cert)
}

func checkName(got, want string) error {
	if got != want {
		return fmt.Errorf("got key %q, want %q", got, want)
	}
	return nil
}
