// Package replaytest checks that Apply still gives the results that each release stored. A node
// rebuilds its state from its Raft log, so a changed outcome of an old entry stops it.
//
// Each file in testdata has the commands from the Raft log of a stopped test cluster that one
// release ran, starting at entry 1. The expected digests and log roots are that release's own:
// they come from the checkpoints in the log, and from the node's state file.
//
// The logs do not exercise every condition on the format. So a passing test does not show that
// such a condition can be deleted.
//
// To add a log, exercise a cluster of the release, stop it cleanly, and run:
//
//	go test ./cluster/replaytest -run TestRecord -record DATA_DIR -name format10-SUBJECT
//
// The log is published with the source, so use only throwaway secrets. Never record a file again
// to make TestReplay pass: gate the change on the unreleased format instead.
package replaytest
