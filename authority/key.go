package authority

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
)

// KeySpec describes a new key.
type KeySpec struct {
	Name    string
	Purpose string
	Alg     string
	Bits    int    // 0 = the default of the algorithm
	Custody string // "" = see defaultCustody
	Node    string // singleton: the node's name
	Owner   string
	Reason  string // business reason
	Labels  []lifecycle.Label
	Policy  *lifecycle.Policy // nil = the default of the purpose and custody
	Issuer  string            // gives each key pair a certificate, for code, artifact and timestamp keys; "" = none

	Sharing *SharingSpec // implies shared custody

	// EditPolicy, if it is set, replaces Policy with a change to the default, which depends on the custody.
	EditPolicy func(defaults lifecycle.Policy) (lifecycle.Policy, error)
}

// policyFor returns the policy that the key would have with a custody. The spec must be normalized.
func (k newKey) policyFor(custody lifecycle.Custody) (lifecycle.Policy, error) {
	defaults := compose.KeyPolicy(k.purpose, cmp.Or(lifecycle.Algorithm(k.Alg), lifecycle.ES256), custody)
	switch {
	case k.EditPolicy != nil:
		return k.EditPolicy(defaults)
	case k.Policy != nil:
		return *k.Policy, nil
	}
	return defaults, nil
}

// CreateKey makes a key with its first version.
func (s *Service) CreateKey(ctx context.Context, req Request, spec KeySpec) (Result, error) {
	if err := lifecycle.CheckName("key", spec.Name); err != nil {
		return Result{}, Refuse(state.Invalid, "", "%v", err)
	}
	var warnings []string
	r, err := s.change(ctx, req, permission.KeyCreate, lifecycle.KeyID(spec.Name), func(v *state.View) (command.Body, []command.RowRef, error) {
		c, obstacle, err := s.planKey(ctx, v, req, spec)
		if err != nil {
			return nil, nil, err
		}
		if d := access.Decide(v.Principal(req.Caller.Principal), permission.KeyCreate, c.Issuer); c.Issuer != "" && !d.Allowed {
			return nil, nil, &Denied{Why: "to have " + spec.Issuer + " certify the key: " + d.Why}
		}
		if old := v.Key(c.Name); old != nil {
			return nil, nil, nameTakenError(v, old)
		}
		if err := s.checkHoldersAvailable(ctx, v, c); err != nil {
			return nil, nil, err
		}
		warnings, err = s.checkKeyStores(v, c)
		warnings = slices.Concat(unsharedWarnings(c, obstacle), warnings, redundancyRisk(v, c), shortTimestamps(v, c, s.Now()))
		return c, []command.RowRef{{Table: string(state.TableKeys), Key: spec.Name}}, err
	})
	r.Warnings = warnings
	return r, err
}

// redundancyRisk warns about a new key that makes a cluster with a spare voter depend on one node.
func redundancyRisk(v *state.View, c *command.CreateKey) []string {
	const effect = `chancery status will report "can lose 0 more" for the whole cluster`
	voters := 0
	for _, n := range v.Nodes() {
		if n.Voter && n.Status != lifecycle.Removed {
			voters++
		}
	}
	switch {
	case voters < 3:
		return nil
	case len(c.Instances) == 1:
		return []string{fmt.Sprintf("only node %s can sign with %s, so %s", v.Node(c.Instances[0].Node).Name, c.Name, effect)}
	case c.Purpose == lifecycle.ForCertificate && c.Custody == lifecycle.Distributed:
		return []string{fmt.Sprintf("each node signs its own CRL of %s, so once that CA is in use, %s", c.Name, effect)}
	}
	return nil
}

