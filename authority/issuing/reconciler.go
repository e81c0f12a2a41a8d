package issuing

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/authority/internal/calimits"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Timing of KeepCertificates.
const (
	firstPause = time.Second     // after the first failure; each further one doubles it
	maxPause   = time.Minute     // after any number of failures
	maxRest    = 5 * time.Minute // certificates become due for renewal without a change in the log
	minRest    = 200 * time.Millisecond
)

// Task is one missing certificate of the cluster's own that an instance of this node has
// to sign.
type Task struct {
	Kind     string // "root", "ca", "ocsp", "node", TaskInstance or TaskCross
	Issuer   *lifecycle.Issuer
	Instance *lifecycle.Instance // subject of a CA certificate, or of one for code or timestamps
	Node     *lifecycle.Node     // subject of a responder or TLS certificate
	Parent   *lifecycle.CACert   // whose instance signs; nil for a root
	Former   []byte              // for a responder: a CA certificate of Parent's key with a former name; nil = Parent
	Rank     int                 // how many nodes should try before this one
}

// Plan lists the missing certificates that this node has to sign. If a shared key is involved,
// several nodes get the same task, each with a different Rank.
func Plan(v *state.View, self lifecycle.NodeID, now lifecycle.Instant) (tasks []Task) {
	me := v.Node(self)
	if me == nil || !me.Signs() {
		return nil
	}
	for _, is := range v.Issuers() {
		k := v.Key(is.Name)
		if k == nil || is.Kind == lifecycle.ExternalIssuer {
			continue
		}
		for _, ver := range v.Versions(is.Name) {
			if ver.Distrusts() || ver.State == lifecycle.Destroyed || is.IsImported(ver.Number) && is.Kind == lifecycle.RootIssuer {
				continue
			}
			for _, i := range v.PublicKeys(ver) {
				have := v.CACert(is.Name, ver.Number, i.Node)
				if i.Condition != lifecycle.Ready {
					continue
				}
				isDue := due(v, have, now) || calimits.RootTooShort(is, have)
				if !isDue && !calimits.ParentWidened(v, is, have, now) {
					continue
				}
				if ver.Withdrawn && have != nil && hasDistrustedAncestor(v, have) && !hasTrustedDescendant(v, have, now) {
					continue // a new CA certificate would make verifiers accept the withdrawn key again
				}
				if is.Kind == lifecycle.RootIssuer {
					if have != nil && v.CACompromise(have) != nil {
						continue // Apply refuses a new certificate for a reported key
					}
					// The ranks must not change while the holders of a new root become ready.
					holders := v.Holders(is.Name, ver.Number)
					slices.SortStableFunc(holders, func(a, b *lifecycle.Instance) int { return cmp.Compare(a.ReadyAt, b.ReadyAt) })
					for rank, holder := range holders {
						if holder.Node == self && holder.MayIntroduce(ver) {
							tasks = append(tasks, Task{Kind: "root", Issuer: is, Instance: holder, Rank: rank})
						}
					}
					continue
				}
				version := calimits.CertifyingVersion(v, is, have, now)
				if parent, rank := certifierOfVersion(v, is.Parent, version, i, self, now); parent != nil && canImprove(v, have, parent) {
					if !isDue && !isParentOf(v, parent, have) {
						continue // verifiers may not trust the parent's other key yet
					}
					tasks = append(tasks, Task{Kind: lifecycle.ProfileCA, Issuer: is, Instance: i, Parent: parent, Rank: rank})
				}
			}
		}
	}
	tasks = slices.Concat(tasks, crossTasks(v, self, now), instanceTasks(v, self, now), responderTasks(v, self, now))
	tasks = slices.DeleteFunc(tasks, func(t Task) bool {
		if t.Kind == lifecycle.ProfileOCSP && earlierChain(v, t.Parent, t.Former, now) != nil {
			return false
		}
		return chainExpired(v, t.Parent, now)
	})
	// A quarantined node could use a certified key outside the cluster's control.
	return slices.DeleteFunc(tasks, func(t Task) bool {
		return t.Node.Distrusted() || t.Instance != nil && v.Node(t.Instance.Node).Distrusted()
	})
}

// chainExpired reports whether a certificate in the chain of ca, which may be nil, has expired.
// An imported certificate can outlast one above it.
func chainExpired(v *state.View, ca *lifecycle.CACert, now lifecycle.Instant) bool {
	expired := func(cert state.LinkCert) bool { return now > cert.NotAfter }
	return slices.ContainsFunc(v.CAChain(ca), func(ca *lifecycle.CACert) bool {
		return slices.ContainsFunc(v.CurrentLink(ca).Certs, expired)
	})
}

