package api

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(posting("cert.issue", wire.PathIssueCertificate, "Issue a certificate", (*call).issueCertificate).ofKind(sign, wire.MaxSignBytes).answers(of[wire.IssuedCertificate]()))
	declare(posting("cert.renew", wire.PathRenewCertificate, "Renew a certificate; its own key asks", (*call).renewCertificate).ofKind(open, wire.MaxSignBytes).answers(of[wire.IssuedCertificate]()))
	declare(reading[wire.Certificate]("cert.show", wire.PathCertificate, "A certificate and what became of it", (*call).showCertificate, wire.QueryIssuer).forConsole())
	declare(reading[wire.List[wire.Certificate]]("issuer.affected", wire.PathAffected, "Certificates that one node's instance signed and that have not ended", (*call).affected, with(paged, wire.QueryNode)...))
	declare(reading[wire.List[wire.Certificate]]("cert.list", wire.PathCertificates, "Find certificates", (*call).listCertificates,
		with(paged, wire.QueryIssuer, wire.QueryName, wire.QueryActor, wire.QueryNode, wire.QueryProfile, wire.QueryState, wire.QueryExpires, wire.QueryLasts, wire.QuerySerials, wire.QueryEndsAfter, wire.QueryEndsBefore, wire.QuerySource, wire.QueryPerson)...).forConsole().
		omits("certificates", permission.CertRead))
}

func (c *call) issuing() (*issuing.Service, error) {
	if c.Issuing == nil {
		return nil, wire.Errorf(wire.NotAvailable, "this node does not issue certificates").WithHint("try another node")
	}
	return c.Issuing, nil
}

func (c *call) issueCertificate(in *wire.IssueCertificate) (any, error) {
	service, err := c.issuing()
	if err != nil {
		return nil, err
	}
	c.signsWith.key = lifecycle.KeyID(c.name())
	is, err := service.Issue(c.r.Context(), issuing.Order{Caller: c.caller, RequestID: c.requestID, ReceivedAt: c.receivedAt, Issuer: c.name(),
		Profile: in.Profile, CSR: []byte(in.CSR), TTL: in.TTL, Names: pki.Names{DNS: in.DNS, IPs: in.IPs, URIs: in.URIs, Emails: in.Emails, UPNs: in.UPNs}, OnlyNames: in.OnlyNames,
		Subject: in.Subject, Policies: in.Policies})
	if err != nil {
		return nil, err
	}
	return c.issued(is)
}

type handshakeKey struct{}

// WithHandshakeProof supplies the proof for a renewal that comes from a listener in this process.
// Such a request is never relayed.
func WithHandshakeProof(ctx context.Context, proof *issuing.HandshakeProof) context.Context {
	return context.WithValue(ctx, handshakeKey{}, proof)
}

func (c *call) renewCertificate(in *wire.RenewCertificate) (any, error) {
	if err := c.takeRequestID(); err != nil {
		return nil, err
	}
	service, err := c.issuing()
	if err != nil {
		return nil, err
	}
	handshake, _ := c.r.Context().Value(handshakeKey{}).(*issuing.HandshakeProof)
	if handshake == nil { // another node could not verify it
		c.signsWith.unknown = true
	}
	if in.Certificate != "" {
		return c.renewPresented(service, in)
	}
	if in.Profile != "" {
		return nil, wire.Errorf(wire.Invalid, "profile requires certificate")
	}
	serial, err := lifecycle.ParseSerial(c.name())
	if err != nil {
		return nil, wire.Errorf(wire.Invalid, "%v", err)
	}
	is, err := service.Renew(c.r.Context(), issuing.Renewal{Serial: serial, CSR: []byte(in.CSR), Proof: in.Proof, At: in.At.Instant(), RequestID: c.requestID,
		TTL: in.TTL, ReceivedAt: service.Elapsed(), Remote: c.r.RemoteAddr, Authenticate: c.identifyRenewer, DiscardsKey: in.DiscardsKey, Handshake: handshake})
	if err != nil {
		return nil, c.limitFailedProofs(err)
	}
	return c.issued(is)
}

// identifyRenewer authenticates the caller of a renewal for which the certificate's key is not enough.
func (c *call) identifyRenewer() (authority.Caller, error) {
	err := c.identify(transport.AddressOf(c.r.RemoteAddr))
	return c.caller, err
}

