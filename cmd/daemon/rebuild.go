package daemon

import (
	"errors"
	"fmt"
)

// Rebuild prepares a stopped node to start again with an empty state. It moves the files of
// Raft and the state aside as evidence, and keeps identity, audit journal and keys. `chancery
// server` then brings the node back as a new incarnation without a vote. It returns where the
// old files are.
func Rebuild(c Config) (aside string, err error) {
	p, err := openNodeFiles(c)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, p.close()) }()
	if len(p.member.Seeds) < 2 {
		return "", errors.New("rebuild: this node knows of no other node, so there is nobody to get the state from again")
	}
	if err := c.releaseLostEntries(p); err != nil {
		return "", err
	}
	if aside, err = p.dir.SetAside(); err != nil {
		return "", fmt.Errorf("rebuild: %w", err)
	}
	return aside, nil
}
