package issuing

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/internal/signqueue"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// Order is a caller's request for a certificate.
type Order struct {
	Caller     authority.Caller
	RequestID  string        // UUIDv7; a repeat gets the same certificate
	ReceivedAt time.Duration // reading of Config.Elapsed when the request arrived
	Issuer     string
	Profile    string
	CSR        []byte                 // PKCS#10, DER or PEM
	Parsed     *pki.Request           // CSR as pki has read and verified it; nil = Issue does
	Names      pki.Names              // added to those in CSR
	OnlyNames  bool                   // use Names instead of those in CSR
	TTL        lifecycle.Milliseconds // 0 = the profile's default
	NotAfter   lifecycle.Instant      // exact expiry, instead of TTL; 0 = use TTL
	Replaces   *lifecycle.Serial      // renews this one
	Store      bool                   // store the certificate even if the profile has store = false
	Subject    []string               // attributes that the certificate must have, as TYPE=VALUE
	Policies   []string               // OIDs that it must have

	lifetime keptLifetime           // replaces the profile's default
	renews   *lifecycle.Certificate // its key is the requester's only credential
}

func (o *Order) signingRequest() signing.Request {
	return signing.Request{Caller: o.Caller, ID: o.RequestID, Key: o.Issuer, ReceivedAt: o.ReceivedAt, Renews: o.renews}
}

// ttlFrom returns the requested lifetime of a certificate that is issued now.
func (o *Order) ttlFrom(now lifecycle.Instant) lifecycle.Milliseconds {
	if o.NotAfter == 0 {
		return o.TTL
	}
	return max(1, lifecycle.Milliseconds(o.NotAfter-now)) // 0 would select the default
}

// digest identifies the content of an order. A request id that is used again with another
// digest is refused.
func (o *Order) digest() [32]byte {
	h := sha256.New()
	names := fmt.Sprintf("{%v %v %v %v}", o.Names.DNS, o.Names.IPs, o.Names.URIs, o.Names.Emails) // stored digests depend on this form
	for _, s := range []string{o.Issuer, o.Profile, fmt.Sprint(o.TTL), fmt.Sprint(o.Replaces != nil), names, string(o.CSR)} {
		fmt.Fprintf(h, "%d:%s", len(s), s)
	}
	if o.Replaces != nil {
		h.Write(o.Replaces[:])
	}
	if o.NotAfter != 0 {
		fmt.Fprintf(h, "not after %d", o.NotAfter)
	}
	if o.OnlyNames {
		io.WriteString(h, "only names")
	}
	if len(o.Names.UPNs)+len(o.Subject)+len(o.Policies) > 0 {
		fmt.Fprintf(h, "%q%q%q", o.Names.UPNs, o.Subject, o.Policies)
	}
	return [32]byte(h.Sum(nil))
}

// Issued is a certificate that may be given to its requester.
type Issued struct {
	Serial   lifecycle.Serial
	DER      []byte              // of an SSH certificate its wire format
	Chain    []*lifecycle.CACert // its CA certificate first, the root last where it is known; none for SSH
	Profile  string
	Node     lifecycle.NodeID // whose instance signed
	Index    uint64           // of the entry that recorded it
	Replayed bool             // of an earlier request with the same id
	Position state.Position
	Warnings []string // such as the parts of the request that the certificate lacks

	// An unstored certificate must be written to the caller by Deadline, a reading of Config.Elapsed.
	Unstored bool
	Deadline time.Duration

	draft *pki.Draft // nil for a replay
}

// intentLife is the time after which a certificate that was announced and not recorded is
// revoked. It is much longer than any HSM needs to sign.
const intentLife = 10 * lifecycle.Minute

// Issue issues one certificate.
func (s *Service) Issue(ctx context.Context, order Order) (is *Issued, err error) {
	defer func() { s.count(order.Issuer, order.Profile, is, err) }()
	digest := order.digest()
	req, err := order.request()
	if err != nil {
		return nil, err
	}
	if done, err := s.replay(ctx, &order, digest, "cert.issue"); done != nil || err != nil {
		return done.withWarnings(req), err
	}
	is, err = s.retryAfterRotation(ctx, &order, digest, "cert.issue", func(uint64) (*Issued, error) {
		return s.issue(ctx, &issuance{Order: order, request: req, digest: digest[:], verb: "cert.issue"})
	})
	if authority.CodeOf(err) == state.KeyNotFound {
		return nil, authority.Refuse(state.IssuerNotFound, "chancery issuer list", "there is no issuer %.80q", order.Issuer)
	}
	return is.withWarnings(req), err
}

