package state

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Certificates are read from the state file. These rows may be newer than the View's
// position, but never older.

// Issuer returns an issuer by name, nil if there is none. Issuers returns all, ordered by
// name.
func (r rows) Issuer(name lifecycle.KeyID) *lifecycle.Issuer {
	return get[lifecycle.Issuer](r.hot, TableIssuers, string(name))
}
func (v *View) Issuers() []*lifecycle.Issuer {
	return list[lifecycle.Issuer](v.hot, TableIssuers, "")
}

// CACert returns the CA certificate of an instance, nil if it has none.
func (r rows) CACert(issuer lifecycle.KeyID, version uint64, node lifecycle.NodeID) *lifecycle.CACert {
	return get[lifecycle.CACert](r.hot, TableCACerts, instanceKey(issuer, version, r.caNode(issuer, version, node)))
}

// CACerts returns the CA certificates of an issuer, by version and node; "" = of all
// issuers.
func (v *View) CACerts(issuer lifecycle.KeyID) []*lifecycle.CACert {
	if issuer == "" {
		return list[lifecycle.CACert](v.hot, TableCACerts, "")
	}
	return list[lifecycle.CACert](v.hot, TableCACerts, string(issuer)+"\x00")
}

// ListedUntil returns until when an issuer's version is needed for CRLs and OCSP responses
// about the certificates that it signed: until the last of them or the CA certificate
// expires. It is 0 for a key that is no issuer's, and if all its CA certificates were
// revoked, because verifiers then ignore what it signs.
func (v *View) ListedUntil(key lifecycle.KeyID, version uint64) (until lifecycle.Instant) {
	for _, i := range v.Instances(key, version) {
		if ca := v.CACert(key, version, i.Node); ca != nil && (ca.Revocation == nil || v.mayOutliveRevocation(ca)) {
			t := v.CertTally(ca.KID)
			last := v.RevocationDataUntil(ca)
			if !t.Lasting {
				last = min(last, t.LastNotAfter)
			}
			until = max(until, last)
		}
	}
	return until
}

// MayUphold reports whether an instance of an issuer may sign CRLs and OCSP responder
// certificates. ver is its version.
func (v *View) MayUphold(i *lifecycle.Instance, ver *lifecycle.Version) bool {
	return i.MayUphold(ver) && !v.LeavesCRLsToOthers(i, ver) && (ver.State != lifecycle.PreActivation || v.Cluster().Format >= command.Format4)
}

// CACertByKID returns the CA certificate of the instance with this kid, nil if there is
// none.
func (v *View) CACertByKID(kid string) *lifecycle.CACert { return v.caCertByKID(kid) }

// Profile returns the configured profile with the name. If it is nil, a built-in one may
// apply.
func (r rows) Profile(name string) *lifecycle.Profile {
	if p := get[lifecycle.Profile](r.hot, TableProfiles, name); p != nil && !p.Dropped {
		return p
	}
	return nil
}

// Profiles returns the configured profiles, ordered by name.
func (v *View) Profiles() []*lifecycle.Profile {
	return slices.DeleteFunc(list[lifecycle.Profile](v.hot, TableProfiles, ""), func(p *lifecycle.Profile) bool { return p.Dropped })
}

// CRLState returns the newest CRL that an instance was allowed to sign, nil before the
// first. Shard 0 is the complete CRL.
func (v *View) CRLState(kid string, shard uint64) *lifecycle.CRLState {
	return get[lifecycle.CRLState](v.hot, TableCRLs, crlKey(kid, shard))
}

// Responders returns the certificates with which nodes answer OCSP requests for an instance,
// ordered by node; "" = for all instances.
func (v *View) Responders(issuerKID string) []*lifecycle.Responder {
	if issuerKID == "" {
		return list[lifecycle.Responder](v.hot, TableResponders, "")
	}
	return list[lifecycle.Responder](v.hot, TableResponders, issuerKID+"\x00")
}

// CertTally returns the counts of an instance's certificates. It is never nil.
func (v *View) CertTally(kid string) *lifecycle.CertTally {
	if t := get[lifecycle.CertTally](v.hot, TableTallies, kid); t != nil {
		return t
	}
	return &lifecycle.CertTally{KID: kid}
}

// CertTallies returns the counts of all instances that announced a certificate, ordered by
// kid.
func (v *View) CertTallies() []*lifecycle.CertTally {
	return list[lifecycle.CertTally](v.hot, TableTallies, "")
}

// Certificate returns a certificate's row by serial, nil if there is none.
func (v *View) Certificate(s lifecycle.Serial) (c *lifecycle.Certificate, err error) {
	err = v.cold(func(r Reader) error {
		c, err = v.readCertificate(r, s)
		return err
	})
	return c, err
}

// CertificatesOf returns the rows of several certificates from the same state, in the order
// of the serials; nil for a missing one.
func (v *View) CertificatesOf(serials []lifecycle.Serial) (found []*lifecycle.Certificate, err error) {
	found = make([]*lifecycle.Certificate, len(serials))
	err = v.cold(func(r Reader) error {
		for i, s := range serials {
			if found[i], err = v.readCertificate(r, s); err != nil {
				return err
			}
		}
		return nil
	})
	return found, err
}