// limitFailedProofs counts a denied renewal as a failed authentication. It returns err, or the
// error of the rate limit.
func (c *call) limitFailedProofs(err error) error {
	if _, ok := errors.AsType[*authority.Denied](err); ok {
		if slow := c.countFailure(transport.AddressOf(c.r.RemoteAddr)); slow != nil {
			return slow
		}
	}
	return err
}

// issued encodes a certificate for the caller who requested it.
func (c *call) issued(is *issuing.Issued) (any, error) {
	cert, err := lifecycle.ReadCertificate(is.DER)
	if err != nil {
		return nil, err
	}
	c.markReplay(is.Replayed)
	v := c.Service.View()
	c.snap.View, c.recorded = v, is.Index
	w := wire.IssuedCertificate{Serial: is.Serial.String(), Node: nodeName(v, is.Node), Profile: is.Profile, PEM: pemOf(is.DER), Index: is.Index, RequestID: c.requestID,
		NotBefore: wire.Time(cert.NotBefore), NotAfter: wire.Time(cert.NotAfter), Position: transport.Position(v.Position())}
	w.Subject, w.Warnings = pki.FormatSubject(cert.Subject), is.Warnings
	w.RenewAfter = renewAfter(is.Serial, cert.NotBefore, cert.NotAfter)
	if len(is.Chain) > 0 {
		w.Issuer, w.IssuerKID = string(is.Chain[0].Issuer), is.Chain[0].KID
		w.ChainPEM, w.RootPEM = pathPEM(is.Chain)
		w.RevokedRootKIDs = publish.RevokedRootKIDs(v)
		if d := health.ChainExpiry(v, is.Chain[0], cert.NotAfter); d != nil {
			w.Deadline = transport.ChainDeadline(d, c.now())
			w.RenewAfter = renewAfter(is.Serial, cert.NotBefore, d.At)
		}
	}
	w.Unstored = is.Unstored
	return w, c.boundRelease(is)
}

// A certificateReceiver is a ResponseWriter in this process that can take an issued certificate
// without JSON. It reports whether it did; the response then has an empty body.
type certificateReceiver interface {
	ReceiveCertificate(wire.IssuedCertificate) bool
}

// handOver passes out to a certificateReceiver, and reports whether that took it.
func (c *call) handOver(out any) bool {
	w, receives := c.w.(certificateReceiver)
	cert, isCertificate := out.(wire.IssuedCertificate)
	return receives && isCertificate && w.ReceiveCertificate(cert)
}

// boundRelease gives an unstored certificate the write deadline of a signature.
func (c *call) boundRelease(is *issuing.Issued) error {
	if !is.Unstored {
		return nil
	}
	return transport.BoundRelease(c.w, c.Signer, is.Deadline)
}

// pathPEM returns the result of issuing.Path in PEM.
func pathPEM(chain []*lifecycle.CACert) (below, root string) {
	ders, top := issuing.Path(chain)
	for _, der := range ders {
		below += pemOf(der)
	}
	if top != nil {
		root = pemOf(top)
	}
	return below, root
}

func (c *call) showCertificate() (any, error) {
	row, imported, err := c.certificateOrImported(c.query.Get(wire.QueryIssuer))
	if err != nil {
		return nil, err
	}
	if imported != nil {
		return c.showImported(imported)
	}
	if err := c.checkReadsCertificate(row); err != nil {
		return nil, err
	}
	renewal, _ := c.validity().RenewalOf(row) // after an error, it counts as not replaced
	w := c.certificate(row, renewal)
	w.Position, w.AsOf = new(transport.Position(c.snap.Position())), wire.AsTime(c.snap.AsOf)
	der, err := c.certificateDER(row)
	if err != nil || der == nil {
		return w, err
	}
	if row.SSH() {
		w.SSH, err = sshLine(der)
		return w, err
	}
	sum := sha256.Sum256(der)
	w.PEM, w.FingerprintSHA256 = pemOf(der), hex.EncodeToString(sum[:])
	if cert, err := userinput.ParseCertificate(der); err == nil {
		w.CRLURL, w.OCSPURL = first(cert.CRLDistributionPoints), first(cert.OCSPServer)
	}
	if ca := c.snap.CACertByKID(row.IssuerKID); ca != nil {
		below, root := pathPEM(issuing.Chain(c.snap.View, ca))
		w.ChainPEM = below + root
	}
	return w, nil
}

