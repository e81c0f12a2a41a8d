package authority

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// ReprovisionSpec names a member whose key store was replaced or wiped.
type ReprovisionSpec struct {
	Node    string // name
	Reason  string // why its old key pairs end, RFC 5280; "" = cessationOfOperation
	Comment string
	All     bool // also give up key pairs that the node has not reported as lost, because the old key store is gone
}

// Reprovisioned is the outcome for one key.
type Reprovisioned struct {
	Key        lifecycle.KeyID
	Gone       []uint64      // versions whose instance on the node was given up
	Outcome    state.Outcome // of giving them up; its entry opened a fence
	NewVersion uint64        // the version with new key pairs; 0 = none
	Why        string        // why there is no new version, and what to do
	Next       string        // command that does it

	NeedsRotation bool // the new version requires the caller's signature, so the client must request it
}

// Reprovision gives up the key pairs that a node's key store has lost, and has new ones
// made. It deletes nothing from a key store, and never makes a key pair again under an old
// id. A key whose active version had an instance there gets a next version, as in any
// rotation. Issuers then get new CA certificates, and the old ones are revoked at the
// parent. A singleton key gets no new version automatically: its only key pair is lost, and
// somebody has to decide.
//
// It uses the same entries as `key revoke --node` and `key rotate`, one key after another.
// A repeat continues where the first request ended.
func (s *Service) Reprovision(ctx context.Context, req Request, spec ReprovisionSpec) ([]Reprovisioned, error) {
	lead := s.ledger.Leadership()
	if !lead.Self || !lead.Ready {
		return nil, ledger.ErrNotLeader
	}
	v := s.View()
	if err := s.decide(ctx, v, req, permission.NodeEdit); err != nil {
		return nil, err
	}
	n, err := checkReprovision(v, &spec)
	if err != nil {
		return nil, s.confirmRefusal(ctx, lead, err)
	}
	gone := instancesToRevoke(v, n.ID, spec)
	if len(gone) == 0 && !req.DryRun { // an empty plan shows that nothing is left to do
		return nil, s.confirmRefusal(ctx, lead, Refuse(state.InstanceNotFound, "chancery node show "+n.Name,
			"node %s reports no key pair lost: it looks every ten minutes and when it starts; --all gives up every one without asking it", n.Name))
	}
	req.RequestID, req.Signature = "", nil // each entry is a request of its own
	// A client answers NeedsRotation with a real rotation, so a plan must never ask for a signature.
	req.OffersSignature = req.OffersSignature && !req.DryRun
	var out []Reprovisioned
	for _, id := range slices.Sorted(maps.Keys(gone)) {
		r, err := s.reprovisionKey(ctx, req, spec, n, id, gone[id])
		if err != nil {
			return out, fmt.Errorf("reprovision %s: %w", id, err)
		}
		out = append(out, r)
	}
	if !req.DryRun {
		s.recordOutcome(req, permission.NodeEdit, "", state.Outcome{Detail: fmt.Sprintf("reprovision %s: %d keys", n.Name, len(out))}, nil)
	}
	return out, nil
}

// checkReprovision finds the node, and completes the reason.
func checkReprovision(v *state.View, spec *ReprovisionSpec) (*lifecycle.Node, error) {
	n, err := FindNode(v, spec.Node)
	if err != nil {
		return nil, err
	}
	spec.Reason = cmp.Or(spec.Reason, string(lifecycle.CessationOfOperation))
	reason, err := lifecycle.ParseReason(spec.Reason)
	switch {
	case err != nil:
		return nil, Refuse(state.Invalid, "", "%v", err)
	case reason == lifecycle.CertificateHold:
		return nil, Refuse(state.Invalid, "chancery node quarantine "+n.Name, "a hold can be taken back and this cannot: quarantine the node, or choose another reason")
	case n.Status == lifecycle.Removed:
		return nil, Refuse(state.NodeNotMember, "chancery node token", "node %s was removed at %s: it joins again as a new node, with key pairs of its own", n.Name, n.RemovedAt)
	case !n.Signs():
		return nil, Refuse(state.NotReady, "chancery node quarantine "+n.Name+" --release", "node %s does not sign: new key pairs would pass it by", n.Name)
	}
	return n, nil
}

// LostInstances lists, by key, the versions whose instance on a node was reported as lost
// and not given up yet; with all, also the instances that the node has.
func LostInstances(v *state.View, node lifecycle.NodeID, all bool) map[lifecycle.KeyID][]uint64 {
	gone := map[lifecycle.KeyID][]uint64{}
	v.EachInstance(func(i *lifecycle.Instance) bool {
		ver := v.Version(i.Key, i.Version)
		had := i.StoreCondition() == lifecycle.Lost || (all && i.StoreCondition() == lifecycle.Ready)
		givenUp := i.Revocation != nil && !i.IsRetained()
		if i.Node == node && i.KID != "" && had && !givenUp && ver != nil && !ver.Erasing {
			gone[i.Key] = append(gone[i.Key], i.Version)
		}
		return true
	})
	return gone
}

