package consumercmd

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/crlupdate"
	"github.com/chancery-project/chancery/cmd/internal/crlfile"
	"github.com/chancery-project/chancery/fsm/fsmtest/memnet"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// credentialTTL outlasts the next rotation.
const credentialTTL = 30 * lifecycle.Hour

var useCases = []useCase{
	{name: "artifact", create: creatorOf(lifecycle.ForArtifact), format: installJWKS, sign: signArtifact, lasting: true,
		policy: func(p *lifecycle.Policy) { p.EraseSuperseded = true }},
	{name: "jwt", create: creatorOf(lifecycle.ForToken), format: installJWKS, sign: signToken,
		policy: func(p *lifecycle.Policy) { p.VerifyWindow = credentialTTL }},
	{name: "ssh", create: createSSHCA, format: installSSHFiles, sign: signSSHCertificate,
		policy: func(p *lifecycle.Policy) { p.EraseSuperseded = true }},
	{name: "ca", create: createIssuers, format: installCRLs, sign: signLeaf,
		policy: func(p *lifecycle.Policy) { p.VerifyWindow = credentialTTL }},
}

func creatorOf(purpose lifecycle.Purpose) func(*rotatingCluster) {
	return func(c *rotatingCluster) {
		must(c.nodes[0].admin.CreateKey(c.t.Context(), wire.CreateKey{Name: rotatingKey, Purpose: purpose, Alg: lifecycle.ES256, Owner: "o", BusinessReason: "r"}))
	}
}

func (c *rotatingCluster) setProfile(terms lifecycle.ProfileTerms) {
	terms.DefaultValidity, terms.MaxValidity = credentialTTL, credentialTTL
	must(c.nodes[0].admin.SetProfile(c.t.Context(), "leaf", wire.SetProfile{Terms: terms}))
}

func createSSHCA(c *rotatingCluster) {
	creatorOf(lifecycle.ForSSH)(c)
	c.setProfile(lifecycle.ProfileTerms{Usage: []string{"ssh-login"}, Names: []lifecycle.NameRule{{Requester: "role:admin", Logins: []string{"deploy"}}}})
}

func createIssuers(c *rotatingCluster) {
	for _, is := range []wire.CreateIssuer{{Name: "root", Kind: lifecycle.RootIssuer, Node: "node1"}, {Name: rotatingKey, Kind: lifecycle.IssuingIssuer, Parent: "root"}} {
		is.Alg, is.Owner, is.Reason = string(lifecycle.ES256), "o", "r"
		must(c.nodes[0].admin.CreateIssuer(c.t.Context(), is))
		c.settle()
	}
	c.setProfile(lifecycle.ProfileTerms{Usage: []string{"digitalSignature"}, ExtendedUsage: []string{"serverAuth"},
		Names: []lifecycle.NameRule{{Requester: "role:admin", DNS: []string{"web.test"}}}})
}

func installJWKS(_ *rotatingCluster, a *agent) { a.encode = encodeJWKS }

func installSSHFiles(_ *rotatingCluster, a *agent) {
	sshd := &sshdFiles{follower: a.follower, keys: a.files.out, revoked: a.files.out + ".krl", files: a.files.addKRL()}
	a.encode, a.lists = sshd.encode, sshd
}

func installCRLs(c *rotatingCluster, a *agent) {
	roots := a.files.out + ".roots"
	c.check(os.WriteFile(roots, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.log.View().CACerts("root")[0].DER}), 0o600))
	updater := &crlupdate.Updater{Write: func([]byte) error { return nil }, Warn: func(text string) { c.t.Error(text) },
		Downloader: crlfile.Downloader{Direct: true, Tunnel: memnet.Dial, Cache: crlfile.OpenCache(a.files.out+".cache", nil)}}
	a.lists = &crlFiles{follower: a.follower, files: a.files, updater: updater, rootsFile: roots, timeout: time.Minute}
}

