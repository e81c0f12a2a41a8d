package api

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

func init() {
	declare(changing("key.create", wire.PathKeys, "Make a key with its first version", (*call).createKey, effects(newKeyEffects)))
	declare(reading[wire.List[wire.KeySummary]]("key.list", wire.PathKeys, "List keys in name order", (*call).listKeys,
		with(paged, wire.QuerySelector, wire.QueryPurpose, wire.QueryState, wire.QueryOwner, wire.QueryMatch, wire.QueryKID)...).scoped().forConsole().
		omits("keys", permission.KeyRead))
	declare(reading[wire.Key]("key.show", wire.PathKey, "A key with its versions and instances", (*call).showKey).scoped().forConsole())
	declare(reading[wire.List[wire.Version]]("key.versions", wire.PathVersions, "The versions of a key, newest first", (*call).listVersions).scoped())
	declare(reading[wire.Policy]("key.policy.get", wire.PathPolicy, "The policy of a key", (*call).showPolicy).scoped())
	declare(changing("key.policy.set", wire.PathPolicy, "Replace the policy of a key", (*call).setPolicy, effects(policyEffects)).put())
	declare(reading[nothing]("key.export", wire.PathExport, "Public keys: the trust set, or one version, node or kid", (*call).exportKey,
		wire.QueryVersion, wire.QueryKID, wire.QueryNode, queryFormat).sends(wire.TypeJWKS).alsoSends(wire.TypePEM, wire.TypeBinary, wire.TypeText).scoped())
	declare(changing("key.rotate", wire.PathRotate, "Prepare the next version", (*call).rotateKey, effects(rotateEffects)))
}

func (c *call) name() string { return c.r.PathValue("name") }

// key returns the key that the path names, if the caller may read it.
func (c *call) key() (*lifecycle.Key, error) {
	id := lifecycle.KeyID(c.name())
	if err := lifecycle.CheckName("key", string(id)); err != nil {
		return nil, wire.Errorf(wire.Invalid, "%v", err)
	}
	if err := c.may(permission.KeyRead, id); err != nil {
		return nil, err
	}
	return authority.FindKey(c.snap.View, c.name())
}

func (c *call) createKey(req authority.Request, in *wire.CreateKey) (any, error) {
	spec := authority.KeySpec{Name: in.Name, Purpose: string(in.Purpose), Alg: string(in.Alg), Bits: in.Bits, Custody: string(in.Custody), Node: in.Node,
		Owner: in.Owner, Reason: in.BusinessReason, Labels: translate.Labels(in.Labels), Issuer: in.Issuer, Sharing: sharingSpec(in.Sharing)}
	if len(in.Policy) > 0 {
		spec.EditPolicy = func(defaults lifecycle.Policy) (lifecycle.Policy, error) {
			return wire.MergePolicy(defaults, in.Policy)
		}
	}
	r, err := c.Service.CreateKey(c.r.Context(), req, spec)
	return c.createdKey(spec.Name, r, err)
}

func (c *call) listKeys() (any, error) {
	limit, err := c.limit()
	if err != nil {
		return nil, err
	}
	want, err := c.keyFilter()
	if err != nil {
		return nil, err
	}
	return pageOfKeys(c, limit, func(k *lifecycle.Key) (wire.KeySummary, bool) {
		s := c.summary(k)
		return s, want(k, &s)
	}), nil
}

// pageOfKeys returns a page with an item for each key that the caller may read, in the order of
// their names. item returns false for a key to leave out.
func pageOfKeys[T any](c *call, limit int, item func(*lifecycle.Key) (T, bool)) wire.List[T] {
	out := listOf(c, []T{}, "")
	me, seen := c.snap.Principal(c.caller.Principal), 0
	c.snap.EachKey(lifecycle.KeyID(c.query.Get(wire.QueryCursor)), func(k *lifecycle.Key) bool {
		if !access.Decide(me, permission.KeyRead, k.ID).Allowed {
			return true // a page must not end here, because the cursor would reveal the name
		}
		if seen++; seen > maxScan || len(out.Items) == limit {
			out.Next = wire.Text(k.ID)
			return false
		}
		if w, ok := item(k); ok {
			out.Items = append(out.Items, w)
		}
		return true
	})
	return out
}

