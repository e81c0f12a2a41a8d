package signing

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/batch"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// A TestTokenCollector obtains a test token of each key pair of a key's active version.
type TestTokenCollector struct {
	Signer *Signer
	// Ask calls Signer.SignTestToken on another node.
	Ask func(context.Context, lifecycle.NodeID, TestTokenRequest) (TestToken, error)

	queues sync.Map // testTokenQueueKey to *testTokenQueue
}

// testTokenQueue serves the concurrent requests of a consumer's machines with one call to a holder. A request
// never joins a call that has begun, so the holder's release check follows the request's arrival.
type testTokenQueue = batch.Batcher[TestTokenRequest, TestToken]

type testTokenQueueKey struct {
	testTokenKey
	holder lifecycle.NodeID
}

// TestTokens are released test tokens, and the key pairs for which there is none.
type TestTokens struct {
	View     *state.View // that admitted the request
	Tokens   []CollectedToken
	Deadline time.Duration // for writing them to the caller; a reading of Config.Elapsed
}

// A CollectedToken is the test token of one key pair, or the reason why there is none.
type CollectedToken struct {
	Holder  *lifecycle.Instance
	Compact string
	Err     error
}

var errStaleTestToken = errors.New("the key or the test identity has just changed")

// Collect returns the test tokens of the caller, which must be a consumer. This node must be able to sign with
// the key. It runs the release check for all tokens once they have arrived, so a fence covers those of other
// nodes too.
func (c *TestTokenCollector) Collect(ctx context.Context, req Request) (*TestTokens, error) {
	var tokens []CollectedToken
	j, err := c.Signer.admitTestToken(req, func(v *state.View) error {
		for n := range tokens {
			if t := &tokens[n]; t.Err == nil && !maySignNow(v, t.Holder) {
				t.Compact, t.Err = "", errStaleTestToken
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	others := otherHolders(j)
	collected := make([]CollectedToken, 1+len(others))
	var wg sync.WaitGroup
	for n, holder := range others {
		wg.Go(func() { collected[1+n] = c.askHolder(ctx, j, holder) })
	}
	own, err := c.Signer.testToken(ctx, j)
	wg.Wait()
	if err != nil {
		return nil, err
	}
	collected[0] = CollectedToken{Holder: j.right.Instance, Compact: own.Compact}

	tokens = collected
	if _, err := c.Signer.verifyRelease(j); err != nil {
		return nil, c.Signer.refused(req, err)
	}
	return &TestTokens{View: j.view, Tokens: tokens, Deadline: j.ReceivedAt + j.limit}, nil
}

func maySignNow(v *state.View, i *lifecycle.Instance) bool {
	return v.RightToSign(state.SigningRequest{Node: i.Node, Key: i.Key, KID: i.KID, Itself: true}).Lacks == 0
}

// otherHolders returns the instances that may sign with another key pair than this node's. The instances of a
// version either all share one key pair, or have one each.
func otherHolders(j *job) (holders []*lifecycle.Instance) {
	for _, i := range j.view.Instances(j.right.Key.ID, j.right.Version.Number) {
		if i.KID != j.right.Instance.KID && maySignNow(j.view, i) {
			holders = append(holders, i)
		}
	}
	return holders
}

// askHolder waits for half of the request's age limit, so that a node that is down only leaves its own token out.
func (c *TestTokenCollector) askHolder(ctx context.Context, j *job, holder *lifecycle.Instance) CollectedToken {
	ctx, cancel := context.WithTimeout(ctx, j.limit/2)
	defer cancel()
	key := testTokenQueueKey{testTokenKey{j.Caller.Principal, holder.Key}, holder.Node}
	queue, _ := c.queues.LoadOrStore(key, &testTokenQueue{Process: func(ctx context.Context, requests []TestTokenRequest) ([]TestToken, error) {
		token, err := c.Ask(ctx, key.holder, requests[0])
		return slices.Repeat([]TestToken{token}, len(requests)), err
	}})
	token, err := queue.(*testTokenQueue).Do(ctx, TestTokenRequest{Key: holder.Key, Consumer: j.Caller.Principal, TokenID: j.Caller.TokenID,
		Admission: j.Caller.Admission, Person: j.Caller.Person, RequestID: j.ID, Remote: j.Caller.Remote})
	switch {
	case err != nil:
		return CollectedToken{Holder: holder, Err: err}
	case token.KID != holder.KID || token.Basis != testTokenBasis(j.view, &j.Request): // one of the two nodes is behind
		return CollectedToken{Holder: holder, Err: errStaleTestToken}
	}
	return CollectedToken{Holder: holder, Compact: token.Compact}
}