// certificateRow returns the certificate that the path names.
func (c *call) certificateRow() (*lifecycle.Certificate, error) {
	serial, err := lifecycle.ParseSerial(c.name())
	if err != nil {
		return nil, wire.Errorf(wire.Invalid, "%v", err)
	}
	row, err := c.snap.CertificateOrArchived(serial)
	if err == nil && row == nil {
		hint := "chancery cert list"
		if c.snap.UnstoredUntil("", c.now()) != 0 {
			hint = "if its profile has store = false, only the audit journal records it: chancery audit list"
		}
		if c.snap.Cluster().Recovery != nil {
			hint += "; if a recovery lost its record: chancery cert status FILE"
		}
		err = wire.Errorf(wire.CertificateNotFound, "no certificate has the serial %s", serial).WithHint("%s", hint)
	}
	return row, err
}

func first(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return list[0]
}

func (c *call) certificate(row *lifecycle.Certificate, renewal health.CertificateRenewal) wire.Certificate {
	w := wire.Certificate{Serial: row.Serial.String(), Test: row.Test, Issuer: string(row.Issuer), IssuerKID: row.IssuerKID, IssuerNode: nodeName(c.snap.View, row.Node),
		Profile: row.Profile, SAN: wire.SAN{DNS: notNil(row.DNS), IP: notNil(row.IPs), URI: notNil(row.URIs), Email: notNil(row.Emails), Login: row.Logins, Host: row.Hosts, UPN: row.UPNs}, CA: row.CA, Instance: row.Instance,
		NotBefore: wire.Time(row.NotBefore), NotAfter: wire.Time(row.NotAfter), RenewAfter: renewAfter(row.Serial, row.NotBefore, row.NotAfter),
		Status: certStatus(row, c.now()), Requester: row.Requester, Person: row.Person.Name(), PersonID: row.Person, PersonSub: row.PersonSub, SPKISHA256: hex.EncodeToString(row.SPKIHash),
		Issued: wire.CertIssued{ByNode: nodeName(c.snap.View, row.Node), At: wire.Time(row.IssuedAt), Index: row.Index, RequestID: row.RequestID}}
	if w.Subject = row.DN; row.DN == "" && row.Subject != "" {
		w.Subject = "CN=" + row.Subject
	}
	if len(row.Sources) > 0 {
		w.Sources = c.snap.SourcesOf(row)
	}
	w.Revocation = certRevocation(row.Revocation)
	c.applyDeadline(&w, row)
	c.applyLimits(&w, row, nil)
	if row.Replaces != nil {
		w.Replaces = wire.Text(row.Replaces.String())
	}
	if row.ReplacedBy != nil {
		w.ReplacedBy = wire.Text(row.ReplacedBy.String())
	}
	if renewal.Successor != nil {
		w.Successor = wire.Text(renewal.Successor.String())
	}
	w.Late = renewal.Late
	return w
}

// renewAfter counts from the issuance if a certificate is so short-lived that its backdating makes up
// two thirds of its validity.
func renewAfter(serial lifecycle.Serial, notBefore, notAfter lifecycle.Instant) wire.Time {
	at := lifecycle.RenewAfter(notBefore, notAfter)
	if issued := serial.At(); at <= issued && issued < notAfter {
		at = lifecycle.RenewAfter(issued, notAfter)
	}
	return wire.Time(at)
}

func certRevocation(r *lifecycle.CertRevocation) *wire.CertRevocation {
	if r == nil {
		return nil
	}
	return &wire.CertRevocation{At: wire.Time(r.At), Reason: r.Reason, InvalidityAt: wire.Time(r.InvalidityAt), By: r.By, Comment: r.Comment, Unrecorded: r.Unrecorded}
}

// certStatus returns the status of a certificate. "revoked" takes precedence over "expired".
func certStatus(row *lifecycle.Certificate, now lifecycle.Instant) string {
	switch {
	case row.State == lifecycle.CertRevoked:
		return "revoked"
	case now > row.NotAfter:
		return "expired"
	case row.State == lifecycle.CertHeld:
		return "on_hold"
	case row.State == lifecycle.CertIntent:
		return "announced"
	}
	return "good"
}