// maxScan limits the readable keys that are examined for one page. A filter that matches nothing then
// returns an empty page with a cursor instead of reading everything.
const maxScan = 10_000

// hasKIDPrefix accepts a prefix, because tables abbreviate key IDs.
func (c *call) hasKIDPrefix(key lifecycle.KeyID, prefix string) bool {
	for _, ver := range c.snap.Versions(key) {
		for _, i := range c.snap.Instances(key, ver.Number) {
			if strings.HasPrefix(i.KID, prefix) {
				return true
			}
		}
	}
	return false
}

// keyFilter reads the filters of a list of keys.
func (c *call) keyFilter() (func(*lifecycle.Key, *wire.KeySummary) bool, error) {
	selects, err := parseSelector(c.query.Get(wire.QuerySelector))
	if err != nil {
		return nil, err
	}
	purpose, owner := c.query.Get(wire.QueryPurpose), c.query.Get(wire.QueryOwner)
	if purpose != "" {
		if _, err := lifecycle.ParsePurpose(purpose); err != nil {
			return nil, wire.Errorf(wire.Invalid, "%v", err)
		}
	}
	var in lifecycle.State
	if s := c.query.Get(wire.QueryState); s != "" {
		if err := in.UnmarshalText([]byte(s)); err != nil {
			return nil, wire.Errorf(wire.Invalid, "%v: choose one of %v", err, lifecycle.States)
		}
	}
	part := strings.ToLower(c.query.Get(wire.QueryMatch))
	kid := c.snap.ResolveKID("", c.query.Get(wire.QueryKID))
	return func(k *lifecycle.Key, s *wire.KeySummary) bool {
		if kid != "" && !c.hasKIDPrefix(k.ID, kid) {
			return false
		}
		if part != "" && !slices.ContainsFunc([]string{string(k.ID), k.Owner, k.Reason}, func(s string) bool { return strings.Contains(strings.ToLower(s), part) }) {
			return false
		}
		return (purpose == "" || purpose == string(k.Purpose)) && (owner == "" || owner == k.Owner) &&
			(in == 0 || in == s.State) && selects(s.Labels)
	}, nil
}

// labelOf returns the value of a label. It ignores spaces around names and values, which
// earlier versions stored.
func labelOf(labels map[string]string, name string) (value string, found bool) {
	if value, found = labels[name]; found {
		return strings.TrimSpace(value), true
	}
	for n, value := range labels {
		if strings.TrimSpace(n) == name {
			return strings.TrimSpace(value), true
		}
	}
	return "", false
}

// parseSelector reads "team=rel,tier!=dev,team". All terms must match.
func parseSelector(s string) (func(map[string]string) bool, error) {
	type term struct {
		name, value string
		equal, any  bool
	}
	var terms []term
	if s != "" {
		for part := range strings.SplitSeq(s, ",") {
			part = strings.TrimSpace(part)
			t := term{name: part, any: true}
			if name, value, ok := strings.Cut(part, "!="); ok {
				t = term{name: name, value: value}
			} else if name, value, ok := strings.Cut(part, "="); ok {
				t = term{name: name, value: value, equal: true}
			}
			t.name, t.value = strings.TrimSpace(t.name), strings.TrimSpace(t.value)
			if t.name == "" {
				return nil, wire.Errorf(wire.Invalid, "selector %.60q: write it like team=rel,tier!=dev,audited", s)
			}
			terms = append(terms, t)
		}
	}
	return func(labels map[string]string) bool {
		for _, t := range terms {
			value, ok := labelOf(labels, t.name)
			switch {
			case t.any && !ok, t.equal && (!ok || value != t.value), !t.any && !t.equal && ok && value == t.value:
				return false
			}
		}
		return true
	}, nil
}

