package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// checkProtected refuses a key pair whose private key can leave its token, or that the
// key's policy does not accept, according to the token's attributes. Current nodes check
// this before they report a key pair, but older ones do not.
func (x *tx) checkProtected(k *lifecycle.Key, version uint64, node lifecycle.NodeID, driver string, attributes []string) Outcome {
	if x.Cluster().Format < command.Format4 {
		return Outcome{}
	}
	name := subject(k.ID, version)
	for _, open := range []string{"CKA_EXTRACTABLE=true", "CKA_SENSITIVE=false"} {
		if driver != lifecycle.DriverSoft && slices.Contains(attributes, open) {
			return refuse(Invalid, name, "the token does not protect the private key: %s", open)
		}
	}
	if err := k.CheckPair(x.Node(node).Name, driver, attributes); err != nil {
		return refuse(Invalid, name, "%v", err)
	}
	return Outcome{}
}

// checkFound checks a key pair that was lost and found again. Its token may have changed,
// so the attributes from its creation do not count.
func (x *tx) checkFound(k *lifecycle.Key, i *lifecycle.Instance, attributes []string) Outcome {
	if x.Cluster().Format >= command.Format4 && i.Driver != lifecycle.DriverSoft && len(attributes) == 0 {
		return refuse(Invalid, subject(k.ID, i.Version), "the node does not say how its token protects the private key")
	}
	return x.checkProtected(k, i.Version, i.Node, i.Driver, attributes)
}

// updatesAttributes reports whether attributes may replace those of a ready instance. They can
// withdraw the evidence for a requirement, but never add it.
func (x *tx) updatesAttributes(i *lifecycle.Instance, attributes []string) bool {
	if x.Cluster().Format < command.Format5 || len(attributes) == 0 || slices.Equal(attributes, i.Attributes) {
		return false
	}
	missing := lifecycle.Policy{Require: lifecycle.Requirements}.Unproven(i.Driver, i.Attributes)
	return !slices.ContainsFunc(missing, func(evidence string) bool { return slices.Contains(attributes, evidence) })
}

// checkRequire refuses fields of a policy that older nodes do not know.
func (x *tx) checkRequire(name lifecycle.KeyID, p lifecycle.Policy) Outcome {
	if format := x.Cluster().Format; len(p.Hashes) > 0 && format < command.Format5 {
		return refuse(FormatTooLow, string(name), "hashes in a policy requires format %d, but the cluster is at %d: upgrade all nodes first", command.Format5, format)
	}
	field := ""
	switch {
	case len(p.Require) > 0:
		field = "require"
	case p.AfterRecovery != "":
		field = "after_recovery"
	}
	if format := x.Cluster().Format; field != "" && format < command.Format4 {
		return refuse(FormatTooLow, string(name), "%s in a policy needs format %d, the cluster is at %d: it rises by itself a day after the last node was upgraded", field, command.Format4, format)
	}
	return Outcome{}
}
