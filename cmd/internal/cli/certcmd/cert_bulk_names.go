package certcmd

import (
	"errors"
	"slices"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// filterCheck verifies the names in the filters of a bulk revocation, so that a misspelled name
// does not look like a revocation with nothing left to do. It uses only the caller's permissions.
type filterCheck struct {
	s *cmdutil.Session
	c *client.Client
}

// explainSelection returns the error of a selection that failed with err or matched nothing.
func (f filterCheck) explainSelection(err error) error {
	switch {
	case err == nil:
		for _, check := range []func() error{f.issuer, f.requester, f.profile, f.name, f.person} {
			if err := check(); err != nil {
				return err
			}
		}
	case wire.CodeOf(err) == wire.NodeNotFound:
		if nodes, listErr := listNames(f, (*client.Client).Nodes, func(n wire.Node) string { return n.Name }); listErr == nil {
			return unknownName(wire.NodeNotFound, "node", f.s.String("node"), nodes)
		}
	case f.s.String("file") != "":
		if unknown := f.issuer(); wire.CodeOf(unknown) == wire.IssuerNotFound {
			return unknown
		}
	}
	return err
}

func (f filterCheck) issuer() error {
	name := f.s.String("issuer")
	if name == "" {
		return nil
	}
	switch _, err := f.c.Issuer(f.s.Ctx, name); {
	case err == nil:
		return f.checkReadsCertificatesOf(name)
	case wire.CodeOf(err) != wire.IssuerNotFound:
		return err
	}
	own, err := f.readableCAs()
	if err != nil || slices.Contains(own, name) { // an SSH CA
		return err
	}
	return unknownName(wire.IssuerNotFound, "issuer", name, own)
}

// checkReadsCertificatesOf fails if the selection may be empty only because the issuer's certificates are
// hidden from the caller, as those of a parent CA are.
func (f filterCheck) checkReadsCertificatesOf(issuer string) error {
	who, err := identifyCaller(f.s)
	if err != nil {
		return err
	}
	if len(who.requester(issuer).Roles) > 0 || f.s.String("requester") == who.Principal {
		return nil
	}
	return wire.Errorf(wire.Denied, "%s has no role on %s, and cannot search its certificates", who.Principal, issuer).
		WithHint("ask an admin or operator of %s to revoke them", issuer)
}

// readableCAs returns the CAs that the caller's roles cover. The list of issuers would also
// contain their parents, and no SSH CAs.
func (f filterCheck) readableCAs() ([]string, error) {
	names, err := listNames(f, (*client.Client).Keys, func(k wire.KeySummary) string {
		if k.Purpose != lifecycle.ForCertificate && k.Purpose != lifecycle.ForSSH {
			return ""
		}
		return k.Name
	})
	if wire.CodeOf(err) == wire.Denied {
		return nil, nil
	}
	return names, err
}

func (f filterCheck) requester() error {
	name := f.s.String("requester")
	if name == "" {
		return nil
	}
	_, err := f.c.Principal(f.s.Ctx, name)
	code := wire.CodeOf(err)
	if code != wire.PrincipalNotFound && code != wire.Denied {
		return err
	}
	if used, err := f.anyCertificate(wire.QueryActor, name); used || err != nil {
		return err
	}
	if code == wire.Denied {
		return f.unknownRequester(name)
	}
	principals, err := listNames(f, (*client.Client).Principals, func(p wire.Principal) string { return p.Name })
	if err != nil {
		return err
	}
	return unknownName(wire.PrincipalNotFound, "principal", name, principals)
}

// unknownRequester is the error for a caller who may not read principals. The suggestion comes from
// one page of certificates for each of the caller's CAs.
func (f filterCheck) unknownRequester(name string) error {
	own, err := f.readableCAs()
	if err != nil {
		return err
	}
	var requesters []string
	for _, ca := range own {
		page, err := f.c.Certificates(f.s.Ctx, client.Query(wire.QueryIssuer, ca), client.Query(wire.QueryState, wire.Good), client.Page(wire.MaxListLimit, ""))
		if err != nil {
			return err
		}
		for i := range page.Items {
			requesters = append(requesters, page.Items[i].Requester)
		}
	}
	return wire.Errorf(wire.CertificateNotFound, "the cluster has no certificate that %q requested%s", name, cmdutil.DidYouMean(name, requesters)).
		WithHint("chancery cert list")
}

// name fails unless a certificate in any state matches --name.
func (f filterCheck) name() error {
	pattern := f.s.String("name")
	if pattern == "" {
		return nil
	}
	owner, issuer := "the cluster", []client.Option(nil)
	if len(f.s.SelectorValues("issuer")) == 1 {
		owner, issuer = f.s.String("issuer"), issuerQuery(f.s)
	}
	if used, err := f.anyCertificate(wire.QueryName, pattern, issuer...); used || err != nil {
		return err
	}
	return wire.Errorf(wire.CertificateNotFound, "%s has no certificate with a name that matches %q", owner, pattern).WithHint("chancery cert list")
}

func (f filterCheck) person() error {
	person := f.s.String("person")
	if person == "" {
		return nil
	}
	if used, err := f.anyCertificate(wire.QueryPerson, person); used || err != nil {
		return err
	}
	return wire.Errorf(wire.CertificateNotFound, "the cluster has no certificate that the person %q requested", person).WithHint("chancery cert list -o wide")
}

func (f filterCheck) profile() error {
	name := f.s.String("profile")
	if name == "" {
		return nil
	}
	profiles, err := listNames(f, (*client.Client).Profiles, func(p wire.Profile) string { return p.Name })
	profiles = append(profiles, lifecycle.ProfileCA, lifecycle.ProfileOCSP, lifecycle.ProfileNode, lifecycle.ProfileTest)
	if err != nil || slices.Contains(profiles, name) {
		return err
	}
	if used, err := f.anyCertificate(wire.QueryProfile, name); used || err != nil { // a dropped profile
		return err
	}
	return unknownName(wire.ProfileNotFound, "profile", name, profiles)
}

// anyCertificate reports whether a certificate of any status matches a filter.
func (f filterCheck) anyCertificate(query, value string, more ...client.Option) (bool, error) {
	errFound := errors.New("found")
	err := client.All(func(opts ...client.Option) (wire.List[wire.Certificate], error) {
		return f.c.Certificates(f.s.Ctx, slices.Concat(opts, more, []client.Option{client.Query(query, value)})...)
	}, func(wire.Certificate) error { return errFound })
	if errors.Is(err, errFound) {
		return true, nil
	}
	return false, err
}

// listNames returns the names on all pages of a list, skipping items for which name returns "".
func listNames[T any](f filterCheck, list cmdutil.Request[wire.List[T]], name func(T) string) (names []string, err error) {
	err = client.All(func(opts ...client.Option) (wire.List[T], error) { return list(f.c, f.s.Ctx, opts...) }, func(item T) error {
		if n := name(item); n != "" {
			names = append(names, n)
		}
		return nil
	})
	return names, err
}

func unknownName(code wire.Code, kind, name string, known []string) error {
	return wire.Errorf(code, "there is no %s %q%s", kind, name, cmdutil.DidYouMean(name, known)).WithHint("chancery %s list", kind)
}