// isParentOf reports whether parent has signed the current certificate of ca.
func isParentOf(v *state.View, parent, ca *lifecycle.CACert) bool {
	signer := v.CurrentLink(ca).Parent()
	return signer != nil && signer.KID == parent.KID
}

// due reports whether an instance needs a CA certificate. It needs a newer one when half
// of the old one's lifetime is over, or when verifiers stop trusting the one above it. An
// instance whose CA certificate was revoked gets no other.
func due(v *state.View, have *lifecycle.CACert, now lifecycle.Instant) bool {
	if have == nil {
		return true
	}
	return have.Revocation == nil && (now > calimits.RenewalAt(v.Issuer(have.Issuer), have) || v.ParentCARevoked(have) || v.SignedByFormerParent(have))
}

// hasDistrustedAncestor reports whether a CA above ca was revoked, or its root was withdrawn.
func hasDistrustedAncestor(v *state.View, ca *lifecycle.CACert) bool {
	chain := Chain(v, ca)
	top := chain[len(chain)-1]
	if len(chain) > 1 && top.IsRoot() && !v.CATrusted(top, top.NotBefore) {
		return true
	}
	return slices.ContainsFunc(chain, v.ParentCARevoked)
}

// hasTrustedDescendant reports whether a CA in use still chains through ca. A CA with a revoked
// chain does not count, because it moves to its parent's next version.
func hasTrustedDescendant(v *state.View, ca *lifecycle.CACert, now lifecycle.Instant) bool {
	for _, below := range v.CACerts("") {
		if below.KID == ca.KID || !v.CATrusted(below, now) || v.ParentCARevoked(below) {
			continue
		}
		if slices.Contains(v.CAChain(below), ca) {
			return true
		}
	}
	return false
}

// canImprove reports whether parent can issue a better CA certificate than have. An imported
// parent is never renewed, so it eventually cannot extend the certificates below it.
func canImprove(v *state.View, have, parent *lifecycle.CACert) bool {
	return have == nil || parent.NotAfter > have.NotAfter || v.ParentCARevoked(have) || v.SignedByFormerParent(have)
}

// activeVersion returns the number of a key's active version, or 0.
func activeVersion(v *state.View, key lifecycle.KeyID) uint64 {
	if k := v.Key(key); k != nil {
		return k.Active
	}
	return 0
}

// signingParent is signingParentOfVersion for the parent's active version.
func signingParent(v *state.View, parent lifecycle.KeyID, node lifecycle.NodeID, now lifecycle.Instant) *lifecycle.CACert {
	return signingParentOfVersion(v, parent, activeVersion(v, parent), node, now)
}

// signingParentOfVersion returns the CA certificate of the parent's instance that signs for an
// instance on a node: the one on the same node, or else the parent's first. It skips revoked chains.
func signingParentOfVersion(v *state.View, parent lifecycle.KeyID, version uint64, node lifecycle.NodeID, now lifecycle.Instant) (found *lifecycle.CACert) {
	ver := v.Version(parent, version)
	if ver == nil {
		return nil
	}
	for _, i := range v.Instances(parent, ver.Number) {
		ca, n := v.CACert(parent, ver.Number, i.Node), v.Node(i.Node)
		if ca == nil || v.RevokedInChain(ca) != nil || now >= ca.NotAfter || n == nil || !n.Signs() || !i.MayCertifyCAs(ver) {
			continue
		}
		if i.Node == node || found == nil {
			found = ca
		}
	}
	return found
}

// responderTasks lists the missing responder certificates that this node has to sign.
func responderTasks(v *state.View, self lifecycle.NodeID, now lifecycle.Instant) (tasks []Task) {
	for _, ca := range v.CACerts("") {
		ver, is := v.Version(ca.Issuer, ca.Version), v.Issuer(ca.Issuer)
		rank := 0
		if ca.Shared() {
			rank = slices.Index(v.CASigners(ca), self)
		} else if ca.Node != self {
			continue
		}
		if rank < 0 || ver == nil || is == nil || now >= v.RevocationDataUntil(ca) || !mayCertifyResponders(v, ca, now) {
			continue
		}
		if i := v.Instance(ca.Issuer, ca.Version, self); i == nil || !v.MayUphold(i, ver) {
			continue
		}
		former, err := v.FormerCAs(ca)
		if err != nil {
			former = nil // the state file cannot be read now; the next pass finds them
		}
		for _, n := range v.Nodes() {
			if n.Status == lifecycle.Removed || len(n.ResponderKey) == 0 {
				continue
			}
			for _, under := range append([][]byte{nil}, former...) {
				mark, by, until := "", ca.DER, v.RevocationDataUntil(ca)
				if under != nil {
					cert, _ := lifecycle.ReadCertificate(under) // FormerCAs has read it
					mark, by, until = state.NameMark(cert.Subject), under, min(until, cert.NotAfter)
				}
				have := v.ResponderUnder(ca.KID, n.ID, mark)
				due := have == nil || (now > have.NotBefore+(have.NotAfter-have.NotBefore)/2 && have.NotAfter < until)
				if due || !sameKey(have, n) || (len(former) > 0 && !issuedUnder(have.DER, by)) {
					tasks = append(tasks, Task{Kind: lifecycle.ProfileOCSP, Issuer: is, Node: n, Parent: ca, Former: under, Rank: rank})
				}
			}
		}
	}
	return tasks
}

