package client

import (
	"cmp"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/nodetrust"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxRetiredAddrs limits the addresses of removed nodes that a client stores.
const maxRetiredAddrs = 256

var (
	errUntrustedCertificate = errors.New("the server's certificate is not by the cluster's CA")
	errDifferentCluster     = errors.New("the server belongs to a different cluster than the CA file")
)

// memberView is what a client knows about the nodes. It is immutable.
type memberView struct {
	roots   *x509.CertPool // nil = no CA is configured
	cluster string         // of the first node CA
	nodeCAs []*x509.Certificate
	voters  []*x509.Certificate // may sign the next member list
	pooled  int                 // number of node CAs in Config.CA, which stand in for voters until a list is verified
	others  []*x509.Certificate // in the CA file and not of a node, so always trusted

	rootOnly bool // there are roots, and none is a node CA

	digest    string              // of the list that nodeCAs come from; "" = they come from the CA file
	memberCAs []*x509.Certificate // nodeCAs without those of removed nodes; nil unless they come from a list
	members   []wire.Member       // sorted as the cluster lists them
	retired   []string            // addresses that members used to have
}

// viewOfFile returns the view of a client that knows only its CA file. It learns nothing if the
// file has the CAs of several clusters.
func viewOfFile(certs []*x509.Certificate) *memberView {
	v := new(memberView)
	for _, ca := range certs {
		if clusterOfCA(ca) == "" {
			v.others = append(v.others, ca)
		} else {
			v.cluster, v.nodeCAs = cmp.Or(v.cluster, clusterOfCA(ca)), append(v.nodeCAs, ca)
		}
	}
	if !slices.ContainsFunc(v.nodeCAs, func(ca *x509.Certificate) bool { return clusterOfCA(ca) != v.cluster }) {
		v.voters = v.nodeCAs
	}
	v.roots, v.rootOnly = poolOf(certs), len(v.nodeCAs) == 0
	return v
}

// withoutFormerVoters returns the view of a CA file, less the voters that the file's content marks as
// former nodes. Their CAs still verify what those nodes have signed.
func (v *memberView) withoutFormerVoters(file []byte) *memberView {
	text, err := userinput.Normalize("the CA file", file) // as for its certificates
	if err != nil {
		return v
	}
	next, comments := *v, nodetrust.Comments(string(text))
	next.voters = slices.DeleteFunc(slices.Clone(v.voters), func(ca *x509.Certificate) bool { return nodetrust.IsFormer(comments, ca.Raw) })
	if len(next.voters) == 0 {
		return v
	}
	return &next
}

// viewOfPool returns the view of a client that knows only Config.CA. A pool does not reveal its
// certificates, so a member list could not preserve other CAs. With such CAs, the client learns
// nothing.
func viewOfPool(pool *x509.CertPool) *memberView {
	v, cas := &memberView{roots: pool}, nodetrust.Subjects(pool)
	v.rootOnly = pool != nil && !slices.ContainsFunc(cas, func(ca pkix.Name) bool { return clusterIn(ca) != "" })
	if len(cas) > 0 && !slices.ContainsFunc(cas, func(ca pkix.Name) bool { return clusterIn(ca) == "" || clusterIn(ca) != clusterIn(cas[0]) }) {
		v.cluster, v.pooled = clusterIn(cas[0]), len(cas)
	}
	return v
}

func poolOf(certs []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, ca := range certs {
		pool.AddCert(ca)
	}
	return pool
}

func (v *memberView) learns() bool { return len(v.voters) > 0 || v.pooled > 0 }

// differentCluster returns the cluster ID in an unverified node certificate, or "" unless it differs
// from the cluster of every trusted node CA.
func (v *memberView) differentCluster(leaf *x509.Certificate) string {
	if len(v.nodeCAs) == 0 || len(leaf.URIs) != 1 || leaf.URIs[0].Scheme != "chancery" {
		return ""
	}
	id := leaf.URIs[0].Host
	if slices.ContainsFunc(v.nodeCAs, func(ca *x509.Certificate) bool { return clusterOfCA(ca) == id }) {
		return ""
	}
	return id
}

// with returns the view after a verified list. The list replaces all node CAs, including those of
// the CA file.
func (v *memberView) with(list *wire.MemberList) (*memberView, error) {
	next := &memberView{cluster: v.cluster, others: v.others, digest: list.Digest(), members: list.Members}
	add := func(der []byte, voter bool) error {
		ca, err := x509.ParseCertificate(der)
		if err != nil {
			return fmt.Errorf("parse a CA of the member list: %w", err)
		}
		if clusterOfCA(ca) != v.cluster {
			return fmt.Errorf("the member list has a CA of another cluster: %q", ca.Subject)
		}
		if next.nodeCAs = append(next.nodeCAs, ca); voter {
			next.voters = append(next.voters, ca)
		}
		return nil
	}
	for _, m := range list.Members {
		if err := add(m.CA, m.Voter); err != nil {
			return nil, err
		}
	}
	next.memberCAs = slices.Clone(next.nodeCAs)
	for _, der := range list.RetiredCAs {
		if err := add(der, false); err != nil {
			return nil, err
		}
	}
	if !next.learns() {
		return nil, errors.New("the member list has no voter")
	}
	next.roots = poolOf(slices.Concat(next.nodeCAs, next.others))
	next.retired = slices.Clone(v.retired)
	for _, m := range v.members {
		next.retired = append(next.retired, m.API, m.Public)
	}
	next.retired = slices.DeleteFunc(next.retired, next.isMember)
	next.retired = next.retired[max(0, len(next.retired)-maxRetiredAddrs):]
	return next, nil
}

// narrows reports whether v, which has a verified list, may reject a node that old accepted.
func (v *memberView) narrows(old *memberView) bool {
	lacks := func(have, had []*x509.Certificate) bool {
		return slices.ContainsFunc(had, func(ca *x509.Certificate) bool { return !slices.ContainsFunc(have, ca.Equal) })
	}
	return old.memberCAs == nil || lacks(v.nodeCAs, old.nodeCAs) || lacks(v.memberCAs, old.memberCAs)
}

// isMember reports whether host:port is an advertised address of a member.
func (v *memberView) isMember(addr string) bool {
	return slices.ContainsFunc(v.members, func(m wire.Member) bool { return m.API == addr || m.Public == addr })
}

// isRetired reports whether a base URL belonged to a node that was removed or has moved.
func (v *memberView) isRetired(base string) bool { return slices.Contains(v.retired, hostOf(base)) }

// apiURLs returns the base URLs of the members.
func (v *memberView) apiURLs() (out []string) {
	for _, m := range v.members {
		if base, err := baseURL("https://" + m.API); err == nil {
			out = append(out, base)
		}
	}
	return out
}

// publicURLs returns the base URLs of the members' public listeners, with a scheme such as "https".
func (v *memberView) publicURLs(scheme string) (out []string) {
	for _, m := range v.members {
		if base, err := publicURL(scheme + "://" + m.Public); err == nil {
			out = append(out, base)
		}
	}
	return out
}
