package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/rotation"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// dated is a key whose next rotation step has a date.
type dated struct {
	at  lifecycle.Instant
	key lifecycle.KeyID
}

// cursor returns the cursor of the page that begins with d. Cursors sort as byDate does.
func (d dated) cursor() string { return fmt.Sprintf("%016d-%s", int64(d.at), d.key) }

func (c *call) soonRotations(limit int) (any, error) {
	from := c.query.Get(wire.QueryCursor)
	if date, _, _ := strings.Cut(from, "-"); from != "" && (date == "" || strings.Trim(date, "0123456789") != "") {
		return nil, wire.Errorf(wire.Invalid, "%s: %.40q is not from a list of upcoming rotations", wire.QueryCursor, from)
	}
	l, now := listOf(c, []wire.KeyRotation{}, ""), c.now()
	all, err := c.byDate(now)
	for _, d := range all {
		k := c.snap.Key(d.key)
		if k == nil || d.cursor() < from || !c.readsKey(k.ID) {
			continue
		}
		if len(l.Items) == limit {
			l.Next = wire.Text(d.cursor())
			break
		}
		l.Items = append(l.Items, c.keyRotation(k, rotation.Explain(c.snap.View, k.ID, now)))
	}
	return l, err
}

// byDate returns the keys whose next rotation step has a date, sorted by that date. Finding them
// takes a look at every key.
func (c *call) byDate(now lifecycle.Instant) ([]dated, error) {
	return c.soon.get(c, now, func() (all []dated, keys int, err error) {
		c.snap.EachKey("", func(k *lifecycle.Key) bool {
			keys++
			if at := nextDate(rotation.Explain(c.snap.View, k.ID, now), now); at != 0 {
				all = append(all, dated{at, k.ID})
			}
			return true
		})
		slices.SortFunc(all, func(a, b dated) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.key, b.key)) })
		return all, keys, nil
	})
}

// nextDate returns the next date in the rotation of a key, 0 if there is none.
func nextDate(p rotation.Progress, now lifecycle.Instant) (first lifecycle.Instant) {
	if p.Pause != nil {
		p.EarliestAt = 0
	}
	for _, step := range append([]rotation.Progress{p}, p.Retiring...) {
		if step.EarliestAt > now && (first == 0 || step.EarliestAt < first) {
			first = step.EarliestAt
		}
	}
	return first
}