// planKey is planKeyFor for a key that belongs to no issuer.
func (s *Service) planKey(ctx context.Context, v *state.View, req Request, spec KeySpec) (c *command.CreateKey, obstacle string, err error) {
	purpose, err := lifecycle.ParsePurpose(spec.Purpose)
	if err != nil {
		return nil, "", Refuse(state.Invalid, "", "%v", err)
	}
	switch purpose {
	case lifecycle.ForCertificate:
		return nil, "", Refuse(state.Invalid, "chancery issuer create "+spec.Name, "keys of purpose certificate belong to issuers")
	case lifecycle.ForStatus:
		return nil, "", Refuse(state.Invalid, "choose code, artifact, token, assertion or timestamp", "nodes make their status keys themselves")
	}
	c, obstacle, err = s.planKeyFor(ctx, v, req, newKey{KeySpec: spec, purpose: purpose})
	if err != nil {
		return nil, "", err
	}
	c.Issuer = lifecycle.KeyID(spec.Issuer)
	if err := c.CheckIssuer(); err != nil {
		return nil, "", Refuse(state.Invalid, "chancery issuer list", "%v", err)
	}
	return c, obstacle, nil
}

// DefaultPolicy returns the policy of a new key whose owner gives none.
func DefaultPolicy(p lifecycle.Purpose, alg lifecycle.Algorithm) lifecycle.Policy {
	return compose.KeyPolicy(p, alg, lifecycle.Distributed)
}

// planKeyFor plans a new key. obstacle is that of defaultCustody.
func (s *Service) planKeyFor(ctx context.Context, v *state.View, req Request, k newKey) (c *command.CreateKey, obstacle string, err error) {
	if k.Owner == "" || k.Reason == "" {
		return nil, "", Refuse(state.Invalid, "--owner team@example.com --reason 'sign release tarballs'",
			"a key needs --owner and --reason, so that someone can answer for it")
	}
	if err := k.Normalize(); err != nil {
		return nil, "", err
	}
	chosen := k.Custody != ""
	if !chosen {
		policy, err := k.policyFor(lifecycle.Shared)
		if err != nil {
			return nil, "", err
		}
		var custody lifecycle.Custody
		custody, obstacle = s.defaultCustody(v, req, k, policy)
		k.Custody = string(custody)
	}
	if k.isRoot && k.Custody == string(lifecycle.Singleton) && k.Node == "" {
		k.Node = s.firstSigner(ctx, v)
	}
	if c, err = s.planWithCustody(v, k); err != nil {
		return nil, "", err
	}
	declined := chosen && c.Sharing == nil && k.purpose.IsPinned(lifecycle.KeyID(k.Issuer))
	c.DeclinedSharing = declined && req.leavesCustodyToCluster() && v.Cluster().Format >= command.Format10
	return c, obstacle, nil
}

// planWithCustody plans a new key whose custody is decided.
func (s *Service) planWithCustody(v *state.View, spec newKey) (*command.CreateKey, error) {
	custody, err := lifecycle.ParseCustody(spec.Custody)
	if err != nil {
		return nil, Refuse(state.Invalid, "", "%v", err)
	}
	alg, bits := cmp.Or(lifecycle.Algorithm(spec.Alg), lifecycle.ES256), spec.Bits
	if alg.IsRSA() && bits == 0 {
		bits = lifecycle.DefaultRSABits
	}
	if err := lifecycle.CheckAlgorithm(alg, bits); err != nil {
		return nil, Refuse(state.Invalid, "", "%v", err)
	}
	c := &command.CreateKey{Name: lifecycle.KeyID(spec.Name), Purpose: spec.purpose, Alg: alg, Bits: bits, Custody: custody,
		Owner: spec.Owner, Reason: spec.Reason, ConfirmBy: s.Now().Add(confirmEvery(v)), Labels: spec.Labels}
	if c.Policy, err = spec.policyFor(custody); err != nil {
		return nil, err
	}
	slices.SortFunc(c.Labels, func(a, b lifecycle.Label) int { return cmp.Compare(a.Name, b.Name) })
	if custody == lifecycle.Singleton {
		if spec.Node == "" {
			return nil, Refuse(state.NodeNotFound, "chancery node list", "singleton custody needs the node that holds the key: --node NAME")
		}
		n, err := FindNode(v, spec.Node)
		if err != nil {
			return nil, err
		}
		c.Node = n.ID
	} else if spec.Node != "" {
		return nil, Refuse(state.Invalid, "add --custody singleton", "--node requires singleton or shared custody")
	}
	k := lifecycle.Key{Custody: custody, Node: c.Node}
	if custody == lifecycle.Shared {
		if c.Sharing, err = planSharing(v, cmp.Or(spec.Sharing, &SharingSpec{}), alg, bits); err != nil {
			return nil, err
		}
		k.Sharing = &c.Sharing.Sharing
	}
	c.Instances, err = s.intents(v, k.PlacedOn)
	return c, err
}

