package health_test

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func init() {
	ruleCases = append(ruleCases,
		ruleCase{"key_not_shared", warns(key, "ci", "chancery key rotate ci --custody shared"), artifactKey(true, func(*command.CreateKey) {})},
		ruleCase{"key_not_shared", warns(key, "ci", "chancery key export ci --version 2"), func(w *world) {
			artifactKey(true, func(*command.CreateKey) {})(w)
			w.bind("ci", 1, 0, 1, 2)
			w.do(&command.ActivateVersion{Key: "ci", Version: 1})
		}},
		ruleCase{"key_not_shared", nil, artifactKey(false, func(*command.CreateKey) {})},
		ruleCase{"key_not_shared", nil, artifactKey(true, func(c *command.CreateKey) { c.DeclinedSharing = true })},
		ruleCase{"key_not_shared", nil, artifactKey(true, func(c *command.CreateKey) { c.Policy.Require = []string{lifecycle.NonExtractable} })},
	)
}

// artifactKey creates the distributed key "ci", in a cluster with or without an escrow key. It revokes the
// CAs, which are not shared either.
func artifactKey(hasKit bool, edit func(*command.CreateKey)) func(*world) {
	return func(w *world) {
		if w.View().Cluster().Format < command.Format10 {
			w.do(&command.RaiseFormat{Format: command.Format10})
		}
		if hasKit {
			escrow := []byte("escrow")
			w.do(&command.SetSettings{Settings: w.View().Cluster().Settings, Kit: &lifecycle.Kit{RecoveryKeySHA256: strings.Repeat("0", 64),
				BackupRecipient: "age1test", EscrowKeySHA256: fmt.Sprintf("%x", sha256.Sum256(escrow)), EscrowKey: escrow}})
		}
		w.do(&command.Revoke{Key: "corp", Reason: lifecycle.Superseded}, &command.Revoke{Key: "root", Reason: lifecycle.Superseded})
		w.planKey("ci", func(c *command.CreateKey) {
			c.Purpose, c.Policy = lifecycle.ForArtifact, lifecycle.DefaultPolicy(lifecycle.ForArtifact, c.Alg)
			edit(c)
		})
	}
}
