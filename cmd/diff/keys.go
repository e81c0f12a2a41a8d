package diff

import (
	"cmp"
	"fmt"
	"reflect"
	"strconv"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

const finalEnd = "a revocation is final"

func (c *comparison) key(was, is *lifecycle.Key) {
	switch {
	case is == nil && was.Sharing != nil:
		c.add(Change{Subject: "key " + string(was.ID), What: gone, Note: "it was shared: import it from its file or an exported escrow copy, or adopt it again"})
		return
	case is == nil:
		c.add(Change{Subject: "key " + string(was.ID), What: gone, Next: create(was), Note: "its new key pairs have other kids"})
		return
	case was == nil:
		ch := Change{Subject: "key " + string(is.ID), What: "was created", Acts: origin(is.Created)}
		if c.inUse(is) {
			ch.Next, ch.Note = typed("key", "revoke", string(is.ID), "--reason", string(lifecycle.CessationOfOperation)), finalEnd
		}
		c.add(ch)
		return
	}
	c.policy(was, is)
	name := string(is.ID)
	if next := algorithm(is.ForVersion(is.Newest)); next != algorithm(was.ForVersion(was.Newest)) || algorithm(is) != algorithm(was) {
		c.add(Change{Subject: "key " + name, What: fmt.Sprintf("signed with %s and signs with %s; its newest version has %s", algorithm(was), algorithm(is), next),
			Note: "to undo a change of algorithm, use chancery rotation rollback before the activation, and chancery key rotate --alg after it"})
	}
	if before, after := c.custody(was), c.custody(is); before != after {
		c.add(Change{Subject: "key " + name, What: "custody changed from " + before + " to " + after,
			Note: "existing copies cannot be recalled; if this was not intended, revoke the affected versions"})
	}
	switch {
	case was.Pause == nil && is.Pause != nil:
		p := is.Pause
		c.add(Change{Subject: "key " + name, What: "has a paused rotation: " + p.Reason, Acts: c.is.acts(name, state.EventRotationPaused), Undo: typed("rotation", "resume", name)})
	case was.Pause != nil && is.Pause == nil:
		c.add(Change{Subject: "key " + name, What: "has a rotation that goes on", Acts: c.is.acts(name, state.EventRotationResumed), Undo: typed("rotation", "pause", name, "--reason", was.Pause.Reason)})
	}
}

func algorithm(k *lifecycle.Key) string { return k.Alg.Describe(k.Bits) }

// custody describes who receives the key's new versions.
func (c *comparison) custody(k *lifecycle.Key) string {
	if k.Sharing == nil {
		return string(k.Custody)
	}
	holders := ""
	for _, id := range k.Sharing.Nodes {
		name := string(id)
		if n := cmp.Or(c.is.nodes[name], c.was.nodes[name]); n != nil {
			name = n.Name
		}
		holders = join(holders, name)
	}
	return fmt.Sprintf("shared (%s; escrow key %s)", cmp.Or(holders, "all signers"), cmp.Or(k.Sharing.EscrowKeyHash(), "none"))
}

// inUse reports whether a version of the key signs, or may sign later.
func (c *comparison) inUse(k *lifecycle.Key) bool {
	for _, v := range c.is.versions {
		if v.Key == k.ID && v.State <= lifecycle.Suspended {
			return true
		}
	}
	return false
}

// policy compares what `key policy set` changes.
func (c *comparison) policy(was, is *lifecycle.Key) {
	name := string(is.ID)
	words, what := []string{"key", "policy", "set", name}, ""
	fields := differences(was.Policy, is.Policy)
	if len(fields) > 0 {
		words, what = append(words, "--policy", "-"), changed(fields)
	}
	for i, f := range fields {
		if f.name == "issuer" && was.Policy.Issuer == "" {
			fields[i].was = []byte(`"none"`) // key policy set rejects an empty value
		}
	}
	for _, f := range []struct{ name, flag, was, is string }{{"owner", "--owner", was.Owner, is.Owner}, {"business reason", "--reason", was.Reason, is.Reason}} {
		if f.was != f.is {
			words, what = append(words, f.flag, f.was), join(what, fmt.Sprintf("%s %q became %q", f.name, f.was, f.is))
		}
	}
	note := ""
	if !reflect.DeepEqual(was.Labels, is.Labels) {
		what = join(what, fmt.Sprintf("labels %s became %s", labelText(was.Labels), labelText(is.Labels)))
		words = append(words, labelFlags(was.Labels)...)
		if len(was.Labels) == 0 {
			note = "a key that has labels keeps at least one"
		}
	}
	if what == "" {
		return
	}
	ch := Change{Subject: "key " + name, What: what, Acts: c.is.acts(name, state.EventKeyPolicyChanged, state.EventKeyConfirmed), Note: note}
	switch {
	case len(fields) > 0:
		ch.Undo = fed([]string{object(fields)}, words...)
	case len(words) > 4:
		ch.Undo = typed(words...)
	}
	c.add(ch)
}

func join(a, b string) string {
	if a == "" {
		return b
	}
	return a + ", " + b
}

func labelText(labels []lifecycle.Label) string {
	text := ""
	for _, l := range labels {
		text = join(text, l.Name+"="+l.Value)
	}
	return cmp.Or(text, "(nothing)")
}

func labelFlags(labels []lifecycle.Label) (words []string) {
	for _, l := range labels {
		words = append(words, "--label", l.Name+"="+l.Value)
	}
	return words
}

// create returns the command that makes such a key. An issuer gets its terms afterwards.
func create(k *lifecycle.Key) string {
	words := []string{"key", "create", string(k.ID), "--purpose", string(k.Purpose)}
	if k.Purpose == lifecycle.ForCertificate {
		words = []string{"issuer", "create", string(k.ID)}
	}
	words = append(words, "--alg", string(k.Alg), "--owner", k.Owner, "--reason", k.Reason)
	if k.Bits != 0 {
		words = append(words, "--bits", strconv.Itoa(k.Bits))
	}
	if k.Purpose == lifecycle.ForCertificate {
		return typed(words...)
	}
	if k.Issuer != "" {
		words = append(words, "--issuer", string(k.Issuer))
	}
	words = append(words, labelFlags(k.Labels)...)
	if fields := differences(k.Policy, lifecycle.DefaultPolicy(k.Purpose, k.Alg)); len(fields) > 0 {
		return fed([]string{object(fields)}, append(words, "--policy", "-")...)
	}
	return typed(words...)
}
