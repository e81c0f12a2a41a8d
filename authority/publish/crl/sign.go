package crl

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// maxTimeoutDoublings bounds how far the timeout of a proposal grows.
const maxTimeoutDoublings = 3

// SignWith returns a function for Config.Sign. CRLs take the same steps as every signature
// of this node: admission, audit, verification and release check. elapsed is the signer's
// clock. propose has the leader propose a command about this node. If the log refuses the
// number of the CRL, the key is not used.
func SignWith(s *signing.Signer, node string, elapsed func() time.Duration, propose func(context.Context, command.Body) (state.Outcome, error)) func(context.Context, *lifecycle.CACert, *command.AllocateCRL, []byte) ([]byte, error) {
	var timeouts atomic.Int64 // consecutive proposals that were not answered in time
	return func(ctx context.Context, ca *lifecycle.CACert, announce *command.AllocateCRL, tbs []byte) ([]byte, error) {
		id, err := uuid.NewV7()
		if err != nil {
			return nil, fmt.Errorf("name a request: %w", err)
		}
		req := signing.Request{Caller: authority.Caller{Principal: "node:" + node}, ID: id.String(), Key: string(ca.Issuer), ReceivedAt: elapsed()}
		sig, err := s.SignAsNode(ctx, req, ca.Version, signing.Structure{
			Verb:           "crl.sign",
			RevocationData: true,
			Make:           func(signing.Authorization) ([]byte, error) { return tbs, nil },
			Announce: func(limited context.Context) error {
				if announce == nil {
					return nil
				}
				if n := timeouts.Load(); n > 0 {
					// A slow leader may need longer than request_age even to accept the entry. This
					// attempt then releases nothing, but the next one finds its number reserved.
					var cancel context.CancelFunc
					limited, cancel = context.WithTimeout(ctx, retry<<min(n, maxTimeoutDoublings))
					defer cancel()
				}
				o, err := propose(limited, announce)
				if err != nil && limited.Err() != nil {
					timeouts.Add(1)
				} else {
					timeouts.Store(0)
				}
				if err == nil && !o.OK() {
					err = &authority.Refusal{Code: o.Code, Message: o.Detail}
				}
				return err
			},
			Record: func(context.Context, []byte) (uint64, error) { return 0, nil }, // its number is in the log already
		})
		if err != nil {
			return nil, fmt.Errorf("sign a CRL: %w", err)
		}
		return sig.Bytes, nil
	}
}
