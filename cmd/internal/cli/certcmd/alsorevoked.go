package certcmd

import (
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

// alsoRevoked collects the certificates that revocations cover besides the selected ones: the rest of each
// series of renewals, and after a compromise those with the same public key.
type alsoRevoked struct {
	serials  map[string]bool
	unlisted int // more than the responses could list
}

func (a *alsoRevoked) add(op *wire.Operation) {
	if a.serials == nil {
		a.serials = map[string]bool{}
	}
	for _, serial := range op.AlsoRevoked {
		a.serials[serial] = true
	}
	a.unlisted += op.AlsoRevokedCount - len(op.AlsoRevoked)
}

// remove drops the certificates that other requests of the same command select.
func (a *alsoRevoked) remove(serialsByIssuer map[string][]string) {
	for _, serials := range serialsByIssuer {
		for _, serial := range serials {
			delete(a.serials, serial)
		}
	}
}

func (a *alsoRevoked) count() int { return len(a.serials) + a.unlisted }

// describe adds the certificates to both text formats.
func (a *alsoRevoked) describe(v *output.View, plan bool) {
	if a.count() == 0 {
		return
	}
	label, verb := "revoked with it", "Also revoked"
	if plan {
		label, verb = "would also revoke", "Would also revoke"
	}
	serials, count := output.SortedKeys(a.serials), output.Count(a.count(), "certificate")
	v.AddField(label, count+": "+strings.Join(serials, " "))
	v.Summary.Note(fmt.Sprintf("%s %s of the same series of renewals or key: %s", verb, count, shortList(serials)))
}

// describeAlsoReleased adds the other certificates that a release reinstates to both text formats.
func describeAlsoReleased(v *output.View, op *wire.Operation) {
	if op.AlsoReleasedCount == 0 {
		return
	}
	label, verb := "reinstated with it", "Also reinstated"
	if op.Plan {
		label, verb = "would also reinstate", "Would also reinstate"
	}
	count := output.Count(op.AlsoReleasedCount, "certificate")
	v.AddField(label, count+": "+strings.Join(op.AlsoReleased, " "))
	v.Summary.Note(fmt.Sprintf("%s %s of the same series of renewals: %s", verb, count, shortList(op.AlsoReleased)))
}
