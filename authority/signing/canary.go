package signing

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// CanaryDomain is the prefix of every canary. A canary is short text, so it cannot be a JWS
// signing input (which has no blanks or line breaks), DER (which begins with 0x30) or an
// archive (which is longer than one tar block).
const CanaryDomain = "chancery canary/1\n"

// MaxCanaryBytes is the limit for a canary: one block of a tar archive.
const MaxCanaryBytes = 512

// CanaryItems is the number of canaries for each kid of a challenge.
const CanaryItems = 16

// Canary identifies the canaries of one consumer and kid. Their bytes depend on nothing
// else, so no caller and no other node chooses what a version signs before it is active.
type Canary struct {
	Consumer string          `json:"consumer"`
	Instance string          `json:"instance"` // of the consumer: the first that requested them
	Key      lifecycle.KeyID `json:"key"`
	KID      string          `json:"kid"`
	Nonce    string          `json:"nonce"` // 128 random bits, hex
}

// Message returns the text to sign for one item.
func (c Canary) Message(cluster string, item int) []byte {
	return []byte(CanaryDomain + "cluster: " + cluster + "\nkey: " + string(c.Key) + "\nkid: " + c.KID + "\nconsumer: " + c.Consumer +
		"\ninstance: " + c.Instance + "\nnonce: " + c.Nonce + "\nitem: " + strconv.Itoa(item) + "\n")
}

// Check checks the names: each must fit into a line, and all into a canary.
func (c Canary) Check() error {
	if err := cmp.Or(
		lifecycle.CheckName("consumer", c.Consumer),
		lifecycle.CheckName("key", string(c.Key)),
		lifecycle.CheckInstanceLabel(c.Instance),
	); err != nil {
		return err
	}
	if len(c.KID) != kidBytes || !hexOf(c.Nonce, nonceBytes) {
		return fmt.Errorf("a canary for kid %.60q with nonce %.60q", c.KID, c.Nonce)
	}
	return nil
}

const (
	kidBytes   = 43 // base64url of a SHA-256
	nonceBytes = 32 // hex
)

func hexOf(s string, n int) bool {
	ok := len(s) == n
	for i := 0; ok && i < n; i++ {
		ok = s[i] >= '0' && s[i] <= '9' || s[i] >= 'a' && s[i] <= 'f'
	}
	return ok
}

// SignCanaries signs some items of a canary with this node's instance, which must be
// published but need not be active. It takes the same steps as any signature: lease,
// record, signature, verification and release check. The right to ask is the consumer's: it
// must be registered for the key.
//
// Without items, it only runs the release check. A caller that has cached canaries must pass
// that check before each reuse.
func (s *Signer) SignCanaries(ctx context.Context, c Canary, items []int) ([][]byte, error) {
	received := s.Elapsed()
	v := s.canaryView(ctx, c)
	j := &job{Request: Request{Caller: authority.Caller{Principal: c.Consumer}, Key: string(c.Key), ReceivedAt: received}, limit: s.maxAge(v), view: v}
	err := c.Check()
	if err != nil {
		err = authority.Refuse(state.Invalid, "", "%v", err)
	}
	if err == nil {
		err = s.CheckSigning(v)
	}
	if err == nil {
		j.right, err = s.checkCanaryRight(v, c)
	}
	if err != nil {
		return nil, s.refused(j.Request, err)
	}
	if len(items) == 0 {
		return nil, s.verifyCanaryRelease(j, c)
	}
	out, tbs := make([]Item, len(items)), make([][]byte, len(items))
	var intents []audit.Record
	for i, n := range items {
		if n < 0 || n >= CanaryItems {
			return nil, s.refused(j.Request, authority.Refuse(state.Invalid, "", "a canary has items 0 to %d, not %d", CanaryItems-1, n))
		}
		tbs[i] = hsm.Digest(j.alg(), c.Message(v.Cluster().ID, n))
		intents = append(intents, j.canaryRecord(audit.SignIntent, s, tbs[i]))
	}
	if err := s.enqueue(ctx, j, len(items)); err != nil {
		return nil, err
	}
	defer j.ticket.Close()
	if _, err := s.Audit.AppendBatch(ctx, intents); err != nil {
		return nil, fmt.Errorf("%w: %w", authority.ErrAudit, err)
	}
	ctx, cancel := context.WithTimeout(ctx, j.limit-(s.Elapsed()-j.ReceivedAt))
	defer cancel()
	s.signAll(ctx, j, out, tbs)
	return s.releaseCanaries(j, c, out, tbs)
}

