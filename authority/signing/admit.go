package signing

import (
	"reflect"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/internal/signqueue"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// job is one admitted request.
type job struct {
	Request
	limit   time.Duration // largest age
	verb    string        // of its audit records; "" = key.sign
	view    *state.View
	right   state.SigningRight // according to view
	grounds state.RightRows    // rows on which right depends
	largest int                // size of the largest input of the key store
	ticket  *signqueue.Ticket  // set by enqueue

	checkRelease func(*state.View) error // see Structure.CheckRelease
}

func (j *job) position() state.Position { return j.view.Position() }

// alg returns the algorithm of the version that signs, which need not be the active one.
func (j *job) alg() lifecycle.Algorithm { return j.right.Key.ForVersion(j.right.Version.Number).Alg }

func (j *job) ref() hsm.Ref {
	return hsm.Ref{ID: hsm.ObjectID(j.right.Instance.CKAID), SPKI: j.right.Instance.SPKI, Alg: j.alg(), Locator: hsm.Locator(j.right.Version.Object())}
}

// admit does the first check of a request: the lease, the caller, the active version and
// this node's instance. It records refusals.
func (s *Signer) admit(r Request) (*job, error) {
	v := s.Ledger.View()
	j := &job{Request: r, limit: s.maxAge(v), view: v}
	err := s.checkNode(v, &r)
	if err == nil {
		j.right, err = s.checkRight(v, r)
	}
	if err == nil {
		_, err = s.checkAge(j)
	}
	if err != nil {
		return nil, s.refused(r, err)
	}
	j.grounds = v.RowsOf(&j.right)
	return j, nil
}

// CheckSigning returns why this node releases no signature to a caller, or nil.
func (s *Signer) CheckSigning(v *state.View) error {
	if err := s.CheckSpace(); err != nil {
		return err
	}
	return s.Lease.Usable(v)
}

// checkNode is CheckSigning for one request. Revocation data needs the lease too, but may use the
// disk's reserve.
func (s *Signer) checkNode(v *state.View, r *Request) error {
	if r.revocationData {
		return s.Lease.Usable(v)
	}
	return s.CheckSigning(v)
}

// maxAge is the largest age of a request.
func (s *Signer) maxAge(v *state.View) time.Duration {
	if s.MaxAge != 0 {
		return s.MaxAge
	}
	c := v.Cluster()
	if c == nil {
		return 0 // before genesis nothing is signed
	}
	_, age := c.Settings.SigningTerms()
	return time.Duration(age) * time.Millisecond
}

// checkAge refuses a request that has reached its largest age, and returns the time of the
// check.
func (s *Signer) checkAge(j *job) (now time.Duration, err error) {
	now = s.Elapsed()
	if age := now - j.ReceivedAt; age >= j.limit {
		return now, authority.Refuse(state.TooLate, "send the request again, or to another node", "the request was %d ms old, the limit is %d ms: nothing was released", age.Milliseconds(), j.limit.Milliseconds())
	}
	return now, nil
}

func (s *Signer) rightOf(v *state.View, r *Request) state.SigningRight {
	return v.RightToSign(state.SigningRequest{Use: r.use, Node: s.Ledger.NodeID(), Key: lifecycle.KeyID(r.Key), Version: r.version,
		Itself: r.use != state.ForCaller && r.use != state.ForTestToken && r.needs == "", Principal: r.Caller.Principal, TokenID: r.Caller.TokenID, KeyHash: r.Caller.KeyHash,
		Admission: r.Caller.Admission, Person: r.Caller.Person, Renews: r.Renews})
}

// CheckCaller returns an error if the caller may no longer get a signature of the key from any node.
// It is the release check for a certificate that an earlier attempt has signed and recorded.
func (s *Signer) CheckCaller(r Request) error {
	v := s.Ledger.View()
	if right := s.rightOf(v, &r); right.Lacks&state.OfCaller != 0 {
		return s.refused(r, s.whyNot(v, &r, &right))
	}
	return nil
}

// checkRight checks the right to sign in the state, and then what only this machine knows:
// its own seals, and whether it can use the instance.
func (s *Signer) checkRight(v *state.View, r Request) (state.SigningRight, error) {
	id := lifecycle.KeyID(r.Key)
	right := s.rightOf(v, &r)
	if r.needs != "" {
		if d := access.Decide(right.Caller, r.needs, id); !d.Allowed {
			return right, &authority.Denied{Why: d.Why}
		}
	}
	if right.Lacks != 0 {
		return right, s.whyNot(v, &r, &right)
	}
	if right.Key.Policy.Strict && s.Record == nil {
		return right, authority.Refuse(state.NotAvailable, "try another node", "%s is strict, and this node has no way to record its signatures", r.Key)
	}
	if err := s.checkSeal(right.Node, id); err != nil {
		return right, err
	}
	return right, s.checkInstance(&right)
}

// checkInstance checks whether this node can use its instance.
func (s *Signer) checkInstance(r *state.SigningRight) error {
	if err := s.Usable(r.Key.ID, r.Version.Number); err != nil {
		return authority.Refuse(state.InstanceNotHere, "try another node", "%s cannot use its instance of %s version %d: %v", r.Node.Name, r.Key.ID, r.Version.Number, err)
	}
	return nil
}

// checkSeal checks whether a seal forbids the signature. The machine's own list applies at
// once. The copy in the state also applies if the machine has lost its list.
func (s *Signer) checkSeal(n *lifecycle.Node, id lifecycle.KeyID) error {
	seal := s.Sealed(id)
	if seal == nil {
		seal = n.SealedFor(id)
	}
	if seal == nil {
		return nil
	}
	what := "this node"
	if seal.Key != "" {
		what = string(seal.Key) + " on this node"
	}
	return authority.Refuse(state.Sealed, "try another node; chancery unseal "+n.Name+" ends it", "%s was sealed at %s by %s: %s", what, seal.At, seal.By, seal.Reason)
}

// recheckRight checks the right of an admitted request again, in a later View. Version,
// instance and policy must be the same, because the content was checked against them.
//
// The right depends on the rows that were found, and for a token also on the clock. If v
// has the same rows, only the checks of this machine are repeated.
func (s *Signer) recheckRight(v *state.View, j *job) error {
	was := &j.right
	if j.grounds.Unchanged(v) {
		if err := s.checkSeal(was.Node, was.Key.ID); err != nil {
			return err
		}
		return s.checkInstance(was)
	}
	now, err := s.checkRight(v, j.Request)
	if err != nil {
		return err
	}
	if now.Instance.KID != was.Instance.KID {
		return authority.Refuse(state.Conflict, "send the request again", "%s changed to version %d while signing: nothing was released", was.Key.ID, now.Version.Number)
	}
	if now.Key != was.Key && !reflect.DeepEqual(now.Key.Policy, was.Key.Policy) {
		return authority.Refuse(state.Conflict, "send the request again", "the policy of %s changed while signing: nothing was released", was.Key.ID)
	}
	return nil
}