// withWarnings reports what the certificate lacks of the requests. is may be nil.
func (is *Issued) withWarnings(requests ...*pki.Request) *Issued {
	if is == nil {
		return nil
	}
	for _, r := range requests {
		if is.draft != nil {
			is.Warnings = append(is.Warnings, is.draft.Omitted(r)...)
		} else if cert, err := userinput.ParseCertificate(is.DER); err == nil { // it was parsed when it was drafted
			is.Warnings = append(is.Warnings, r.Omitted(cert)...)
		}
	}
	return is
}

// request reads the certificate request, with the names that the certificate is to have.
func (o *Order) request() (req *pki.Request, err error) {
	switch {
	case o.Parsed != nil:
		copied := *o.Parsed
		req = &copied
	case o.OnlyNames:
		req, err = pki.ParseCSRKey(o.CSR)
	default:
		req, err = pki.ParseCSR(o.CSR)
	}
	if err != nil {
		return nil, authority.Refuse(state.Invalid, "openssl req -new makes one", "%v", err)
	}
	if o.OnlyNames {
		req.Names = pki.Names{}
	}
	req.Names = req.Names.Plus(o.Names)
	if len(o.Subject)+len(o.Policies) > 0 {
		if err := req.Require(o.Subject, o.Policies); err != nil {
			return nil, authority.Refuse(state.Invalid, "", "%v", err)
		}
	}
	return req, nil
}

// maxTries bounds retryAfterRotation: nobody changes an issuer's policy, and rotates it,
// more than once within one request.
const maxTries = 3

// retryAfterRotation issues a certificate, and tries again if the issuer's active version
// or its policy changed meanwhile. A certificate that the former version signed is then
// either recorded, and returned, or revoked. If another node has issued the certificate of the
// same request meanwhile, that one is returned.
func (s *Service) retryAfterRotation(ctx context.Context, order *Order, digest [32]byte, verb string, issue func(version uint64) (*Issued, error)) (*Issued, error) {
	version := s.activeVersion(order.Issuer)
	for try := 1; ; try++ {
		is, err := issue(version)
		now := s.activeVersion(order.Issuer)
		code := authority.CodeOf(err)
		changed := now != version || code == state.Conflict || code == state.AlreadyExists
		if err == nil || now == 0 || !changed || try == maxTries {
			return is, err
		}
		version = now
		if done, failed := s.replay(ctx, order, digest, verb); failed != nil {
			return nil, err
		} else if done != nil {
			return done, nil
		}
	}
}

// activeVersion returns the issuer's active version, 0 if there is none.
func (s *Service) activeVersion(issuer string) uint64 {
	if k := s.Ledger.View().Key(lifecycle.KeyID(issuer)); k != nil {
		return k.Active
	}
	return 0
}

// issuance is the state of one request for a certificate.
type issuance struct {
	Order
	request   *pki.Request
	digest    []byte
	verb      string
	ssh       *SSHOrder     // nil = X.509
	announced bool          // the log learns of it before it is signed
	unstored  *unstoredCert // nil = the log records it

	draft    *pki.Draft
	item     command.IssueItem
	ca       *lifecycle.CACert
	der      []byte
	admitted *state.View // in which a caller's request was admitted and drafted
}

// returnsChain reports whether the response includes the CA certificates. An ACME client, whose
// orders set Store, downloads them later.
func (j *issuance) returnsChain() bool { return j.admitted != nil && j.ca != nil && !j.Store }

func (s *Service) issue(ctx context.Context, j *issuance) (*Issued, error) {
	draft, purpose := s.draft, lifecycle.ForCertificate
	if j.ssh != nil {
		draft, purpose = s.draftSSH, lifecycle.ForSSH
	}
	if j.skipsLog(s.Ledger.View()) {
		j.unstored = new(unstoredCert)
	}
	st := signing.Structure{Verb: j.verb, Purpose: purpose, CheckRelease: j.checkRelease, Make: func(m signing.Authorization) ([]byte, error) {
		j.admitted = m.View
		return draft(m, j)
	}}
	sig, err := s.sign(ctx, j, st, func(st signing.Structure) (signing.Signature, error) {
		return s.Signer.SignStructure(ctx, j.signingRequest(), st)
	})
	if err != nil {
		return nil, err
	}
	done := &Issued{Serial: j.draft.Serial, DER: j.der, Profile: j.Profile, Node: sig.Node, Index: sig.RecordIndex, Position: sig.Position,
		Unstored: j.unstored != nil, Deadline: sig.Deadline, Warnings: j.draft.Warnings, draft: j.draft}
	if j.Store {
		s.released.add(done.Serial)
	}
	if j.ca != nil {
		// Early renewal assumes that the chain reflects every binding that precedes the record.
		v := s.Ledger.View()
		done.Chain = Chain(v, cmp.Or(v.CACertByKID(j.ca.KID), j.ca))
	}
	return done, nil
}