func (c *call) summary(k *lifecycle.Key) wire.KeySummary {
	s := wire.KeySummary{Name: string(k.ID), Purpose: k.Purpose, Alg: k.Alg, Custody: k.Custody, Owner: k.Owner, BusinessReason: k.Reason, Labels: labels(k.Labels),
		ActiveVersion: k.Active, NewestVersion: k.Newest, CreatedAt: wire.Time(k.Created.At), Overdue: health.Overdue(c.snap.View, k, c.now())}
	number := cmp.Or(k.Active, c.suspendedSigner(k), k.Newest)
	ver := c.snap.Version(k.ID, number)
	if ver == nil {
		return s
	}
	s.Unavailable = k.Active != 0 && c.liveHealth(c.snap.View).Signers(k.ID, k.Active).Running() == 0
	s.State, s.ActivatedAt, s.Provenance = ver.State, wire.Time(ver.ActivatedAt), ver.Provenance()
	for _, i := range c.snap.Instances(k.ID, number) {
		if n := c.snap.Node(i.Node); n == nil || n.Status == lifecycle.Removed {
			continue // no rotation waits for it any more
		}
		if s.Instances++; i.Condition == lifecycle.Ready {
			s.InstancesOK++
		}
	}
	return s
}

// suspendedSigner returns the version that would sign if it were not suspended, or 0.
func (c *call) suspendedSigner(k *lifecycle.Key) uint64 {
	if k.Active != 0 {
		return 0
	}
	for _, ver := range slices.Backward(c.snap.Versions(k.ID)) {
		if ver.State == lifecycle.Suspended && ver.SuspendedFrom == lifecycle.Active {
			return ver.Number
		}
	}
	return 0
}

func (c *call) now() lifecycle.Instant { return lifecycle.Instant(c.Clock().UnixMilli()) }

func (c *call) showKey() (any, error) {
	k, err := c.key()
	if err != nil {
		return nil, err
	}
	return c.renderKey(c.snap, k)
}

func (c *call) listVersions() (any, error) {
	k, err := c.key()
	if err != nil {
		return nil, err
	}
	l := listOf(c, c.versions(c.snap.View, k), "")
	l.Warnings = append(l.Warnings, c.signatureCountWarnings(k.ID)...)
	return l, nil
}

func (c *call) exportKey() (any, error) {
	k, err := c.key()
	if err != nil {
		return nil, err
	}
	if err := transport.CheckConfirmed(c.snap.View, k.ID); err != nil {
		return nil, err
	}
	sel := publish.Selection{KID: c.query.Get(wire.QueryKID)}
	if sel.Version, err = c.number(wire.QueryVersion, 0); err != nil {
		return nil, err
	}
	if sel.Node, err = c.nodeID(c.query.Get(wire.QueryNode)); err != nil {
		return nil, err
	}
	format := cmp.Or(publish.Format(c.query.Get(queryFormat)), publish.JWKS)
	if sel == (publish.Selection{}) && format == publish.JWKS {
		set, err := c.Sets.Set(c.snap.View, k.ID)
		if err != nil {
			return nil, err
		}
		c.w.Header()["Etag"] = []string{set.ETag}
		return raw{contentType: wire.TypeJWKS, body: set.JWKS}, nil
	}
	if format == publish.KRL {
		if sel != (publish.Selection{}) {
			return nil, wire.Errorf(wire.Invalid, "format=krl: there is one list for all versions and nodes")
		}
		list, err := c.Sets.RevocationList(c.snap.View, k.ID)
		return raw{contentType: wire.TypeBinary, body: list}, err
	}
	body, err := publish.Export(c.snap.View, k.ID, sel, format)
	return raw{contentType: exportTypes[format], body: body}, err
}

var exportTypes = map[publish.Format]string{publish.PEM: wire.TypePEM, publish.DER: wire.TypeBinary, publish.JWKS: wire.TypeJWKS, publish.SSH: "text/plain; charset=utf-8"}

func (c *call) showPolicy() (any, error) {
	k, err := c.key()
	if err != nil {
		return nil, err
	}
	c.w.Header()["Etag"] = []string{wire.ETag(k.PolicyVersion)}
	return wire.Policy{Key: string(k.ID), Version: k.PolicyVersion, Policy: k.Policy, Owner: k.Owner, BusinessReason: k.Reason,
		ConfirmBy: wire.Time(k.ConfirmBy), Labels: labels(k.Labels), Position: transport.Position(c.snap.Position())}, nil
}

