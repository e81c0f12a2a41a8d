package lifecycle

// Distrusted reports whether the node is quarantined other than by a drain, and so may be
// compromised. It returns false for nil.
func (n *Node) Distrusted() bool { return n != nil && n.Status == Quarantined && n.DrainedUntil == 0 }
