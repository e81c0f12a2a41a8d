package keyfile

import (
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/go-jose/go-jose/v4"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// PublicJWKS returns a file's keys as a JWK set. The file may also contain one JWK, or public
// keys and certificates in PEM or DER. Private keys are rejected, so that they are never sent.
func PublicJWKS(file string, b []byte) (string, error) {
	private := &userinput.Error{Name: file, Cause: "contains a private or secret key", Remedy: "pass only the provider's public keys"}
	if userinput.HoldsPrivateKey(b) {
		return "", private
	}
	if blocks, err := userinput.Blocks(file, b); err != nil {
		return "", err
	} else if len(blocks) > 0 {
		return blocksToJWKS(file, blocks)
	}

	var text json.RawMessage
	if err := userinput.JSON(file, b, &text); err != nil {
		return "", err
	}
	type jwk struct {
		Type    string `json:"kty"`
		Private string `json:"d"`
		Secret  string `json:"k"`
	}
	var doc struct {
		jwk
		Keys    []jwk  `json:"keys"`
		JWKSURI string `json:"jwks_uri"`
	}
	err := json.Unmarshal(text, &doc)
	for _, k := range append(doc.Keys, doc.jwk) {
		if k.Private != "" || k.Secret != "" {
			return "", private
		}
	}
	switch {
	case err == nil && doc.Keys != nil:
		return string(text), nil
	case err == nil && doc.Type != "":
		return `{"keys":[` + string(text) + `]}`, nil
	case doc.JWKSURI != "":
		return "", &userinput.Error{Name: file, Cause: "is a discovery document", Remedy: "pass its jwks_uri, or a copy of the keys at that URL"}
	}
	return "", &userinput.Error{Name: file, Cause: "is not a JWK set", Remedy: `"keys" must be an array of JWKs`}
}

// blocksToJWKS converts public keys and certificates to JWKs without a kid, which match any kid.
func blocksToJWKS(file string, blocks []userinput.Block) (string, error) {
	var set jose.JSONWebKeySet
	for _, block := range blocks {
		key, err := publicJWKOf(block.DER)
		if err != nil {
			return "", &userinput.Error{Name: file, Line: block.Line, Cause: err.Error()}
		}
		set.Keys = append(set.Keys, key)
	}
	b, err := json.Marshal(set)
	if err != nil {
		return "", fmt.Errorf("convert the keys in %s: %w", file, err)
	}
	return string(b), nil
}

func publicJWKOf(der []byte) (jose.JSONWebKey, error) {
	if key, err := x509.ParsePKCS1PublicKey(der); err == nil {
		return jose.JSONWebKey{Key: key}, nil
	}
	if cert, err := userinput.ParseCertificate(der); err == nil {
		der = cert.RawSubjectPublicKeyInfo
	}
	key, err := userinput.PublicKey("", der)
	if err != nil {
		return jose.JSONWebKey{}, errors.New("is not a valid public key or certificate")
	}
	return jose.JSONWebKey{Key: key}, nil
}
