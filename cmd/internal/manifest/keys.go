package manifest

import (
	"cmp"
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

func (p *planner) planKeys() {
	for _, name := range sortedKeys(p.file.keys) {
		e := p.file.keys[name]
		if !p.canRead(e.at, permission.KeyRead, name) {
			continue
		}
		have, exists := p.state.keys[name]
		switch {
		case !exists:
			p.createKey(name, e)
		case have.Purpose == lifecycle.ForCertificate:
			p.addf(e.at, "%s is an issuer; configure it in [issuers.%[1]s]", name)
		default:
			want := e.over(have.Key)
			p.rejectChanges(e.at, diff(have.Usage, &want.Usage), "create a key with another name")
			p.checkExisting(e.at, name, have, want.Material)
			p.checkRemoval(e.at.with("policy", "issuer"), have.Policy.Issuer, want.Policy.Issuer, e.none)
			p.updateMetadata(Keys, name, have.Key, want.Metadata)
			if have.starting {
				p.plan.Starting = append(p.plan.Starting, name)
			}
		}
	}
}

func (p *planner) rejectChanges(at path, fields []FieldChange, remedy string) {
	for _, f := range fields {
		before, after := f.Values()
		p.addf(at.with(f.Field), "cannot change from %s to %s; %s", before, after, remedy)
	}
}

// checkExisting compares the fields of an existing key or issuer that apply cannot change.
func (p *planner) checkExisting(at path, name string, have keyState, want Material) {
	// Holders change when nodes are replaced, which must not make every later run fail.
	if len(want.Nodes) > 0 && len(without(want.Nodes, have.Nodes))+len(without(have.Nodes, want.Nodes)) > 0 {
		p.plan.Warnf("%s is stored on %s; nodes applies only when a key is created", at, cmp.Or(strings.Join(have.Nodes, ", "), "other nodes"))
	}
	if have.retired && want.creatable() {
		p.plan.Warnf("%s cannot sign, because every version was revoked or deactivated; to create a new version, run chancery key rotate %s", at, name)
	}
	want.Nodes, want.Create = have.Nodes, have.Create
	for _, f := range diff(have.Material, &want) {
		remedy := "see chancery key rotate --help, then update the file"
		if (f.Field == "alg" || f.Field == "bits") && have.Purpose != lifecycle.ForArtifact && !have.Purpose.SignsTokens() {
			remedy = "create a key with another name"
		}
		p.rejectChanges(at, []FieldChange{f}, remedy)
	}
}

func (m Material) creatable() bool { return m.Create == nil || *m.Create }

// withDefaults fills in what the table of a new key or issuer omits.
// unshared is its custody unless the cluster shares such keys, which it does only if shareable is true.
func (p *planner) withDefaults(m Material, unshared lifecycle.Custody, shareable bool) Material {
	m.Alg = cmp.Or(m.Alg, lifecycle.ES256)
	if m.Custody == "" && shareable && len(m.Nodes) == 0 && slices.Contains(p.state.sharedByDefault, m.Alg) {
		m.Custody = lifecycle.Shared
	}
	m.Custody = cmp.Or(m.Custody, unshared)
	if m.Alg.IsRSA() {
		m.Bits = cmp.Or(m.Bits, lifecycle.DefaultRSABits)
	}
	return m
}

// node returns the holder of a singleton key, or "".
func (m Material) node() string {
	if m.Custody != lifecycle.Singleton {
		return ""
	}
	return m.Nodes[0]
}

// sharing returns nil unless the key is shared.
func (m Material) sharing() *wire.Sharing {
	if m.Custody != lifecycle.Shared {
		return nil
	}
	s := &wire.Sharing{Nodes: m.Nodes, NoEscrow: m.NoEscrow}
	if block, _ := pem.Decode([]byte(m.Escrow)); block != nil {
		s.EscrowKey = block.Bytes
	}
	return s
}

func (p *planner) createKey(name string, e *entry[Key]) {
	material := p.withDefaults(e.spec.Material, lifecycle.Distributed, e.spec.Purpose.IsPinned(lifecycle.KeyID(e.spec.Issuer)) && len(e.spec.Policy.Require) == 0)
	defaults := Key{Metadata: Metadata{Policy: compose.KeyPolicy(e.spec.Purpose, material.Alg, material.Custody)}}
	want := e.over(defaults)
	want.Material = material
	c := p.add(Create, Keys, name, initial(defaults, want))
	if !want.creatable() {
		c.skipf("it has create = false; import it with chancery key import or chancery key adopt, or remove that field to generate a new key")
		return
	}
	if want.Purpose == "" {
		p.addf(e.at, "purpose is required")
		return
	}
	intent, ok := p.checkNewKey(c, want, want.Issuer)
	if !ok {
		return
	}
	c.intent = intent
	c.send = func(ctx context.Context, conn *client.Client, _ string, opts ...client.Option) (*wire.Operation, error) {
		policy, err := requestedPolicy(e, want.Policy)
		if err != nil {
			return nil, fmt.Errorf("encode the policy: %w", err)
		}
		return conn.CreateKey(ctx, wire.CreateKey{
			Name: name, Purpose: want.Purpose, Alg: want.Alg, Bits: want.Bits, Custody: e.spec.Custody, Node: want.node(), Sharing: want.sharing(),
			Owner: want.Owner, BusinessReason: want.Reason, Labels: want.Labels, Policy: policy, Issuer: want.Issuer,
		}, opts...)
	}
	p.require(c, permission.KeyCreate, name)
	if want.Issuer != "" {
		p.require(c, permission.KeyCreate, want.Issuer)
		p.linkCertifier(c, "issuer", want.Issuer)
	}
	p.policyChanges = append(p.policyChanges, policyChange{c, nil, want.Policy.Approvals})
}

// requestedPolicy encodes the policy of a new key. If the file leaves the custody to the cluster, it
// omits the defaults that depend on the custody, because the cluster may decide otherwise than planned.
func requestedPolicy(e *entry[Key], policy lifecycle.Policy) ([]byte, error) {
	encoded, err := json.Marshal(policy)
	if err != nil || e.spec.Custody != "" {
		return encoded, err
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(encoded, &fields); err != nil {
		return nil, err
	}
	for _, name := range []string{"rotate_every", "destroy_retired"} { // see compose.KeyPolicy
		if !e.set["policy."+name] {
			delete(fields, name)
		}
	}
	return json.Marshal(fields)
}

// checkNewKey validates the key that c creates, and returns the command that an approver would see.
// certifier is the issuer that signs the key's certificates, or "".
func (p *planner) checkNewKey(c *Change, k Key, certifier string) (_ *command.CreateKey, ok bool) {
	at, before := c.path(), p.count
	intent := &command.CreateKey{
		Name: lifecycle.KeyID(c.Name), Purpose: k.Purpose, Alg: k.Alg, Bits: k.Bits, Custody: k.Custody, Issuer: lifecycle.KeyID(k.Issuer),
		Owner: k.Owner, Reason: k.Reason, Labels: translate.Labels(k.Labels), Policy: k.Policy,
	}
	if p.check(at, cmp.Or(lifecycle.CheckAlgorithm(k.Alg, k.Bits), k.Purpose.CheckAlgorithm(k.Alg), intent.CheckIssuer(), p.checkCustody(k.Material))) {
		p.checkMetadata(at, c.Name, k)
	}
	var nodes []lifecycle.NodeID
	for _, name := range k.Nodes {
		if i := slices.IndexFunc(p.state.signers, func(n wire.NodeStatus) bool { return n.Node == name }); i >= 0 {
			nodes = append(nodes, lifecycle.NodeID(p.state.signers[i].ID))
		} else {
			p.addf(at.with("nodes"), "the cluster has no signing node named %.80q; see chancery node list", name)
		}
	}
	if s := k.sharing(); s != nil {
		slices.Sort(nodes)
		intent.Sharing = &command.Sharing{Provenance: lifecycle.Dealt}
		intent.Sharing.Nodes, intent.Sharing.EscrowKey = slices.Compact(nodes), s.EscrowKey
		if s.EscrowKey == nil && !s.NoEscrow {
			intent.Sharing.EscrowKey, intent.Sharing.KitEscrow = p.state.escrowKey, true
		}
		c.Shared = true
	}
	if intent.Sharing.ChoosesCustody() {
		p.require(c, permission.KeyCustody, c.Name)
		if certifier != "" {
			p.require(c, permission.KeyCustody, certifier)
		}
	}
	return intent, p.count == before
}

func (p *planner) checkCustody(m Material) error {
	switch shared, escrow := m.Custody == lifecycle.Shared, m.Escrow != ""; {
	case escrow && m.NoEscrow:
		return errors.New("escrow and no_escrow exclude each other")
	case shared && !escrow && !m.NoEscrow && p.state.escrowKey == nil:
		return errors.New(`the cluster has no kit, so custody = "shared" requires either escrow (an RSA public key) or no_escrow = true; without escrow, a node that joins later cannot receive the key`)
	case !shared && (escrow || m.NoEscrow):
		return errors.New(`escrow and no_escrow require custody = "shared"`)
	case m.Custody == lifecycle.Singleton && len(m.Nodes) != 1:
		return errors.New(`custody = "singleton" requires exactly one name in nodes`)
	case m.Custody == lifecycle.Distributed && len(m.Nodes) > 0:
		return errors.New(`nodes requires custody = "singleton" or "shared"`)
	}
	return nil
}

func (p *planner) checkMetadata(at path, name string, k Key) {
	if strings.TrimSpace(k.Owner) == "" || strings.TrimSpace(k.Reason) == "" {
		p.addf(at, "owner and reason are required")
	}
	if p.check(at, translate.SetPolicy(name, k.request("")).Check()) {
		p.check(at.with("policy"), k.Policy.Check(k.Purpose, k.Alg))
	}
	if k.Custody == lifecycle.Shared && len(k.Policy.Require) > 0 {
		p.addf(at.with("policy", "require"), "must be empty for a shared key")
	}
}

func (m Metadata) request(comment string) *wire.SetPolicy {
	return &wire.SetPolicy{Policy: m.Policy, Owner: m.Owner, BusinessReason: m.Reason, Labels: m.Labels, Comment: comment}
}

// updateMetadata returns the first of its changes, or nil if nothing changes.
//
// A key's approval rules must wait for the cluster's first rules, which come after the principals and
// may make the change a proposal. The rest of the policy does not wait, because a new signer could
// use the key under its old policy in the meantime.
func (p *planner) updateMetadata(table Table, name string, have Key, want Metadata) *Change {
	if len(want.Policy.Approvals) == 0 || len(p.state.settings.Approvals) > 0 || len(p.settings.Approvals) == 0 {
		return p.setMetadata(table, name, have, want)
	}
	rest, before := want, p.count
	rest.Policy.Approvals = have.Policy.Approvals
	first := p.setMetadata(table, name, have, rest)
	if p.count > before {
		return first
	}
	have.Metadata = rest
	rules := p.setMetadata(table, name, have, want)
	rules.follows(first)
	return cmp.Or(first, rules)
}

// setMetadata plans one request. It returns nil if nothing changes.
func (p *planner) setMetadata(table Table, name string, have Key, want Metadata) *Change {
	fields := diff(have.Metadata, &want)
	if len(fields) == 0 {
		if len(want.Policy.Approvals) > 0 && len(p.settings.Approvals) == 0 {
			p.addf(pathOf(table, name).with("policy", "approvals"), "must be removed together with the approval rules in [settings]")
		}
		return nil
	}
	c := p.add(Update, table, name, fields)
	p.checkMetadata(c.path(), name, Key{have.Usage, have.Material, want})
	if len(have.Labels) > 0 && len(want.Labels) == 0 {
		p.addf(c.path().with("labels"), "a key that has labels must keep at least one")
	}
	c.before, c.body = have.Metadata, translate.SetPolicy(name, want.request(""))
	c.basedOn = client.BasedOn(&wire.Policy{Key: name, Policy: have.Policy, Owner: have.Owner, BusinessReason: have.Reason, Labels: have.Labels})
	c.reload = func(ctx context.Context, conn *client.Client, opts ...client.Option) (any, uint64, error) {
		policy, err := conn.Policy(ctx, name, opts...)
		if err != nil {
			return nil, 0, err
		}
		return Metadata{Owner: policy.Owner, Reason: policy.BusinessReason, Labels: policy.Labels, Policy: policy.Policy}, policy.Version, nil
	}
	c.send = func(ctx context.Context, conn *client.Client, comment string, opts ...client.Option) (*wire.Operation, error) {
		return conn.SetPolicy(ctx, name, *want.request(comment), opts...)
	}
	p.require(c, permission.KeyPolicy, name)
	p.policyChanges = append(p.policyChanges, policyChange{c, have.Policy.Approvals, want.Policy.Approvals})
	return c
}
