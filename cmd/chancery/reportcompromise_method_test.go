//go:build !clientonly && !windows

package main

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"net/http"
	"os"
	"strings"
	"time"

	"golang.org/x/crypto/acme"
	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// A reportMethod is a command or a request that reports a compromise.
type reportMethod struct {
	name  string // starts with the command, if it is one
	route string // set if no command of its own leads to the route

	prepare func(*reportCase) // optional; runs before the backup
	plan    func(*reportCase) commandResult
	send    func(*reportCase) commandResult

	silent   bool // the protocol has no place for warnings
	pairOnly bool // it revokes a key pair, and never its version
}

// byCommand reports with a command line, in which $X is a variable of the case.
func byCommand(line string) *reportMethod {
	run := func(r *reportCase, line string) commandResult {
		args := strings.Fields(line)
		for i := range args {
			args[i] = os.Expand(args[i], func(name string) string {
				if r.vars[name] == "" {
					r.t.Fatalf("the subject has no $%s", name)
				}
				return r.vars[name]
			})
		}
		return r.run(r.caller, args...)
	}
	return &reportMethod{
		name: strings.ReplaceAll(line, "$", ""),
		plan: func(r *reportCase) commandResult { return run(r, line+" --plan") },
		send: func(r *reportCase) commandResult { return run(r, line) },
	}
}

func (m *reportMethod) on(route string) *reportMethod {
	m.route = route
	return m
}

func (m *reportMethod) after(prepare func(*reportCase)) *reportMethod {
	m.prepare = prepare
	return m
}

func (m *reportMethod) forKeyPair() *reportMethod {
	m.pairOnly = true
	return m
}

func (r *reportCase) key() *keySubject { return r.subject.(*keySubject) }

// signForSSH sets $SSH_CERT to an SSH certificate for the public key, which needs no private key.
func signForSSH(r *reportCase) {
	public, err := ssh.NewPublicKey(r.key().cert.PublicKey)
	r.check(err)
	file := r.writeFile(r.key().name+".pub", ssh.MarshalAuthorizedKey(public))
	requester := byAdmin
	if r.caller == byTenant {
		requester = byTenant
	}
	r.vars["SSH_CERT"] = fmt.Sprintf("ssh-%d-cert.pub", r.number)
	r.run(requester, "ssh", "sign", "ca-ssh", "--public-key", file, "--login", requester, "--out", r.vars["SSH_CERT"]).require(r.t, cmdutil.ExitOK)
}

// signOutside sets $FOREIGN_CERT to a server certificate for the public key. The imported CA has
// signed it outside the cluster.
func signOutside(r *reportCase) {
	template := pkitest.Template("foreign.example.test", 24*time.Hour)
	template.SerialNumber = nil
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	r.vars["FOREIGN_CERT"] = r.writeFile(fmt.Sprintf("foreign-%d.pem", r.number), r.signCertificate(template, r.key().cert.PublicKey, r.importedCA))
}

// signRequest sets $FOREIGN_CERT to a server certificate from cert sign, for a key that was imported.
func signRequest(r *reportCase) {
	request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{"foreign.example.test"}}, r.key().private)
	r.check(err)
	r.vars["FOREIGN_CERT"] = fmt.Sprintf("foreign-%d.pem", r.number)
	r.must("cert sign --issuer ca-signers --csr " + r.writeFile(r.key().name+".csr", request) + " --out " + r.vars["FOREIGN_CERT"])
}

// listOnCRL sets $CRL to a CRL that lists the key's certificate as compromised.
func listOnCRL(r *reportCase) { writeCRL(r, 0) }

// listOnLongCRL is listOnCRL for a CRL that is imported in two batches, with the certificate in the first.
func listOnLongCRL(r *reportCase) { writeCRL(r, wire.MaxCRLBatch) }

// saveParentWithCRL is listOnCRL for a parent CA that is still outside the cluster. It sets $PARENT to
// a name for it, which is also that of its files.
func saveParentWithCRL(r *reportCase) {
	listOnCRL(r)
	name, parent := fmt.Sprintf("ca-%03d", r.number), r.key().outside
	r.vars["PARENT"] = name
	r.writePrivateKey(name+".key", parent.Key)
	r.writeFile(name+".pem", certificatePEM(parent.Cert.Raw))
}

