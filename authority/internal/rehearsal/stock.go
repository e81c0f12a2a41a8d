package rehearsal

import (
	"github.com/chancery-project/chancery/authority/internal/testgrant"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const (
	// minSpareLife is how long a spare must last when it is offered, so that it serves until the next daily test.
	minSpareLife = 25 * lifecycle.Hour
	// maxLongAge is the age at which a control and the reserves are replaced. With the full lifetime, they
	// then last at least 31 days after their CA key stops issuing.
	maxLongAge = 14 * lifecycle.Day
	// minUsableLife is enough for one test.
	minUsableLife = 10 * lifecycle.Minute

	reserves = 4
)

// Missing returns the test certificates that a CA key should issue for a series, in that order. The
// consumer must have a test identity.
func Missing(v *state.View, s *lifecycle.TestSeries, now lifecycle.Instant) (uses []lifecycle.TestUse) {
	if ca := v.CACertByKID(s.KID); ca != nil && ca.NotAfter < now.Add(minUsableLife) {
		return nil
	}
	have := map[lifecycle.TestUse]int{}
	for n := range s.Certificates {
		if c := &s.Certificates[n]; isInStock(v, s, c) && c.NotAfter >= wantedUntil(v, s, c.Use, now) {
			have[c.Use]++
		}
	}
	for _, use := range []lifecycle.TestUse{lifecycle.TestControl, lifecycle.TestSpare} {
		if have[use] == 0 {
			uses = append(uses, use)
		}
	}
	for range reserves - have[lifecycle.TestReserve] {
		uses = append(uses, lifecycle.TestReserve)
	}
	return uses[:max(0, min(len(uses), lifecycle.MaxTestCertificates-len(s.Certificates)))]
}

// wantedUntil returns the earliest expiry of a certificate that need not be replaced yet.
func wantedUntil(v *state.View, s *lifecycle.TestSeries, use lifecycle.TestUse, now lifecycle.Instant) lifecycle.Instant {
	until := now.Add(minSpareLife)
	if use != lifecycle.TestSpare {
		until = now.Add(testgrant.Lifetime(v, s.Consumer, s.Key, use) - maxLongAge)
	}
	if ca := v.CACertByKID(s.KID); ca != nil {
		return min(until, ca.NotAfter)
	}
	return until
}

// isInStock reports whether a certificate is a control or an unused spare of the current identity. A spare
// from before a recovery is not, because a lost entry may have offered it.
func isInStock(v *state.View, s *lifecycle.TestSeries, c *lifecycle.TestCertificate) bool {
	if c.RevokedIndex != 0 || v.HasEnded(s, c) {
		return false
	}
	recovery := v.Cluster().Recovery
	return c.Use == lifecycle.TestControl || (c.IsUnused() && (recovery == nil || c.Index > recovery.Began.Index))
}

// stock is what a series has for its next test.
type stock struct {
	hasControl bool
	spare      *lifecycle.TestCertificate // nil if none lasts until the next daily test
	reserve    *lifecycle.TestCertificate // the one that expires first
	reserves   int
}

func stockOf(v *state.View, s *lifecycle.TestSeries, now lifecycle.Instant) (st stock) {
	for n := range s.Certificates {
		c := &s.Certificates[n]
		switch {
		case !isInStock(v, s, c) || c.NotAfter < now.Add(minUsableLife):
		case c.Use == lifecycle.TestControl:
			st.hasControl = true
		case c.NotAfter < wantedUntil(v, s, lifecycle.TestSpare, now):
		case c.Use == lifecycle.TestSpare:
			st.spare = c
		default:
			st.reserves++
			if st.reserve == nil {
				st.reserve = c
			}
		}
	}
	return st
}

// Issues reports whether a node may sign test certificates with the key pair kid of a CA.
func Issues(v *state.View, node lifecycle.NodeID, key lifecycle.KeyID, kid string) bool {
	if v.Key(key).Purpose == lifecycle.ForCertificate && v.CACertByKID(kid) == nil {
		return false
	}
	return v.RightToSign(state.SigningRequest{Use: state.ForTestCertificate, Node: node, Key: key, KID: kid, Itself: true}).Lacks == 0
}