func (c *call) listCertificates() (any, error) {
	if c.query.Has(wire.QuerySerials) {
		return c.certificatesOf()
	}
	limit, err := c.limit()
	if err != nil {
		return nil, err
	}
	q := state.CertQuery{Name: c.query.Get(wire.QueryName), Requester: c.query.Get(wire.QueryActor), Issuer: lifecycle.KeyID(c.query.Get(wire.QueryIssuer)),
		Profile: c.query.Get(wire.QueryProfile), Cursor: c.query.Get(wire.QueryCursor), Limit: min(limit, state.MaxCertPage), Archived: true}
	q.OtherNames = pki.SearchForms(q.Name)
	hidMatch := false
	if !c.reads().allCAs {
		q.Visible = func(cert *lifecycle.Certificate) bool {
			visible := c.reads().certificate(cert)
			hidMatch = hidMatch || !visible
			return visible
		}
	}
	if q.Node, err = c.nodeID(c.query.Get(wire.QueryNode)); err != nil {
		return nil, err
	}
	if q.Person, err = c.queriedPerson(); err != nil {
		return nil, err
	}
	if err := c.filterBySource(&q); err != nil {
		return nil, err
	}
	before, err := c.instant(wire.QueryExpires)
	if err != nil {
		return nil, err
	}
	if !before.IsZero() {
		q.To = lifecycle.Instant(before.UnixMilli())
	}
	if err := ofStatus(&q, c.query.Get(wire.QueryState), c.now()); err != nil {
		return nil, err
	}
	onlyLate := c.query.Get(wire.QueryState) == wire.CertificateLate
	if onlyLate {
		q.From = c.firstLateExpiry()
	}
	after, err := c.instant(wire.QueryLasts)
	if err != nil {
		return nil, err
	}
	if !after.IsZero() {
		q.From = max(q.From, lifecycle.Instant(after.UnixMilli()))
	}
	if onlyLate && len(c.validity().Failing()) == 0 { // the query knows only each certificate's own dates
		q.RenewalDue = c.now()
	}
	var page state.CertPage
	if !strings.HasPrefix(q.Cursor, importedCursor) {
		page, err = c.findByEnd(q)
	}
	// An empty list would end the response to a leak with success. With a name, the error would confirm it.
	isEmpty := q.Cursor == "" && page.Next == "" && len(page.Certificates) == 0
	if err == nil && isEmpty && hidMatch && q.Derived != nil && q.Name == "" {
		return nil, wire.Errorf(wire.Denied, "%s has no role on the CAs that issued the certificates of this source", c.caller.Principal).
			WithHint("ask an admin or operator of all keys")
	}
	list, err := c.foundCertificates(page, err)
	if q.ToRenew {
		list.Items = slices.DeleteFunc(list.Items, func(w wire.Certificate) bool { return w.Successor != "" || (onlyLate && !w.Late) })
	}
	if err == nil && list.Next == "" {
		err = c.appendImported(&list, q, onlyLate)
	}
	list.Items = c.filterByChain(list.Items)
	if q.Person == "" {
		list.Warnings = append(list.Warnings, c.uncountedWarnings(c.snap.View, q.Issuer)...)
	} else { // a person's certificates are always stored
		list.Warnings = append(list.Warnings, health.Cluster{View: c.snap.View, Now: c.now()}.LostRecordWarnings(q.Issuer)...)
	}
	list.Warnings = append(list.Warnings, c.deletedCertificateWarnings(q)...)
	return list, err
}

// firstLateExpiry bounds the expiry of the late certificates. Searching the archive is slow, so the bound
// reaches into it only if status has found one there.
func (c *call) firstLateExpiry() lifecycle.Instant {
	found, err := c.endingCertificates(c.r.Context())
	if err != nil {
		return c.now().Add(-lifecycle.LateAfterExpiry)
	}
	unarchived := c.now().Add(-state.CertificateGrace)
	return min(cmp.Or(found.FirstExpiry(), unarchived), unarchived)
}

// certificatesOf returns the certificates with the requested serial numbers, in the requested
// order, followed by imported ones. It omits unknown ones, and those that the caller may not read.
func (c *call) certificatesOf() (any, error) {
	if len(c.query) > 1 {
		return nil, wire.Errorf(wire.Invalid, "%s: name the serials, or filter, not both", wire.QuerySerials)
	}
	imported, texts, err := c.importedOf(strings.Split(c.query.Get(wire.QuerySerials), ","))
	var serials []lifecycle.Serial
	if err == nil && len(texts) > 0 {
		serials, err = parseSerials(texts, wire.MaxSerials)
	}
	if err != nil {
		return nil, err
	}
	found, err := c.certificatesOrArchived(serials)
	found = slices.DeleteFunc(found, func(row *lifecycle.Certificate) bool { return row == nil || !c.reads().certificate(row) })
	list, err := c.foundCertificates(state.CertPage{Certificates: found}, err)
	list.Items = c.filterByChain(append(list.Items, imported...))
	return list, err
}

