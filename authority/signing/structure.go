package signing

import (
	"context"
	"fmt"
	"sync"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/fault"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// Authorization has the rows that admitted a request for a structure.
type Authorization struct {
	View     *state.View
	Key      *lifecycle.Key
	Version  *lifecycle.Version
	Instance *lifecycle.Instance
}

// Structure is content that Chancery makes itself: a certificate, a certificate request, a
// CRL or a timestamp. Keys of its purpose sign nothing else. Each function is called at most
// once.
type Structure struct {
	Verb    string            // for the audit record: "cert.issue", "crl.sign"
	Purpose lifecycle.Purpose // of the keys that sign it; "" = certificate

	// RevocationData marks a CRL or an OCSP responder's certificate, which SignAsNode signs even on a
	// full disk.
	RevocationData bool

	// Make returns the bytes to sign. It is called after the request was admitted.
	Make func(Authorization) (tbs []byte, err error)

	// Detail returns what the audit journal says about the content. It is on the disk before
	// the key is used. nil = nothing.
	Detail func() string

	// Announce records in the log that the bytes are going to be signed. The key is used
	// only after that. nil = no announcement is needed.
	Announce func(ctx context.Context) error

	// Record records the signed structure in the log before it is released. It returns the
	// index of the entry, 0 if there is none. nil = the signature is recorded if the key is
	// strict.
	Record func(ctx context.Context, signature []byte) (entry uint64, err error)

	// CheckRelease adds to the release check, and gets the newest state. It must not do I/O,
	// because fences wait for it. nil = the signer's own checks are enough.
	CheckRelease func(*state.View) error
}

// SignAsNode signs a structure for the node itself. The version may be retired: the
// certificates that it signed need CRLs and OCSP responders until they expire.
func (s *Signer) SignAsNode(ctx context.Context, req Request, version uint64, st Structure) (Signature, error) {
	req.use, req.version = state.ForNode, version
	req.revocationData = st.RevocationData
	return s.SignStructure(ctx, req, st)
}

// SignBeforeActive signs what a published version needs before it can become active: a
// certificate request, or a root's own certificate. The caller needs the given right; with
// "" the node itself asks.
func (s *Signer) SignBeforeActive(ctx context.Context, req Request, version uint64, right permission.Verb, st Structure) (Signature, error) {
	req.use, req.version, req.needs = state.BeforeActive, version, right
	return s.SignStructure(ctx, req, st)
}

// SignTestCertificate signs a certificate for a consumer's test identity, with the active version.
func (s *Signer) SignTestCertificate(ctx context.Context, req Request, st Structure) (Signature, error) {
	req.use = state.ForTestCertificate
	return s.SignStructure(ctx, req, st)
}

// SignTimestamp signs a timestamp, for whoever asks.
func (s *Signer) SignTimestamp(ctx context.Context, req Request, st Structure) (Signature, error) {
	req.use = state.ForAnybody
	return s.SignStructure(ctx, req, st)
}

// SignStructure signs a structure for a caller, with the active version.
func (s *Signer) SignStructure(ctx context.Context, req Request, st Structure) (Signature, error) {
	j, err := s.admit(req)
	if err != nil {
		return Signature{}, err
	}
	j.verb, j.checkRelease = st.Verb, st.CheckRelease
	if err := st.checkPurpose(j.right.Key); err != nil {
		return Signature{}, s.refused(req, err)
	}
	if err := s.enqueue(ctx, j, 1); err != nil {
		return Signature{}, err
	}
	defer j.ticket.Close()
	tbs, err := st.Make(Authorization{View: j.view, Key: j.right.Key, Version: j.right.Version, Instance: j.right.Instance})
	if err != nil {
		return Signature{}, s.refused(req, err)
	}
	if err := s.checkClock(req); err != nil {
		return Signature{}, err
	}
	fault.Reached(fault.SignAdmitted)
	in := hsm.Digest(j.alg(), tbs)
	ctx, cancel := context.WithTimeout(ctx, j.limit-(s.Elapsed()-j.ReceivedAt))
	defer cancel()
	if err := s.recordIntent(ctx, j, in, st); err != nil {
		return Signature{}, err
	}
	fault.Reached(fault.SignAnnounced)
	items := []Item{{Signature: j.signature(Input{Message: tbs})}}
	s.signOne(ctx, j, &items[0], in)
	var entry uint64
	switch err = items[0].Err; {
	case err != nil:
	case st.Record != nil:
		entry, err = st.Record(ctx, items[0].Bytes)
	default:
		entry, err = s.recordStrict(ctx, j, items, [][]byte{in})
	}
	s.release(j, items, [][]byte{in}, entry, err)
	return items[0].Signature, items[0].Err
}

// checkPurpose refuses a key that signs other structures.
func (st *Structure) checkPurpose(k *lifecycle.Key) error {
	switch {
	case st.Purpose != "" && k.Purpose != st.Purpose:
		return authority.Refuse(state.WrongPurpose, "chancery key list --purpose "+string(st.Purpose), "%s is a key of purpose %s and not %s", k.ID, k.Purpose, st.Purpose)
	case st.Purpose == "" && k.Purpose != lifecycle.ForCertificate:
		return authority.Refuse(state.WrongPurpose, "chancery issuer list", "%s is a key of purpose %s: it signs no certificates", k.ID, k.Purpose)
	}
	return nil
}

// recordIntent records the intent on this node's disk and in the log, at the same time. The
// key may be used only after both.
func (s *Signer) recordIntent(ctx context.Context, j *job, in []byte, st Structure) error {
	var announced error
	var both sync.WaitGroup
	if st.Announce != nil {
		both.Go(func() { announced = st.Announce(ctx) })
	}
	rec := j.record(audit.SignIntent, s.Clock(), in)
	if st.Detail != nil {
		rec.Detail = st.Detail()
	}
	_, err := s.Audit.AppendBatch(ctx, []audit.Record{rec})
	both.Wait()
	if err != nil {
		return fmt.Errorf("%w: %w", authority.ErrAudit, err)
	}
	if announced != nil {
		return s.refused(j.Request, announced)
	}
	return nil
}
