package tree

// AscendUnshared calls fn for the keys in the nodes that t does not share with other, in order. They
// include every key that other lacks or maps to another value. Nobody may write to either tree.
func (t Tree[V]) AscendUnshared(other Tree[V], fn func(key string)) {
	if t.len > 0 {
		t.root.ascendUnshared(other, fn)
	}
}

func (n *node[V]) ascendUnshared(other Tree[V], fn func(string)) {
	if other.hasNode(n) {
		return
	}
	for _, kid := range n.kids {
		kid.node.ascendUnshared(other, fn)
	}
	for _, item := range n.items {
		fn(item.key)
	}
}

// hasNode looks for want on the path to its first key.
func (t Tree[V]) hasNode(want *node[V]) bool {
	var first string
	want.ascend("", func(key string, _ V) bool {
		first = key
		return false
	})
	n := t.root
	for n != nil && n != want && n.kids != nil {
		n = n.kids[n.way(first)].node
	}
	return n == want
}
