package manifest

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/consumerrule"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/transport/wire"
)

// State is the configuration of a cluster, as far as the caller can read it.
type State struct {
	Caller Caller

	// HasChangeSets is set if the cluster has approval rules, and can combine proposals.
	HasChangeSets bool

	settings   lifecycle.Settings
	kit        *lifecycle.Kit // nil if the cluster has none
	idps       map[string]IDP
	profiles   map[string]wire.Profile
	principals map[string]Principal // those that a file can manage
	reserved   map[string]string    // why a file cannot manage the other principals
	issuers    map[string]issuerState
	keys       map[string]keyState // includes the keys of issuers
	signers    []wire.NodeStatus
	recovering bool            // no key signs until an admin confirms the recovery
	proposals  []wire.Proposal // the caller's own, open or approved

	consumers map[string]wire.ConsumerView // includes retired ones
	keyNames  map[string]bool              // all that the caller can read, even if keys omits their details

	compromised []lifecycle.Source // the SSH keys and client certificates that cannot be registered again

	format          uint64
	formerKitKeys   []string              // as in wire.Cluster
	escrowKey       []byte                // of the kit; nil = none
	sharedByDefault []lifecycle.Algorithm // see wire.Cluster

	// The responses from which idps and principals were converted.
	idpReads       map[string]wire.IDP
	principalReads map[string]wire.Principal
}

// Caller is the principal that reads the cluster and applies a file.
type Caller struct {
	wire.WhoAmI
	// Cert is the CertificateHash of the client certificate in use, or "" if it is unknown.
	Cert string
}

type issuerState struct {
	Hierarchy
	Terms
	certified bool // it has a CA certificate
}

type keyState struct {
	Key
	imported bool // the private key was generated outside the cluster
	retired  bool // no version can ever sign again
	starting bool // the first version is not active yet
	rotated  bool // it has more than one version
}

const parallelReads = 8

var errMissingPublicKey = errors.New("the node's response lacks a public key: check the nodes' versions with chancery status")

// ReadState reads a cluster. It reads the details only of the keys and issuers that wanted selects.
func ReadState(ctx context.Context, c *client.Client, wanted func(name string) bool, opts ...client.Option) (*State, error) {
	// The client never reads an older state than it has seen, so opts apply to the later reads too.
	cluster, err := c.Cluster(ctx, opts...)
	if err != nil {
		return nil, err
	}
	me, err := c.WhoAmI(ctx)
	if err != nil {
		return nil, err
	}
	s := newState(cluster.Settings, *me)
	s.format, s.sharedByDefault = cluster.Format, cluster.SharedByDefault
	if cluster.Kit != nil {
		s.escrowKey = cluster.Kit.EscrowKey
	}
	s.kit = cluster.Kit
	s.formerKitKeys = cluster.FormerKitKeys
	s.HasChangeSets = len(cluster.Settings.Approvals) > 0 && cluster.Format >= command.Format10
	for _, read := range []func(context.Context, *client.Client) error{s.readConsumers, s.readAccess, s.readPKI, s.readProposals} {
		if err := read(ctx, c); err != nil {
			return nil, err
		}
	}
	return s, s.readKeys(ctx, c, wanted)
}

func newState(settings lifecycle.Settings, me wire.WhoAmI) *State {
	return &State{
		Caller: Caller{WhoAmI: me}, settings: settings,
		idps: map[string]IDP{}, profiles: map[string]wire.Profile{}, principals: map[string]Principal{},
		reserved: map[string]string{}, issuers: map[string]issuerState{}, keys: map[string]keyState{},
		idpReads: map[string]wire.IDP{}, principalReads: map[string]wire.Principal{},
		consumers: map[string]wire.ConsumerView{}, keyNames: map[string]bool{},
	}
}

// SSHKeys returns the caller's SSH keys, if the caller can read principals.
// For a token with a signing key, it returns that key instead.
func (s *State) SSHKeys() []string {
	if s.Caller.TokenKey != "" {
		return []string{s.Caller.TokenKey}
	}
	return s.principals[s.Caller.Principal].SSHKeys
}

func (s *State) decide(verb permission.Verb, key string) permission.Decision {
	me := &lifecycle.Principal{Name: s.Caller.Principal, Grants: grants(s.Caller.Roles)}
	return permission.Advise(me, verb, lifecycle.KeyID(key))
}