// draft decides the content of the certificate and returns its to-be-signed bytes.
func (s *Service) draft(m signing.Authorization, j *issuance) ([]byte, error) {
	if m.View.Issuer(m.Key.ID) == nil {
		return nil, authority.Refuse(state.IssuerNotFound, "chancery issuer list", "%s is a key of purpose certificate and no issuer", m.Key.ID)
	}
	j.ca = m.View.CACert(m.Key.ID, m.Version.Number, m.Instance.Node)
	if j.ca == nil {
		return nil, noCACertificate(m.View, m.Key.ID)
	}
	ca, err := s.prepareCA(m.View, j.ca)
	if err != nil {
		return nil, err
	}
	profile, err := x509Profile(m.View, j.Profile)
	if err != nil {
		return nil, err
	}
	isCA := profile.Terms.CA != nil
	var reserved []string
	if isCA {
		if err := j.authorizeSubordinate(m.View, ca, profile); err != nil {
			return nil, err
		}
		reserved = j.reservedNames(m.View)
	}
	j.item = s.newItem(j, profile.Name)
	serial := j.item.Serial
	now := serial.At() // a renewal reads the lifetime from it
	j.draft, err = ca.Draft(pki.Order{Request: j.request, Requester: authority.Requester(m.View, m.Key.ID, j.Caller), Profile: j.lifetime.apply(profile),
		Serial: serial, Now: now, TTL: j.ttlFrom(now), Unstored: j.unstored != nil, AllowCA: isCA, Reserved: reserved})
	if err != nil {
		return nil, refuseByLimits(m.View, j.ca, err)
	}
	if err := m.View.Cluster().Settings.CheckNotReserved(append([]string{j.draft.Subject}, j.draft.Names.DNS...)...); err != nil {
		return nil, authority.Refuse(state.CertificateRefused, "request other names; chancery cluster show lists the reserved ones", "%v: nothing was signed", err)
	}
	if err := checkKeyAge(m.View, j.Caller.Principal, profile, j.draft); err != nil {
		return nil, err
	}
	if isCA {
		if err := checkDistinctCA(m.View, j.request.SPKI, j.draft); err != nil {
			return nil, err
		}
	}
	j.completeItem(m, profile)
	return j.draft.TBS, nil
}

// newItem returns the part of a certificate's record that precedes the draft: the request, and the
// serial number that binds it.
func (s *Service) newItem(j *issuance, profile string) command.IssueItem {
	it := command.IssueItem{Profile: profile, Requester: j.Caller.Principal, Person: j.Caller.Person, TokenID: j.Caller.TokenID, Admission: j.Caller.Admission,
		RequestID: j.RequestID, RequestDigest: j.digest, Replaces: j.Replaces, ByCertificate: j.renews != nil}
	if it.TokenID == "" { // otherwise Apply derives the source from the token
		it.Source = j.Caller.Source
	}
	if j.ssh != nil {
		it.Logins, it.Hosts = j.ssh.Logins, j.ssh.Hosts
	}
	it.Salt = make([]byte, command.SaltBytes)
	rand.Read(it.Salt) // never fails: crypto/rand ends the process instead
	it.Serial = it.BoundSerial(s.now())
	return it
}

// completeItem adds the draft and its signer to the certificate's record.
func (j *issuance) completeItem(m signing.Authorization, profile *pki.Profile) {
	it, d := &j.item, j.draft
	it.Issuer, it.Version, it.KID = m.Key.ID, m.Version.Number, m.Instance.KID
	it.LimitsIndex = m.View.LimitsIndex(it.KID)
	it.ProfileHash, it.TBSHash, it.SPKIHash = profile.Hash[:], d.TBSHash[:], d.SPKIHash[:]
	it.Subject, it.DN, it.CA = d.Subject, d.DN, d.IsCA
	it.DNS, it.IPs, it.URIs, it.Emails, it.UPNs = d.Names.DNS, d.Names.IPs, d.Names.URIs, d.Names.Emails, d.Names.UPNs
	it.Logins, it.Hosts = d.Logins, d.Hosts
	it.NotBefore, it.NotAfter, it.DeadlineAt = d.NotBefore, d.NotAfter, it.Serial.At().Add(intentLife)
}

// requester returns a principal and its roles on the issuer, for the profile's rules.
func requester(v *state.View, issuer lifecycle.KeyID, name string) pki.Requester {
	return authority.Requester(v, issuer, authority.Caller{Principal: name})
}

