package command

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// EpochNamespace is the namespace of an admin's SSH signature over an epoch statement.
const EpochNamespace = "chancery-epoch"

// EpochStatementPrefix returns the first lines of the statement for an epoch.
func EpochStatementPrefix(cluster string, epoch uint64) string {
	return fmt.Sprintf("chancery-epoch/1\ncluster: %s\nepoch: %d\n", cluster, epoch)
}

// StatementFor returns the text that an admin signs to let survivor continue alone. It covers
// every field except Statement, SPKI and Signature. at is the admin's time and is only informative.
//
// Nodes of earlier releases read the first lines and the "gone" lines, so those must not change.
func (c *BeginEpoch) StatementFor(cluster string, survivor lifecycle.NodeID, at string) string {
	b := fmt.Appendf(nil, "%sbase: entry %d\nat: %s\n", EpochStatementPrefix(cluster, c.Epoch), c.Base, at)
	for _, id := range c.Gone {
		b = fmt.Appendf(b, "gone: %s\n", id)
	}
	b = fmt.Appendf(b, "node: %s\nincarnation: %s\nskipped: %d\nheld: %t\nholds-all: %t\n", survivor, c.Incarnation, c.Skipped, c.Held, c.HoldsAll)
	if c.Node != nil {
		b = fmt.Appendf(b, "restored: %s %x\n", c.Node.Name, sha256.Sum256(Marshal(c.Node)))
	}
	if c.Replaces != "" {
		b = fmt.Appendf(b, "replaces: %s\n", c.Replaces)
	}
	return string(b)
}

// MatchesStatement reports whether c.Statement describes exactly this command.
func (c *BeginEpoch) MatchesStatement(cluster string, survivor lifecycle.NodeID) bool {
	_, rest, _ := strings.Cut(c.Statement, "\nat: ")
	at, _, _ := strings.Cut(rest, "\n")
	return c.Statement == c.StatementFor(cluster, survivor, at)
}
