// Package shell keeps a released name. New code imports fsm/shell.
package shell

import "github.com/chancery-project/chancery/fsm/shell"

// Quote returns word as one word of a POSIX shell command.
func Quote(word string) string { return shell.Quote(word) }