// intents makes an intent with a random CKA_ID for each node that is to hold an instance.
// Nodes that are down make theirs when they return.
func (s *Service) intents(v *state.View, placed func(lifecycle.NodeID) bool) (out []command.Intent, err error) {
	for _, n := range v.Nodes() {
		if !n.Signs() || !placed(n.ID) {
			continue
		}
		intent := command.Intent{Node: n.ID}
		rand.Read(intent.CKAID[:]) // never fails: crypto/rand ends the process instead
		out = append(out, intent)
	}
	if len(out) == 0 {
		return nil, Refuse(state.NotReady, "chancery node promote NAME", "no node that may sign could hold the key")
	}
	return out, nil
}

// holderReads returns the rows of the nodes that are to hold a new version. If one is quarantined or
// removed before the commit, the change is then planned again instead of being refused.
func holderReads(v *state.View, body command.Body) (reads []command.RowRef) {
	for _, intent := range command.FirstInstances(body) {
		if n := v.Node(intent.Node); n != nil {
			reads = append(reads, state.RefNode(n))
		}
	}
	return reads
}

// RotateKey prepares the next version. It is published when its instances are ready, and
// activated when its lead has passed. The lifecycle log keeps the request's comment.
//
// pairs names key pairs that nodes have already, by the names of the nodes; the others make new
// ones. Each node proves that it has its key pair, as it does for a new one.
func (s *Service) RotateKey(ctx context.Context, req Request, name string, pairs map[string]lifecycle.CKAID) (Result, error) {
	return s.Rotate(ctx, req, RotateSpec{Key: name, Pairs: pairs})
}

// RotateSpec describes the next version of a key.
type RotateSpec struct {
	Key     string
	Pairs   map[string]lifecycle.CKAID // see RotateKey
	Sharing *SharingSpec               // the custody from this version on; nil = unchanged
	Alg     lifecycle.Algorithm        // likewise; "" = unchanged
	Bits    int
}

// Rotate is RotateKey that can also change the key's custody or algorithm.
func (s *Service) Rotate(ctx context.Context, req Request, spec RotateSpec) (Result, error) {
	var warnings []string
	r, err := s.changeKey(ctx, req, permission.KeyRotate, spec.Key, func(v *state.View, k *lifecycle.Key) (command.Body, error) {
		c, err := s.planRotation(v, k, spec)
		if err != nil {
			return nil, err
		}
		if why := v.KeyMaterialDenial(v.Principal(req.Caller.Principal), k.ID); why != "" && len(spec.Pairs) > 0 {
			return nil, &Denied{why}
		}
		if err := usePairs(v, k, c.Instances, spec.Pairs); err != nil {
			return nil, err
		}
		next := &command.CreateKey{Alg: k.Alg, Bits: k.Bits, Policy: k.Policy, Instances: c.Instances, Sharing: c.Sharing}
		if c.Alg != "" {
			next.Alg, next.Bits = c.Alg, c.Bits
			err = s.checkAlgorithmChange(v, k, c, next)
		} else {
			err = checkDealing(v, k, *next)
		}
		if err != nil {
			return nil, err
		}
		if warnings, err = s.checkKeyStores(v, next); err != nil {
			return nil, err
		}
		shared := c.Sharing != nil || k.Sharing != nil
		if shared && isFirstKMSImport(v, k, c.Instances) {
			warnings = append(warnings, "no node receives the new version, unless "+kmsImportRequirements)
		}
		if next.Alg != k.Alg {
			warnings = append(warnings, algorithmChangeWarnings(v, k, next.Alg)...)
		}
		if is := v.Issuer(k.ID); is != nil && is.Kind == lifecycle.RootIssuer && !v.KeepsCAsAfterRotation(k.ID) {
			warnings = append(warnings, "the new version is a new root certificate, which verifiers do not trust yet: before a CA below it rotates, "+
				"install the roots from chancery issuer show "+string(k.ID)+" --roots FILE everywhere")
		}
		if c.Sharing != nil && k.Policy.RotateEvery > 0 {
			warnings = append(warnings, "the key still rotates every "+k.Policy.RotateEvery.String()+": if verifiers pin it, set rotate_every to 0 with chancery key policy set")
		}
		if c.Sharing == nil && k.Sharing != nil && k.Sharing.EscrowKey == nil {
			warnings = append(warnings, "the new version has no escrow, so a node that joins later cannot receive it")
		}
		c.Comment = req.Comment
		return c, nil
	})
	r.Warnings = warnings
	return r, err
}