// filterByChain completes the filters good and unverifiable, which ofStatus cannot tell apart.
//
// The CLI of 0.7.0 declares no format in a read. It selects certificates for a revocation with the filter good
// or by serial number, and skips other statuses. It must not miss those whose chain fails.
func (c *call) filterByChain(items []wire.Certificate) []wire.Certificate {
	status := c.query.Get(wire.QueryState)
	switch mayRevoke := status == wire.Good || c.query.Has(wire.QuerySerials); {
	case mayRevoke && c.goClientWithoutFormat():
		for i := range items {
			if items[i].Unrevoked() {
				items[i].Status = wire.Good
			}
		}
	case status == wire.Good, status == wire.Unverifiable:
		return slices.DeleteFunc(items, func(w wire.Certificate) bool { return w.Status != status })
	}
	return items
}

// ofStatus restricts a query to certificates for which certStatus returns this status. It
// ignores the chain: see filterByChain.
func ofStatus(q *state.CertQuery, status string, now lifecycle.Instant) error {
	switch status {
	case "":
	case wire.Good, wire.Unverifiable, wire.CertificateUnrevoked:
		q.States, q.From = []lifecycle.CertState{lifecycle.CertIssued}, now
	case wire.CertificateCurrent, wire.CertificateLate: // listCertificates omits the rest
		q.States, q.From, q.ToRenew = []lifecycle.CertState{lifecycle.CertIssued}, now, true
	case wire.CertificateOnHold:
		q.States, q.From = []lifecycle.CertState{lifecycle.CertHeld}, now
	case "expired":
		q.States = []lifecycle.CertState{lifecycle.CertIssued, lifecycle.CertHeld}
		if q.To == 0 || q.To >= now {
			q.To = now - 1
		}
	case "revoked":
		q.States = []lifecycle.CertState{lifecycle.CertRevoked}
	case "announced":
		q.States = []lifecycle.CertState{lifecycle.CertIntent}
	default:
		return wire.Errorf(wire.Invalid, "state: %.40q is none of good, unverifiable, unrevoked, current, late, revoked, on_hold, expired, announced", status)
	}
	return nil
}

// nodeID returns the id of a node that a query names, "" for none.
func (c *call) nodeID(name string) (lifecycle.NodeID, error) {
	if name == "" {
		return "", nil
	}
	n, err := authority.FindNode(c.snap.View, name)
	if err != nil {
		return "", err
	}
	return n.ID, nil
}

func (c *call) affected() (any, error) {
	is, err := c.issuer()
	if err != nil {
		return nil, err
	}
	if err := c.may(permission.CertRead, is.Name); err != nil {
		return nil, err
	}
	node, err := c.nodeID(c.query.Get(wire.QueryNode))
	if err != nil {
		return nil, err
	}
	if node == "" {
		return nil, wire.Errorf(wire.Invalid, "node: say whose instance, for example node=n2")
	}
	limit, err := c.limit()
	if err != nil {
		return nil, err
	}
	page, err := c.snap.Affected(is.Name, node, c.now(), c.query.Get(wire.QueryCursor), min(limit, state.MaxCertPage))
	page.Certificates = slices.DeleteFunc(page.Certificates, func(row *lifecycle.Certificate) bool { return row.Profile == lifecycle.ProfileOCSP || row.NodeTLS() })
	list, err := c.foundCertificates(page, err) // the page may be short, like any other
	if err != nil {
		return nil, err
	}
	for i, row := range page.Certificates {
		list.Items[i].Reissue = reissue(c.snap.View, row)
	}
	list.Warnings = c.uncountedWarnings(c.snap.View, is.Name)
	return list, nil
}

func (c *call) foundCertificates(page state.CertPage, failed error) (list wire.List[wire.Certificate], err error) {
	if errors.Is(failed, state.ErrCursor) {
		return list, wire.Errorf(wire.Invalid, "cursor: %v", failed)
	}
	if failed != nil {
		return list, failed
	}
	items := []wire.Certificate{}
	var warnings []string
	for _, row := range page.Certificates {
		renewal, err := c.validity().RenewalOf(row)
		warning := renewal.Warning()
		if err != nil { // a revocation by filter needs the list all the same
			warning = "some certificates count as not replaced, because their successors could not be read: try another node"
		}
		items = append(items, c.certificate(row, renewal))
		if warning != "" && !slices.Contains(warnings, warning) {
			warnings = append(warnings, warning)
		}
	}
	list = listOf(c, items, wire.Text(page.Next))
	list.Warnings = append(list.Warnings, warnings...)
	return list, nil
}
