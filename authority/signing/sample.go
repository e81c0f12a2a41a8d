package signing

import (
	"bytes"
	"context"
	"fmt"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// SignSample signs the sample of a kid with this node's instance; see lifecycle.SampleMessage. Like a
// canary, it needs a lease, is audited first and passes a release check. Its audit records have kinds
// of their own, so that it does not count as a use of the key.
func (s *Signer) SignSample(ctx context.Context, kid string) ([]byte, error) {
	v := s.Ledger.View()
	j := &job{Request: Request{ReceivedAt: s.Elapsed()}, verb: "key.sample", limit: s.maxAge(v), view: v}
	var err error
	if j.right, err = s.checkSampleRight(v, kid); err != nil {
		return nil, err
	}
	j.Key, j.Caller.Principal = string(j.right.Key.ID), "node:"+j.right.Node.Name
	message, alg := v.SampleMessage(j.right.Instance)
	tbs := hsm.Digest(alg, message)
	if err := s.enqueue(ctx, j, 1); err != nil {
		return nil, err
	}
	defer j.ticket.Close()
	if _, err := s.Audit.AppendBatch(ctx, []audit.Record{j.record(audit.SampleIntent, s.Clock(), tbs)}); err != nil {
		return nil, fmt.Errorf("%w: %w", authority.ErrAudit, err)
	}
	ctx, cancel := context.WithTimeout(ctx, j.limit-(s.Elapsed()-j.ReceivedAt))
	defer cancel()
	var item Item
	s.signOne(ctx, j, &item, tbs)
	if err = item.Err; err == nil {
		err = s.checkSampleRelease(j, tbs, item.Bytes)
	}
	outcome := j.record(audit.SampleReleased, s.Clock(), tbs)
	if err != nil {
		item.wipe(err)
		outcome.Kind, outcome.Allowed, outcome.Detail = audit.SampleRefused, false, err.Error()
	}
	if auditErr := s.Audit.AppendAsync(outcome); auditErr != nil && err == nil {
		err = fmt.Errorf("%w: %w", authority.ErrAudit, auditErr)
	}
	if err != nil {
		return nil, err
	}
	return item.Bytes, nil
}

// checkSampleRelease verifies the signature, whatever the key's policy, and then checks the newest
// state while it holds the key's lock.
func (s *Signer) checkSampleRelease(j *job, tbs, signature []byte) error {
	if err := hsm.VerifySignature(j.alg(), j.right.Instance.SPKI, tbs, signature); err != nil {
		return err
	}
	lock := s.releaseLocks.of(j.right.Key.ID)
	lock.RLock()
	defer lock.RUnlock()
	if _, err := s.checkSampleRight(s.Ledger.View(), j.right.Instance.KID); err != nil {
		return err
	}
	_, err := s.checkAge(j)
	return err
}

func (s *Signer) checkSampleRight(v *state.View, kid string) (r state.SigningRight, err error) {
	if err := s.CheckSigning(v); err != nil {
		return r, err
	}
	i := v.InstanceByKID(kid, s.Ledger.NodeID())
	if !v.MaySignSample(i) {
		return r, authority.Refuse(state.InstanceNotHere, "", "this node may not sign the sample of kid %s", kid)
	}
	r.Key, r.Version, r.Instance, r.Node = v.Key(i.Key), v.Version(i.Key, i.Version), i, v.Node(i.Node)
	if err := s.checkSeal(r.Node, i.Key); err != nil {
		return r, err
	}
	return r, s.checkInstance(&r)
}

// isSample reports whether tbs is what an instance signs for its sample.
func isSample(v *state.View, i *lifecycle.Instance, tbs []byte) bool {
	message, alg := v.SampleMessage(i)
	return message != nil && bytes.Equal(hsm.Digest(alg, message), tbs)
}
