package issuing_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// attempt sends the same request to a node.
type attempt func(*member) (*issuing.Issued, error)

func (c *cluster) orderAttempt(store bool) attempt {
	req := c.as("ada")
	csr := must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{"web.corp.test"}}, pkitest.Key(c.t)))
	order := issuing.Order{Caller: req.Caller, RequestID: req.RequestID, Issuer: "corp", Profile: "server", CSR: csr, Store: store}
	return func(m *member) (*issuing.Issued, error) { return m.issuing.Issue(c.t.Context(), order) }
}

func (c *cluster) renewalAttempt() attempt {
	key := pkitest.Key(c.t)
	r := c.renewal(must(c.tryIssue(c.nodes[2], "corp", "web.corp.test", key))[0], key)
	return func(m *member) (*issuing.Issued, error) { return m.issuing.Renew(c.t.Context(), r) }
}

func (c *cluster) sshAttempt() attempt {
	spec := keySpec("ssh-ca", nil)
	spec.Purpose, spec.Alg = "ssh", "ES256"
	must(c.CreateKey(c.t.Context(), c.as("ada"), spec))
	c.activate("ssh-ca", nil)
	req := c.as("ada")
	key := must(ssh.NewPublicKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public()))
	order := issuing.SSHOrder{Caller: req.Caller, RequestID: req.RequestID, Key: "ssh-ca", PublicKey: key, Logins: []string{"ada"}}
	return func(m *member) (*issuing.Issued, error) { return m.issuing.IssueSSH(c.t.Context(), order) }
}

// failAfterCommit makes an attempt whose certificate reaches the log, but not its requester.
func (c *cluster) failAfterCommit(m *member, try attempt) {
	m.wrapPropose = func(commit func() (state.Outcome, error)) (state.Outcome, error) {
		must(commit())
		return state.Outcome{}, errors.New("the response was lost")
	}
	if _, err := try(m); authority.CodeOf(err) != state.NotRecorded {
		c.t.Fatalf("the first attempt: %v", err)
	}
	m.wrapPropose = nil
}

// storedReleases counts the records on a node's disk that name a certificate as released.
func (m *member) storedReleases(serial lifecycle.Serial) (count int) {
	synced := m.journal.Head().Seq
	for e, err := range m.journal.Query(audit.Filter{}) {
		if must(e, err).Seq <= synced && e.Kind == audit.SignReleased && strings.Contains(e.Detail, serial.String()) {
			count++
		}
	}
	return count
}

func TestRetryRecordsRelease(t *testing.T) {
	c := newSharedPKI(t)
	for name, try := range map[string]attempt{"issue": c.orderAttempt(false), "renew": c.renewalAttempt(), "ssh": c.sshAttempt()} {
		c.failAfterCommit(c.nodes[0], try)
		for n, m := range c.nodes[:2] {
			is := must(try(m))
			if got := m.storedReleases(is.Serial); !is.Replayed || got != 1 {
				t.Errorf("%s on node %d: replayed = %t, with %d records", name, n, is.Replayed, got)
			}
			_, _, uses := m.journal.Uses()
			for _, u := range uses {
				if u.Released+u.Refused > u.Intents {
					t.Errorf("%s on node %d: more outcomes than intents: %+v", name, n, u)
				}
			}
		}
	}
}

func TestRetryFailsWithoutJournal(t *testing.T) {
	c := newSharedPKI(t)
	try := c.orderAttempt(false)
	c.failAfterCommit(c.nodes[0], try)
	if err := c.nodes[1].journal.Close(); err != nil {
		t.Fatal(err)
	}
	if is, err := try(c.nodes[1]); is != nil || !errors.Is(err, authority.ErrAudit) {
		t.Errorf("got %+v, %v", is, err)
	}
}

func TestRetryFailsWithoutQuorum(t *testing.T) {
	c := newSharedPKI(t)
	try := c.orderAttempt(false)
	c.failAfterCommit(c.nodes[0], try)
	c.log.SetStale(true)
	if is, err := try(c.nodes[0]); is != nil || !errors.Is(err, ledger.ErrStale) {
		t.Errorf("got %+v, %v", is, err)
	}
	c.log.SetStale(false)
	if is := must(try(c.nodes[0])); !is.Replayed {
		t.Error("the retry issued another certificate")
	}
}

func TestDownloadRecordsReleaseOnce(t *testing.T) {
	c := newSharedPKI(t)
	is := must(c.orderAttempt(true)(c.nodes[0]))
	row := must(c.View().Certificate(is.Serial))
	for n, want := range []int{0, 1} { // the signer has recorded the release with its signature
		for range 2 {
			must(c.nodes[n].issuing.Download(t.Context(), c.as("ada").Caller, row))
		}
		if got := c.nodes[n].storedReleases(is.Serial); got != want {
			t.Errorf("node %d has %d records, want %d", n, got, want)
		}
	}
}
