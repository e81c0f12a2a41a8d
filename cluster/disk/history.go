package disk

// CommitIndex returns the path of the file with the newest entry known to be committed.
func (d *Dir) CommitIndex() string { return d.path("raft", "commit") }

// Conflict returns the path of the file that exists while the leader's log contradicts entries
// that this node has applied. SetAside moves it with the log.
func (d *Dir) Conflict() string { return d.path("raft", "conflict.json") }

// Rollback returns the path of the file that describes a detected rollback of the directory. It
// exists until an operator deletes it.
func (d *Dir) Rollback() string { return d.path("rollback-detected") }
