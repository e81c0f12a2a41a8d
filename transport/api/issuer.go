package api

import (
	"encoding/hex"
	"encoding/pem"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/authority/report"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

func init() {
	declare(changing("issuer.create", wire.PathIssuers, "Make an issuer and its key; its CA certificates follow", (*call).createIssuer,
		effects(func(p *planned, c *command.CreateIssuer) {
			newKeyEffects(p, &c.Key)
			if c.Parent != "" {
				p.say("issuer %s would be made below %s: whoever trusts that trusts what %s signs, for %s", c.Key.Name, c.Parent, c.Key.Name, namesText(&c.Terms.Names))
			}
		})))
	declare(reading[wire.List[wire.Issuer]]("issuer.list", wire.PathIssuers, "List issuers in name order", (*call).listIssuers, paged...).forConsole())
	declare(reading[wire.Issuer]("issuer.show", wire.PathIssuer, "An issuer with the CA certificates of its instances", (*call).showIssuer).forConsole())
	declare(changing("issuer.set", wire.PathIssuerTerms, "Change an issuer's limits, and the settings of its next CA certificates, CRLs and OCSP responses", (*call).setIssuer,
		effects(func(p *planned, c *command.SetIssuer) {
			if is := p.v.Issuer(c.Issuer); is != nil {
				differences(p.say, "issuer "+string(is.Name), is.IssuerTerms, c.Terms, "unset")
			}
		})))
	declare(posting("issuer.csr", wire.PathIssuerRequest, "The certificate request of this node's instance of an external issuer", (*call).requestCACert).ofKind(sign, wire.MaxSignBytes).answers(of[wire.CACertRequest]()))
	declare(changing("issuer.import", wire.PathImportCACert, "Bring the CA certificate of an external issuer's instance", (*call).importCACert,
		effects(func(p *planned, c *command.BindCACert) {
			p.say("the instance of %s version %d on %s would issue as CN=%s: whoever trusts the CA above it trusts what it signs", c.Issuer, c.Version, nodeName(p.v, c.Node), c.Subject)
		})))
	declare(reading[wire.List[wire.Profile]]("profile.list", wire.PathProfiles, "Profiles in name order, built-in ones included, all of them unless a limit is given", (*call).listProfiles, paged...))
	declare(reading[wire.Profile]("profile.show", wire.PathProfile, "A profile", (*call).showProfile))
	declare(changing("profile.set", wire.PathProfile, "Add a profile, or replace one", (*call).setProfile,
		effects(func(p *planned, c *command.SetProfile) {
			if old := p.v.Profile(c.Name); old != nil {
				differences(p.say, "profile "+c.Name, old.ProfileTerms, c.Terms, "unset")
			} else {
				newProfile(p.say, c)
			}
		})))
	declare(changing("profile.put", wire.PathProfile, "The same: a profile takes the place of the one there is", (*call).setProfile).withMethod("PUT"))
	declare(changing("profile.drop", wire.PathDropProfile, "End a profile; a built-in one of its name counts again", (*call).dropProfile,
		effects(func(p *planned, c *command.DropProfile) {
			p.say("profile %s would end: nobody gets certificates by it, except by a built-in one of that name, which would count again", c.Name)
		})))
}

func (c *call) createIssuer(req authority.Request, in *wire.CreateIssuer) (any, error) {
	spec := authority.IssuerSpec{Kind: string(in.Kind), Parent: in.Parent, CRL: translate.ImportedCRL(in.CRL), NoCRL: in.NoCRL,
		Key: authority.KeySpec{Name: in.Name, Alg: in.Alg, Bits: in.Bits, Custody: string(in.Custody), Node: in.Node, Owner: in.Owner, Reason: in.Reason, Sharing: sharingSpec(in.Sharing)}}
	spec.Terms = new(in.Terms.Over(spec.DefaultTerms(c.Service.Now())))
	r, err := c.Service.CreateIssuer(c.r.Context(), req, spec)
	return c.reachable(c.createdKey(in.Name, r, err))
}

func (c *call) setIssuer(req authority.Request, in *wire.IssuerTerms) (any, error) {
	is, err := c.issuer()
	if err != nil {
		return nil, err
	}
	r, err := c.Service.SetIssuer(c.r.Context(), req, c.name(), in.Over(is.IssuerTerms))
	return c.operation(requested{key: c.name()}, r, err)
}

func (c *call) importCACert(req authority.Request, in *wire.ImportCACert) (any, error) {
	ders, err := certificatesOf(in.Certificate)
	if err != nil {
		return nil, err
	}
	req.Comment = in.Comment
	r, err := c.Service.ImportCACert(c.r.Context(), req, c.name(), ders)
	return c.operation(requested{key: c.name(), final: true}, r, err)
}

// certificatesOf reads a CA certificate and those above it.
func certificatesOf(text string) (ders [][]byte, err error) {
	if userinput.HoldsPrivateKey([]byte(text)) {
		return nil, wire.Errorf(wire.Invalid, "certificate: a private key came with it, which has left its machine by that: send the CA certificate alone, and make a new key")
	}
	certs, err := userinput.Certificates("certificate", []byte(text))
	if err != nil {
		return nil, wire.Errorf(wire.Invalid, "%v", err)
	}
	if len(certs) > 1+command.MaxCertsAbove {
		return nil, wire.Errorf(wire.Invalid, "certificate: %d of them: send the CA certificate and at most %d above it", len(certs), command.MaxCertsAbove)
	}
	for _, c := range certs {
		ders = append(ders, c.Raw)
	}
	return ders, nil
}

func (c *call) requestCACert(in *wire.RequestCACert) (any, error) {
	service, err := c.issuing()
	if err != nil {
		return nil, err
	}
	a, err := service.MakeCSR(c.r.Context(), issuing.CSRSpec{Caller: c.caller, RequestID: c.requestID, ReceivedAt: c.receivedAt, Issuer: c.name(), Version: in.Version})
	if err != nil {
		return nil, err
	}
	if err := transport.BoundRelease(c.w, c.Signer, a.Deadline); err != nil {
		return nil, err
	}
	v := c.Service.View()
	w := wire.CACertRequest{Issuer: c.name(), Version: a.Version, Node: nodeName(v, a.Node), KID: a.KID, Subject: "CN=" + a.Subject, Without: []string{}, RequestID: c.requestID,
		PEM: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: a.DER})), Position: transport.Position(a.Position)}
	for _, i := range v.Instances(lifecycle.KeyID(c.name()), a.Version) {
		if v.CACert(i.Key, i.Version, i.Node) == nil {
			w.Without = append(w.Without, nodeName(v, i.Node))
		}
	}
	return w, nil
}