// canaryView returns the state that decides a request for canaries. The requesting node may have
// applied a registration or publication first, so this node catches up before it denies one.
func (s *Signer) canaryView(ctx context.Context, c Canary) *state.View {
	v := s.Ledger.View()
	if _, err := s.checkCanaryRight(v, c); err == nil {
		return v
	}
	if current, err := s.Ledger.Read(ctx, ledger.Freshness{Level: ledger.Linearizable}); err == nil {
		return current.View
	}
	return v
}

func (j *job) canaryRecord(kind audit.Kind, s *Signer, tbs []byte) audit.Record {
	rec := j.record(kind, s.Clock(), tbs)
	rec.Verb = audit.CanaryVerb
	return rec
}

// releaseCanaries releases all canaries or none.
func (s *Signer) releaseCanaries(j *job, c Canary, items []Item, tbs [][]byte) ([][]byte, error) {
	err := s.verifyCanaryRelease(j, c)
	for i := range items {
		if err == nil {
			err = items[i].Err
		}
	}
	sigs := make([][]byte, len(items))
	for i := range items {
		rec := j.canaryRecord(audit.SignReleased, s, tbs[i])
		if err != nil {
			items[i].wipe(err)
			s.Withheld.Add(1)
			rec.Kind, rec.Allowed, rec.Detail = audit.SignRefused, false, "signed, not released: "+err.Error()
		} else {
			s.Released.Add(1)
		}
		if recErr := s.Audit.AppendAsync(rec); recErr != nil && err == nil {
			return nil, fmt.Errorf("record a released canary: %w", recErr)
		}
		sigs[i] = items[i].Bytes
	}
	if err != nil {
		return nil, err
	}
	return sigs, nil
}

// verifyCanaryRelease is the release check of canaries. It holds the key's lock while it
// looks at the newest state.
func (s *Signer) verifyCanaryRelease(j *job, c Canary) error {
	lock := s.releaseLocks.of(j.right.Key.ID)
	lock.RLock()
	defer lock.RUnlock()
	v := s.Ledger.View()
	if err := s.CheckSigning(v); err != nil {
		return fmt.Errorf("release a canary: %w", err)
	}
	if _, err := s.checkCanaryRight(v, c); err != nil {
		return err
	}
	_, err := s.checkAge(j)
	return err
}

// checkCanaryRight finds the rows that a canary needs: a consumer of the key, and this
// node's instance of that kid, published and not retired.
func (s *Signer) checkCanaryRight(v *state.View, c Canary) (r state.SigningRight, err error) {
	con := v.Consumer(c.Consumer)
	if con == nil || con.RetiredAt != 0 || !con.Lists(c.Key) {
		return r, &authority.Denied{Why: fmt.Sprintf("%s is no consumer of key %s: it gets no canaries of it", c.Consumer, c.Key)}
	}
	if v.RightToSign(state.SigningRequest{Use: state.BeforeActive, Key: c.Key, Principal: c.Consumer}).Lacks&state.OfCaller != 0 {
		return r, &authority.Denied{Why: fmt.Sprintf("the principal of consumer %s was revoked", c.Consumer)}
	}
	if r.Version = v.VersionByKID(c.KID); r.Version == nil || r.Version.Key != c.Key {
		return r, authority.Refuse(state.UnknownKID, "chancery key show "+string(c.Key), "kid %.60q is none of key %s", c.KID, c.Key)
	}
	r.Instance, r.Key, r.Node = v.InstanceByKID(c.KID, s.Ledger.NodeID()), v.Key(c.Key), v.Node(s.Ledger.NodeID())
	if r.Node == nil || r.Instance == nil {
		return r, authority.Refuse(state.InstanceNotHere, "ask the node that holds it", "kid %s is not of this node", c.KID)
	}
	if err := s.checkSeal(r.Node, c.Key); err != nil {
		return r, err
	}
	if !v.Provable(r.Instance) {
		return r, authority.Refuse(state.InstanceNotHere, "chancery key show "+string(c.Key), "kid %s signs no canaries: it is not published, not ready, or its version (%s) is past", c.KID, r.Version.State)
	}
	return r, s.checkInstance(&r)
}
