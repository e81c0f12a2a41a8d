// Package tree implements an ordered map with immutable versions. A fork of a tree shares all
// nodes with it, and copies only those that it changes.
//
// It is a B+ tree: the values are in the leaves, in key order. Most slices have no spare
// capacity, so a value costs little more than itself and its key.
//
// Concurrency: there are no locks. Any number of goroutines may read and fork a tree while
// nobody writes to it. Only one goroutine may use a fork that is being written.
package tree

import "strings"

// most is the largest number of entries in a node. With small nodes a write copies less; with
// large nodes the tree has fewer levels.
const most = 16

// joined is the largest number of entries of two neighbours that are joined. It is below
// most, so that the next write does not split the node again.
const joined = most * 3 / 4

// Tree is an ordered map; the zero value is empty. After a tree was forked or copied, nobody
// may write to it.
type Tree[V any] struct {
	root *node[V]
	len  int
	gen  uint64 // generation of the nodes that only this tree uses; no node has a higher one
}

type node[V any] struct {
	gen   uint64
	items []item[V] // of a leaf, in key order
	kids  []kid[V]  // of an inner node, in key order
}

type item[V any] struct {
	key   string
	value V
}

// kid is a child node. low is at most its smallest key, and greater than all keys of the
// previous children.
type kid[V any] struct {
	low  string
	node *node[V]
}

// Same reports whether two trees that nobody writes to share all their nodes. If not, their values
// may still be equal.
func (t Tree[V]) Same(other Tree[V]) bool { return t.root == other.root }

// Fork returns a tree with the same values that can be written to. t does not change.
func (t Tree[V]) Fork() Tree[V] {
	t.gen++
	return t
}

// Len returns the number of values.
func (t Tree[V]) Len() int { return t.len }

// Get returns the value of a key.
func (t Tree[V]) Get(key string) (value V, ok bool) {
	n := t.root
	if n == nil {
		return value, false
	}
	for n.kids != nil {
		n = n.kids[n.way(key)].node
	}
	i, ok := n.find(key)
	if !ok {
		return value, false
	}
	return n.items[i].value, true
}

// Ascend calls fn for all keys >= from, in order, until fn returns false. fn must not write
// to the tree.
func (t Tree[V]) Ascend(from string, fn func(key string, value V) bool) {
	if t.root != nil {
		t.root.ascend(from, fn)
	}
}

// AscendPrefix calls fn for all keys that begin with prefix, in order, until fn returns
// false.
func (t Tree[V]) AscendPrefix(prefix string, fn func(key string, value V) bool) {
	t.Ascend(prefix, func(key string, value V) bool { return strings.HasPrefix(key, prefix) && fn(key, value) })
}

func (n *node[V]) ascend(from string, fn func(string, V) bool) bool {
	if n.kids == nil {
		i, _ := n.find(from)
		for ; i < len(n.items); i++ {
			if !fn(n.items[i].key, n.items[i].value) {
				return false
			}
		}
		return true
	}
	for i := n.way(from); i < len(n.kids); i++ {
		if !n.kids[i].node.ascend(from, fn) {
			return false
		}
		from = "" // all keys in the following children are greater
	}
	return true
}

// find returns the position of the key in a leaf, or where to insert it.
func (n *node[V]) find(key string) (int, bool) {
	lo, hi := 0, len(n.items)
	for lo < hi {
		mid := int(uint(lo+hi) / 2)
		switch c := strings.Compare(n.items[mid].key, key); {
		case c == 0:
			return mid, true
		case c < 0:
			lo = mid + 1
		default:
			hi = mid
		}
	}
	return lo, false
}

// way returns the position of the only child that can contain the key.
func (n *node[V]) way(key string) int {
	lo, hi := 1, len(n.kids)
	for lo < hi {
		if mid := int(uint(lo+hi) / 2); n.kids[mid].low <= key {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo - 1
}
