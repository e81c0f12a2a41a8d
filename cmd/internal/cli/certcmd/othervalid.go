package certcmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxSerialsInCommand is the number of serials up to which a suggested command lists them.
const maxSerialsInCommand = 50

// otherValid collects the certificates that a revocation leaves to the holders of the revoked ones.
type otherValid map[string]bool

func (o otherValid) add(op *wire.Operation) {
	for _, c := range op.Revoked {
		for _, serial := range c.OtherValid {
			o[serial] = true
		}
	}
}

// remove drops certificates that another request of the same command revokes.
func (o otherValid) remove(serialsByIssuer map[string][]string) {
	for _, serials := range serialsByIssuer {
		for _, serial := range serials {
			delete(o, serial)
		}
	}
}

// warnings returns the warning about the collected certificates, if there are any.
func (o otherValid) warnings(reason lifecycle.Reason) []string {
	serials := output.SortedKeys(o)
	if len(serials) == 0 {
		return nil
	}
	if reason.IsCompromise() { // their keys were not reported
		reason = lifecycle.CessationOfOperation
	}
	selection := serials
	if len(serials) > maxSerialsInCommand {
		selection = []string{"--name NAME"}
	}
	command := slices.Concat([]string{"chancery cert revoke"}, selection, []string{"--reason", string(reason)})
	return []string{fmt.Sprintf("%s of the same holder %s still valid, and may be used to renew. To revoke %s too: %s",
		output.Count(len(serials), "other certificate"), output.Plural(len(serials), "is", "are"), output.Plural(len(serials), "it", "them"), strings.Join(command, " "))}
}
