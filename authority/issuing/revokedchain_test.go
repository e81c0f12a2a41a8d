package issuing_test

import (
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"math/big"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// rootCRL returns the import of an offline root's CRL, which lists mid unless reason is "".
func (c *cluster) rootCRL(number int64, mid *pkitest.CA, reason lifecycle.Reason) *command.ImportParentCRL {
	list := &x509.RevocationList{Number: big.NewInt(number), ThisUpdate: c.now(), NextUpdate: c.now().Add(time.Hour)}
	if reason != "" {
		list.RevokedCertificateEntries = []x509.RevocationListEntry{{SerialNumber: mid.Cert.SerialNumber, RevocationTime: c.now(), ReasonCode: reason.Code()}}
	}
	return &command.ImportParentCRL{Issuer: "mid", CRL: must(x509.CreateRevocationList(rand.Reader, list, mid.Parent.Cert, mid.Parent.Key))}
}

func (c *cluster) renewal(cert *x509.Certificate, key crypto.Signer) issuing.Renewal {
	r := issuing.Renewal{Serial: lifecycle.Serial(cert.SerialNumber.Bytes()), At: c.Now(), RequestID: c.as("ada").RequestID,
		CSR: must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key))}
	digest := sha256.Sum256(issuing.RenewalStatement(cert.Raw, r.RequestID, r.At, r.CSR))
	r.Proof = must(key.Sign(rand.Reader, digest[:], crypto.SHA256))
	return r
}

func TestRootRevokesChainAtEveryDepth(t *testing.T) {
	c := newCluster(t)
	mid := externalCA(t, externalCA(t, nil, "Offline root", nil), "Intermediate", func(c *x509.Certificate) { c.SerialNumber, c.MaxPathLen = big.NewInt(2), 2 })
	c.importCA("mid", mid, nil)
	c.createIssuer("low", "mid", lifecycle.Shared, 1)
	c.createIssuer("lowest", "low", lifecycle.Shared, 0)
	issuers, keys, certs := []string{"mid", "low", "lowest"}, map[string]crypto.Signer{}, map[string]*x509.Certificate{}
	for _, issuer := range issuers {
		keys[issuer] = pkitest.Key(t)
		certs[issuer] = must(c.tryIssue(c.live(), issuer, "a.test", keys[issuer]))[0]
	}
	for i, step := range []struct {
		reason lifecycle.Reason
		want   state.Code
	}{{lifecycle.CertificateHold, state.KeySuspended}, {"", state.OK}, {lifecycle.CACompromise, state.KeyRevoked}} {
		c.log.Must(t, c.rootCRL(int64(i+1), mid, step.reason))
		problems := health.Cluster{View: c.View(), Now: c.Now()}.IssuerProblems(new(health.Dependents))
		for _, issuer := range issuers {
			_, issueErr := c.tryIssue(c.live(), issuer, "a.test", pkitest.Key(t))
			_, renewErr := c.live().issuing.Renew(t.Context(), c.renewal(certs[issuer], keys[issuer]))
			for _, err := range []error{issueErr, renewErr} {
				if authority.CodeOf(err) != step.want || (err == nil) != (step.want == state.OK) {
					t.Errorf("%s after %q: %v, want %q", issuer, step.reason, err, step.want)
				}
			}
			reported := slices.ContainsFunc(problems, func(p health.Problem) bool { return p.Code == health.Unverifiable && string(p.Key) == issuer })
			if reported != (step.reason != "") {
				t.Errorf("%s after %q: reported as unverifiable: %t", issuer, step.reason, reported)
			}
		}
	}
	const successor = 2
	for issuer, want := range map[string]bool{"mid": true, "low": false} { // only the key of mid has leaked
		row := must(c.View().Certificate(lifecycle.Serial(certs[issuer].SerialNumber.Bytes())))
		if why := must(c.View().RenewalNeedsCredentials(row, successor)); (why != "") != want {
			t.Errorf("renewing a certificate of %s after a rotation needs credentials: %q, want %t", issuer, why, want)
		}
	}
}
