package issuing_test

import (
	"slices"
	"testing"
	"time"

	xocsp "golang.org/x/crypto/ocsp"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func (c *cluster) retire(issuer lifecycle.KeyID, m *member) {
	c.log.Must(c.t, &command.Revoke{Key: issuer, Node: m.id, Reason: lifecycle.Superseded})
}

func TestRetiredKeyPairKeepsItsCRLCurrent(t *testing.T) {
	for _, custody := range []lifecycle.Custody{lifecycle.Distributed, lifecycle.Shared} {
		t.Run(string(custody), func(t *testing.T) {
			c := newCluster(t)
			c.createIssuer("root", "", lifecycle.Singleton, 1)
			c.createIssuer("corp", "root", custody, 0)
			leaked, bystander := c.issue(c.live(), "corp"), c.issue(c.live(), "corp")
			c.retire("root", c.live())
			for _, m := range c.nodes {
				c.retire("corp", m)
			}
			_, err := c.tryIssue(c.live(), "corp", "web.corp.test", pkitest.Key(t))
			wantError(t, err, "revoked")

			must(c.revoke("ada", lifecycle.KeyCompromise, leaked[0]))
			c.run(3)
			c.verify(leaked, "root", revoked)

			c.log.Pass(t, 20*24*time.Hour) // longer than a CRL and a responder's certificate last
			c.run(3)
			c.verify(bystander, "root", accepted)
			c.checkOCSP(bystander[0], xocsp.Good)

			must(c.revoke("ada", lifecycle.Superseded, bystander[1]))
			c.run(3)
			c.verify(bystander, "root", revoked)
		})
	}
}

func TestRevokedCopyLeavesCRLToOtherHolders(t *testing.T) {
	c := newCluster(t)
	c.createIssuer("root", "", lifecycle.Shared, 1)
	c.retire("root", c.nodes[0])
	c.retire("root", c.nodes[1])
	if got := c.View().CASigners(c.ca("root")); !slices.Equal(got, []lifecycle.NodeID{c.nodes[2].id}) {
		t.Errorf("the CRL is signed by %v, want only the unrevoked holder", got)
	}
	c.destroy(c.nodes[2])
	if got := c.View().CASigners(c.ca("root")); len(got) != 2 {
		t.Errorf("the CRL is signed by %v, want both revoked holders", got)
	}
}

func TestRetiredKeyPairStopsSigningCRLs(t *testing.T) {
	revoke := func(r command.Revoke) func(*cluster) {
		return func(c *cluster) {
			r.Key, r.Node = "root", c.live().id
			c.log.Must(c.t, &r)
		}
	}
	for name, stop := range map[string]func(*cluster){
		"compromised": revoke(command.Revoke{Reason: lifecycle.KeyCompromise}),
		"distrusted":  revoke(command.Revoke{Reason: lifecycle.Superseded, Distrust: true}),
		"given up":    revoke(command.Revoke{Reason: lifecycle.CessationOfOperation, KeepShared: true}),
		"suspended":   func(c *cluster) { c.log.Must(c.t, &command.SuspendVersion{Key: "root", Version: 1}) },
		"removed":     func(c *cluster) { c.destroy(c.live()) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.createIssuer("root", "", lifecycle.Singleton, 1)
			c.retire("root", c.live())
			stop(c)
			if got := c.View().CASigners(c.ca("root")); len(got) > 0 {
				t.Errorf("the CRL is signed by %v", got)
			}
			if crl := (health.Cluster{View: c.View(), Now: c.Now()}).CRL(c.ca("root")); !crl.Blocked() {
				t.Error("status expects another CRL")
			}
		})
	}
}

func TestRetiredKeyPairBecomesNoParent(t *testing.T) {
	c := newCluster(t)
	c.createIssuer("old", "", lifecycle.Shared, 1)
	c.createIssuer("corp", "old", lifecycle.Shared, 0)
	c.createIssuer("retired", "", lifecycle.Singleton, 2)
	c.retire("retired", c.live())
	_, err := c.MoveIssuer(t.Context(), c.as("ada"), "corp", "retired")
	wantError(t, err, "no node can issue with retired")
}

func TestExposedCopySignsNoCRL(t *testing.T) {
	c := newCluster(t)
	c.createIssuer("root", "", lifecycle.Shared, 1)
	c.retire("root", c.nodes[0])
	for _, m := range c.nodes {
		c.log.Must(t, &command.Revoke{Key: "root", Node: m.id, Reason: lifecycle.KeyCompromise, KeepShared: true})
	}
	if got := c.View().CASigners(c.ca("root")); len(got) > 0 {
		t.Errorf("the CRL is signed by %v", got)
	}
}

func TestRetiredKeyPairIsLostAndFound(t *testing.T) {
	c := newCluster(t)
	c.createIssuer("root", "", lifecycle.Singleton, 1)
	id := c.live().id
	c.retire("root", c.live())
	for _, condition := range []lifecycle.Condition{lifecycle.Lost, lifecycle.Ready} {
		c.log.Must(t, &command.ReportCondition{Key: "root", Version: 1, Node: id, Condition: condition})
		v, lost := c.View(), condition == lifecycle.Lost
		blocked := health.Cluster{View: v, Now: c.Now()}.CRL(c.ca("root")).Blocked()
		if blocked != lost || (len(v.CASigners(c.ca("root"))) == 0) != lost || (len(authority.LostInstances(v, id, false)) > 0) != lost {
			t.Errorf("%s: status, the signers and node reprovision disagree", condition)
		}
		if _, gone := issuing.VerifiableUntil(v, c.ca("root")); gone || v.Instance("root", 1, id).MaySign(v.Version("root", 1)) {
			t.Errorf("%s: the key pair is given up, or issues again", condition)
		}
	}
}

func TestRetiredKeyPairInFormat9(t *testing.T) {
	c := newClusterInFormat(t, command.Format9)
	c.createIssuer("root", "", lifecycle.Singleton, 1)
	c.retire("root", c.live())
	if c.View().Instance("root", 1, c.live().id).Retained != 0 {
		t.Error("the outcome of format 9 has changed")
	}
}
