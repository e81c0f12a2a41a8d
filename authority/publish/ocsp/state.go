package ocsp

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// State is the Source for a node. It reads certificates and responder certificates from the
// replicated state.
type State struct {
	// Clock decides which CA certificates have expired. If it is nil, the state's clock does, which in an
	// idle cluster advances only with each CRL. Set it before the first request.
	Clock func() time.Time

	ledger   ledger.Ledger
	private  *ecdsa.PrivateKey
	spkiHash [sha256.Size]byte
	log      *slog.Logger

	directory atomic.Pointer[indexed]
	delegates sync.Map // kid -> *storedDelegate
}

// indexed is a Directory with the rows that it was made from.
type indexed struct {
	at            state.Position
	newest, count uint64 // newest revision and number of the rows, which are never deleted
	format        uint64
	*Directory
	fallen map[string]revokedIssuer // revoked instances, by kid
	former map[string][]byte        // CA certificates with former subjects, by kid and mark
}

// formerKID returns the kid for a former subject. If the CA certificate of an instance had another subject before, questions may
// use either. The former subject has its own kid here, which ends with state.NameMark.
func formerKID(kid, mark string) string { return kid + "\x00" + mark }

func splitKID(s string) (kid, mark string) {
	kid, mark, _ = strings.Cut(s, "\x00")
	return kid, mark
}

// storedDelegate is a Delegate with the revision of its row and the directory that it was
// made with. If the row is unusable, the Delegate is nil.
type storedDelegate struct {
	rev       uint64
	directory *Directory
	until     lifecycle.Instant // see nextExpiryAbove
	*Delegate
}

// NewState makes a source for this node. private is its responder key (P-256), whose public
// key is in the log.
func NewState(l ledger.Ledger, private *ecdsa.PrivateKey, log *slog.Logger) (*State, error) {
	spki, err := x509.MarshalPKIXPublicKey(&private.PublicKey)
	if err != nil {
		return nil, fmt.Errorf("read the responder key: %w", err)
	}
	return &State{ledger: l, private: private, spkiHash: sha256.Sum256(spki), log: log}, nil
}

// Directory implements Source. It is made again after a change of the CA certificates.
func (s *State) Directory() *Directory { return s.current().Directory }

// current returns the directory of the newest state.
func (s *State) current() *indexed {
	v, old := s.ledger.View(), s.directory.Load()
	at := v.Position()
	if old != nil && old.at.Epoch == at.Epoch && old.at.Index >= at.Index {
		return old
	}
	rows := v.CACerts("")
	now := &indexed{at: at, format: v.Cluster().Format}
	for _, c := range rows {
		now.newest, now.count = max(now.newest, c.Rev), now.count+1
		if ver := v.Version(c.Issuer, c.Version); ver != nil {
			now.newest = max(now.newest, ver.Rev)
		}
		if i := v.Instance(c.Issuer, c.Version, c.Node); i != nil {
			now.newest = max(now.newest, i.Rev)
		}
	}
	now.newest = max(now.newest, lastParentCRL(v))
	if old != nil && old.at.Epoch == at.Epoch && old.newest == now.newest && old.count == now.count && old.format == now.format {
		now.Directory, now.fallen, now.former = old.Directory, old.fallen, old.former
	} else {
		now.former = s.formerOf(v, rows)
		now.Directory, now.fallen = s.index(rows, now.former), revokedIssuers(v, rows)
	}
	s.directory.CompareAndSwap(old, now) // if another reader was faster, this one is made again
	return now
}

// formerOf returns the CA certificates that instances had under other subjects.
func (s *State) formerOf(v *state.View, rows []*lifecycle.CACert) map[string][]byte {
	out := map[string][]byte{}
	for _, c := range rows {
		ders, err := v.FormerCAs(c)
		if err != nil {
			s.log.Error("look for former CA certificates", "key", c.Issuer, "kid", c.KID, "err", err)
		}
		for _, der := range ders {
			if f, err := lifecycle.ReadCertificate(der); err == nil {
				out[formerKID(c.KID, state.NameMark(f.Subject))] = der
			}
		}
	}
	return out
}

// index makes the directory. It omits unreadable certificates, so that the others are still
// answered for.
func (s *State) index(rows []*lifecycle.CACert, former map[string][]byte) *Directory {
	var list []Issuer
	for kid, der := range former {
		list = append(list, Issuer{KID: kid, Certificate: der})
	}
	for _, c := range rows {
		one := Issuer{KID: c.KID, Certificate: c.DER}
		if _, err := NewDirectory([]Issuer{one}); err != nil {
			s.log.Error("read a CA certificate", "key", c.Issuer, "kid", c.KID, "err", err)
			continue
		}
		list = append(list, one)
	}
	d, err := NewDirectory(list)
	if err != nil {
		return &Directory{} // each certificate has just been read
	}
	return d
}

