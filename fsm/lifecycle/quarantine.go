package lifecycle

// Distrusted reports whether the node is quarantined other than by a drain, and so may be
// compromised. It returns false for nil.
func (n *Node) Distrusted() bool { return n != nil && n.Status == Quarantined && n.DrainedUntil == 0 }

// Trusted reports whether the node is a member, or will be one again when its drain expires.
func (n *Node) Trusted() bool {
	return n.Status == Member || n.Status == Quarantined && !n.Distrusted()
}