// issuer returns the issuer that the path names.
func (c *call) issuer() (*lifecycle.Issuer, error) {
	return authority.FindIssuer(c.snap.View, c.name())
}

// listIssuers, like listProfiles, omits rows without a warning. Clients read both lists to choose the defaults
// of a certificate request, and would print the warning each time.
func (c *call) listIssuers() (any, error) {
	issuers := slices.DeleteFunc(c.snap.Issuers(), func(i *lifecycle.Issuer) bool { return !c.reads().issuer(i.Name) })
	return pageOf(c, issuers, func(i *lifecycle.Issuer) string { return string(i.Name) }, c.issuerView)
}

func (c *call) showIssuer() (any, error) {
	is, err := c.issuer()
	if err != nil {
		return nil, err
	}
	if err := c.checkReadsIssuer(is.Name); err != nil {
		return nil, err
	}
	w := c.issuerView(is)
	if err := c.addRoots(&w, is); err != nil {
		return nil, err
	}
	w.RevokedRootKIDs = publish.RevokedRootKIDs(c.snap.View)
	w.Readiness = c.issuerReadiness(is)
	return w, nil
}

func (c *call) issuerView(is *lifecycle.Issuer) wire.Issuer {
	v := c.snap.View
	w := wire.Issuer{Name: string(is.Name), Kind: is.Kind, Parent: string(is.Parent), Terms: is.IssuerTerms, Created: origin(is.Created),
		Instances: []wire.IssuerInstance{}, Position: transport.Position(c.snap.Position())}
	w.CAs = c.describeCAs(is.Name)
	if k := v.Key(is.Name); k != nil {
		w.Alg, w.Owner, w.Reason = string(k.Alg), k.Owner, k.Reason
		describeOrigin(&w, v, is)
	}
	for _, ver := range v.Versions(is.Name) {
		for _, i := range v.Instances(is.Name, ver.Number) {
			w.Instances = append(w.Instances, issuerInstance(v, ver, i, c.Service.Ledger().NodeID()))
		}
	}
	return w
}

// issuerInstance describes an instance. The address of its CRL is that of the answering node,
// because every node has all CRLs, and the node that signs this one may be down.
func issuerInstance(v *state.View, ver *lifecycle.Version, i *lifecycle.Instance, own lifecycle.NodeID) wire.IssuerInstance {
	w := wire.IssuerInstance{Version: ver.Number, State: ver.State.String(), Node: nodeName(v, i.Node), KID: i.KID, Provenance: ver.Provenance(), Condition: i.Condition}
	row := v.CACertByKID(i.KID)
	if row == nil {
		return w
	}
	if row.IsRoot() {
		w.CertifiedBy = string(row.Issuer)
	} else if parent := v.CurrentLink(row).Parent(); parent != nil {
		w.CertifiedBy = string(parent.Issuer)
	}
	w.Subject, w.Serial, w.NotBefore, w.NotAfter = "CN="+row.Subject, hex.EncodeToString(row.Serial), wire.Time(row.NotBefore), wire.Time(row.NotAfter)
	w.ChainNotAfter = wire.Time(report.ChainEnd(v, row))
	w.Revocation, w.PEM, w.Responders = certRevocation(row.Revocation), pemOf(row.DER), len(v.Responders(row.KID))
	t := v.CertTally(row.KID)
	w.Issued, w.Revoked, w.OnCRL = t.Issued, t.Revoked, t.OnCRL
	if list := v.CRLState(row.KID, 0); list != nil {
		if bases := publish.Bases(v, own); len(bases) > 0 {
			w.CRLURL = bases[0] + crl.Path(i.Key, row.KID, 0)
		}
		w.CRLNumber, w.CRLNext = list.Number, wire.Time(list.NextUpdate)
	}
	return w
}

