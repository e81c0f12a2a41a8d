package provision

import (
	"context"
	"slices"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// recordWrappable corrects the attributes of a key pair that was bound before its token was known
// to wrap non-extractable keys. The key pair stays in use.
func (r *Reconciler) recordWrappable(ctx context.Context, i *lifecycle.Instance, attributes []string) {
	if !slices.Contains(attributes, hsm.WrappableAttribute) || slices.Contains(i.Attributes, hsm.WrappableAttribute) {
		return
	}
	_, err := r.Reporter.Propose(ctx, &command.ReportCondition{
		Key: i.Key, Version: i.Version, Node: i.Node, Condition: lifecycle.Ready,
		Detail: "the token wraps non-extractable keys", Attributes: attributes,
	})
	if err != nil { // the next inventory retries
		r.Log.Warn("cannot record that the key is wrappable", "key", i.Key, "version", i.Version, "err", err)
	}
}
