package health_test

import (
	"crypto/sha256"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func (w *world) addConsumerToken(id string, ttl lifecycle.Milliseconds) {
	hash := sha256.Sum256([]byte(id))
	w.do(&command.AddToken{ID: id, Principal: "deploy", Hash: hash[:], ExpiresAt: w.Clock().At().Add(ttl)})
}

// consumerTokenAged registers a required consumer whose token lasts 90 days, and lets time pass.
func consumerTokenAged(age time.Duration, then ...func(*world)) func(*world) {
	return func(w *world) {
		w.activeKey(0, 1, 2)
		w.registerConsumer(lifecycle.Required)
		w.addConsumerToken("first-token", 90*lifecycle.Day)
		w.pass(age)
		for _, change := range then {
			change(w)
		}
	}
}

func renewConsumerToken(w *world)  { w.addConsumerToken("second-token", 90*lifecycle.Day) }
func revokeConsumerToken(w *world) { w.do(&command.RevokeToken{ID: "first-token"}) }

func TestConsumerFindingsThatPassTheCheck(t *testing.T) {
	for name, tt := range map[string]struct {
		code    health.Code
		problem bool
		change  func(*world)
	}{
		"required consumer without a token": {"consumer_token_invalid", true, consumerTokenAged(0, revokeConsumerToken)},
		"advisory consumer without a token": {"consumer_token_invalid", false, func(w *world) {
			w.activeKey(0, 1, 2)
			w.registerConsumer(lifecycle.Advisory)
			w.addConsumerToken("first-token", lifecycle.Day)
			revokeConsumerToken(w)
		}},
		"unconfirmed key pair, one signer":  {"node_keys_pending", true, unconfirmedKeyPairs(0)},
		"unconfirmed key pair, two signers": {"node_keys_pending", false, unconfirmedKeyPairs(0, 1)},
	} {
		w := newWorld(t)
		tt.change(w)
		matches := func(f health.Finding) bool {
			return f.Code == tt.code && strings.Contains(f.Message, "deploy of o@example.com")
		}
		problem, notice := slices.ContainsFunc(w.input().Findings(), matches), slices.ContainsFunc(w.input().Notices(), matches)
		if problem != tt.problem || notice == tt.problem {
			t.Errorf("%s: problem %t, notice %t", name, problem, notice)
		}
	}
}

func unconfirmedKeyPairs(signers ...int) func(*world) {
	return func(w *world) {
		w.activeKey(signers...)
		w.registerConsumer(lifecycle.Required)
		w.pass(7 * day)
	}
}
