package client

import (
	"crypto/x509"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// trustSetAt serves a trust set from a node whose position depends on the time since the test began.
func (ca *statusCA) trustSetAt(t *testing.T, index func(time.Duration) uint64, partitioned bool) *fakeNode {
	began, jwks := time.Now(), []byte(`{"keys":[]}`)
	return startNode(t, func(w http.ResponseWriter, r *http.Request) {
		about := claims().Statement
		about.Subject = wire.TrustSetSubject("ci")
		about.Nonce = r.URL.Query().Get(wire.QueryNonce)
		about.AsOf, about.ExpiresAt = wire.AsTime(time.Now()), wire.AsTime(time.Now().Add(time.Minute))
		about.Position.Index = index(time.Since(began))
		if partitioned {
			about.AsOf = wire.AsTime(began)
		}
		header := ca.header()
		header["typ"] = wire.TypTrustSet
		_, _ = w.Write([]byte(ca.jws(header, wire.TrustSetClaims{Statement: about, Digest: digestOf(jwks), JWKS: jwks})))
	})
}

func TestFalsePosition(t *testing.T) {
	idle := func(time.Duration) uint64 { return 50 }
	lagging := func(since time.Duration) uint64 {
		if since <= freshnessBound {
			return 50
		}
		return 99
	}
	for name, tc := range map[string]struct {
		seen        anchor
		signers     []int // of the responses, among three voters and a fourth node
		index       func(time.Duration) uint64
		partitioned bool
		fixedEpoch  bool
		wantDropped bool
	}{
		"false index":                {seen: anchor{1, 99}, signers: []int{0, 1}, index: idle, wantDropped: true},
		"false epoch":                {seen: anchor{9, 1}, signers: []int{0, 1, 2}, index: idle, wantDropped: true},
		"without OnRecovery":         {seen: anchor{9, 1}, signers: []int{0, 1, 2}, index: idle, fixedEpoch: true},
		"majority before a recovery": {seen: anchor{2, 1}, signers: []int{0, 1}, index: idle},
		"majority without a quorum":  {seen: anchor{1, 99}, signers: []int{0, 1}, index: idle, partitioned: true},
		"one voter":                  {seen: anchor{1, 99}, signers: []int{0}, index: idle},
		"one voter, several URLs":    {seen: anchor{1, 99}, signers: []int{0, 0, 0}, index: idle},
		"a voter and a non-voter":    {seen: anchor{1, 99}, signers: []int{0, 3}, index: idle},
		"the majority only lags":     {seen: anchor{1, 99}, signers: []int{0, 1}, index: lagging},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var cas []*statusCA
				var certs []*x509.Certificate
				for range 4 {
					ca := newStatusCAAt(t, time.Now(), ourCluster)
					cas = append(cas, ca)
					certs = append(certs, ca.cert)
				}
				var nodes []*fakeNode
				for _, i := range tc.signers {
					nodes = append(nodes, cas[i].trustSetAt(t, tc.index, tc.partitioned))
				}
				c, view := statusClient(t, cas[0], nodes...), viewOfFile(certs)
				view.voters = certs[:3]
				c.view.Store(view)
				if !tc.fixedEpoch {
					c.cfg.OnRecovery = func(EpochChanged) bool { return true }
				}
				c.Anchor(tc.seen.epoch, tc.seen.index)

				_, _, err := c.TrustSet(t.Context(), "ci")
				want := tc.seen
				if tc.wantDropped {
					want = anchor{1, 50}
				}
				if (err == nil) != tc.wantDropped || c.anchor != want {
					t.Errorf("got the position %v and the error %v, want %v", c.anchor, err, want)
				}
			})
		})
	}
}
