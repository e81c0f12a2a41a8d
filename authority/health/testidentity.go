package health

import (
	"fmt"

	"github.com/chancery-project/chancery/authority/internal/testgrant"
	"github.com/chancery-project/chancery/fsm/command"
)

// suspendedTestIdentities adds a notice for each key for which a consumer's test identity is suspended.
func (p *problems) suspendedTestIdentities() {
	tense := "is suspended"
	if !testgrant.Enforced(p.View) {
		tense = "will be suspended at the format raise"
	}
	for _, c := range p.View.Consumers() {
		for _, s := range testgrant.Suspensions(p.View, c.Name) {
			p.record(Problem{
				Code:    codeTestIdentitySuspended,
				Key:     s.Key,
				Message: fmt.Sprintf("the test identity of consumer %s of %s %s for %s: %s", c.Name, c.Owner, tense, s.Key, s.Reason),
				Hint:    testgrant.SetAgainCommand(p.View, c.Name, command.TestIdentityOf(c.TestIdentity)),
			}, c.Name, "")
		}
	}
}
