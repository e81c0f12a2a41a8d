package est

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// A Label is the optional path segment that selects an issuer and a profile.
type Label struct {
	issuer  lifecycle.KeyID
	profile string
}

// ParseLabels parses labels of the form ISSUER.PROFILE.
func ParseLabels(names []string) ([]Label, error) {
	var labels []Label
	for _, name := range names {
		l := splitLabel(name)
		if err := cmp.Or(lifecycle.CheckName("issuer", string(l.issuer)), lifecycle.CheckName("profile", l.profile)); err != nil {
			return nil, fmt.Errorf("%q must be ISSUER.PROFILE, such as tls.devices: %w", name, err)
		}
		labels = append(labels, l)
	}
	return labels, nil
}

func splitLabel(name string) Label {
	issuer, profile, _ := strings.Cut(name, ".")
	return Label{lifecycle.KeyID(issuer), profile}
}

func (l Label) String() string { return string(l.issuer) + "." + l.profile }

// check returns why devices cannot use the label.
func (l Label) check(v *state.View) error {
	key := v.Key(l.issuer)
	if key == nil || v.Issuer(l.issuer) == nil {
		return fmt.Errorf("there is no issuer %s: see chancery issuer list", l.issuer)
	}
	if key.Custody == lifecycle.Distributed {
		return fmt.Errorf("%s has a different CA certificate on each node, but EST responses have no chain: run chancery key rotate %[1]s --custody shared", l.issuer)
	}
	// Custody changes once a node has the shared version, which may be long before that version is active.
	active := slices.DeleteFunc(v.CACerts(l.issuer), func(ca *lifecycle.CACert) bool { return ca.Version != key.Active })
	if len(active) > 1 {
		return fmt.Errorf("the active version of %s still has a different CA certificate on each node: see chancery key show %[1]s, and finish the rotation", l.issuer)
	}
	profile, err := issuing.Profile(v, l.profile)
	if err != nil {
		return err
	}
	if profile.ForSSH() || profile.Terms.CA != nil {
		return fmt.Errorf("profile %s is for CA or SSH certificates: choose another in est.labels", l.profile)
	}
	return nil
}

// checkLabel fails if the label is unusable. The caller may be anonymous, so the cause goes only to the
// log.
func (c *call) checkLabel() error {
	cause := c.label.check(c.Ledger.View())
	if cause == nil {
		return nil
	}
	if _, err := c.freshView(); err != nil { // the issuer or profile may be missing only on this node
		return err
	}
	c.warn("cannot serve an EST label", cause)
	return wire.Errorf(wire.NotFound, "label %s is unavailable: the node's log has the cause", c.label)
}

type warningKey struct {
	label   Label
	message string
}

// warn logs a message at most once a minute for each label, because anonymous callers can trigger it.
func (c *call) warn(message string, cause error) {
	minute := c.Clock().Truncate(time.Minute)
	if last, _ := c.lastWarning.Swap(warningKey{c.label, message}, minute); last != minute {
		c.Logger.Warn(message, "label", c.label.String(), "err", cause)
	}
}