// seesCluster reports whether the caller can read every kind of object.
func (s *State) seesCluster() bool { return s.decide(permission.PrincipalRead, "").Allowed }

// grants parses roles. It ignores those that this release does not know.
func grants(roles []string) (out []lifecycle.Grant) {
	for _, role := range roles {
		if g, err := lifecycle.ParseGrant(role); err == nil {
			out = append(out, g)
		}
	}
	return out
}

func listAll[T any](ctx context.Context, list func(context.Context, ...client.Option) (wire.List[T], error), opts ...client.Option) ([]T, error) {
	var items []T
	for cursor := ""; ; {
		page, err := list(ctx, append([]client.Option{client.Page(wire.MaxListLimit, cursor)}, opts...)...)
		if items, cursor = append(items, page.Items...), string(page.Next); err != nil || cursor == "" {
			return items, err
		}
	}
}

func (s *State) readConsumers(ctx context.Context, c *client.Client) error {
	if !s.decide(permission.ConsumerRead, "").Allowed {
		return nil
	}
	consumers, err := listAll(ctx, func(ctx context.Context, opts ...client.Option) (wire.List[wire.ConsumerView], error) {
		page, err := c.Consumers(ctx, opts...)
		if err != nil {
			return wire.List[wire.ConsumerView]{}, err
		}
		return wire.List[wire.ConsumerView]{Items: page.Items, Next: page.Next}, nil
	})
	if err != nil {
		return err
	}
	for _, v := range consumers {
		s.consumers[v.Name] = v
		s.reserved[v.Name] = "belongs to a registered verifier; configure it in [consumers." + v.Name + "]"
	}
	return nil
}

func (s *State) readAccess(ctx context.Context, c *client.Client) error {
	if !s.seesCluster() {
		return nil
	}
	idps, err := listAll(ctx, c.IDPs)
	if err != nil {
		return err
	}
	for _, p := range idps {
		s.idpReads[p.Name] = p
		if s.idps[p.Name], err = idpOf(&p); err != nil {
			return fmt.Errorf("read identity provider %s: %w", p.Name, err)
		}
	}
	principals, err := listAll(ctx, c.Principals)
	if err != nil {
		return err
	}
	for _, p := range principals {
		s.compromised = append(s.compromised, p.CompromisedKeys...)
		s.principalReads[p.Name] = p
		if p.RevokedAt != 0 {
			s.reserved[p.Name] = "was revoked, and its name cannot be used again"
		} else if s.reserved[p.Name] == "" {
			s.principals[p.Name] = principalOf(&p)
		}
	}
	return nil
}

func (s *State) readPKI(ctx context.Context, c *client.Client) error {
	profiles, err := listAll(ctx, c.Profiles)
	if err != nil {
		return err
	}
	for _, p := range profiles {
		s.profiles[p.Name] = p
	}
	issuers, err := listAll(ctx, c.Issuers)
	if err != nil {
		return err
	}
	for _, is := range issuers {
		s.issuers[is.Name] = issuerState{
			Hierarchy: Hierarchy{Root: is.Kind == lifecycle.RootIssuer, External: is.Kind == lifecycle.ExternalIssuer, Parent: is.Parent},
			Terms:     termsOf(is.Terms), certified: len(is.CAs) > 0,
		}
	}
	status, err := c.Status(ctx)
	if err != nil {
		return err
	}
	s.recovering = slices.ContainsFunc(status.Problems, func(p wire.Problem) bool { return p.Code == string(wire.RecoveryUnconfirmed) })
	s.signers = slices.DeleteFunc(status.Nodes, func(n wire.NodeStatus) bool {
		return n.Status == lifecycle.Removed || !slices.Contains(n.Roles, "signer")
	})
	return nil
}

// defaultHolder returns the available signing node whose name comes first, or nothing.
func (s *State) defaultHolder() []string {
	var names []string
	for _, n := range s.signers {
		if n.Status == lifecycle.Member && n.State != "unreachable" {
			names = append(names, n.Node)
		}
	}
	slices.Sort(names)
	return names[:min(len(names), 1)]
}

