package issuing_test

import (
	"crypto/x509"
	"slices"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

func (c *cluster) wantSiblings(key lifecycle.KeyID, want ...lifecycle.KeyID) {
	c.t.Helper()
	revoked := state.Revoked{Key: key, KIDs: []string{c.ca(key).KID}}
	if got := c.View().SiblingIssuers(revoked); !slices.Equal(got, want) {
		c.t.Errorf("SiblingIssuers(%s) = %q, want %q", key, got, want)
	}
}

func TestSiblingsAfterMove(t *testing.T) {
	c := newRollover(t, 1)
	c.createIssuer("moved", "old", lifecycle.Shared, 0)
	c.createIssuer("web", "new", lifecycle.Shared, 0)
	c.move("moved", "new", 0)
	c.wantSiblings("moved", "corp", "web")
	c.wantSiblings("corp", "moved")
	c.wantSiblings("web", "moved")
}

func TestSiblingsThroughCrossCertificates(t *testing.T) {
	c := newRollover(t, 3)
	c.createIssuer("web", "new", lifecycle.Shared, 0)
	c.createIssuer("third", "", lifecycle.Shared, 3)
	c.wantSiblings("web")
	c.crossSign("new", "old")
	c.wantSiblings("web", "corp")
	must(c.revoke("ada", lifecycle.Superseded, c.issue(c.live(), "web")[2]))
	c.crossSign("new", "third")
	c.wantSiblings("web", "corp", "old")
	c.wantSiblings("old") // the others are below it
}

func TestSiblingsThroughAnotherCAsChain(t *testing.T) {
	c := newCluster(t)
	noSubordinates := func(c *x509.Certificate) { c.MaxPathLenZero = true }
	root := externalCA(t, nil, "Root", nil)
	middle := externalCA(t, root, "Middle", nil)
	c.importCA("complete", externalCA(t, middle, "complete", noSubordinates), nil)
	c.importCA("direct", externalCA(t, root, "direct", noSubordinates), nil)
	partial := externalCA(t, middle, "partial", noSubordinates)
	partial.Parent = nil
	c.importCA("partial", partial, nil)
	c.wantSiblings("partial", "complete", "direct")
	c.wantSiblings("direct", "complete", "partial")
}
