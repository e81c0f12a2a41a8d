package pkitest

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/state"
)

// WithoutSalts returns a command with the certificate records of a release before format 8, if the cluster
// is that old. With it, a test can use the issuing service to create old rows, and then raise the format.
func WithoutSalts(v *state.View, body command.Body) command.Body {
	if v.Cluster().Format >= command.Format8 {
		return body
	}
	switch c := body.(type) {
	case *command.IssueIntents:
		items := slices.Clone(c.Items)
		for i := range items {
			items[i].Salt = nil
		}
		return &command.IssueIntents{Node: c.Node, Items: items}
	case *command.IssueCertificates:
		old := *c
		old.Items = slices.Clone(c.Items)
		for i := range old.Items {
			old.Items[i].Salt = nil
		}
		return &old
	}
	return body
}