// usePairs puts existing key pairs into the intents of a key's next version. The log must not
// know them, so that none has two instances.
func usePairs(v *state.View, k *lifecycle.Key, intents []command.Intent, pairs map[string]lifecycle.CKAID) error {
	if len(pairs) == 0 {
		return nil
	}
	if lost, err := v.LostVersion(k.ID, k.Newest+1); err != nil {
		return err
	} else if lost {
		return Refuse(state.KeyRevoked, "chancery key rotate "+string(k.ID)+" makes new key pairs", "%s version %d was revoked or suspended before the cluster was restored: its key pairs must not sign again", k.ID, k.Newest+1)
	}
	known := map[lifecycle.CKAID]*lifecycle.Instance{}
	v.EachInstance(func(i *lifecycle.Instance) bool { known[i.CKAID] = i; return true })
	used := 0
	for i := range intents {
		node := v.Node(intents[i].Node).Name
		id, named := pairs[node]
		if !named {
			continue
		}
		if old := known[id]; old != nil {
			return Refuse(state.AlreadyExists, "chancery node orphans "+node, "the key pair %s belongs to %s version %d", id, old.Key, old.Version)
		}
		intents[i].CKAID = id
		used++
	}
	if used < len(pairs) {
		return Refuse(state.NodeNotFound, "chancery node list", "a key pair is named for a node that does not hold this key")
	}
	return nil
}

// SetPolicy replaces a key's policy. ifMatch is the policy version that the caller has
// read, 0 = any.
func (s *Service) SetPolicy(ctx context.Context, req Request, name string, ifMatch uint64, set command.SetPolicy) (Result, error) {
	var warnings []string
	r, err := s.changeKey(ctx, req, permission.KeyPolicy, name, func(v *state.View, k *lifecycle.Key) (_ command.Body, err error) {
		if ifMatch != 0 && ifMatch != k.PolicyVersion {
			return nil, Refuse(state.PreconditionFailed, "chancery key policy get "+name, "the policy of %s is at version %d, yours was made from %d", name, k.PolicyVersion, ifMatch)
		}
		if err := req.checkMayReplace("the policy of "+name, k.Policy); err != nil {
			return nil, err
		}
		set.Key = k.ID
		if !slices.Equal(set.Policy.Require, k.Policy.Require) {
			warnings, err = s.checkProtectionChange(v, k, set.Policy)
		}
		return &set, err
	})
	r.Warnings = warnings
	return r, err
}

// findVersions finds a key that has all these versions.
func findVersions(v *state.View, name string, versions []uint64) (*lifecycle.Key, error) {
	k, err := FindKey(v, name)
	for i := 0; err == nil && i < len(versions); i++ {
		_, err = findVersion(v, k, versions[i])
	}
	return k, err
}