// Delegate implements Source.
func (s *State) Delegate(kid string) *Delegate {
	current, v := s.current(), s.ledger.View()
	directory := current.Directory
	base, mark := splitKID(kid)
	row := v.ResponderUnder(base, s.ledger.NodeID(), mark)
	if row == nil {
		return nil
	}
	now := v.Clock()
	if s.Clock != nil {
		now = max(now, lifecycle.Instant(s.Clock().UnixMilli()))
	}
	if found, ok := s.delegates.Load(kid); ok {
		if h := found.(*storedDelegate); h.rev == row.Rev && h.directory == directory && now <= h.until { //nolint:forcetypeassert // nothing else is stored
			return h.Delegate
		}
	}
	h := &storedDelegate{rev: row.Rev, directory: directory, until: nextExpiryAbove(v, base, now)}
	if bytes.Equal(row.SPKIHash, s.spkiHash[:]) { // otherwise it is for a former key of this node
		var err error
		if h.Delegate, err = NewDelegate(s.private, row.DER, above(v, base, current.former[kid], now)...); err != nil {
			s.log.Error("read a responder certificate", "kid", kid, "serial", row.Serial, "err", err)
		}
	}
	s.delegates.Store(kid, h)
	return h.Delegate
}

// nextExpiryAbove returns when the next certificate expires in any chain of a CA key, because responses
// may then need another chain. The result is at most a day ahead, and a minute after a read error.
func nextExpiryAbove(v *state.View, kid string, now lifecycle.Instant) lifecycle.Instant {
	next := now.Add(lifecycle.Day)
	allLinks := func(ca *lifecycle.CACert) []state.CALink {
		links, err := v.CALinks(ca)
		if err != nil {
			next = min(next, now.Add(lifecycle.Minute))
		}
		return links
	}
	for _, link := range state.LinksAbove(v.CACertByKID(kid), allLinks) {
		for _, cert := range link.Certs {
			if cert.NotAfter >= now {
				next = min(next, cert.NotAfter)
			}
		}
	}
	return next
}

// maxAboveBytes is the limit for CA certificates in an answer, because some clients read no
// more than 20 KiB.
const maxAboveBytes = 12 << 10

// above returns the CA certificates from that of the instance up to the root, without the
// root. former replaces its own one, unless it is nil.
func above(v *state.View, kid string, former []byte, now lifecycle.Instant) (list [][]byte) {
	ca := v.CACertByKID(kid)
	if ca == nil {
		return nil
	}
	between := issuing.ResponderPath(v, ca, now)
	if former != nil && len(between) > 0 {
		between = append([][]byte{former}, between[1:]...)
	}
	size := 0
	for _, der := range between {
		if size += len(der); size > maxAboveBytes {
			break
		}
		list = append(list, der)
	}
	return list
}

// Look implements Source. The rows of certificates may be newer than the Basis, but never
// older.
func (s *State) Look(ctx context.Context, kid string, serials []lifecycle.Serial, out []CertStatus) (Basis, error) {
	kid, _ = splitKID(kid)
	snap, err := s.ledger.Read(ctx, ledger.Freshness{})
	if errors.Is(err, ledger.ErrStale) {
		snap, err = s.ledger.Read(ctx, ledger.Freshness{Level: ledger.Stale})
		snap.Fresh = false
	}
	if err != nil {
		return Basis{}, fmt.Errorf("read the state: %w", err)
	}
	b := Basis{Index: snap.Position().Index, AsOf: snap.AsOf, Fresh: snap.Fresh && !snap.AwaitsConfirmation()}
	if ca := snap.CACertByKID(kid); ca != nil {
		b.Fresh = snap.Fresh && !snap.KeyAwaitsConfirmation(ca.Issuer)
		if issuer := snap.Issuer(ca.Issuer); issuer != nil {
			b.Valid = time.Duration(issuer.OCSPValid) * time.Millisecond
		}
		if snap.CertTally(kid).Lasting {
			b.Archive = time.UnixMilli(int64(ca.NotBefore))
		}
	}
	fell, down := s.current().fallen[kid]
	for i, serial := range serials {
		c, err := snap.Certificate(serial)
		if err != nil {
			return Basis{}, fmt.Errorf("read the state: %w", err)
		}
		if out[i] = certStatus(c, kid); out[i].Status == Unknown && serial.Valid() {
			if out[i], err = s.untracked(kid, serial[:]); err != nil {
				return Basis{}, err
			}
		}
		if c == nil && out[i].Status == Unknown {
			if c, _, err = snap.ArchivedCertificate(serial); err == nil { // otherwise it stays unknown
				out[i] = certStatus(c, kid)
			}
		}
		if down {
			if out[i], err = fell.statusOf(snap.View, c, out[i]); err != nil {
				return Basis{}, err
			}
		}
	}
	return b, nil
}

// certStatus returns the status of a certificate, given the instance that is said to have
// issued it. A certificate that was announced and not recorded is unknown.
func certStatus(c *lifecycle.Certificate, kid string) CertStatus {
	if c == nil || c.IssuerKID != kid {
		return CertStatus{}
	}
	switch c.State {
	case lifecycle.CertIssued:
		return CertStatus{Status: Good}
	case lifecycle.CertHeld, lifecycle.CertRevoked:
		s := CertStatus{Status: Revoked}
		if c.Revocation != nil {
			s.RevokedAt, s.Reason = c.Revocation.At, c.Revocation.Reason
		}
		return s
	}
	return CertStatus{}
}

// Moved implements Source.
func (s *State) Moved(kid string) uint64 {
	kid, _ = splitKID(kid)
	return max(s.ledger.View().CertTally(kid).RevokedIndex, s.current().fallen[kid].index)
}
