package kit

import (
	"fmt"
	"io"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/snapshot"
	"github.com/chancery-project/chancery/fsm/state"
)

// lostKeys finds the key versions that verifiers pin, and that a backup cannot bring back.
type lostKeys struct {
	pinned   map[lifecycle.KeyID]bool
	failures []string // one sentence for each version

	// A CA's former version still signs a CRL that the certificates below it need.
	roots  map[lifecycle.KeyID]bool
	former map[versionID]bool // the deactivated versions that a restore loses
	cas    map[string]*caLink // the unrevoked CA certificates, by kid

	replaced map[lifecycle.Serial]*caLink // by the serial numbers of their earlier certificates
}

type caLink struct {
	version   versionID
	parentKID string

	// The certificates that the CA issued until boundAt have one of formerParentKIDs in their chain.
	boundAt          lifecycle.Instant
	formerParentKIDs []string
	unstoredUntil    lifecycle.Instant // when the unstored ones among them have expired
}

type versionID struct {
	key    lifecycle.KeyID
	number uint64
}

func newLostKeys() *lostKeys {
	return &lostKeys{pinned: map[lifecycle.KeyID]bool{}, roots: map[lifecycle.KeyID]bool{}, former: map[versionID]bool{},
		cas: map[string]*caLink{}, replaced: map[lifecycle.Serial]*caLink{}}
}

// LostKeys reads a decrypted backup, and describes each key version that verifiers pin and that has no
// escrow copy in it. CheckBackup includes them in its failures.
func LostKeys(r io.Reader) ([]string, error) {
	in, err := snapshot.NewReader(r)
	if err != nil {
		return nil, err
	}
	lost := newLostKeys()
	err = in.Rows(func(t state.Table, _ string, row []byte) error { return lost.addRow(t, row) })
	return lost.failures, err
}

// addRow relies on the order of a snapshot, which is that of its cases.
func (l *lostKeys) addRow(t state.Table, row []byte) error {
	switch t {
	case state.TableKeys:
		var k lifecycle.Key
		if err := command.Unmarshal(row, &k); err != nil {
			return err
		}
		l.pinned[k.ID] = k.Purpose.IsPinned(k.Issuer)
	case state.TableVersions:
		var v lifecycle.Version
		if err := command.Unmarshal(row, &v); err != nil {
			return err
		}
		if l.pinned[v.Key] && isLostWithTheNodes(&v) {
			l.failures = append(l.failures, fmt.Sprintf("%s version %d has no escrow copy, so a restore loses it (chancery key rotate %[1]s --custody shared creates a version with one)", v.Key, v.Number))
		}
		if v.State == lifecycle.Deactivated && v.MayUphold() && existsOnlyOnNodes(&v) {
			l.former[versionID{v.Key, v.Number}] = true
		}
	case state.TableIssuers:
		var issuer lifecycle.Issuer
		if err := command.Unmarshal(row, &issuer); err != nil {
			return err
		}
		l.roots[issuer.Name] = issuer.Kind == lifecycle.RootIssuer
	case state.TableCACerts:
		var ca lifecycle.CACert
		if err := command.Unmarshal(row, &ca); err != nil {
			return err
		}
		if ca.Revocation == nil {
			l.addCA(&ca)
		}
	case state.TableTallies:
		var tally lifecycle.CertTally
		if err := command.Unmarshal(row, &tally); err != nil {
			return err
		}
		if ca := l.cas[tally.KID]; ca != nil {
			ca.unstoredUntil = min(tally.UnstoredUntil, ca.boundAt.Add(tally.UnstoredValidity))
			l.reportChain(ca, tally.UnstoredUntil)
		}
	case state.TableCertificates:
		if len(l.former) == 0 {
			return nil
		}
		var cert lifecycle.Certificate
		if err := command.Unmarshal(row, &cert); err != nil {
			return err
		}
		l.addCertificate(&cert)
	}
	return nil
}

func (l *lostKeys) addCA(ca *lifecycle.CACert) {
	link := &caLink{version: versionID{ca.Issuer, ca.Version}, parentKID: ca.ParentKID, boundAt: ca.BoundAt}
	l.cas[ca.KID] = link
	for _, binding := range ca.FormerBindings {
		if serial, ok := lifecycle.SerialOf(binding.Serial); ok {
			l.replaced[serial] = link
		}
	}
}

// addCertificate checks the chain of a certificate that is in use, which it is until it is renewed or
// revoked. Serial numbers begin with the time, so a CA's own certificate comes before those that it issued.
func (l *lostKeys) addCertificate(cert *lifecycle.Certificate) {
	if moved := l.replaced[cert.Serial]; moved != nil {
		moved.formerParentKIDs = append(moved.formerParentKIDs, cert.IssuerKID)
		l.reportChain(l.cas[cert.IssuerKID], moved.unstoredUntil)
	}
	if cert.State == lifecycle.CertHeld { // it may be released
		cert.State = lifecycle.CertIssued
	}
	ca := l.cas[cert.IssuerKID]
	if ca == nil || !cert.ToRenew() {
		return
	}
	l.reportChain(ca, cert.NotAfter)
	if cert.IntentAt <= ca.boundAt {
		for _, kid := range ca.formerParentKIDs {
			l.reportChain(l.cas[kid], cert.NotAfter)
		}
	}
}

// reportChain reports the former versions among ca, which may be nil, and the CAs above it, unless the
// certificates that depend on them have expired.
func (l *lostKeys) reportChain(ca *caLink, notAfter lifecycle.Instant) {
	if int64(notAfter) <= time.Now().UnixMilli() {
		return
	}
	for range len(l.cas) { // bounded, because a damaged backup could have a cycle
		if ca == nil {
			return
		}
		if l.former[ca.version] {
			delete(l.former, ca.version) // report it once
			l.failures = append(l.failures, fmt.Sprintf("%s version %d has no escrow copy, so after a restore nothing signs the CRL for certificates that are still in use, one of them until %s (renew them, or revoke those that were reissued)",
				ca.version.key, ca.version.number, notAfter))
		}
		if l.roots[ca.version.key] {
			return
		}
		ca = l.cas[ca.parentKID]
	}
}

// isLostWithTheNodes reports whether a version signs or is about to, and only the nodes' key stores have
// its private key.
func isLostWithTheNodes(v *lifecycle.Version) bool {
	current := v.State
	if current == lifecycle.Suspended {
		current = v.SuspendedFrom
	}
	inUse := current == lifecycle.Active || (current == lifecycle.PreActivation && v.PublishedAt != 0)
	return inUse && existsOnlyOnNodes(v)
}

// existsOnlyOnNodes is false for an imported or adopted key, which also exists outside the cluster.
func existsOnlyOnNodes(v *lifecycle.Version) bool {
	escrowed := v.Shared != nil && v.Shared.Escrow != nil
	return !escrowed && !v.Provenance().External()
}
