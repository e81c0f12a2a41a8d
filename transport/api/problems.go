package api

import (
	"slices"
	"sync"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxProblems limits the problems of keys and issuers to what a person can read. The counts include
// the others.
const maxProblems = 200

// visibleProblems returns the findings that a principal may see, the most urgent first.
func visibleProblems(v *state.View, me *lifecycle.Principal, found []health.Finding) []wire.Problem {
	found = visibleFindings(v, me, found)
	health.SortByUrgency(found)
	problems, groups := []wire.Problem{}, health.Summaries(found)
	for i, f := range found {
		w := wire.Problem{Severity: severityOf(f), Code: string(f.Code), Subject: f.Subject, Message: f.Message, Hint: f.Hint,
			Link: transport.ConsoleLink(v, consolePage(v, f)...), Deadline: wire.Time(f.Deadline), Group: groups[i]}
		if f.Confidential != "" && access.Decide(me, permission.LogRead, "").Allowed {
			w.Message += "; " + f.Confidential
		}
		problems = append(problems, w)
	}
	return problems
}

func severityOf(f health.Finding) string {
	if f.Critical {
		return wire.Critical
	}
	return wire.Warning
}

// visibleFindings filters findings by permission. It hides those with an unknown topic.
func visibleFindings(v *state.View, me *lifecycle.Principal, found []health.Finding) (shown []health.Finding) {
	may := func(verb permission.Verb, key lifecycle.KeyID) bool { return access.Decide(me, verb, key).Allowed }
	scope := newReadScope(v, me)
	readsConsumer := func(name string) bool {
		con := v.Consumer(name)
		return con != nil && slices.ContainsFunc(con.Keys, scope.consumersOf)
	}
	readsProfile := func(name string) bool {
		profile := authority.ProfileOrBuiltin(v, name)
		return profile != nil && scope.profile(profile)
	}
	inOwnChain := sync.OnceValue(func() map[lifecycle.KeyID]bool { return readableChains(v, me) })
	critical := 0
	for _, f := range found {
		// Warnings must not crowd out a critical problem.
		hasRoom := critical < maxProblems && (f.Critical || len(shown) < maxProblems)
		key, visible := lifecycle.KeyID(f.Subject), false
		switch f.Topic {
		case health.AboutCluster:
			visible = true
		case health.AboutKey:
			visible = hasRoom && key != "" && may(permission.KeyRead, key)
		case health.AboutIssuer: // without a key, it is about all issuers and needs a role for all keys
			visible = hasRoom && (may(permission.KeyRead, key) || inOwnChain()[key])
		case health.AboutCertificates: // without a profile, it counts only certificates that the caller may read
			visible = may(permission.CertRead, "") && (f.Subject == "" || scope.allCAs || readsProfile(f.Subject))
		case health.AboutPrincipals:
			visible = may(permission.PrincipalRead, "")
		case health.AboutConsumers:
			readsKey := f.Key == "" || scope.consumersOf(f.Key)
			visible = hasRoom && readsKey && readsConsumer(f.Subject)
		}
		if !visible {
			continue
		}
		shown = append(shown, f)
		if f.Critical {
			critical++
		}
	}
	return shown
}

// consolePage returns the path of the console's page about a finding.
func consolePage(v *state.View, f health.Finding) []string {
	switch {
	case f.Topic == health.AboutKey:
		return []string{"keys", f.Subject}
	case f.Topic == health.AboutIssuer:
		return []string{"issuers", f.Subject}
	case f.Subject != "" && v.NodeByName(f.Subject) != nil:
		return []string{"nodes", f.Subject}
	}
	return []string{"overview"}
}

// readableChains returns the issuers that a principal may read, and the CAs in their chains.
func readableChains(v *state.View, me *lifecycle.Principal) map[lifecycle.KeyID]bool {
	issuers := map[lifecycle.KeyID]bool{}
	for _, ca := range v.CACerts("") {
		if access.Decide(me, permission.KeyRead, ca.Issuer).Allowed {
			for _, link := range health.Chain(v, ca) {
				issuers[link.Issuer] = true
			}
		}
	}
	return issuers
}