// checkRolesKept withholds a stored certificate if its requester has lost a role on the issuer since the
// draft. The roles selected the profile's rule for names, which Apply does not evaluate.
func (j *issuance) checkRolesKept(v *state.View) error {
	name := j.Caller.Principal
	if j.admitted == nil || v.Principal(name) == j.admitted.Principal(name) {
		return nil
	}
	kept := requester(v, j.item.Issuer, name).Roles
	for _, role := range requester(j.admitted, j.item.Issuer, name).Roles {
		if !slices.Contains(kept, role) {
			return authority.Refuse(state.Denied, "chancery principal show "+name, "%s lost the role %s during the request: the certificate was not released", name, role)
		}
	}
	return nil
}

// Allows returns why a principal would not get a certificate from an issuer for these names,
// nil if names and profile allow it. Issue refuses the same requests.
func Allows(v *state.View, issuer lifecycle.KeyID, principal, profile string, names pki.Names) error {
	p, err := x509Profile(v, profile)
	if err != nil {
		return err
	}
	if p.Terms.CA != nil {
		return fmt.Errorf("profile %s issues CA certificates: use chancery cert sign", profile)
	}
	if err := v.Cluster().Settings.CheckNotReserved(names.DNS...); err != nil {
		return fmt.Errorf("%w: %w", pki.ErrName, err)
	}
	return p.Allows(requester(v, issuer, principal), names)
}

// Profile finds a configured or built-in profile.
func Profile(v *state.View, name string) (*pki.Profile, error) {
	if p := authority.ProfileOrBuiltin(v, name); p != nil {
		return p, nil
	}
	hint := "chancery profile list"
	if name == lifecycle.ProfileCA {
		hint = "to certify a CA outside the cluster, create a profile with a [ca] table: see docs/reference/profiles.md"
	}
	return nil, authority.Refuse(state.ProfileNotFound, hint, "there is no profile %q", name)
}

// x509Profile is Profile without those of SSH certificates.
func x509Profile(v *state.View, name string) (*pki.Profile, error) {
	p, err := Profile(v, name)
	if err == nil && p.ForSSH() {
		return nil, authority.Refuse(state.CertificateRefused, "chancery ssh sign", "the profile %s is for SSH certificates", name)
	}
	return p, err
}

func refuseDraft(issuer string, err error) error {
	hint := "chancery issuer show " + issuer
	if errors.Is(err, pki.ErrName) {
		hint = "chancery profile list"
	}
	if _, ok := errors.AsType[*pki.InvalidNameError](err); ok {
		hint = "" // no profile allows it
	}
	if e, ok := errors.AsType[*pki.SettingError](err); ok {
		hint = "chancery issuer show " + string(e.Issuer)
	}
	if e, ok := errors.AsType[*pki.ProfileError](err); ok {
		hint = "chancery profile show " + e.Profile
	}
	if e, ok := errors.AsType[*pki.KeyTypeError](err); ok {
		hint = fmt.Sprintf("get a certificate for a new key with chancery cert renew FILE --new-key --key-type TYPE, or use a profile whose keys include %s; "+
			"to edit this profile, save the output of chancery profile show %s -o toml, then run chancery profile set %[2]s --file FILE", e.KeyType, e.Profile)
	}
	return authority.Refuse(state.CertificateRefused, hint, "%v: nothing was signed", err)
}

// sign has a certificate signed and recorded. The log learns of it before the signature if it
// must, and otherwise with the record alone. It never learns of an unstored one.
func (s *Service) sign(ctx context.Context, j *issuance, st signing.Structure, do func(signing.Structure) (signing.Signature, error)) (signing.Signature, error) {
	if err := s.waitRecovered(ctx); err != nil {
		return signing.Signature{}, err
	}
	st.Detail = func() string {
		return audit.CertificateDetail(j.item.Serial.String(), time.UnixMilli(int64(j.item.NotAfter)), j.Caller.Shown)
	}
	st.Record = func(ctx context.Context, sig []byte) (uint64, error) {
		s.noteLimits(j)
		if j.unstored != nil {
			return 0, s.assembleUnstored(j, sig)
		}
		if err := j.checkRolesKept(s.Ledger.View()); err != nil {
			return 0, err
		}
		index, err := s.recordOne(ctx, j, sig)
		if err == nil && j.returnsChain() {
			err = s.waitApplied(ctx, index)
		}
		return index, err
	}
	if j.announced = mustAnnounce(s.Ledger.View(), lifecycle.KeyID(j.Issuer), j.Profile); j.announced {
		j.unstored = nil
		st.Announce = func(ctx context.Context) error { return s.announceOne(ctx, &j.item) }
		return do(st)
	}
	makeTBS, detail := st.Make, st.Detail
	st.Make = func(m signing.Authorization) ([]byte, error) {
		tbs, err := makeTBS(m)
		if err != nil {
			return nil, err
		}
		if j.unstored != nil {
			if err := s.prepareUnstored(ctx, m, j); err != nil || j.unstored != nil {
				return tbs, err
			}
			if tbs, err = makeTBS(m); err != nil { // a stored certificate also has an OCSP URL
				return nil, err
			}
		}
		return tbs, s.checkIssue(m.View, &j.item)
	}
	st.Detail = func() string {
		if j.unstored != nil {
			return j.unstored.detail
		}
		s.unsettled.add(j.unrecorded(s.now()), s.Journal)
		return detail()
	}
	sig, err := do(st)
	if j.unstored == nil {
		unsigned := errors.Is(err, authority.ErrAudit) || errors.Is(err, signqueue.ErrNotSent) // the key is used only after the journal's record
		s.unsettled.end(j.item.Serial, j.der != nil || unsigned)
	}
	return sig, err
}

