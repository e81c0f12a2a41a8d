package issuercmd

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/fileformat"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// caCertRequests are the certificate requests that the nodes returned.
type caCertRequests struct {
	Issuer    string               `json:"issuer"`
	Requests  []wire.CACertRequest `json:"requests"`
	Remaining []remainingNode      `json:"remaining"`
}

// remainingNode is a node that still needs a certificate request.
type remainingNode struct {
	Node string    `json:"node"`
	Why  wire.Text `json:"why"`
}

func newCmdIssuerCSR() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "csr",
		Args:    "NAME",
		Summary: "create certificate signing requests to send to an external CA",
		Description: `
			Have the external CA sign each request, then add the certificates with 'chancery issuer
			import'.`,
		Examples: []string{"chancery issuer csr partner --dir requests"},
		Flags: []cmdutil.Flag{
			cmdutil.String("node", "create a request only for `NODE`").
				DefaultText("every node that needs a CA certificate").Complete(cmdutil.NodeNames),
			cmdutil.Uint64("version", "use version `N` of the issuer's key").DefaultText("the newest published version"),
			cmdutil.OutputFile("out", "write the request to `FILE`; requires --node").DefaultText("stdout"),
			cmdutil.String("dir", "write each request to `DIR` as NAME-NODE.csr"),
		},
		Complete: []cmdutil.Completer{cmdutil.IssuerNames},
		Run:      requestCACerts,
	}
}

func requestCACerts(s *cmdutil.Session) error {
	if s.String("out") != "" && (s.String("node") == "" || s.String("dir") != "") {
		return cmdutil.Usagef("--out writes one request and requires --node; to write all requests, use --dir instead")
	}
	if _, err := requestFormat(s, s.String("out")); err != nil {
		return err
	}
	c, err := s.Client()
	if err != nil {
		return err
	}
	nodes, shared, err := requesters(s, c)
	if err != nil {
		return err
	}
	all := caCertRequests{Issuer: s.Arg(0), Requests: []wire.CACertRequest{}, Remaining: []remainingNode{}}
	for _, n := range nodes {
		r, err := c.RequestCACert(s.Ctx, s.Arg(0), wire.RequestCACert{Version: s.Uint64("version")}, client.At(n.Addrs.API))
		switch {
		case err != nil && len(nodes) == 1:
			return err
		case err != nil:
			all.Remaining = append(all.Remaining, remainingNode{n.Name, wire.Text(err.Error())})
		case shared: // one certificate serves all holders
			return showRequests(s, caCertRequests{all.Issuer, []wire.CACertRequest{*r}, []remainingNode{}})
		default:
			all.Requests = append(all.Requests, *r)
		}
	}
	return showRequests(s, all)
}

// requesters returns the nodes to ask: the one that was named, or all signing nodes whose
// newest instance has no CA certificate.
// shared reports whether they hold the same key.
func requesters(s *cmdutil.Session, c *client.Client) (nodes []wire.Node, shared bool, err error) {
	if name := s.String("node"); name != "" {
		n, err := c.Node(s.Ctx, name)
		if err != nil {
			return nil, false, err
		}
		return []wire.Node{*n}, false, nil
	}
	is, err := c.Issuer(s.Ctx, s.Arg(0))
	if err != nil {
		return nil, false, err
	}
	newest := map[string]wire.IssuerInstance{}
	for _, i := range is.Instances {
		if want := s.Uint64("version"); i.KID != "" && i.Version >= newest[i.Node].Version && (want == 0 || i.Version == want) {
			newest[i.Node] = i
		}
	}
	l, err := c.Nodes(s.Ctx)
	if err != nil {
		return nil, false, err
	}
	nodes = slices.DeleteFunc(l.Items, func(n wire.Node) bool {
		i, found := newest[n.Name]
		if found && certified(i) {
			s.Notef("%s has a CA certificate until %s", n.Name, output.Time(i.NotAfter))
		}
		return !found || certified(i) || !slices.Contains(n.Roles, "signer")
	})
	if len(nodes) == 0 {
		return nil, false, fmt.Errorf("no node needs a CA certificate for %s; to create a request anyway, add --node NODE", is.Name)
	}
	first := newest[nodes[0].Name]
	shared = !slices.ContainsFunc(nodes, func(n wire.Node) bool { return newest[n.Name].KID != first.KID })
	return nodes, shared && first.Provenance != lifecycle.Generated, nil
}

// certified reports whether the instance has a CA certificate that is less than halfway
// through its lifetime, and whose chain is not about to expire.
func certified(i wire.IssuerInstance) bool {
	chainEndsFirst := i.ChainNotAfter != 0 && i.ChainNotAfter < i.NotAfter
	if chainEndsFirst && time.Now().After(wire.Time(i.ChainNotAfter.Instant().Add(-report.ExpiryNotice)).Time()) {
		return false
	}
	from, to := i.NotBefore.Time(), i.NotAfter.Time()
	return i.Subject != "" && time.Now().Before(from.Add(to.Sub(from)/2))
}

func requestFormat(s *cmdutil.Session, file string) (fileformat.Format, error) {
	return s.OutputFormat(file, fileformat.PEM, fileformat.DER)
}

func showRequests(s *cmdutil.Session, all caCertRequests) error {
	dir, out := s.String("dir"), s.String("out")
	if dir != "" {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return fmt.Errorf("create the directory for the requests: %w", err)
		}
	}
	v := output.View{Value: all, Header: []string{"NODE", "VERSION", "SUBJECT", "FILE"}}
	for _, r := range all.Requests {
		file := out
		if dir != "" {
			file = filepath.Join(dir, r.Issuer+"-"+r.Node+".csr")
		}
		if file != "" {
			format, err := requestFormat(s, file)
			if err != nil {
				return err
			}
			if err := s.WritePEMAs(file, format, []byte(r.PEM)); err != nil {
				return err
			}
		} else {
			v.Text += r.PEM
		}
		v.AddRow(r.Node, r.Node, output.Number(r.Version), r.Subject, output.OrDash(file))
	}
	for _, n := range all.Remaining {
		s.Notef("remaining: %s: %s", n.Node, n.Why)
	}
	if len(all.Requests) == 0 {
		return fmt.Errorf("no node created a certificate request for %s: chancery issuer show %s", all.Issuer, all.Issuer)
	}
	if out == "-" {
		return nil // the request was printed
	}
	return s.Print(v)
}
