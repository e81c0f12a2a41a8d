package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/chancery-project/chancery/transport/wire"
)

// An AlgorithmTester verifies one item of a test with test.JWKS or test.PEM. It returns nil only if
// the signature is valid. It must not install those keys, and must not require claims.
type AlgorithmTester func(ctx context.Context, test *wire.AlgorithmTest, item wire.AlgorithmTestItem) error

// TestWithKeySet is the AlgorithmTester of an application that verifies with a KeySet.
func TestWithKeySet(_ context.Context, test *wire.AlgorithmTest, item wire.AlgorithmTestItem) error {
	set, err := ParseKeySet(test.JWKS)
	if err == nil {
		_, _, err = set.jws(item.Token, nil)
	}
	return err
}

// run returns the valid items if tester agrees with this package about all of them. It does not return
// a wrong answer, because the node would then also reject the proofs for the keys in use.
func (tester AlgorithmTester) run(ctx context.Context, test *wire.AlgorithmTest) (valid []int, err error) {
	if tester == nil {
		return nil, errors.New("no test is configured: pass --test-exec to chancery consumer run, or set Follower.TestAlgorithm")
	}
	for _, item := range test.Items {
		isValid := TestWithKeySet(ctx, test, item) == nil
		switch err := tester(ctx, test, item); {
		case isValid && err != nil:
			return nil, fmt.Errorf("the verifier rejects a valid signature: %w", err)
		case !isValid && err == nil:
			return nil, errors.New("the verifier accepts an invalid signature")
		case isValid:
			valid = append(valid, item.Item)
		}
	}
	return valid, nil
}