func pemOf(der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

func (c *call) listProfiles() (any, error) {
	items := []wire.Profile{}
	set := map[string]bool{}
	for _, p := range c.snap.Profiles() {
		set[p.Name] = true
		if profile := pki.NewProfile(p.Name, p.Version, p.ProfileTerms); c.reads().profile(profile) {
			items = append(items, c.profileView(profile))
		}
	}
	for _, name := range pki.Builtins() {
		if !set[name] {
			items = append(items, c.profileView(pki.Builtin(name)))
		}
	}
	slices.SortFunc(items, func(a, b wire.Profile) int { return strings.Compare(a.Name, b.Name) })
	items, next, err := pageOrAll(c, items, func(p wire.Profile) string { return p.Name })
	return listOf(c, items, next), err
}

func (c *call) showProfile() (any, error) {
	p, err := issuing.Profile(c.snap.View, c.name())
	if err != nil {
		return nil, err
	}
	if err := c.checkReadsProfile(p); err != nil {
		return nil, err
	}
	return c.profileView(p), nil
}

func (c *call) profileView(p *pki.Profile) wire.Profile {
	return wire.Profile{Name: p.Name, Version: p.Version, Builtin: p.Version == 0, Hash: hex.EncodeToString(p.Hash[:]), Terms: compose.ExplicitProfile(p.Terms),
		Position: transport.Position(c.snap.Position())}
}

func (c *call) setProfile(req authority.Request, in *wire.SetProfile) (any, error) {
	req.Comment = in.Comment
	terms, err := translate.ProfileTerms(in, c.body)
	if err != nil {
		return nil, err
	}
	r, err := c.Service.SetProfile(c.r.Context(), req, c.name(), terms)
	return c.operation(requested{subject: c.name()}, r, err)
}

func (c *call) dropProfile(req authority.Request, in *wire.DropProfile) (any, error) {
	req.Comment = in.Comment
	r, err := c.Service.DropProfile(c.r.Context(), req, c.name())
	return c.operation(requested{subject: c.name()}, r, err)
}

// namesText describes the names that CA certificates permit.
func namesText(n *lifecycle.NameConstraints) string {
	permitted := slices.Concat(n.PermittedDNS, n.PermittedIPs, n.PermittedEmails, n.PermittedURIs)
	text := "any name"
	if len(permitted) > 0 {
		text = strings.Join(permitted, ", ") + " and names of other forms"
	}
	if excluded := slices.Concat(n.ExcludedDNS, n.ExcludedIPs, n.ExcludedEmails, n.ExcludedURIs); len(excluded) > 0 {
		text += ", but not " + strings.Join(excluded, ", ")
	}
	return text
}

// newProfile describes what a profile allows that replaces none, or only a built-in one.
func newProfile(say func(string, ...any), c *command.SetProfile) {
	t := &c.Terms
	use := "any extended use"
	if len(t.ExtendedUsage) > 0 {
		use = strings.Join(t.ExtendedUsage, ", ")
	}
	place := ""
	if pki.Builtin(c.Name) != nil {
		place = " in place of the built-in one"
	}
	say("profile %s would be added%s: certificates for %s (%s), for keys %s, that live at most %s",
		c.Name, place, use, strings.Join(t.Usage, ", "), strings.Join(t.Keys, ", "), t.MaxValidity)
	if !t.Stored() {
		say("its certificates would not be stored: only the audit journals would record them")
	}
	if t.CA != nil {
		say("its certificates would be CAs with path length %d, which may certify %s", t.CA.PathLen, namesText(&t.CA.Names))
		if len(t.CA.Requesters) > 0 {
			say("besides admins, %s could request these CAs", strings.Join(t.CA.Requesters, ", "))
		}
	}
	if content := pki.DescribeContent(t); len(content) > 0 {
		say("every certificate would have %s", strings.Join(content, ", "))
	}
	for _, r := range t.Names {
		say("%s could have the names %s", r.Requester, strings.Join(pki.DescribeRule(&r), ", "))
	}
}
