//go:build linux && cgo

package main

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// chanceryProduct creates the keys and the issuer, all with default settings.
func (b *bench) chanceryProduct(name string, c *cluster, in *inputs) (*product, error) {
	keys := map[string]*jose.JSONWebKeySet{}
	for key, purpose := range map[string]lifecycle.Purpose{"sig": "artifact", "jwt": "token", "ssh": lifecycle.ForSSH} {
		set, err := b.createExported(c, key, purpose, nil)
		if err != nil {
			return nil, fmt.Errorf("create key %s: %w", key, err)
		}
		keys[key] = set
	}
	var sshCAs []ssh.PublicKey
	for _, k := range keys["ssh"].Keys {
		public, err := ssh.NewPublicKey(k.Key)
		if err != nil {
			return nil, err
		}
		sshCAs = append(sshCAs, public)
	}
	leader := b.afterLeader(c, 0, c.api)
	ca := &peerCA{serials: map[string]bool{}, ocspPath: wire.PathOCSP, responder: b.afterLeader(c, 0, func(node int) *target {
		return &target{address: c.public(node).address, tls: c.api(node).tls} // with TLS, like Vault's
	})}
	if err := b.createPeerIssuer(c, ca, nil); err != nil {
		return nil, err
	}
	ca.issue = b.issueWorkload(c, ca, in, "server", 72*time.Hour, true)
	issueSSH := func(stored bool) *workload {
		return b.withStore(c, lifecycle.ProfileSSHLogin, stored, &workload{target: leader, calls: pooled(poolSize, func(t *target, i int) call {
			body := wire.SignSSH{PublicKey: string(ssh.MarshalAuthorizedKey(in.sshKeys[i])), Logins: []string{sshLogin}}
			return jsonCall(t, "POST", wire.Path(wire.PathSSH, "ssh"), body, func(r *wire.SSHCertificate) error {
				return errors.Join(checkStored(!r.Unstored, stored), checkSSHCertificate(sshCAs, in.sshKeys[i], r.Certificate))
			})
		})})
	}

	return &product{name: name, cpu: c.cpu, cluster: c, workloads: map[operation]*workload{
		opSign: signWorkload(leader, keys["sig"], in),
		opJWT: {target: leader, calls: pooled(poolSize, func(t *target, i int) call {
			body := wire.JWTRequest{Claims: fmt.Appendf(nil, `{"sub":"user-%d","aud":%q}`, i, audience), TTL: lifecycle.Milliseconds((5 * time.Minute).Milliseconds())}
			return jsonCall(t, "POST", wire.Path(wire.PathJWT, "jwt"), body, func(r *wire.JWT) error { return checkJWT(keys["jwt"], r.Token) })
		})},
		opCert:         ca.issue,
		opShortCert:    b.issueWorkload(c, ca, in, "workload", 24*time.Hour, true),
		opUnstoredCert: b.issueWorkload(c, ca, in, "workload", 24*time.Hour, false),
		opSSH:          issueSSH(true),
		opUnstoredSSH:  issueSSH(false),
		opOCSP:         ca.ocspWorkload(),
		opMetadata: {target: b.afterLeader(c, 1, c.api), calls: pooled(1, func(t *target, _ int) call {
			return jsonCall(t, "GET", wire.Path(wire.PathKey, "sig"), nil, func(r *struct{ Name string }) error { return checkName(r.Name, "sig") })
		})},
		opRevoke: ca.revokeWorkload(leader, func(t *target, serial []byte) call {
			body := wire.RevokeCertificates{Issuer: issuerName, Serials: []string{hex.EncodeToString(serial)}, Reason: lifecycle.Superseded}
			return jsonCall(t, "POST", wire.PathRevokeCertificates, body, func(r *wire.Operation) error {
				if !r.Has(wire.Committed) {
					return errors.New("the revocation is not committed")
				}
				return nil
			})
		}),
	}}, nil
}

