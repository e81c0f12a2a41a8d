package api

import (
	"slices"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(reading[wire.List[wire.TrustNode]]("report.trust", wire.PathTrustMap, "List keys and issuers with their parents, signers, verifiers and certificate counts", (*call).listTrust, paged...).
		forConsole().omits("keys, signers and verifiers", permission.ReportRead))
}

// maxTrustEdges ends a page early if its keys have many signers and verifiers.
const maxTrustEdges = 20_000

// certificateCounts is the result of report.CertificatesByKey.
type certificateCounts struct {
	byKey      map[lifecycle.KeyID]uint64
	incomplete error
}

// A trustMapper holds what the nodes of one page share.
type trustMapper struct {
	*call
	counts     certificateCounts
	principals []*lifecycle.Principal              // those that the caller may read
	certifiers map[lifecycle.KeyID]lifecycle.KeyID // the issuer of each certified key
	verifiers  *health.Acceptance
}

func (c *call) listTrust() (any, error) {
	limit, err := c.limit()
	if err != nil {
		return nil, err
	}
	m, err := c.newTrustMapper()
	if err != nil {
		return nil, err
	}
	out, edges := listOf(c, []wire.TrustNode{}, ""), 0
	c.snap.EachKey(lifecycle.KeyID(c.query.Get(wire.QueryCursor)), func(k *lifecycle.Key) bool {
		if !c.reads().issuer(k.ID) && !c.readsKey(k.ID) {
			return true
		}
		if len(out.Items) == limit || edges >= maxTrustEdges {
			out.Next = wire.Text(k.ID)
			return false
		}
		var n wire.TrustNode
		n, err = m.describe(k)
		out.Items = append(out.Items, n)
		edges += len(n.Signers) + len(n.Verifiers)
		return err == nil
	})
	if m.counts.incomplete != nil {
		out.Warnings = append(out.Warnings, "certificate counts may be too low: "+m.counts.incomplete.Error())
	}
	out.Warnings = append(out.Warnings, c.uncountedWarnings(c.snap.View, "")...)
	return out, err
}

func (c *call) newTrustMapper() (*trustMapper, error) {
	counts, err := c.certCounts.get(c, c.now(), func() (certificateCounts, int, error) {
		byKey, rows, incomplete := report.CertificatesByKey(c.snap.View, c.now())
		return certificateCounts{byKey, incomplete}, rows, nil
	})
	if err != nil {
		return nil, err
	}
	m := &trustMapper{call: c, counts: counts, principals: c.snap.Principals(), certifiers: map[lifecycle.KeyID]lifecycle.KeyID{},
		verifiers: c.stillAccepting()}
	if !c.holdsForAllKeys(permission.ReportRead) { // with it, report.dependents lists every signer
		me := c.snap.Principal(c.caller.Principal)
		m.principals = slices.DeleteFunc(m.principals, func(p *lifecycle.Principal) bool { return p.Name != me.Name && !state.InTeamOf(me, p) })
	}
	for _, is := range c.snap.Issuers() {
		for _, key := range is.Certifies {
			m.certifiers[key] = is.Name
		}
	}
	return m, nil
}

func (m *trustMapper) describe(k *lifecycle.Key) (wire.TrustNode, error) {
	s := m.summary(k)
	n := wire.TrustNode{Name: s.Name, Purpose: k.Purpose, Owner: k.Owner, State: s.State, Unavailable: s.Unavailable, Restricted: !m.readsKey(k.ID),
		Signers: []string{}, Verifiers: []wire.TrustVerifier{}}
	if !n.Restricted {
		n.Certificates = m.counts.byKey[k.ID]
	}
	if age := k.Policy.Overdue(); age > 0 && k.Active != 0 && !n.Restricted {
		n.RotateBy = wire.Time(s.ActivatedAt.Instant().Add(age))
	}
	if k.Purpose == lifecycle.ForCertificate || k.Purpose == lifecycle.ForSSH {
		n.Uncounted = n.Restricted || m.counts.incomplete != nil || m.snap.UnstoredUntil(k.ID, m.now()) != 0
	}
	for _, p := range m.principals {
		// SignsWith avoids formatting a denial for each pair.
		if p.SignsWith(k.ID) && access.DecideSign(p, k.ID, k).Allowed {
			n.Signers = append(n.Signers, p.Name)
		}
	}
	if err := m.addChain(&n, k); err != nil {
		return n, err
	}
	err := m.addVerifiers(&n, k.ID)
	return n, err
}

// addChain sets the issuers above a key, and when its certificates stop verifying.
func (m *trustMapper) addChain(n *wire.TrustNode, k *lifecycle.Key) error {
	issuer := m.certifiers[k.ID]
	n.Parent = string(issuer)
	if is := m.snap.Issuer(k.ID); is != nil {
		issuer = is.Name
		n.IssuerKind, n.Parent = is.Kind, string(is.Parent)
	}
	var expiries, expired []lifecycle.Instant
	for _, i := range m.snap.Instances(k.ID, k.Active) {
		if i.Certificate != nil {
			expiries = append(expiries, i.Certificate.NotAfter)
		}
	}
	for _, ca := range m.snap.CACerts(k.ID) {
		if chain := m.snap.CAChain(ca); n.Parent == "" && len(chain) > 1 { // an imported CA has no assigned parent
			n.Parent = string(chain[1].Issuer)
		}
		if ca.Version != k.Active {
			continue
		}
		if !m.snap.HasValidChain(ca, m.now()) {
			if m.now() > ca.NotAfter && m.snap.RevokedInChain(ca) == nil && m.snap.HasUnrevokedSigner(ca) {
				expired = append(expired, report.ChainEnd(m.snap.View, ca)) // another node's certificate must not hide it
			}
			continue
		}
		expiries = append(expiries, ca.FirstExpiry(m.now()), report.ChainEnd(m.snap.View, ca))
		d := transport.ChainDeadline(m.validity().ChainDeadline(ca.KID), m.now())
		if d != nil && (n.Deadline == nil || d.At < n.Deadline.At) {
			n.Deadline = d
		}
	}
	if len(expiries) > 0 {
		n.ExpiresAt = wire.Time(slices.Min(append(expiries, expired...)))
	}
	above, err := m.snap.ReadChainIssuers(issuer, m.now())
	for _, name := range above {
		if name != k.ID {
			n.Above = append(n.Above, string(name))
		}
	}
	return err
}

func (m *trustMapper) addVerifiers(n *wire.TrustNode, key lifecycle.KeyID) error {
	for _, con := range m.snap.ConsumersOf(key) {
		if con.Name != m.caller.Principal && !m.reads().consumersOf(key) {
			continue
		}
		set, err := m.Sets.Set(m.snap.View, key)
		if err != nil {
			return err
		}
		trust := m.verifiers.Key(con, key, set.Digest)
		n.Verifiers = append(n.Verifiers, wire.TrustVerifier{Consumer: con.Name, State: wire.TrustState(trust.State), Detail: trust.Detail})
	}
	return nil
}
