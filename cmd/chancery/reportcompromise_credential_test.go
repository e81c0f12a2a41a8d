//go:build !clientonly && !windows

package main

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/acme"
	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
)

// A credentialSubject is the only credential of a principal.
type credentialSubject struct {
	name   string // of the principal
	source string // part of the event that records the report

	use     func(*reportCase) bool
	derived string // the caller whose token the credential has created, or ""

	// again are the command lines that would undo a routine removal.
	again [][]string
}

var (
	adminToken = &subjectKind{"admin's token", func(r *reportCase) reportSubject {
		s := r.newCredential()
		r.must("principal add " + s.name + " --role admin")
		r.must("token create " + s.name + " --out " + s.name + ".token")
		return s.useToken(r).derive(r, "--token-file", s.name+".token")
	}}

	consumerToken = &subjectKind{"consumer's token", func(r *reportCase) reportSubject {
		s := r.newCredential()
		r.must("consumer register " + s.name + " --key marker --class observer --out " + s.name + ".enrolment" + " --owner " + keyOwner)
		r.run("", "consumer", "enrol", s.name, "--enrolment", s.name+".enrolment", "--out", s.name+".token").require(r.t, cmdutil.ExitOK)
		return s.useToken(r)
	}}

	adminSSHKey = &subjectKind{"admin's SSH key", func(r *reportCase) reportSubject {
		s := r.newSSHCredential("admin")
		r.run("", "login", "--ssh-key", s.name, "--out", s.name+".token").require(r.t, cmdutil.ExitOK)
		return s.derive(r, "--token-file", s.name+".token")
	}}
	approverSSHKey = &subjectKind{"approver's SSH key", func(r *reportCase) reportSubject { return r.newSSHCredential("approver") }}
	auditorSSHKey  = &subjectKind{"auditor's SSH key", func(r *reportCase) reportSubject { return r.newSSHCredential("auditor") }}

	adminClientCert = &subjectKind{"admin's client certificate", func(r *reportCase) reportSubject {
		s := r.newCredential()
		own := pkitest.Root(r.t, s.name)
		cert := r.writeFile(s.name+".crt", certificatePEM(own.Cert.Raw))
		flags := []string{"--cert", cert, "--cert-key", r.writePrivateKey(s.name+".key", own.Key)}
		s.register(r, "admin", "--cert-of", cert)
		s.use = logsInWith(flags...)
		return s.derive(r, flags...)
	}}

	adminJWT = &subjectKind{"admin's JWT", func(r *reportCase) reportSubject {
		s := r.newCredential()
		provider := idptest.New(r.top)
		jwks := r.writeFile(s.name+".jwks", provider.Keys())
		addProvider := "idp add " + s.name + " --issuer " + provider.URL + " --audience chancery --jwks " + jwks
		r.must(addProvider)
		s.again = append(s.again, strings.Fields(addProvider))
		s.register(r, "admin", "--jwt", s.name+" sub=job")
		jwt := r.writeFile(s.name+".token", []byte(provider.Token("chancery", "sub", "job", "exp", time.Now().Add(50*time.Minute).Unix())))
		s.use = logsInWith("--token-file", jwt)
		// A JWT cannot sign, and a token from a signed change would be derived from the signing key.
		r.withUnsignedChanges(func() { s.derive(r, "--token-file", jwt) })
		return s
	}}

	acmeAccount = &subjectKind{"ACME account", func(r *reportCase) reportSubject {
		s := r.newCredential()
		r.must("principal add " + s.name + " --role signer:ca-signers")
		key := r.registerACMEAccount(s.name)
		var accounts struct {
			Items []struct{ ID, Principal string }
		}
		r.read(&accounts, "acme list")
		for _, account := range accounts.Items {
			if account.Principal == s.name {
				s.source = account.ID
			}
		}
		r.vars["ID"] = s.source
		s.use = func(r *reportCase) bool {
			_, err := r.acmeClient(key).GetReg(r.t.Context(), "")
			return !errors.Is(err, acme.ErrNoAccount) && r.acmeResult("read the account", err).accepted(r.t)
		}
		return s
	}}
)

func (r *reportCase) newCredential() *credentialSubject {
	name := fmt.Sprintf("holder-%03d", r.number)
	r.vars["NAME"] = name
	return &credentialSubject{name: name, source: name}
}

