//go:build !clientonly && !windows

package main

import (
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// A keySubject is the first key pair of a key of the cluster.
type keySubject struct {
	name string
	kid  string
	use  func(*keySubject, *reportCase) bool

	cert    *x509.Certificate
	outside *pkitest.CA   // the issuer of cert, if the test has its key
	private crypto.Signer // if the key was imported
}

var (
	rootCA = &subjectKind{"root CA", func(r *reportCase) reportSubject {
		k := r.newKey(issuesCertificate)
		r.must("issuer create " + k.name + " --root" + ownedByKey)
		return k.describe(r, k.caCertificate(r))
	}}

	// Its certificate is the cross-certificate.
	crossSignedRoot = &subjectKind{"cross-signed root CA", func(r *reportCase) reportSubject {
		k := r.newKey(issuesCertificate)
		r.must("issuer create " + k.name + " --root --path-len 0" + ownedByKey)
		r.must("issuer cross-sign " + k.name + " --by ca-root")
		k.caCertificate(r)
		serial := r.must("cert list --issuer ca-root --name " + k.name + " -o name").stdout
		var cross struct{ PEM string }
		r.read(&cross, "cert show "+serial)
		return k.describe(r, []byte(cross.PEM))
	}}

	issuingCA = &subjectKind{"issuing CA", func(r *reportCase) reportSubject {
		k := r.newKey(issuesCertificate)
		r.vars["ISSUER"] = "ca-root"
		r.must("issuer create " + k.name + " --parent ca-root --custody distributed" + ownedByKey)
		return k.describe(r, k.caCertificate(r))
	}}

	externalCA = &subjectKind{"external CA", func(r *reportCase) reportSubject {
		return r.createExternalCA(r.outsideRoot(fmt.Sprintf("outside %d", r.number)))
	}}

	// The cluster has the key of its parent, but no record of its certificate.
	untrackedCA = &subjectKind{"CA with an untracked certificate", func(r *reportCase) reportSubject {
		return r.createExternalCA(r.importedCA)
	}}

	codeKey = &subjectKind{"code key", func(r *reportCase) reportSubject {
		return r.newKey(signsFile).create(r, "key create", "--purpose code", "ca-signers")
	}}

	timestampKey = &subjectKind{"timestamp key", func(r *reportCase) reportSubject {
		return r.newKey(signsTimestamp).create(r, "key create", "--purpose timestamp", "ca-signers")
	}}

	importedCodeKey = &subjectKind{"imported code key", func(r *reportCase) reportSubject {
		k := r.newKey(signsFile)
		k.private = pkitest.Key(r.t)
		r.vars["SECRET"] = r.writePrivateKey(k.name+".key", k.private)
		return k.create(r, "key import", "--purpose code --no-escrow --file "+k.name+".key", "ca-signers")
	}}

	// It has no certificate of its own, so cert sign accepts its public key.
	importedArtifactKey = &subjectKind{"imported artifact key", func(r *reportCase) reportSubject {
		k := r.newKey(signsFile)
		k.private = pkitest.Key(r.t)
		r.must("key import " + k.name + " --purpose artifact --no-escrow --file " + r.writePrivateKey(k.name+".key", k.private) + ownedByKey)
		k.certificate(r)
		return k
	}}

	// It is the only key of its issuer, whose CRL the test can sign.
	migratedCodeKey = &subjectKind{"code key of a migrated CA", func(r *reportCase) reportSubject {
		k := r.newKey(signsFile)
		issuer := fmt.Sprintf("ca-%03d", r.number)
		k.outside = r.importCA(issuer)
		return k.create(r, "key create", "--purpose code", issuer)
	}}

	migratedIssuingCA = &subjectKind{"issuing CA of a migrated CA", func(r *reportCase) reportSubject {
		k := r.newKey(issuesCertificate)
		r.vars["ISSUER"] = fmt.Sprintf("ca-%03d", r.number)
		k.outside = r.importCA(r.vars["ISSUER"])
		r.must("issuer create " + k.name + " --parent " + r.vars["ISSUER"] + ownedByKey)
		return k.describe(r, k.caCertificate(r))
	}}
)

func keyOnNode(node string) *subjectKind {
	return &subjectKind{"key on " + node, func(r *reportCase) reportSubject {
		k := r.newKey(signsOnAnyNode)
		r.must("key create " + k.name + " --purpose artifact --custody singleton --node " + node + ownedByKey)
		r.vars["NODE"] = node
		k.certificate(r)
		return k
	}}
}

func (r *reportCase) newKey(use func(*keySubject, *reportCase) bool) *keySubject {
	k := &keySubject{name: fmt.Sprintf("key-%03d", r.number), use: use}
	r.vars["NAME"] = k.name
	return k
}

// create creates or imports a key that gets a certificate.
func (k *keySubject) create(r *reportCase, command, flags, issuer string) *keySubject {
	r.must(command + " " + k.name + " " + flags + " --issuer " + issuer + ownedByKey)
	r.vars["ISSUER"] = issuer
	return k.describe(r, k.certificate(r))
}

// certificate sets the key pair's kid, and returns its chain.
func (k *keySubject) certificate(r *reportCase) []byte {
	var key struct {
		Versions []struct {
			Instances []struct {
				KID         string
				Certificate struct {
					Chain string `json:"chain_pem"`
				}
			}
		}
	}
	r.read(&key, "key show "+k.name)
	pair := key.Versions[0].Instances[0]
	k.kid = pair.KID
	return []byte(pair.Certificate.Chain)
}

// caCertificate is like certificate for a CA.
func (k *keySubject) caCertificate(r *reportCase) []byte {
	var issuer struct{ Instances []struct{ KID, PEM string } }
	r.read(&issuer, "issuer show "+k.name)
	k.kid = issuer.Instances[0].KID
	return []byte(issuer.Instances[0].PEM)
}

// describe sets the variables for the first certificate of a chain.
func (k *keySubject) describe(r *reportCase, chain []byte) *keySubject {
	k.cert = r.parseCertificate(chain)
	r.vars["KID"] = k.kid
	r.vars["FILE"] = r.writeFile(k.name+".pem", certificatePEM(k.cert.Raw))
	r.vars["SERIAL"] = fmt.Sprintf("%x", k.cert.SerialNumber.Bytes())
	r.vars["SERIALS"] = r.writeFile(k.name+".serials", []byte(r.vars["SERIAL"]+"\n"))
	r.vars["PATTERN"] = k.name + " *"
	return k
}

func (r *reportCase) createExternalCA(parent *pkitest.CA) *keySubject {
	k := r.newKey(issuesCertificate)
	k.outside = parent
	r.must("issuer create " + k.name + " --external --custody distributed" + ownedByKey)
	r.must("issuer csr " + k.name + " --node n1 --out " + k.name + ".csr")
	request, err := x509.ParseCertificateRequest(r.decodePEM(r.readFile(k.name + ".csr")))
	r.check(err)
	template := caTemplate("", 365*24*time.Hour)
	template.RawSubject = request.RawSubject
	template.MaxPathLenZero = true
	chain := slices.Concat(r.signCertificate(template, request.PublicKey, parent), certificatePEM(parent.Cert.Raw))
	r.must("issuer import " + k.name + " --file " + r.writeFile(k.name+".chain", chain))
	return k.describe(r, k.caCertificate(r))
}

func (k *keySubject) works(r *reportCase) bool { return k.use(k, r) }

// The following functions report whether the key pair itself has signed, and not its replacement.

func issuesCertificate(k *keySubject, r *reportCase) bool {
	file := k.name + "-" + rand.Text()
	if !r.run(byAdmin, "cert", "issue", "--issuer", k.name, "--dns", "leaf.example.test", "--out", file+".pem", "--key-out", file+".key").accepted(r.t) {
		return false
	}
	return r.parseCertificate(r.readFile(file+".pem")).CheckSignatureFrom(k.cert) == nil
}

func signsFile(k *keySubject, r *reportCase) bool {
	result := r.run(byAdmin, "sign", k.name, "--in", "data", "-o", "json")
	if !result.accepted(r.t) {
		return false
	}
	var signature struct{ KID string }
	r.check(json.Unmarshal([]byte(result.stdout), &signature))
	return signature.KID == k.kid
}

// signsOnAnyNode asks each node once. The CLI would retry for a while, because a node may be down.
func signsOnAnyNode(k *keySubject, r *reportCase) bool {
	return slices.ContainsFunc(strings.Split(r.env["CHANCERY_ADDRS"], ","), func(addr string) bool {
		result, err := r.tryPost(addr+wire.Path(wire.PathSign, k.name), r.apiHeader(byAdmin), []byte(`{"message": "ZGF0YQ=="}`))
		return err == nil && result.exit == cmdutil.ExitOK && strings.Contains(result.stdout, k.kid)
	})
}

func signsTimestamp(k *keySubject, r *reportCase) bool {
	type imprint struct {
		Algorithm pkix.AlgorithmIdentifier
		Digest    []byte
	}
	sha256OID := asn1.ObjectIdentifier{2, 16, 840, 1, 101, 3, 4, 2, 1}
	query, err := asn1.Marshal(struct {
		Version         int
		Imprint         imprint
		WithCertificate bool
	}{1, imprint{pkix.AlgorithmIdentifier{Algorithm: sha256OID}, make([]byte, sha256.Size)}, true})
	r.check(err)
	result := r.post(r.publicURL()+"/tsa/"+k.name, http.Header{"Content-Type": {"application/timestamp-query"}}, query)
	return strings.Contains(result.stdout, string(k.cert.RawSubjectPublicKeyInfo))
}

// revokeCommand matches the advice to revoke the key.
func (k *keySubject) revokeCommand() *regexp.Regexp {
	return regexp.MustCompile(`chancery key (revoke|replace) ` + k.name + `\b.*Compromise`)
}

func (k *keySubject) verifyOutput(r *reportCase, output string) {
	switch {
	case r.caller == byTenant:
		if strings.Contains(output, k.name+" ") {
			r.t.Errorf("the output shows a key that the caller may not read:\n%s", output)
		}
	case r.want == warned:
		r.requireMatch("the output", output, `(?i)warning.*`+k.revokeCommand().String())
	case r.want == stopped && (strings.HasPrefix(r.method.name, "cert ") || strings.HasPrefix(r.method.name, "issuer import-crl")):
		r.requireMatch("the output", output, `also revoked? version 1 of the key `+k.name)
	}
	if (r.want == stopped || r.want == routine) && strings.Contains(output, "chancery key revoke "+k.name) {
		r.t.Errorf("the output advises revoking the key:\n%s", output)
	}
}

func (k *keySubject) verify(r *reportCase, seen clusterObservation) {
	revoked := r.want == stopped
	if got, want := k.works(r), !revoked; got != want {
		r.t.Errorf("the key pair signs: %t, want %t", got, want)
	}

	k.verifyStatus(r)

	var history struct{ Items []wire.Event }
	r.read(&history, "key history "+k.name)
	kinds := k.verifyEvents(r, "key history", history.Items)
	if revoked && !seen.restored && !slices.Contains(kinds, "key.fenced") {
		r.t.Errorf("key history has %v, want key.fenced", kinds)
	}
	k.verifyEvents(r, "the owner's webhook", seen.notifications["owner"])

	var problems []wire.Problem
	advised := false
	for _, p := range seen.problems {
		if strings.Contains(p.Subject+p.Message, k.name) {
			problems = append(problems, p)
			advised = advised || (k.revokeCommand().MatchString(p.Hint) && strings.Contains(p.Hint, "key revoke"))
		}
	}
	if want := r.want == warned; advised != want {
		r.t.Errorf("status advises revoking the key: %t, want %t; its problems: %+v", advised, want, problems)
	}
}

// verifyStatus reads the signed status of the version, or of the key pair if the method revokes only that.
func (k *keySubject) verifyStatus(r *reportCase) {
	var status struct {
		Status   string
		Versions []struct {
			Status string
			KIDs   []string
		}
	}
	got := ""
	if r.method.pairOnly {
		r.read(&status, "key status --max-age 1m --kid="+k.kid)
		got = status.Status
	} else {
		r.read(&status, "key status --max-age 1m "+k.name)
		for _, version := range status.Versions {
			if slices.Contains(version.KIDs, k.kid) {
				got = version.Status
			}
		}
	}
	want := wire.Good
	if r.want == stopped {
		want = wire.Revoked
	}
	if got != want {
		r.t.Errorf("key status is %q, want %q", got, want)
	}
}

// verifyEvents requires the compromise among the events if the key was stopped, and otherwise no
// revocation. It returns the kinds of the key's events.
func (k *keySubject) verifyEvents(r *reportCase, what string, events []wire.Event) (kinds []string) {
	var got, want []string
	for _, e := range events {
		if string(e.Key) != k.name {
			continue
		}
		kinds = append(kinds, e.Kind)
		if e.Kind == "instance.compromised" || e.Kind == "key.revoked" {
			got = append(got, e.Kind)
			if !lifecycle.Reason(e.Reason).IsCompromise() {
				r.t.Errorf("%s has %s with the reason %q", what, e.Kind, e.Reason)
			}
		}
	}
	switch {
	case r.want == stopped && r.method.pairOnly:
		want = []string{"instance.compromised"}
	case r.want == stopped:
		want = []string{"instance.compromised", "key.revoked"}
	}
	slices.Sort(got)
	if !slices.Equal(slices.Compact(got), want) {
		r.t.Errorf("%s has %v, want these revocations: %v", what, kinds, want)
	}
	return kinds
}

func caTemplate(name string, ttl time.Duration) *x509.Certificate {
	template := pkitest.Template(name, ttl)
	template.SerialNumber = nil // a random one, unlike those of the cluster
	template.IsCA, template.BasicConstraintsValid = true, true
	template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	return template
}

// outsideRoot creates a root CA that outlives the default lifetimes of certificates.
func (c *reportCluster) outsideRoot(name string) *pkitest.CA {
	ca := &pkitest.CA{Key: pkitest.Key(c.t), Cert: caTemplate(name, 20*365*24*time.Hour)}
	ca.Cert = c.parseCertificate(c.signCertificate(ca.Cert, ca.Key.Public(), ca))
	return ca
}

// importCA migrates a new root CA to the cluster.
func (c *reportCluster) importCA(name string) *pkitest.CA {
	ca := c.outsideRoot(name)
	key := c.writePrivateKey(name+".key", ca.Key)
	cert := c.writeFile(name+".pem", certificatePEM(ca.Cert.Raw))
	c.must("issuer create " + name + " --file " + key + " --public-key " + cert + " --no-crl --no-escrow" + ownedByPKI)
	return ca
}

func (c *reportCluster) signCertificate(template *x509.Certificate, key crypto.PublicKey, ca *pkitest.CA) []byte {
	der, err := x509.CreateCertificate(rand.Reader, template, ca.Cert, key, ca.Key)
	c.check(err)
	return certificatePEM(der)
}

func (c *reportCluster) writePrivateKey(name string, key crypto.Signer) string {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	c.check(err)
	return c.writeFile(name, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
}

func certificatePEM(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func (c *reportCluster) parseCertificate(text []byte) *x509.Certificate {
	c.t.Helper()
	cert, err := x509.ParseCertificate(c.decodePEM(text))
	c.check(err)
	return cert
}

func (c *reportCluster) decodePEM(text []byte) []byte {
	c.t.Helper()
	block, _ := pem.Decode(text)
	if block == nil {
		c.t.Fatalf("no PEM block in %q", text)
		return nil
	}
	return block.Bytes
}
