package api

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// allKeys is matched only by a grant for all keys, because no key's name contains an asterisk.
const allKeys lifecycle.KeyID = "*"

// A roleFilter describes what a route omits for callers who lack a permission for all keys.
type roleFilter struct {
	permission permission.Verb
	omitted    string
}

// omits declares the route's roleFilter. The handler still has to filter.
func (r *route) omits(what string, without permission.Verb) *route {
	r.roleFilter = &roleFilter{permission: without, omitted: what}
	return r
}

// roleWarnings depends only on the caller's roles, so it cannot reveal whether hidden rows exist.
func (c *call) roleWarnings() []string {
	f := c.route.roleFilter
	if f == nil || c.holdsForAllKeys(f.permission) {
		return nil
	}
	if issuer := c.query.Get(wire.QueryIssuer); issuer != "" && access.Holds(c.snap.Principal(c.caller.Principal), f.permission, lifecycle.KeyID(issuer)) {
		return nil
	}
	return []string{fmt.Sprintf("your roles may hide %s: a complete result needs the permission %s for all keys", f.omitted, f.permission)}
}

func (c *call) holdsForAllKeys(verb permission.Verb) bool {
	return access.Decide(c.snap.Principal(c.caller.Principal), verb, allKeys).Allowed
}

// unknownNameWarnings reports the filters whose value does not exist. It reveals nothing about a
// name that the caller may not read.
func (c *call) unknownNameWarnings() (warnings []string) {
	unknown := func(kind, name string) {
		warnings = append(warnings, fmt.Sprintf("found no %s named %.80q: check the name with chancery %[1]s list", kind, name))
	}
	visibleKey := func(name string) bool {
		return c.readsKey(lifecycle.KeyID(name)) && c.snap.Key(lifecycle.KeyID(name)) != nil
	}
	switch name := c.query.Get(wire.QueryKey); {
	case name == "":
	case !c.readsKey(lifecycle.KeyID(name)):
		warnings = append(warnings, "found no such key among those that you may read: check your roles with chancery auth whoami")
	case !visibleKey(name):
		unknown("key", name)
	}
	// An SSH CA is a key without an issuer.
	if name := c.query.Get(wire.QueryIssuer); name != "" && c.snap.Issuer(lifecycle.KeyID(name)) == nil && !visibleKey(name) {
		unknown("issuer", name)
	}
	if name := c.query.Get(wire.QueryProfile); name != "" {
		if _, err := issuing.Profile(c.snap.View, name); err != nil {
			unknown("profile", name)
		}
	}
	if name := c.query.Get(wire.QueryActor); name != "" && c.holdsForAllKeys(permission.PrincipalRead) && c.snap.Principal(name) == nil {
		unknown("principal", name)
	}
	return warnings
}

// retentionWarnings returns a warning once the cluster is old enough to have removed such rows.
func (c *call) retentionWarnings(rows string, retention lifecycle.Milliseconds) []string {
	cutoff := c.now().Add(-retention)
	if cutoff <= c.snap.Cluster().Created.At {
		return nil
	}
	return []string{fmt.Sprintf("%s are removed after %s: for older ones, see chancery log list", rows, retention)}
}

// deletedCertificateWarnings reports whether certificate_retention has deleted certificates that q may select.
func (c *call) deletedCertificateWarnings(q state.CertQuery) []string {
	if q.From.Add(state.CertificateGrace) > c.now() { // no such certificate is archived yet
		return nil
	}
	files, err := c.snap.Archives()
	if err != nil {
		return []string{"cannot check for deleted certificates: " + err.Error()}
	}
	var through lifecycle.Instant
	for _, a := range files {
		if a.Stage == lifecycle.ArchiveDeleted {
			through = max(through, a.LastExpiry)
		}
	}
	if through == 0 || q.From > through {
		return nil
	}
	return []string{fmt.Sprintf("certificate_retention has deleted certificates that expired up to %s: only backups have them", through)}
}

// signatureCountWarnings reports why the signature counts of keys may be too high or too low.
// It can wait for an unresponsive node, so routes that signing clients depend on must not call it.
func (c *call) signatureCountWarnings(keys ...lifecycle.KeyID) []string {
	signers := map[lifecycle.NodeID]bool{}
	for _, key := range keys {
		for _, ver := range c.snap.Versions(key) {
			for _, i := range c.snap.Instances(key, ver.Number) {
				if i.AdmittedAt != 0 && i.Node != c.Service.Ledger().NodeID() {
					signers[i.Node] = true
				}
			}
		}
	}
	warnings := canaryWarnings(c.snap.View, keys...)
	for _, n := range c.snap.Nodes() {
		if !signers[n.ID] {
			continue
		}
		const format = "signature counts may omit the last signatures of %s: see chancery report signatures"
		if n.Status == lifecycle.Removed { // a running node may have its name
			warnings = append(warnings, fmt.Sprintf(format, fmt.Sprintf("the former node %s (%s), removed at %s", n.Name, n.ID.Short(), n.RemovedAt)))
		} else if c.isSilent(n.ID) {
			warnings = append(warnings, fmt.Sprintf(format, n.Name+", which is down"))
		}
	}
	return warnings
}

// canaryWarnings returns a warning if a consumer, even a retired one, is registered for one of keys.
func canaryWarnings(v *state.View, keys ...lifecycle.KeyID) []string {
	for _, consumer := range v.Consumers() {
		if slices.ContainsFunc(keys, consumer.Lists) {
			return []string{"signature counts include any canaries (test signatures for verifiers): to separate them, see chancery report signatures"}
		}
	}
	return nil
}