func (r *reportCase) newSSHCredential(role string) *credentialSubject {
	s := r.newCredential()
	r.writeSSHKey(s.name)
	r.vars["SECRET"] = s.name
	s.register(r, role, "--ssh-key", s.name+".pub")
	s.use = func(r *reportCase) bool {
		return r.run("", "login", "--ssh-key", s.name, "--out", s.name+"-"+rand.Text()).accepted(r.t)
	}
	return s
}

// writeSSHKey writes the files NAME and NAME.pub.
func (c *reportCluster) writeSSHKey(name string) {
	key := pkitest.Key(c.t)
	public, err := ssh.NewPublicKey(key.Public())
	c.check(err)
	c.writePrivateKey(name, key)
	c.writeFile(name+".pub", ssh.MarshalAuthorizedKey(public))
}

// register adds the principal with a credential that principal ungrant can remove.
func (s *credentialSubject) register(r *reportCase, role, flag, value string) {
	r.vars["FLAG"], r.vars["VALUE"] = flag, value
	r.run(byAdmin, "principal", "add", s.name, "--role", role, flag, value).require(r.t, cmdutil.ExitOK)
	s.again = append(s.again, []string{"principal", "grant", s.name, flag, value})
}

// useToken makes NAME.token the credential.
func (s *credentialSubject) useToken(r *reportCase) *credentialSubject {
	result := r.run(s.name, "auth", "whoami", "-o", "json")
	result.require(r.t, cmdutil.ExitOK)
	var who struct {
		TokenID string `json:"token_id"`
	}
	r.check(json.Unmarshal([]byte(result.stdout), &who))
	r.vars["ID"], r.vars["SECRET"] = who.TokenID, s.name+".token"
	s.source = who.TokenID
	s.use = logsInWith("--token-file", s.name+".token")
	return s
}

func logsInWith(flags ...string) func(*reportCase) bool {
	return func(r *reportCase) bool {
		return r.run("", append([]string{"auth", "whoami"}, flags...)...).accepted(r.t)
	}
}

// derive creates a token for another principal, as a thief would. A routine removal leaves it valid.
func (s *credentialSubject) derive(r *reportCase, credential ...string) *credentialSubject {
	s.derived = s.name + "-derived"
	r.run("", append([]string{"token", "create", byAuditor, "--out", s.derived + ".token"}, credential...)...).require(r.t, cmdutil.ExitOK)
	return s
}

func (s *credentialSubject) works(r *reportCase) bool { return s.use(r) }

// verifyOutput requires the output to list the derived token.
func (s *credentialSubject) verifyOutput(r *reportCase, output string) {
	if s.derived != "" {
		r.requireMatch("the output", output, `API tokens derived from .* revoked too`)
	}
}

func (s *credentialSubject) verify(r *reportCase, seen clusterObservation) {
	reported := r.isStopped()
	if reported {
		s.registerAgain(r)
	}
	if got := s.works(r); got == reported {
		r.t.Errorf("the credential works: %t, want %t", got, !reported)
	}
	if s.derived != "" {
		if got := r.run(s.derived, "auth", "whoami").accepted(r.t); got == reported {
			r.t.Errorf("the token that it created works: %t, want %t", got, !reported)
		}
	}

	isReport := func(e wire.Event) bool {
		return e.Kind == "source.revoked" && strings.Contains(fmt.Sprint(e), s.source)
	}
	if got := slices.ContainsFunc(seen.reportEvents, isReport); got != reported {
		r.t.Errorf("the log has a report of %s: %t, want %t", s.source, got, reported)
	}
	if got := slices.ContainsFunc(seen.notifications["all"], isReport); got != reported {
		r.t.Errorf("the webhook has a report of %s: %t, want %t", s.source, got, reported)
	}
}

// registerAgain tries to undo the removal, as apply with an unchanged file would. Whether the
// cluster refuses that depends on the kind of credential, but the stolen one must stay invalid.
func (s *credentialSubject) registerAgain(r *reportCase) {
	for _, args := range s.again {
		result := r.run(byAdmin, args...)
		if result.exit == cmdutil.ExitPending {
			result = r.tryApprove(result)
		}
		result.accepted(r.t)
	}
}