func (s *State) readProposals(ctx context.Context, c *client.Client) error {
	if len(s.settings.Approvals) == 0 || !s.hasRole(lifecycle.Admin, lifecycle.Operator) {
		return nil
	}
	proposals, err := listAll(ctx, func(ctx context.Context, opts ...client.Option) (wire.List[wire.Proposal], error) {
		if s.HasChangeSets {
			opts = append(opts, client.AsPart())
		}
		return c.Proposals(ctx, opts...)
	})
	s.proposals = slices.DeleteFunc(proposals, func(p wire.Proposal) bool {
		return p.Status.Ended() || p.RequestedBy != s.Caller.Principal
	})
	return err
}

func (s *State) hasRole(roles ...lifecycle.Role) bool {
	return slices.ContainsFunc(grants(s.Caller.Roles), func(g lifecycle.Grant) bool { return slices.Contains(roles, g.Role) })
}

func (s *State) readKeys(ctx context.Context, c *client.Client, wanted func(string) bool) error {
	list, err := listAll(ctx, c.Keys)
	if err != nil {
		return err
	}
	for _, k := range list {
		s.keyNames[k.Name] = true
	}
	list = slices.DeleteFunc(list, func(k wire.KeySummary) bool { return !wanted(k.Name) })
	keys := make([]keyState, len(list))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelReads)
	for i, summary := range list {
		g.Go(func() error {
			k, err := c.Key(ctx, summary.Name)
			if err == nil {
				keys[i], err = keyOf(k)
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for i, k := range keys {
		s.keys[list[i].Name] = k
	}
	return nil
}

func idpOf(p *wire.IDP) (out IDP, err error) {
	out = IDP{Issuer: p.Issuer, Audience: p.Audience, CA: p.CA, SSO: p.SSO, Scopes: p.Scopes, PersonClaim: p.PersonClaim, ClientSecret: p.ClientSecret}
	if ca, err := certificatesPEM("", []byte(p.CA)); err == nil {
		out.CA = ca
	}
	var keys []lifecycle.IDPKey
	for _, k := range p.Keys {
		spki, err := base64.StdEncoding.DecodeString(k.PublicKey)
		if err != nil || len(spki) == 0 {
			return out, errMissingPublicKey
		}
		keys = append(keys, lifecycle.IDPKey{KID: k.KID, Alg: string(k.Alg), SPKI: spki})
	}
	if p.Source == lifecycle.FixedKeys {
		out.JWKS, err = encodeJWKS(keys)
	} else if isURL(p.Source) {
		out.JWKS = p.Source
	}
	return out, err
}

func principalOf(p *wire.Principal) Principal {
	return Principal{Kind: p.Kind, Roles: p.Roles, SSHKeys: p.SSHKeys, Certs: p.Certs, JWTs: consumerrule.Of(p), SSOOnly: p.SSOOnly}
}

func keyOf(k *wire.Key) (keyState, error) {
	if k.Policy == nil {
		return keyState{}, fmt.Errorf("the response for key %s has no policy", k.Name)
	}
	out := keyState{retired: true, Key: Key{
		Usage:    Usage{Purpose: k.Purpose, Issuer: k.Issuer},
		Material: Material{Alg: k.Alg, Bits: k.Bits, Custody: k.Custody},
		Metadata: Metadata{Owner: k.Owner, Reason: k.BusinessReason, Labels: k.Labels, Policy: *k.Policy},
	}}
	var newest wire.Version
	for _, v := range k.Versions {
		if v.Version > newest.Version {
			newest = v
		}
		out.retired = out.retired && v.State != lifecycle.PreActivation && v.State != lifecycle.Active && v.State != lifecycle.Suspended
		out.imported = out.imported || v.InTrustSet && v.Provenance.External()
	}
	out.rotated = newest.Version > 1
	out.starting = !out.rotated && newest.State == lifecycle.PreActivation
	out.imported = out.imported || newest.Provenance.External()
	if shared := newest.Shared; k.Custody == lifecycle.Shared && shared != nil {
		if shared.EscrowKeySHA256 != "" && len(shared.EscrowKey) == 0 {
			return out, errMissingPublicKey
		}
		out.Nodes, out.Escrow, out.NoEscrow = shared.Holders, publicKeyPEM(shared.EscrowKey), len(shared.EscrowKey) == 0
	} else if k.Node != "" {
		out.Nodes = []string{k.Node}
	}
	return out, nil
}