// mayCertifyResponders reports whether a revocation of ca's certificate leaves OCSP necessary and allowed.
func mayCertifyResponders(v *state.View, ca *lifecycle.CACert, now lifecycle.Instant) bool {
	return ca.Revocation == nil || v.NeedsRevocationData(ca, now)
}

func subjectOf(der []byte) []byte {
	c, _ := lifecycle.ReadCertificate(der) // MakeCSR has read it
	return c.Subject
}

// issuedUnder reports whether a certificate names the subject of a CA certificate.
func issuedUnder(der, ca []byte) bool {
	c, err := lifecycle.ReadCertificate(der)
	return err == nil && bytes.Equal(c.Issuer, subjectOf(ca))
}

func sameKey(r *lifecycle.Responder, n *lifecycle.Node) bool {
	sum := sha256.Sum256(n.ResponderKey)
	return bytes.Equal(r.SPKIHash, sum[:])
}

// KeepCertificates makes the certificates that Plan lists, until ctx ends.
func (s *Service) KeepCertificates(ctx context.Context) { s.keep(ctx, Plan, &s.keepFailures) }

func (s *Service) keep(ctx context.Context, plan func(*state.View, lifecycle.NodeID, lifecycle.Instant) []Task, failures *failureStreak) {
	var turns takeover
	var backoff retries
	for ctx.Err() == nil {
		v := s.Ledger.View()
		tasks, rest := turns.ready(plan(v, s.Ledger.NodeID(), s.now()), s.Elapsed())
		// A pass that skips a failed task does not end the streak.
		if err := s.makeMissing(ctx, v, tasks, &backoff); err != nil || len(backoff.failed) == 0 {
			failures.note(err, s.Clock())
		}
		background.Wait(ctx, minRest) // one pass handles a burst of changes
		background.Wait(ctx, min(rest, backoff.next(s.Elapsed())), s.Ledger.Changed(v.Position().Index))
	}
}

// makeMissing makes the missing certificates that are not waiting for a retry, parents before children,
// and returns the last error.
func (s *Service) makeMissing(ctx context.Context, v *state.View, tasks []Task, backoff *retries) (failed error) {
	tasks = backoff.ready(tasks, s.Elapsed())
	slices.SortStableFunc(tasks, func(a, b Task) int { return taskOrder(a) - taskOrder(b) })
	for _, t := range tasks {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		err := s.Do(ctx, v, t)
		backoff.note(t, err, s.Elapsed())
		if err != nil {
			failed = fmt.Errorf("%s certificate of %s: %w", t.Kind, t.Issuer.Name, err)
			s.Logger.Warn("a certificate of the cluster's own could not be made; it is tried again", "kind", t.Kind, "issuer", t.Issuer.Name, "err", err)
			continue
		}
		s.Logger.Info("certificate of the cluster's own made", "kind", t.Kind, "issuer", t.Issuer.Name)
	}
	return failed
}

func taskOrder(t Task) int {
	return slices.Index([]string{"root", lifecycle.ProfileCA, TaskCross, TaskInstance, lifecycle.ProfileOCSP}, t.Kind)
}

// Do makes one certificate.
func (s *Service) Do(ctx context.Context, v *state.View, t Task) error {
	switch t.Kind {
	case "root":
		return s.issueRoot(ctx, v, t.Issuer, t.Instance)
	case lifecycle.ProfileCA:
		return s.issueCA(ctx, v, t.Issuer, t.Instance, t.Parent)
	case TaskCross:
		return s.issueCross(ctx, v, v.CACertByKID(t.Instance.KID), t.Parent)
	case lifecycle.ProfileNode:
		return s.issueNodeTLS(ctx, v, t.Node, t.Parent)
	case TaskInstance:
		return s.issueInstance(ctx, v, t.Instance, t.Parent)
	}
	return s.issueResponder(ctx, v, t.Node, t.Parent, t.Former)
}
