package nodetrust

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// formerPrefix begins a comment line in a CA bundle. PEM readers skip such lines.
const formerPrefix = "# former node CA sha256:"

func formerComment(ca []byte) string { return fmt.Sprintf("%s%x", formerPrefix, sha256.Sum256(ca)) }

// FormerComments returns the lines that precede a bundle of the DER certificates cas if only one
// member is left, as after a restore. They mark the CAs of all other nodes. Without them, a client
// would wait forever for a second node of the bundle to sign a member list.
func FormerComments(nodes []*lifecycle.Node, cas [][]byte) string {
	var members []string
	for _, n := range nodes {
		if n.Status == lifecycle.Member || n.Voter {
			members = append(members, string(n.CACert))
		}
	}
	if len(members) != 1 {
		return ""
	}
	var comments strings.Builder
	for _, ca := range cas {
		if string(ca) != members[0] {
			comments.WriteString(formerComment(ca) + "\n")
		}
	}
	return comments.String()
}

// Comments returns the lines of a bundle that came from FormerComments.
func Comments(bundle string) string {
	var comments strings.Builder
	for line := range strings.Lines(strings.TrimPrefix(bundle, "\ufeff")) {
		if line = strings.TrimSpace(line); strings.HasPrefix(line, formerPrefix) {
			comments.WriteString(line + "\n")
		}
	}
	return comments.String()
}

// IsFormer reports whether the comments of a bundle mark the DER certificate ca.
func IsFormer(comments string, ca []byte) bool { return strings.Contains(comments, formerComment(ca)) }