// findEarlier finds the certificate of an earlier request with the same id. It refuses a caller who has
// lost the right since, because the release check may have withheld that certificate.
func (s *Service) findEarlier(order *Order, digest [32]byte) (*Issued, error) {
	v := s.Ledger.View()
	serial, before, ok, err := v.RequestedCertificate(order.Caller.Principal, order.RequestID)
	if err != nil || !ok {
		return nil, err
	}
	if !bytes.Equal(before, digest[:]) {
		return nil, authority.Refuse(state.RequestIDReused, "use a new request id", "request id %s was used for another certificate (digest %s)", order.RequestID, hex.EncodeToString(before[:4]))
	}
	c, err := v.Certificate(serial)
	if err != nil || c != nil && c.Revocation != nil && c.Revocation.Unrecorded {
		return nil, err // the earlier certificate was never given out, so a new one may be made
	}
	done, err := Find(v, serial)
	if err != nil {
		return nil, err
	}
	if done == nil {
		return nil, authority.Refuse(state.NotRecorded, "wait, or ask again with a new request id: whatever was signed is revoked by then",
			"certificate %s was announced for this request and is not recorded yet", serial)
	}
	if err := s.Signer.CheckCaller(order.signingRequest()); err != nil {
		return nil, err
	}
	if name := stoppedSigner(v, c); name != "" {
		return nil, authority.Refuse(state.CertificateRefused, "retry with a new request ID",
			"certificate %s was issued for this request, but %s has since been revoked or suspended", serial, name)
	}
	if err := s.checkStillPermitted(v, c, done); err != nil {
		return nil, err
	}
	done.Replayed = true
	return done, nil
}

// stoppedSigner returns the name of a revoked CA above a certificate, or of its own CA key if that is
// revoked or suspended. Otherwise it returns "".
func stoppedSigner(v *state.View, c *lifecycle.Certificate) lifecycle.KeyID {
	if revoked := v.RevokedInChain(v.CACertByKID(c.IssuerKID)); revoked != nil {
		return revoked.CA.Issuer
	}
	version, instance := v.VersionByKID(c.IssuerKID), v.InstanceByKID(c.IssuerKID, c.Node)
	if version != nil && (version.Revocation != nil || version.State == lifecycle.Suspended) || instance != nil && instance.Revocation != nil {
		return c.Issuer
	}
	return ""
}

// Find returns a recorded certificate with its chain, or nil if there is none. It refuses
// a revoked one, which nobody must get.
func Find(v *state.View, serial lifecycle.Serial) (*Issued, error) {
	c, err := v.Certificate(serial)
	if err != nil || c == nil {
		return nil, err
	}
	return WithChain(v, c)
}

// WithChain is Find for somebody who has the certificate's row.
func WithChain(v *state.View, c *lifecycle.Certificate) (*Issued, error) {
	if c.State == lifecycle.CertIntent {
		return nil, nil
	}
	if c.Revocation != nil {
		return nil, authority.Refuse(state.CertificateRevoked, "ask again with a new request id", "certificate %s was revoked at %s (%s)", c.Serial, c.Revocation.At, c.Revocation.Reason)
	}
	der, err := v.CertificateDER(c.Serial)
	if err != nil {
		return nil, err
	}
	done := &Issued{Serial: c.Serial, DER: der, Profile: c.Profile, Node: c.Node, Index: c.Index, Position: v.Position()}
	if row := v.CACertByKID(c.IssuerKID); row != nil {
		done.Chain = Chain(v, row)
	}
	return done, nil
}
