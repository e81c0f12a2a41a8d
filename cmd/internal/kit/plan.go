package kit

import (
	"context"
	"crypto"
	"crypto/x509"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/keyfile"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// DefaultCRLValidity is 13 months, which leaves a month's margin for a yearly ceremony.
	DefaultCRLValidity = 396 * 24 * time.Hour

	// RequestLifetime equals the lifetime of the transfers in a request.
	RequestLifetime = time.Duration(lifecycle.OfflineTimeout) * time.Millisecond

	// maxClockLag covers an offline machine whose clock is set to local time.
	maxClockLag = 24 * time.Hour
)

// RunOptions are the operator's input to a ceremony.
type RunOptions struct {
	Now         time.Time
	CRLValidity time.Duration
	ExtendRoot  time.Duration // if not 0, re-sign the root to be valid for this long
	Revoke      []string      // kids of CAs to revoke although the request does not
	Skip        []string      // keys and issuers that get no copy and no certificate
	Move        []string      // issuers to sign although another root has certified them
	NewCluster  bool          // accept a cluster other than the kit's
}

// Plan lists everything that a ceremony will do.
type Plan struct {
	Cluster      string        `json:"cluster"`
	ClusterID    string        `json:"cluster_id"`
	FirstUse     bool          `json:"first_use"` // the kit will accept only this cluster from now on
	Nodes        []Node        `json:"nodes"`
	FormerNodes  []string      `json:"former_nodes"`            // members at the last ceremony, but not now
	RootNotAfter time.Time     `json:"root_not_after,omitzero"` // set if the root will be re-signed
	Certificates []PlannedCA   `json:"certificates"`
	Revocations  []Certificate `json:"revocations"`
	StillValid   []Certificate `json:"still_valid"` // earlier certificates that the CRL will not list
	CRL          *PlannedCRL   `json:"crl"`         // nil without a root
	Copies       []Copy        `json:"copies"`
	Warnings     []string      `json:"warnings"`
	Rejected     []string      `json:"rejected"` // invalid items, which the ceremony omits

	kit     *Kit
	request *Request
	root    *x509.Certificate // the newest certificate of the kit's root, or nil
	skip    []string
	move    []string
	next    record // the kit's record after the ceremony
	wraps   []wrap // one for each of Copies
}

// Node is a member of the cluster according to a request.
type Node struct {
	wire.CeremonyNode
	New bool `json:"new"` // it was not a member at the last ceremony
}

type wrap struct {
	key      crypto.Signer
	transfer *wire.Transfer
}

// Plan validates a request. It does not change the kit. An invalid certificate or copy is listed in
// Plan.Rejected, so that it cannot delay a revocation or another team's certificate.
func (k *Kit) Plan(r *Request, o RunOptions) (*Plan, error) {
	if err := k.checkRequest(r, o); err != nil {
		return nil, err
	}
	p := &Plan{Cluster: r.Cluster, ClusterID: r.ClusterID, FirstUse: k.ClusterID != r.ClusterID, kit: k, request: r, root: k.root, skip: o.Skip, move: o.Move, next: record{
		Cluster: r.Cluster, ClusterID: r.ClusterID, LastRequest: r.CreatedAt, Nodes: r.Nodes, KeyNames: map[string]string{},
		Certificates: slices.Clone(k.Certificates), Revocations: slices.Clone(k.Revocations), CRLNumber: k.CRLNumber, LastSigned: map[string][]byte{},
	}}
	maps.Copy(p.next.LastSigned, k.LastSigned)
	if r.CreatedAt.Before(k.LastRequest) {
		outdated := fmt.Errorf("the request is older than that of the last ceremony (%s), so it may list former nodes: create a new one", k.LastRequest.UTC().Format(time.RFC3339))
		if !k.LastRequest.After(o.Now.Add(maxClockLag)) {
			return nil, outdated
		}
		p.warnf("%v", outdated) // one request with a date in the future must not block all later ones
	}
	for _, key := range r.Keys {
		if key.EscrowKeySHA256 == k.escrowSHA256() {
			p.next.KeyNames[key.KID] = key.Key
		}
	}
	maps.Copy(p.next.KeyNames, k.KeyNames) // a request cannot rename a key
	if err := p.checkSkip(); err != nil {
		return nil, err
	}
	if err := p.planNodes(); err != nil {
		return nil, err
	}
	if err := p.planRoot(o); err != nil {
		return nil, err
	}
	p.planCopies()
	p.reviewRestore()
	return p, nil
}

