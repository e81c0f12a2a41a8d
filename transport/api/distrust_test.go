package api

import (
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const retireRoot = `{"reason": "superseded", "distrust": true}`

// newMovedCluster returns a certificate from before corp moved to a new root, and one from after.
func newMovedCluster(t *testing.T) (c *pkiCluster, before, after *pkitest.Leaf) {
	c = newPKICluster(t)
	before = c.pki.Issue(1, "before.test")
	c.pki.MoveToNewRoot("root2", 2)
	c.signCRLs()
	return c, before, c.pki.Issue(1, "after.test")
}

func TestOriginalChainFails(t *testing.T) {
	for name, fail := range map[string]func(*pkiCluster){
		"root retired": func(c *pkiCluster) {
			get[wire.Operation](c.t, c.ask("admin", "POST", wire.Path(wire.PathRevoke, "root"), retireRoot))
		},
		"root lost": func(c *pkiCluster) {
			c.remove(0)
			c.wantProblems("signer", "critical reissue_deadline corp")
			c.advance(testCRLValidity + time.Minute)
		},
		"former CA certificate revoked": func(c *pkiCluster) {
			c.pki.Revoke(lifecycle.Serial(c.pki.Corp[1].Cert.SerialNumber.Bytes()), lifecycle.Superseded)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, before, after := newMovedCluster(t)
			c.wantProblems("signer")
			fail(c)
			for leaf, fails := range map[*pkitest.Leaf]bool{before: true, after: false} {
				status, err := publish.CertificateStatus(c.ledger.View(), leaf.Serial(), c.clock.At(), true)
				if err != nil || (status.Deadline != nil) != fails || (c.renewal(leaf).RenewEarlyAt != 0) != fails {
					t.Errorf("%s: status %+v, %v, renewal %+v", leaf.Cert.DNSNames, status, err, c.renewal(leaf))
				}
			}
			for _, filter := range []string{"state=late", "state=current&ends_before=" + wire.AsTime(c.clock.Now()).String()} {
				list := get[wire.List[wire.Certificate]](t, c.ask("admin", "GET", wire.PathCertificates+"?"+filter, nil)).Items
				if len(list) != 1 || list[0].Serial != before.Serial().String() || !list[0].Deadline.Passed || !list[0].Deadline.OriginalChain {
					t.Errorf("%s: %+v", filter, list)
				}
			}
			if calendar := get[wire.Calendar](t, c.ask("admin", "GET", wire.PathCalendar, nil)); calendar.Ending != 2 || calendar.Late != 1 {
				t.Errorf("calendar = %+v", calendar)
			}
			c.wantProblems("signer", "critical certificates_unverifiable corp")
			c.pki.Issue(1, "before.test")
			c.wantProblems("signer")
		})
	}
}

func TestRetireRoot(t *testing.T) {
	c, _, _ := newMovedCluster(t)
	revoke := func(root, query, body string) wire.Operation {
		return get[wire.Operation](t, c.ask("admin", "POST", wire.Path(wire.PathRevoke, root)+query, body))
	}
	const plan = "?" + wire.QueryPlan + "=true"
	if w := revoke("root", plan, retireRoot).Warnings; len(w) != 1 || !strings.Contains(w[0], "1, including before.test") {
		t.Errorf("warnings = %q", w)
	}
	if w := revoke("root", plan, `{"reason": "superseded"}`).Warnings; len(w) > 0 {
		t.Errorf("warnings without distrust = %q", w)
	}
	c.pki.Issue(1, "before.test")
	if w := revoke("root", plan, retireRoot).Warnings; len(w) > 0 {
		t.Errorf("warnings after renewal = %q", w)
	}
	for root, hasChild := range map[string]bool{"root": false, "root2": true} {
		if next := strings.Join(revoke(root, "", retireRoot).Next, "\n"); strings.Contains(next, "key rotate") || strings.Contains(next, "issuer move corp") != hasChild {
			t.Errorf("next steps for %s: %s", root, next)
		}
		if body := string(c.ask("admin", "GET", wire.Path(wire.PathKey, root), nil).body); strings.Contains(body, "key rotate") {
			t.Errorf("key %s suggests a rotation: %s", root, body)
		}
	}
}

func TestRevocationCountsBrokenCertificates(t *testing.T) {
	for path, body := range map[string]string{
		wire.PathRevoke:  `{"reason": "keyCompromise"}`,
		wire.PathReplace: `{"reason": "keyCompromise", "emergency": true}`,
	} {
		c := newPKICluster(t)
		c.pki.Issue(1, "a.test")
		for _, step := range []struct{ query, want string }{
			{"?" + wire.QueryPlan + "=true", "would stop verifying; not renewed yet: 1,"},
			{"?wait=committed", "will stop verifying; not renewed yet: 1,"},
		} {
			op := get[wire.Operation](t, c.ask("admin", "POST", wire.Path(path, "corp")+step.query, body))
			if strings.Count(strings.Join(op.Warnings, "\n"), step.want) != 1 {
				t.Errorf("%s%s: warnings = %q, want %q", path, step.query, op.Warnings, step.want)
			}
		}
	}
}
