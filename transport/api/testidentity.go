package api

import (
	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// testCredentials describes the test identity of a consumer that has one.
func testCredentials(v *state.View, con *lifecycle.Consumer) *wire.TestCredentials {
	t := con.TestIdentity
	w := &wire.TestCredentials{ProbeKey: t.KeyFingerprint(), Tokens: t.Tokens, GrantedBy: t.Grantors(), EnrolmentPending: t.Pending != nil}
	for _, key := range t.ExcludedKeys {
		if con.Lists(key) { // con has only the keys that the caller may read
			w.ExcludedKeys = append(w.ExcludedKeys, string(key))
		}
	}
	for _, key := range authority.SuspendedTestKeys(v, con) {
		w.SuspendedKeys = append(w.SuspendedKeys, string(key))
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