func (k *Kit) escrowSHA256() string { return sha256Hex(spkiOf(k.escrow)) }

func (k *Kit) checkRequest(r *Request, o RunOptions) error {
	if err := lifecycle.CheckName("cluster", r.Cluster); err != nil {
		return err
	}
	for _, key := range r.Keys {
		if err := lifecycle.CheckName("key", key.Key); err != nil {
			return err
		}
	}
	ours := k.escrowSHA256()
	usesKit := slices.ContainsFunc(r.Keys, func(key wire.EscrowedKey) bool { return key.EscrowKeySHA256 == ours }) ||
		slices.ContainsFunc(r.CAs, func(ca wire.ExternalCA) bool {
			return ca.EscrowKeySHA256 == ours || k.signedByRoot(ca.Certificate) != nil
		})
	switch now, created := o.Now, r.CreatedAt.UTC().Format(time.RFC3339); {
	case r.ClusterID == "" || !lifecycle.Printable(r.ClusterID):
		return fmt.Errorf("the request has the invalid cluster ID %q", r.ClusterID)
	case k.ClusterID != "" && k.ClusterID != r.ClusterID && !o.NewCluster:
		return fmt.Errorf("the request is from cluster %s (%s), but this kit belongs to cluster %s (%s): use the right kit, or pass --new-cluster if the kit's cluster is gone for good", r.Cluster, r.ClusterID, k.Cluster, k.ClusterID)
	case k.ClusterID != r.ClusterID && !usesKit:
		return fmt.Errorf("no key of cluster %s uses this kit's escrow key: use that cluster's kit, or first run chancery cluster set-kit --kit kit.pub and create a CA", r.Cluster)
	case now.Before(r.CreatedAt.Add(-maxClockLag)), now.After(r.CreatedAt.Add(RequestLifetime)):
		return fmt.Errorf("the request was created at %s and is valid for seven days, but this machine's time is %s: correct the clock, or create a new request", created, now.UTC().Format(time.RFC3339))
	}
	return nil
}

func (p *Plan) warnf(format string, args ...any) {
	if w := fmt.Sprintf(format, args...); !slices.Contains(p.Warnings, w) {
		p.Warnings = append(p.Warnings, w)
	}
}

func (p *Plan) rejectf(format string, args ...any) {
	if r := fmt.Sprintf(format, args...); !slices.Contains(p.Rejected, r) {
		p.Rejected = append(p.Rejected, r)
	}
}

// checkSkip rejects a mistyped name, which would let through what the operator meant to exclude.
func (p *Plan) checkSkip() error {
	known := slices.Collect(maps.Values(p.next.KeyNames))
	for _, key := range p.request.Keys {
		known = append(known, key.Key)
	}
	for _, ca := range p.request.CAs {
		known = append(known, ca.Issuer)
	}
	for _, t := range p.request.Transfers {
		known = append(known, t.Key)
	}
	for _, name := range p.skip {
		if name == "" || !slices.Contains(known, name) {
			return fmt.Errorf("cannot skip %q, because neither the request nor the kit has such a key or issuer: run the command without --skip to see the names", name)
		}
	}
	return nil
}

// skips reports whether the operator has excluded a key or issuer, by its name in the request or in
// the kit, and adds a warning if so.
func (p *Plan) skips(name, kid string) bool {
	i := slices.IndexFunc(p.skip, func(skip string) bool { return skip == name || skip == p.next.KeyNames[kid] })
	if i >= 0 {
		p.warnf("skipping the certificates and copies of %s, as requested", p.skip[i])
	}
	return i >= 0
}

func (p *Plan) planNodes() error {
	seen := map[string]bool{}
	for _, n := range p.request.Nodes {
		if lifecycle.CheckName("node", n.Name) != nil || lifecycle.CheckNodeID(n.ID) != nil || seen[n.Name] || seen[string(n.ID)] {
			return fmt.Errorf("the request lists node %q (%q) twice, or with an invalid name or ID", n.Name, n.ID)
		}
		seen[n.Name], seen[string(n.ID)] = true, true
		p.Nodes = append(p.Nodes, Node{n, p.kit.node(n.ID) != n.Name})
	}
	for _, n := range p.kit.Nodes {
		if !seen[string(n.ID)] {
			p.FormerNodes = append(p.FormerNodes, fmt.Sprintf("%s (%s)", n.Name, n.ID.Short()))
		}
	}
	return nil
}

