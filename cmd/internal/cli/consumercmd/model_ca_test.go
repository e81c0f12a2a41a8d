package consumercmd

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// A caSubject is an issuer with two CA keys, of which the second can be revoked.
type caSubject struct {
	*world
	pki       *pkitest.PKI
	cas       []*credential
	revocable []*credential
}

func newCASubject(t *testing.T, w *world) subject {
	s := &caSubject{world: w, pki: pkitest.NewPKIWithFormat(t, w.format, 2)}
	s.pki.OCSPURL = modelResponder
	w.modelCluster = newModelCluster(t, s.pki.Ledger)
	w.follower = w.register(pkitest.CorpName, w.setup)
	for n, ca := range s.pki.Corp {
		serial, _ := lifecycle.SerialOf(ca.Cert.SerialNumber.Bytes())
		c := &credential{id: serial.String(), name: fmt.Sprint("ca", n)}
		w.credentials[c.id] = c
		s.cas = append(s.cas, c)
		w.watched = append(w.watched, s.issue(n, "web", false))
	}
	return s
}

func (s *caSubject) behaviors() []behavior {
	behaviors := []behavior{correct, neverReloads, ignoresCRLs, readsOneCRL, filtersNames, filtersAndChecks, rejectsEverything}
	if s.hasOtherURLs {
		behaviors = append(behaviors, usesOnlyOCSP, usesOnlyOCSP, usesOnlyOCSP, usesOnlyOCSP)
	}
	if s.logsIn {
		behaviors = append(behaviors, resumesSessions, resumesSessions, resumesSessions, resumesAndChecks, resumesAndChecks)
	}
	return behaviors
}

// issueWithAnyURL is issue for a certificate that may have no OCSP URL, or one that no longer responds.
func (s *caSubject) issueWithAnyURL(ca int, name string, server bool) *credential {
	if s.hasOtherURLs {
		s.pki.OCSPURL = pick(s.world, []string{modelResponder, "", "http://127.0.0.1:2/ocsp"})
		defer func() { s.pki.OCSPURL = modelResponder }()
	}
	return s.issue(ca, name, server)
}

func (s *caSubject) issue(ca int, name string, server bool) *credential {
	issue := s.pki.IssueClient
	if server {
		issue = s.pki.Issue
	}
	c := &credential{id: issue(ca, name+".test").Serial().String(), name: fmt.Sprintf("%s#%d of ca%d", name, len(s.credentials), ca), ca: s.cas[ca], server: server}
	c.ocspURL = s.pki.OCSPURL
	s.credentials[c.id] = c
	s.logf("issue %s; for servers too: %t; OCSP URL: %q", c.name, server, c.ocspURL)
	return c
}

func (s *caSubject) operate() {
	ca := s.random.IntN(2)
	if s.cas[ca].revoked {
		ca = 0
	}
	switch n := s.random.IntN(24); {
	case n == 0: // enough to displace every earlier sample
		for job := range 8 {
			s.toggle(s.issue(ca, fmt.Sprint("job", job), false))
		}
	case n < 8:
		s.toggle(s.cas[1])
	case n < 14 && len(s.revocable) > 0:
		s.toggle(pick(s.world, s.revocable))
	default:
		c := s.issueWithAnyURL(ca, pick(s.world, []string{"web", "api", "job"}), s.oneIn(6))
		s.revocable = append(s.revocable, c)
		s.watched = append(s.watched, c)
		s.serveClients()
		if !s.oneIn(4) {
			s.toggle(c)
		}
	}
}

