package state

import (
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/fsm/tree"
)

// hot is an immutable version of the hot tables, shared by all readers.
type hot struct {
	tables [maxHot]tree.Tree[any]
}

// maxHot is how many hot tables there may be.
const maxHot = 36

// hotPlace is the position of a table in hot. Cold tables have none.
var hotPlace = func() map[Table]int {
	place := map[Table]int{}
	for _, t := range Tables {
		if t.Hot() {
			place[t] = len(place)
		}
	}
	if len(place) > maxHot {
		panic(fmt.Sprintf("%d hot tables: raise maxHot", len(place)))
	}
	return place
}()

// table returns a table for reading.
func (h *hot) table(t Table) tree.Tree[any] { return h.tables[placeOf(t)] }

func placeOf(t Table) int {
	i, ok := hotPlace[t]
	if !ok {
		panic(fmt.Sprintf("table %q is not hot", t))
	}
	return i
}

// get finds a row, nil for a cold table. A plan may name rows of any table.
func (h *hot) get(t Table, key string) (row any, ok bool) {
	i, ok := hotPlace[t]
	if !ok {
		return nil, false
	}
	return h.tables[i].Get(key)
}

// rows reads the hot tables: those of a View, or those of an entry with its changes so far.
type rows struct{ hot *hot }

func get[T any](h *hot, t Table, key string) *T {
	if row, ok := h.get(t, key); ok {
		return row.(*T)
	}
	return nil
}

// ascend calls fn for each row of a table whose key begins with prefix, until fn
// returns false.
func ascend[T any](h *hot, t Table, prefix string, fn func(*T) bool) {
	h.table(t).AscendPrefix(prefix, func(_ string, row any) bool { return fn(row.(*T)) })
}

// ascendFrom is ascend that begins at a key.
func ascendFrom[T any](h *hot, t Table, prefix, from string, fn func(*T) bool) {
	h.table(t).Ascend(prefix+from, func(key string, row any) bool {
		return strings.HasPrefix(key, prefix) && fn(row.(*T))
	})
}

func list[T any](h *hot, t Table, prefix string) (out []*T) {
	ascend(h, t, prefix, func(r *T) bool { out = append(out, r); return true })
	return out
}

// rows counts all rows.
func (h *hot) rows() (n int) {
	for i := range h.tables {
		n += h.tables[i].Len()
	}
	return n
}

// hotTx writes hot rows to its own copy-on-write tables.
type hotTx struct {
	rows
	own bool // the tables are its own: not before the first write, nor after freeze
}

func (x *hotTx) put(t Table, key string, row any) (old any, existed bool) {
	return x.table(t).Put(key, row)
}

func (x *hotTx) drop(t Table, key string) (old any, existed bool) {
	if _, existed = x.hot.get(t, key); !existed {
		return nil, false
	}
	return x.table(t).Delete(key)
}

// table returns a table for writing.
func (x *hotTx) table(t Table) *tree.Tree[any] {
	if !x.own {
		shared := x.hot
		x.hot, x.own = new(hot), true
		for i := range shared.tables {
			x.hot.tables[i] = shared.tables[i].Fork()
		}
	}
	return &x.hot.tables[placeOf(t)]
}

// freeze returns an immutable version with everything written so far. Later changes go to
// another copy. Scans use such a version, so they may write.
func (x *hotTx) freeze() *hot {
	x.own = false
	return x.hot
}