func (c *call) setPolicy(req authority.Request, in *wire.SetPolicy) (any, error) {
	revision, err := c.ifMatch()
	if err != nil {
		return nil, err
	}
	req.Comment = in.Comment
	r, err := c.Service.SetPolicy(c.r.Context(), req, c.name(), revision, *translate.SetPolicy(c.name(), in))
	return c.operation(requested{key: c.name(), comment: in.Comment}, r, err)
}

// ifMatch reads the revision on which a change is based.
func (c *call) ifMatch() (uint64, error) {
	v := c.r.Header["If-Match"]
	if len(v) == 0 {
		return 0, wire.Errorf(wire.PreconditionRequired, "this change needs If-Match with the revision it was made from").
			WithHint("GET %s, and send its ETag", c.r.URL.Path)
	}
	n, ok := wire.ParseETag(v[0])
	if !ok || len(v) > 1 || n == 0 {
		return 0, wire.Errorf(wire.Invalid, "If-Match: send the ETag as it was read, such as \"7\"")
	}
	return n, nil
}

func (c *call) rotateKey(req authority.Request, in *wire.Rotate) (any, error) {
	req.Comment = in.Comment
	pairs := map[string]lifecycle.CKAID{}
	for node, text := range in.Pairs {
		id, err := parseCKAID(text)
		if err != nil {
			return nil, err
		}
		pairs[node] = id
	}
	r, err := c.Service.Rotate(c.r.Context(), req, authority.RotateSpec{Key: c.name(), Pairs: pairs, Sharing: sharingSpec(in.Sharing), Alg: in.Alg, Bits: in.Bits})
	return c.operation(requested{key: c.name(), comment: in.Comment}, r, err)
}

// accepted is the HTTP status of an operation that has not reached its level yet.
const accepted = http.StatusAccepted

func newKeyEffects(p *planned, c *command.CreateKey) {
	if c.Sharing != nil {
		sharingEffects(p, c.Sharing, c.Instances)
		return
	}
	if c.Node != "" {
		p.say("key %s would be made; %s would make its only key pair", c.Name, nodeName(p.v, c.Node))
	} else {
		p.say("key %s would be made; %s would each make a key pair for version 1", c.Name, strings.Join(signingNodes(p.v), ", "))
	}
	p.say("version 1 would sign as soon as its instances are ready")
}

func rotateEffects(p *planned, c *command.PrepareVersion) {
	k, sharing := p.v.Key(c.Key), c.Sharing
	if k != nil && c.Alg != "" && c.Alg != k.Alg {
		p.say("the next version would have %s instead of %s, and be published only after every required consumer has proven that it verifies %[1]s", c.Alg, k.Alg)
		if inputs := k.PolicyFor(c.Alg).Inputs; len(inputs) != len(k.Policy.Inputs) {
			p.say("its activation would set the policy's inputs to %s", strings.Join(inputs, ", "))
		}
	}
	if sharing == nil && k != nil && k.Sharing != nil {
		sharing = &command.Sharing{Sharing: *k.Sharing, Provenance: lifecycle.Dealt}
	}
	if sharing != nil {
		sharingEffects(p, sharing, c.Instances)
		return
	}
	p.say("%s would each make a key pair for the next version of %s", strings.Join(signingNodes(p.v), ", "), c.Key)
	if k != nil {
		p.say("it would be published when ready, and sign %s later at the earliest", p.v.Lead(k, p.v.Clock()))
	}
}

func policyEffects(p *planned, c *command.SetPolicy) {
	k := p.v.Key(c.Key)
	if k == nil {
		return
	}
	differences(p.say, "policy of "+string(k.ID), k.Policy, c.Policy, "unset")
	if c.Policy.EraseSuperseded {
		p.say("the private keys of superseded versions would be erased after %s, without further approval", c.Policy.DestroyWait)
	}
	if n := len(signingNodes(p.v)); c.Policy.MinReady > n {
		p.say("no version could be activated: min_ready asks for %d ready instances, and %d nodes sign", c.Policy.MinReady, n)
	}
	if c.Owner != "" && c.Owner != k.Owner {
		p.say("the owner of %s would be %s, now %s", k.ID, c.Owner, k.Owner)
	}
	if c.Reason != "" && c.Reason != k.Reason {
		p.say("the business reason of %s would be %q, now %q", k.ID, c.Reason, k.Reason)
	}
}