// toggle revokes or holds a valid certificate, releases a held one, and reports a revoked one as leaked.
func (s *caSubject) toggle(c *credential) {
	serial := must(lifecycle.ParseSerial(c.id))
	switch {
	case c.held:
		s.logf("release %s", c.name)
		s.log.Must(s.t, &command.ReleaseCertificates{Serials: []lifecycle.Serial{serial}})
		c.revoked, c.held = false, false
	case c.revoked:
		if c.ca != nil && c.leakedAt.IsZero() {
			s.logf("report %s as leaked", c.name)
			s.pki.Revoke(serial, lifecycle.KeyCompromise)
			c.leakedAt = time.Now()
		}
		return
	default:
		c.revoked, c.held, c.revokedAt = true, !s.oneIn(3), time.Now()
		reason := lifecycle.Superseded
		if c.held {
			reason = lifecycle.CertificateHold
		} else if c.ca != nil && len(s.history)%3 != 0 { // a random number would change the histories of the listed seeds
			reason = lifecycle.KeyCompromise
			c.leakedAt = c.revokedAt
		}
		s.logf("revoke %s: %s", c.name, reason)
		s.pki.Revoke(serial, reason)
	}
	// The reports on these are now about another revocation than the one that a probe has seen.
	for _, other := range s.watched {
		if other == c || (other.ca == c && !other.revoked) {
			for _, l := range s.listeners {
				delete(l.accepted, other)
			}
		}
	}
}

// settle issues the missing test certificates, and lets the leader offer and revoke them.
func (s *caSubject) settle() {
	for s.testIdentity {
		s.issueTestCertificates()
		body := issuing.NextTestCommand(s.log.View(), s.log.Clock().At())
		if body == nil {
			return
		}
		s.logf("%s", body.Kind())
		cmd := s.log.Command(body)
		cmd.Header.Actor = "system"
		if err := must(s.log.Propose(s.t.Context(), cmd)).Err(); err != nil {
			s.broken("planner", "%s: %v", body.Kind(), err)
		}
		if revocation, ok := body.(*command.RevokeTestCertificates); ok {
			for _, serial := range revocation.Serials {
				c := s.credentials[serial.String()]
				c.revoked, c.revokedAt = true, time.Now()
			}
		}
	}
}

func (s *caSubject) issueTestCertificates() {
	for n, node := range s.pki.Nodes {
		for _, use := range issuing.MissingTestCertificates(s.log.View(), node, modelConsumer, s.log.Clock().At()) {
			id := s.pki.IssueTest(n, modelConsumer, modelIdentity, use).String()
			s.credentials[id] = &credential{id: id, name: "test certificate " + id, ca: s.cas[n], test: true, ocspURL: s.pki.OCSPURL}
		}
	}
}

func (s *caSubject) finishRotation() {}

// leak compromises a new certificate of each CA key. Their tests also cover the earlier revocations of
// certificates with the same URLs.
func (s *caSubject) leak() (testable []*credential) {
	s.settle()
	for n, ca := range s.cas {
		if ca.revoked {
			continue
		}
		c := s.issue(n, "victim", s.clientsOnly)
		s.watched = append(s.watched, c)
		s.serveClients()
		s.logf("%s leaks", c.name)
		s.pki.Revoke(must(lifecycle.ParseSerial(c.id)), lifecycle.KeyCompromise)
		c.revoked, c.revokedAt, c.leakedAt = true, time.Now(), time.Now()
	}
	resumes := s.anyListener(func(l *listener) bool { return l.service.resumes() })
	return slices.DeleteFunc(slices.Clone(s.watched), func(c *credential) bool {
		hasOtherURL := c.revoked && c.ocspURL != modelResponder
		lacksSession := resumes && c.ca.revoked // a revoked CA issues no further test certificate
		return !c.isRevoked() || (c.server && !s.clientsOnly) || hasOtherURL || lacksSession
	})
}

func (s *caSubject) describeFiles(files *contents) {
	files.crls = &wire.LoadedCRLs{Roots: []string{s.pki.Root.KID}}
	for _, ca := range slices.Concat([]*pkitest.CA{s.pki.Root}, s.pki.Corp) {
		files.crls.CRLs = append(files.crls.CRLs, wire.LoadedCRL{KID: ca.KID, Number: s.pki.CurrentCRL(ca)})
	}
	files.lists = fmt.Sprint(*files.crls)
}

func (s *caSubject) published() map[*credential]bool {
	listed := map[*credential]bool{}
	for _, c := range s.credentials {
		if c.revoked {
			listed[c] = true
		}
	}
	return listed
}

func (s *caSubject) signers() []lifecycle.KeyID { return []lifecycle.KeyID{pkitest.CorpName} }

func (s *caSubject) report(c *credential) []wire.KeyRevocation {
	return s.revocations(wire.QueryCertificate + "=" + c.id)
}