// instancesToRevoke extends LostInstances for a compromise, which also exposes the copies of shared
// keys that were revoked earlier: revocation leaves them in the key store. It also exposes the
// transport key of an open `key share` request.
func instancesToRevoke(v *state.View, node lifecycle.NodeID, spec ReprovisionSpec) map[lifecycle.KeyID][]uint64 {
	gone := LostInstances(v, node, spec.All)
	if reason, err := lifecycle.ParseReason(spec.Reason); err != nil || !reason.IsCompromise() {
		return gone
	}
	v.EachInstance(func(i *lifecycle.Instance) bool {
		ver := v.Version(i.Key, i.Version)
		if i.Node != node || i.KID == "" || !ver.InTrustSet() {
			return true
		}
		exposed := i.VerifyOnly(ver) // the key store may have leaked it before the erasure
		if ver.Shared != nil {
			exposed = (exposed || i.Revocation != nil) && !slices.Contains(ver.Shared.Exposed, node)
		}
		if exposed && !slices.Contains(gone[i.Key], i.Version) {
			gone[i.Key] = append(gone[i.Key], i.Version)
			slices.Sort(gone[i.Key])
		}
		return true
	})
	for _, t := range v.Transfers() {
		if t.Node == node && t.Open() && t.Opened.Index != v.Version(t.Key, t.Version).Created.Index && !slices.Contains(gone[t.Key], t.Version) {
			gone[t.Key] = append(gone[t.Key], t.Version)
			slices.Sort(gone[t.Key])
		}
	}
	return gone
}

// reprovisionKey prepares the next version of a key, and then gives up the old instances.
// If it stops between the two, a repeat finds the new version and makes no second one.
func (s *Service) reprovisionKey(ctx context.Context, req Request, spec ReprovisionSpec, n *lifecycle.Node, id lifecycle.KeyID, versions []uint64) (Reprovisioned, error) {
	out := Reprovisioned{Key: id, Gone: versions}
	v := s.View()
	if out.Why, out.Next = whyNoNewVersion(v, v.Key(id), n, versions); out.Why == "" {
		r, err := s.RotateKey(ctx, req, string(id), nil)
		switch {
		case errors.As(err, new(*SignatureNeeded)): // the revocation must not wait for a signature
			out.Why, out.Next, out.NeedsRotation = "a new version requires the caller's signature", "chancery key rotate "+string(id), true
		case CodeOf(err) != "": // paused, for example; go on with the other keys
			out.Why, out.Next = err.Error(), "chancery key rotate "+string(id)
		case err != nil:
			return out, err
		default:
			out.NewVersion = r.Outcome.Versions[0]
		}
	}
	r, err := s.Revoke(ctx, req, RevokeSpec{Key: string(id), Versions: versions, Node: n.Name, Reason: spec.Reason, Comment: spec.Comment, KeepShared: true})
	out.Outcome = r.Outcome
	return out, err
}

// whyNoNewVersion says why a key gets no next version automatically, and which command to
// use. why is "" if the key gets one.
func whyNoNewVersion(v *state.View, k *lifecycle.Key, n *lifecycle.Node, gone []uint64) (why, next string) {
	for _, ver := range v.Versions(k.ID) {
		if ver.State != lifecycle.PreActivation {
			continue
		}
		if slices.Contains(gone, ver.Number) {
			return fmt.Sprintf("version %d was being prepared, and %s has lost its key pair of it: roll it back and rotate again, or it goes on without %s", ver.Number, n.Name, n.Name),
				"chancery rotation rollback " + string(k.ID)
		}
		return fmt.Sprintf("version %d is being prepared already, with a key pair of %s", ver.Number, n.Name), ""
	}
	switch {
	case !slices.Contains(gone, k.Active):
		return "only versions that sign no more", ""
	case v.Version(k.ID, k.Active).Shared != nil && !v.Replenishes(v.Version(k.ID, k.Active)):
		return "it is shared, and verifiers may have pinned its public key",
			hint.Share(v, v.Version(k.ID, k.Active), fmt.Sprintf("chancery key share %s --node %s --request FILE", k.ID, n.Name))
	case k.Custody == lifecycle.Singleton:
		if is := v.Issuer(k.ID); is != nil && is.Kind == lifecycle.RootIssuer {
			return "its only key pair is lost: nothing can be signed, issued or revoked under this root any more, and another root has to be trusted", "see docs/operations/disaster-recovery.md#lost-root-ca"
		}
		return fmt.Sprintf("its only key pair is lost: nobody signs with version %d, and those who verify have to load another public key", k.Active), "chancery key rotate " + string(k.ID)
	}
	return "", ""
}