func writeCRL(r *reportCase, otherEntries int) {
	k, now := r.key(), time.Now()
	entries := []x509.RevocationListEntry{{SerialNumber: k.cert.SerialNumber, RevocationTime: now.Add(-time.Minute), ReasonCode: lifecycle.KeyCompromise.Code()}}
	for n := range otherEntries {
		serial := new(big.Int).Add(k.cert.SerialNumber, big.NewInt(int64(n+1)))
		entries = append(entries, x509.RevocationListEntry{SerialNumber: serial, RevocationTime: now.Add(-time.Minute)})
	}
	crl, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
		Number:                    big.NewInt(1000),
		ThisUpdate:                now.Add(-time.Minute),
		NextUpdate:                now.Add(90 * 24 * time.Hour),
		RevokedCertificateEntries: entries,
	}, k.outside.Cert, k.outside.Key)
	r.check(err)
	r.vars["CRL"] = r.writeFile(k.name+".crl", crl)
}

// followScan runs the first command that scan prints for the leaked file $SECRET.
var followScan = &reportMethod{name: "scan --leaked", send: func(r *reportCase) commandResult {
	var found struct{ Items []struct{ Next []string } }
	r.read(&found, "scan --leaked "+r.vars["SECRET"])
	if len(found.Items) == 0 || len(found.Items[0].Next) == 0 {
		r.t.Fatalf("scan prints no command: %+v", found)
	}
	return r.exec(r.caller, "sh", "-c", found.Items[0].Next[0])
}}

var revokeOneByAPI = &reportMethod{name: "the API's route for one certificate", route: "cert.revoke-one", send: func(r *reportCase) commandResult {
	url := r.env["N1"] + wire.Path(wire.PathRevokeCertificate, r.vars["SERIAL"]) + "?wait=fenced"
	return r.post(url, r.apiHeader(r.caller), []byte(`{"reason": "keyCompromise"}`))
}}

var vaultRevoke = &reportMethod{name: "Vault's revoke", silent: true, send: func(r *reportCase) commandResult {
	body, err := json.Marshal(map[string]string{"serial_number": r.vars["SERIAL"]})
	r.check(err)
	return r.post(r.env["CHANCERY_VAULT"]+"/v1/"+r.vars["ISSUER"]+"/revoke", http.Header{"X-Vault-Token": {r.token(r.caller)}}, body)
}}

var (
	acmeRevoke        = &reportMethod{name: "ACME revokeCert", silent: true, prepare: bindCaller, send: revokeByACME("FILE")}
	acmeRevokeForeign = &reportMethod{name: "ACME revokeCert for a server", silent: true, prepare: signRequest, send: revokeByACME("FOREIGN_CERT")}
)

// bindCaller registers the caller's account early, because approval rules forbid binding one to an operator.
func bindCaller(r *reportCase) {
	if r.caller != byKeyHolder {
		r.acmeKey = r.registerACMEAccount(r.caller)
	}
}

// revokeByACME signs the request with an account of the caller, or with the certificate's private key.
func revokeByACME(variable string) func(*reportCase) commandResult {
	return func(r *reportCase) commandResult {
		cert := r.decodePEM(r.readFile(r.vars[variable]))
		if r.caller == byKeyHolder {
			key := r.key().private
			result := r.acmeResult("revokeCert", r.acmeClient(key).RevokeCert(r.t.Context(), key, cert, acme.CRLReasonKeyCompromise))
			if r.want == refused {
				r.requireMatch("the refusal", result.text(), `chancery cert revoke \w+ --reason keyCompromise`)
			}
			return result
		}
		return r.acmeResult("revokeCert", r.acmeClient(r.acmeKey).RevokeCert(r.t.Context(), nil, cert, acme.CRLReasonKeyCompromise))
	}
}

// registerACMEAccount returns the key of a new account that is bound to a principal.
func (c *reportCluster) registerACMEAccount(principal string) crypto.Signer {
	var binding wire.AccountBinding
	c.read(&binding, "acme bind "+principal+" --issuer ca-signers")
	secret, err := base64.RawURLEncoding.DecodeString(binding.HMACKey)
	c.check(err)
	key := pkitest.Key(c.t)
	account := &acme.Account{ExternalAccountBinding: &acme.ExternalAccountBinding{KID: binding.KeyID, Key: secret}}
	_, err = c.acmeClient(key).Register(c.t.Context(), account, acme.AcceptTOS)
	c.check(err)
	return key
}

func (c *reportCluster) acmeClient(key crypto.Signer) *acme.Client {
	directory := strings.Replace(c.publicURL(), "http:", "https:", 1) + "/acme/ca-signers/directory"
	return &acme.Client{Key: key, HTTPClient: c.httpClient(), DirectoryURL: directory}
}

func (c *reportCluster) acmeResult(request string, err error) commandResult {
	if problem, ok := errors.AsType[*acme.Error](err); ok {
		return commandResult{command: request, exit: exitForStatus(problem.StatusCode), stderr: problem.Error()}
	}
	c.check(err)
	return commandResult{command: request}
}