func (p *Plan) planCopies() {
	r := p.request
	foreign := map[string]bool{}
	for _, key := range r.Keys {
		foreign[key.KID] = key.EscrowKeySHA256 != p.kit.escrowSHA256()
	}
	opened := map[string]crypto.Signer{}
	for i := range r.Transfers {
		t := &r.Transfers[i]
		if p.skips(t.Key, t.KID) {
			continue
		}
		if err := p.checkTransfer(t); err != nil {
			p.rejectf("cannot copy %q: %v", t.Key, err)
			continue
		}
		switch {
		case foreign[t.KID]:
			p.warnf("skipping %s version %d, which has another escrow key: copy it with chancery key rewrap", t.Key, t.Version)
			continue
		case p.next.isKeyRevoked(t.KID):
			p.warnf("skipping %s version %d, because its CA certificate is revoked", t.Key, t.Version)
			continue
		}
		if opened[t.KID] == nil {
			key, err := p.kit.openEscrow(r.Escrow[t.KID], t.KID)
			if err != nil {
				p.rejectf("the request's escrow copy of %s version %d is invalid: %v", t.Key, t.Version, err)
				continue
			}
			opened[t.KID] = key
		}
		// This is no error, because the first name may be the false one.
		if first := p.next.KeyNames[t.KID]; first != t.Key {
			p.warnf("the key %s is called %s here, but the kit knows it as %q: a node has reported a false name", t.KID, t.Key, first)
		}
		p.Copies = append(p.Copies, Copy{t.Key, t.Version, t.KID, t.Node, lifecycle.NodeID(t.NodeID)})
		p.wraps = append(p.wraps, wrap{opened[t.KID], t})
	}
}

// checkTransfer verifies that a listed member has signed the transport key for this cluster.
func (p *Plan) checkTransfer(t *wire.Transfer) error {
	if err := lifecycle.CheckName("key", t.Key); err != nil {
		return err
	}
	if name := p.next.node(lifecycle.NodeID(t.NodeID)); name == "" || name != t.Node {
		return fmt.Errorf("the request asks for a copy of %s for %q (%q), which it does not list as a member: a node may be compromised", t.Key, t.Node, t.NodeID)
	}
	if err := client.VerifyTransportKey(t); err != nil {
		return err
	}
	if t.Announcement.Cluster != p.ClusterID {
		return fmt.Errorf("node %s has signed its transport key for another cluster", t.Node)
	}
	_, err := envelope.ParseRecipient(t.TransportKey)
	return err
}

// openEscrow decrypts an escrow copy, and checks that it contains the key with that kid.
func (k *Kit) openEscrow(sealed []byte, kid string) (crypto.Signer, error) {
	key, err := envelope.Open(k.escrow, sealed)
	if err != nil {
		return nil, err
	}
	if got, err := publish.Thumbprint(spkiOf(key)); err != nil || got != kid {
		return nil, fmt.Errorf("it contains key %s instead of %s", got, kid)
	}
	return key, nil
}

// Execute carries out the plan and updates the kit in memory. The caller must store the kit before
// it releases the response, or a certificate could exist that the kit cannot revoke.
func (p *Plan) Execute(ctx context.Context, pin PINFunc) (*Response, error) {
	out := &Response{Cluster: p.Cluster, ClusterID: p.ClusterID, Epoch: p.request.Epoch}
	for i, w := range p.wraps {
		sealed, err := envelope.Seal(w.transfer.TransportKey, w.key)
		if err != nil {
			return nil, fmt.Errorf("encrypt %s for %s: %w", w.transfer.Key, w.transfer.Node, err)
		}
		out.Copies = append(out.Copies, WrappedCopy{p.Copies[i], w.transfer.ID, sealed})
	}
	if p.CRL != nil {
		if err := p.sign(ctx, pin, out); err != nil {
			return nil, err
		}
		p.kit.root, p.kit.Root, out.Root = p.root, p.root.Raw, p.root.Raw
	}
	p.kit.record, out.Kit = p.next, p.kit.Public()
	return out, nil
}

// signedByRoot parses a certificate if the kit's root has signed it, and otherwise returns nil. It
// excludes the root's own certificates, or a request could make the root revoke itself.
func (k *Kit) signedByRoot(der []byte) *x509.Certificate {
	c, err := userinput.ParseCertificate(der)
	if err != nil || k.root == nil || c.CheckSignatureFrom(k.root) != nil || keyfile.SameKey(c.PublicKey, k.root.PublicKey) {
		return nil
	}
	return c
}
