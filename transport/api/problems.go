package api

import (
	"sync"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxProblems limits the problems of keys and issuers to what a person can read. The counts include
// the others.
const maxProblems = 200

// visibleProblems returns the findings that a principal may see, critical ones first. It hides
// findings with an unknown topic.
func visibleProblems(v *state.View, me *lifecycle.Principal, found []health.Finding) []wire.Problem {
	may := func(verb access.Verb, key lifecycle.KeyID) bool { return access.Decide(me, verb, key).Allowed }
	inOwnChain := sync.OnceValue(func() map[lifecycle.KeyID]bool { return readableChains(v, me) })
	critical, warnings := []wire.Problem{}, []wire.Problem{}
	for _, f := range found {
		// Warnings must not crowd out a critical problem.
		hasRoom := len(critical) < maxProblems && (f.Critical || len(critical)+len(warnings) < maxProblems)
		key, visible, page := lifecycle.KeyID(f.Subject), false, []string{"overview"}
		if f.Subject != "" && v.NodeByName(f.Subject) != nil {
			page = []string{"nodes", f.Subject}
		}
		switch f.Topic {
		case health.AboutCluster:
			visible = true
		case health.AboutKey:
			visible, page = hasRoom && key != "" && may(access.KeyRead, key), []string{"keys", f.Subject}
		case health.AboutIssuer: // without a key, it is about all issuers and needs a role for all keys
			visible, page = hasRoom && (may(access.KeyRead, key) || inOwnChain()[key]), []string{"issuers", f.Subject}
		case health.AboutCertificates:
			visible = may(access.CertRead, "")
		case health.AboutPrincipals:
			visible = may(access.PrincipalRead, "")
		}
		if !visible {
			continue
		}
		w := wire.Problem{Severity: wire.Warning, Code: string(f.Code), Subject: f.Subject, Message: f.Message, Hint: f.Hint,
			Link: transport.ConsoleLink(v, page...), Deadline: wire.Time(f.Deadline)}
		if f.Confidential != "" && may(access.LogRead, "") {
			w.Message += "; " + f.Confidential
		}
		if f.Critical {
			w.Severity = wire.Critical
			critical = append(critical, w)
		} else {
			warnings = append(warnings, w)
		}
	}
	return append(critical, warnings...)
}

// readableChains returns the issuers that a principal may read, and the CAs in their chains.
func readableChains(v *state.View, me *lifecycle.Principal) map[lifecycle.KeyID]bool {
	issuers := map[lifecycle.KeyID]bool{}
	for _, ca := range v.CACerts("") {
		if access.Decide(me, access.KeyRead, ca.Issuer).Allowed {
			for _, link := range health.Chain(v, ca) {
				issuers[link.Issuer] = true
			}
		}
	}
	return issuers
}