// CertificateDER returns the certificate itself, nil if there is none or it is not recorded
// yet.
func (v *View) CertificateDER(s lifecycle.Serial) (der []byte, err error) {
	err = v.cold(func(r Reader) error {
		der = bytes.Clone(r.Get(TableCertDERs, serialKey(s)))
		return nil
	})
	return der, err
}

func (v *View) readCertificate(r Reader, s lifecycle.Serial) (*lifecycle.Certificate, error) {
	b := r.Get(TableCertificates, serialKey(s))
	if b == nil {
		return nil, nil
	}
	return v.decodeCertificate(s, b)
}

func (v *View) decodeCertificate(s lifecycle.Serial, b []byte) (*lifecycle.Certificate, error) {
	c := new(lifecycle.Certificate)
	if err := command.Unmarshal(b, c); err != nil {
		return nil, fmt.Errorf("read certificate %s: %w", s, err)
	}
	if h := get[KIDRow](v.hot, TableKIDs, c.IssuerKID); h != nil {
		c.Version, c.Node = h.Version, cmp.Or(c.Signer, h.Node)
	}
	return c, nil
}

// RequestedCertificate returns the certificate that was issued for a request, by requester
// and request id. ok is false if the request is not remembered. The digest identifies the
// content of the request.
func (v *View) RequestedCertificate(requester, id string) (s lifecycle.Serial, digest []byte, ok bool, err error) {
	err = v.cold(func(r Reader) error {
		if b := r.Get(TableCertRequests, requestKey(requester, id)); b != nil {
			s, digest = parseRequest(bytes.Clone(b))
			ok = true
		}
		return nil
	})
	return s, digest, ok, err
}

// RevokedEntry is a certificate on a CRL.
type RevokedEntry struct {
	Serial   lifecycle.Serial
	NotAfter lifecycle.Instant
	DER      []byte // the element of revokedCertificates; valid during the call
}

// EachRevoked calls fn for each certificate on the CRL of an instance, ordered by serial,
// until fn returns false. All of them belong to the state after the entry index.
func (v *View) EachRevoked(kid string, fn func(RevokedEntry) bool) (index uint64, err error) {
	index = v.Position().Index
	err = v.cold(func(r Reader) error {
		m, _, err := loadMeta(r)
		if err != nil {
			return fmt.Errorf("read revoked certificates: %w", err)
		}
		index = m.Index
		eachRevoked(r, kid, fn)
		return nil
	})
	return index, err
}

func eachRevoked(r Reader, kid string, fn func(RevokedEntry) bool) {
	prefix, ok := kidRaw(kid)
	if !ok {
		return
	}
	r.Ascend(TableRevoked, prefix, func(key string, b []byte) bool {
		if !strings.HasPrefix(key, prefix) {
			return false
		}
		e := RevokedEntry{Serial: serialAt(key)}
		e.NotAfter, e.DER = parseRevokedRow(b)
		return fn(e)
	})
}

// Prunable returns up to limit certificates that can be removed from the CRL of an
// instance: they have expired and were on a CRL after that.
func (v *View) Prunable(kid string, limit int) (out []lifecycle.Serial, err error) {
	if v.SSHKeyOf(kid) != nil {
		_, err = v.EachRevoked(kid, func(e RevokedEntry) bool {
			if v.Clock() > e.NotAfter.Add(sshListedAfter) && !lifecycle.IsCompromiseEntry(e.DER) {
				out = append(out, e.Serial)
			}
			return len(out) < limit
		})
		return out, err
	}
	ca, crl := v.CACertByKID(kid), v.CRLState(kid, 0)
	if ca == nil || crl == nil {
		return nil, nil
	}
	is := v.Issuer(ca.Issuer)
	if is == nil {
		return nil, nil
	}
	err = v.cold(func(r Reader) error {
		eachRevoked(r, kid, func(e RevokedEntry) bool {
			if crl.ThisUpdate > e.NotAfter && v.Clock() > e.NotAfter.Add(is.CRLEvery) && !v.staysOnCRL(r, ca, e.Serial) {
				out = append(out, e.Serial)
			}
			return len(out) < limit
		})
		return nil
	})
	return out, err
}

// DueIntents returns up to limit certificates, ordered by serial, that were announced and
// not recorded before their deadline.
func (v *View) DueIntents(at lifecycle.Instant, limit int) (out []lifecycle.Serial, err error) {
	err = v.cold(func(r Reader) error {
		r.Ascend(TableCertIntents, "", func(_ string, b []byte) bool {
			for ; len(b) >= intentBytes && len(out) < limit; b = b[intentBytes:] {
				if deadline := binary.BigEndian.Uint64(b[lifecycle.SerialBytes:]); lifecycle.Instant(deadline) <= at {
					out = append(out, lifecycle.Serial(b[:lifecycle.SerialBytes]))
				}
			}
			return len(out) < limit
		})
		return nil
	})
	slices.SortFunc(out, func(a, b lifecycle.Serial) int { return bytes.Compare(a[:], b[:]) })
	return out, err
}
