//go:build linux && cgo

package main

import (
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// vaultResponse has the fields that the benchmark reads from Vault's responses.
type vaultResponse struct {
	Data struct {
		Name           string `json:"name"`
		Signature      string `json:"signature"`
		Token          string `json:"token"`
		Certificate    string `json:"certificate"`
		PublicKey      string `json:"public_key"`
		SignedKey      string `json:"signed_key"`
		RevocationTime int64  `json:"revocation_time"`
		Keys           map[string]struct {
			PublicKey string `json:"public_key"`
		} `json:"keys"`
	} `json:"data"`
	Auth struct {
		ClientToken string `json:"client_token"`
	} `json:"auth"`
}

const vaultPolicy = `path "transit/*" { capabilities = ["read", "update"] }
path "pki/*" { capabilities = ["read", "update"] }
path "ssh/*" { capabilities = ["read", "update"] }
path "identity/oidc/token/*" { capabilities = ["read"] }
`

// vaultSetup is what configuring the secrets engines returns.
type vaultSetup struct {
	transit, pki, ssh  vaultResponse
	jwks               jose.JSONWebKeySet
	token, entityToken vaultResponse
}

// configure mounts the secrets engines with P-256 keys. Where Vault offers a choice, it takes
// the faster one: batch tokens with one short policy, an entity only where one is required, and
// CRLs that are rebuilt on a schedule instead of at each revocation.
func (v *vaultCluster) configure() (*vaultSetup, error) {
	s := new(vaultSetup)
	base := "https://" + v.addrs[0] + "/v1/pki/"
	role := func(ttl string, noStore bool) vaultObject {
		return vaultObject{"allowed_domains": "example.com", "allow_subdomains": true, "key_type": "ec", "key_bits": 256, "ttl": ttl, "no_store": noStore}
	}
	for _, step := range []struct {
		path string
		body vaultObject
		out  any
	}{
		{"sys/mounts/transit", vaultObject{"type": "transit"}, nil},
		{"sys/mounts/pki", vaultObject{"type": "pki"}, nil},
		{"sys/mounts/ssh", vaultObject{"type": "ssh"}, nil},
		{"transit/keys/sig", vaultObject{"type": "ecdsa-p256"}, &s.transit},
		{"pki/root/generate/internal", vaultObject{"common_name": "bench", "key_type": "ec", "key_bits": 256, "ttl": "720h"}, &s.pki},
		{"pki/config/urls", vaultObject{"ocsp_servers": base + "ocsp", "crl_distribution_points": base + "crl", "issuing_certificates": base + "ca"}, nil},
		{"pki/config/crl", vaultObject{"auto_rebuild": true}, nil},
		{"pki/roles/stored", role("72h", false), nil},
		{"pki/roles/unstored", role("24h", true), nil},
		{"ssh/config/ca", vaultObject{"generate_signing_key": true, "key_type": "ec", "key_bits": 256}, &s.ssh},
		{"ssh/roles/bench", vaultObject{"key_type": "ca", "allow_user_certificates": true, "allowed_users": sshLogin, "ttl": "8h"}, nil},
		{"identity/oidc/key/jwt", vaultObject{"algorithm": "ES256", "allowed_client_ids": "*"}, nil},
		{"identity/oidc/role/bench", vaultObject{"key": "jwt", "ttl": "5m", "client_id": audience}, nil},
		{"sys/policies/acl/bench", vaultObject{"policy": vaultPolicy}, nil},
		{"auth/token/roles/bench", vaultObject{"allowed_policies": "bench", "allowed_entity_aliases": "bench", "orphan": true, "renewable": false,
			"token_no_default_policy": true, "token_type": "batch"}, nil},
		{"auth/token/create/bench", vaultObject{"no_default_policy": true}, &s.token},
		{"auth/token/create/bench", vaultObject{"no_default_policy": true, "entity_alias": "bench"}, &s.entityToken},
	} {
		if err := v.admin(0, "POST", step.path, step.body, step.out); err != nil {
			return nil, err
		}
	}
	return s, v.admin(0, "GET", "identity/oidc/.well-known/keys", nil, &s.jwks)
}

func (v *vaultCluster) product(in *inputs) (*product, error) {
	s, err := v.configure()
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode([]byte(s.transit.Data.Keys["1"].PublicKey))
	if block == nil {
		return nil, errors.New("the transit key has no public key")
	}
	signingKey, err := x509.ParsePKIXPublicKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	sshCA, _, _, _, err := ssh.ParseAuthorizedKey([]byte(s.ssh.Data.PublicKey))
	if err != nil {
		return nil, err
	}
	ca := &peerCA{serials: map[string]bool{}, ocspPath: "/v1/pki/ocsp", responder: v.afterLeader(0, "")}
	if ca.certs, err = userinput.Certificates("Vault's CA", []byte(s.pki.Data.Certificate)); err != nil {
		return nil, err
	}
	leader := v.afterLeader(0, s.token.Auth.ClientToken)
	issue := func(role string, revocable bool) *workload {
		return &workload{target: leader, calls: pooled(poolSize, func(t *target, i int) call {
			return jsonCall(t, "POST", "/v1/pki/sign/"+role, vaultObject{"csr": in.csrs[i].pem}, func(r *vaultResponse) error {
				return ca.check(in.csrs[i], r.Data.Certificate, revocable)
			})
		})}
	}
	ca.issue = issue("stored", true)
	issueSSH := &workload{target: leader, calls: pooled(poolSize, func(t *target, i int) call {
		body := vaultObject{"public_key": string(ssh.MarshalAuthorizedKey(in.sshKeys[i])), "valid_principals": sshLogin}
		return jsonCall(t, "POST", "/v1/ssh/sign/bench", body, func(r *vaultResponse) error {
			return checkSSHCertificate([]ssh.PublicKey{sshCA}, in.sshKeys[i], r.Data.SignedKey)
		})
	})}

	return &product{name: "Vault", cpu: v.cpu, workloads: map[operation]*workload{
		opSign: transitWorkload(leader, signingKey, in),
		opJWT: {target: v.afterLeader(0, s.entityToken.Auth.ClientToken), calls: pooled(1, func(t *target, _ int) call {
			return jsonCall(t, "GET", "/v1/identity/oidc/token/bench", nil, func(r *vaultResponse) error { return checkJWT(&s.jwks, r.Data.Token) })
		})},
		opCert:         ca.issue,
		opShortCert:    issue("unstored", false),
		opUnstoredCert: issue("unstored", false),
		opSSH:          issueSSH,
		opUnstoredSSH:  issueSSH,
		opOCSP:         ca.ocspWorkload(),
		opMetadata: {target: v.afterLeader(1, s.token.Auth.ClientToken), calls: pooled(1, func(t *target, _ int) call {
			return jsonCall(t, "GET", "/v1/transit/keys/sig", nil, func(r *vaultResponse) error { return checkName(r.Data.Name, "sig") })
		})},
		opRevoke: ca.revokeWorkload(leader, func(t *target, serial []byte) call {
			body := vaultObject{"serial_number": strings.ReplaceAll(fmt.Sprintf("% x", serial), " ", ":")}
			return jsonCall(t, "POST", "/v1/pki/revoke", body, func(r *vaultResponse) error {
				if r.Data.RevocationTime <= 0 {
					return errors.New("the certificate is not revoked")
				}
				return nil
			})
		}),
	}}, nil
}

// transitWorkload signs with the transit key sig, whose public key is key.
func transitWorkload(node func() (*target, error), key any, in *inputs) *workload {
	return &workload{target: node, calls: pooled(poolSize, func(t *target, i int) call {
		return jsonCall(t, "POST", "/v1/transit/sign/sig", vaultObject{"input": in.messages[i]}, func(r *vaultResponse) error {
			signature, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(r.Data.Signature, "vault:v1:"))
			if err != nil {
				return err
			}
			return checkSignature(key, in.messages[i], signature)
		})
	})}
}
