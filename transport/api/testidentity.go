package api

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func testCredentials(t *lifecycle.TestIdentity) *wire.TestCredentials {
	w := &wire.TestCredentials{ProbeKey: t.KeyFingerprint(), Tokens: t.Tokens, GrantedBy: []string{}, EnrolmentPending: t.Pending != nil}
	for _, g := range t.GrantedBy {
		if !slices.Contains(w.GrantedBy, g.By) {
			w.GrantedBy = append(w.GrantedBy, g.By)
		}
	}
	return w
}

// describeTestEnrolment reports what an enrolment did to the test identity. before may be nil.
func describeTestEnrolment(e *wire.Enrolled, before, now *lifecycle.TestIdentity, sentKey bool) {
	e.Pending = now.Pending != nil && now.Pending.TokenID == e.TokenID
	if now.Audience != "" && !e.Pending && !now.AllowsToken(e.TokenID) {
		e.Warnings = append(e.Warnings, "the enrolment token is older than the test identity, so this token cannot obtain test JWTs: have an admin run chancery consumer register "+e.Consumer+" --again")
	}
	switch {
	case before == nil || len(before.PublicKey) == 0:
	case sentKey:
		e.Warnings = append(e.Warnings, "this probe key replaces the previous one: copy the new context file to every machine of the consumer")
	default:
		e.Warnings = append(e.Warnings, "this enrolment has no probe key, so a probe that uses it cannot log in with a certificate")
	}
}