// afterLeader selects the leader for offset 0 and a follower for offset 1.
func (b *bench) afterLeader(c *cluster, offset int, listener func(node int) *target) func() (*target, error) {
	return func() (*target, error) {
		node, err := c.leader(b.ctx)
		if err != nil || node == 0 {
			return nil, errors.Join(errors.New("cannot find the leader"), err)
		}
		return listener((node-1+offset)%nodes + 1), nil
	}
}

func signWorkload(node func() (*target, error), keys *jose.JSONWebKeySet, in *inputs) *workload {
	return &workload{target: node, calls: pooled(poolSize, func(t *target, i int) call {
		return jsonCall(t, "POST", wire.Path(wire.PathSign, "sig"), wire.SignRequest{Message: in.messages[i]}, func(r *wire.Signature) error {
			found := keys.Key(r.KID)
			if len(found) == 0 {
				return errors.New("unknown kid")
			}
			return checkSignature(found[0].Key, in.messages[i], r.Signature)
		})
	})}
}

func (b *bench) issueWorkload(c *cluster, ca *peerCA, in *inputs, profile string, ttl time.Duration, stored bool) *workload {
	return b.withStore(c, profile, stored, &workload{target: b.afterLeader(c, 0, c.api), calls: pooled(poolSize, func(t *target, i int) call {
		body := wire.IssueCertificate{Profile: profile, CSR: in.csrs[i].pem, TTL: lifecycle.Milliseconds(ttl.Milliseconds())}
		return jsonCall(t, "POST", wire.Path(wire.PathIssueCertificate, issuerName), body, func(r *wire.IssuedCertificate) error {
			return errors.Join(checkStored(!r.Unstored, stored), ca.check(in.csrs[i], r.PEM, profile == "server"))
		})
	})})
}

// withStore makes w set the store option of a profile before each round, because the rows with and
// without it share the profile.
func (b *bench) withStore(c *cluster, profile string, store bool, w *workload) *workload {
	calls := w.calls
	w.calls = func(t *target) ([]call, error) {
		p, err := c.client.Profile(b.ctx, profile)
		if err != nil {
			return nil, err
		}
		if p.Terms.Stored() != store {
			p.Terms.Store = &store
			if _, err := c.client.SetProfile(b.ctx, profile, wire.SetProfile{Terms: p.Terms}); err != nil {
				return nil, fmt.Errorf("set profile %s: %w", profile, err)
			}
		}
		return calls(t)
	}
	return w
}

func checkStored(got, want bool) error {
	if got != want {
		return fmt.Errorf("stored is %v, want %v", got, want)
	}
	return nil
}

// createExported creates an ES256 key and returns its public keys.
func (b *bench) createExported(c *cluster, name string, purpose lifecycle.Purpose, sharing *wire.Sharing) (*jose.JSONWebKeySet, error) {
	k := wire.CreateKey{Name: name, Purpose: purpose, Alg: lifecycle.ES256, Owner: "bench@example.com", BusinessReason: "measure", Sharing: sharing}
	if _, err := c.client.CreateKey(b.ctx, k, client.Wait(wire.Activated, time.Minute)); err != nil {
		return nil, err
	}
	doc, err := c.client.Export(b.ctx, name)
	if err != nil {
		return nil, err
	}
	set := new(jose.JSONWebKeySet)
	return set, json.Unmarshal(doc, set)
}

// createPeerIssuer creates the issuer and adds its certificates to ca.
func (b *bench) createPeerIssuer(c *cluster, ca *peerCA, sharing *wire.Sharing) error {
	if err := (&pkiCluster{cluster: c}).createIssuer(b, sharing); err != nil {
		return err
	}
	issuer, err := c.client.Issuer(b.ctx, issuerName)
	if err != nil {
		return err
	}
	for _, i := range issuer.Instances {
		certs, err := userinput.Certificates("the issuer", []byte(i.PEM))
		if err != nil {
			return err
		}
		ca.certs = append(ca.certs, certs[0])
	}
	return nil
}