// installedKey parses only one key of a JWKS, which can have thousands.
func installedKey(file, kid string) (*ecdsa.PublicKey, error) {
	text := must(os.ReadFile(file))
	at := bytes.Index(text, []byte(`"kid":"`+kid+`"`))
	if at < 0 {
		return nil, fmt.Errorf("kid %s is not installed", kid)
	}
	var key jose.JSONWebKey
	if err := json.NewDecoder(bytes.NewReader(text[bytes.LastIndexByte(text[:at], '{'):])).Decode(&key); err != nil {
		return nil, err
	}
	return key.Key.(*ecdsa.PublicKey), nil
}

func signArtifact(n *rotatingNode) func(string) error {
	message := []byte(rand.Text())
	digest := sha256.Sum256(message)
	signed := must(n.admin.Sign(n.cluster.t.Context(), rotatingKey, wire.SignRequest{Message: message}))
	return func(file string) error {
		key, err := installedKey(file, signed.KID)
		if err == nil && !ecdsa.VerifyASN1(key, digest[:], signed.Signature) {
			return errors.New("the signature is invalid")
		}
		return err
	}
}

func signToken(n *rotatingNode) func(string) error {
	signed := must(n.admin.SignJWT(n.cluster.t.Context(), rotatingKey, wire.JWTRequest{Claims: []byte(`{"sub":"job"}`), TTL: lifecycle.Hour}))
	token := must(jose.ParseSignedCompact(signed.Token, []jose.SignatureAlgorithm{jose.ES256}))
	return func(file string) error {
		key, err := installedKey(file, token.Signatures[0].Header.KeyID)
		if err == nil {
			_, err = token.Verify(key)
		}
		return err
	}
}

func signSSHCertificate(n *rotatingNode) func(string) error {
	t := n.cluster.t
	subject := ssh.MarshalAuthorizedKey(must(ssh.NewPublicKey(pkitest.Key(t).Public())))
	signed := must(n.admin.SignSSH(t.Context(), rotatingKey, wire.SignSSH{Profile: "leaf", PublicKey: string(subject), Logins: []string{"deploy"}}))
	parsed, _, _, _, err := ssh.ParseAuthorizedKey([]byte(signed.Certificate))
	n.cluster.check(err)
	cert := parsed.(*ssh.Certificate)
	return func(file string) error {
		if !bytes.Contains(must(os.ReadFile(file)), bytes.TrimSpace(ssh.MarshalAuthorizedKey(cert.SignatureKey))) {
			return errors.New("the CA key is not installed")
		}
		return new(ssh.CertChecker).CheckCert("deploy", cert)
	}
}

func signLeaf(n *rotatingNode) func(string) error {
	t := n.cluster.t
	csr := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: must(x509.CreateCertificateRequest(rand.Reader, new(x509.CertificateRequest), pkitest.Key(t)))})
	issued := must(n.admin.IssueCertificate(t.Context(), rotatingKey, wire.IssueCertificate{Profile: "leaf", CSR: string(csr), DNS: []string{"web.test"}}))
	block, _ := pem.Decode([]byte(issued.PEM))
	leaf := must(x509.ParseCertificate(block.Bytes))
	return func(file string) error {
		options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
		options.Roots.AppendCertsFromPEM(must(os.ReadFile(file + ".roots")))
		options.Intermediates.AppendCertsFromPEM([]byte(issued.ChainPEM))
		chains, err := leaf.Verify(options)
		if err != nil {
			return err
		}
		crls := must(os.ReadFile(file))
		return errors.Join(checkCRL(crls, leaf, chains[0][1]), checkCRL(crls, chains[0][1], chains[0][2]))
	}
}

// checkCRL requires a current CRL of issuer that does not list cert.
func checkCRL(crls []byte, cert, issuer *x509.Certificate) error {
	for block, rest := pem.Decode(crls); block != nil; block, rest = pem.Decode(rest) {
		if !bytes.Contains(block.Bytes, issuer.RawSubject) {
			continue
		}
		list := must(x509.ParseRevocationList(block.Bytes))
		if list.CheckSignatureFrom(issuer) != nil || time.Now().After(list.NextUpdate) {
			continue
		}
		if slices.ContainsFunc(list.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(cert.SerialNumber) == 0 }) {
			return fmt.Errorf("%s is revoked", cert.Subject)
		}
		return nil
	}
	return fmt.Errorf("%s has no current CRL", issuer.Subject)
}
