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
	cas    map[string]caLink  // the unrevoked CA certificates, by kid
}

type caLink struct {
	version   versionID
	parentKID string
}

type versionID struct {
	key    lifecycle.KeyID
	number uint64
}

func newLostKeys() *lostKeys {
	return &lostKeys{pinned: map[lifecycle.KeyID]bool{}, roots: map[lifecycle.KeyID]bool{}, former: map[versionID]bool{}, cas: map[string]caLink{}}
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
			l.cas[ca.KID] = caLink{versionID{ca.Issuer, ca.Version}, ca.ParentKID}
		}
	case state.TableTallies:
		var tally lifecycle.CertTally
		if err := command.Unmarshal(row, &tally); err != nil {
			return err
		}
		l.addTally(&tally)
	}
	return nil
}

// addTally reports the former versions in the chain of a CA that has valid certificates. A root's own
// tally does not count, because it covers CA certificates, which stay valid for years after their last use.
func (l *lostKeys) addTally(tally *lifecycle.CertTally) {
	ca, ok := l.cas[tally.KID]
	if !ok || l.roots[ca.version.key] || int64(tally.LastNotAfter) <= time.Now().UnixMilli() {
		return
	}
	for range len(l.cas) { // bounded, because CAs can certify each other
		if l.former[ca.version] {
			delete(l.former, ca.version) // report it once
			l.failures = append(l.failures, fmt.Sprintf("%s version %d has no escrow copy, so after a restore nothing signs the CRL for certificates that are valid until %s",
				ca.version.key, ca.version.number, tally.LastNotAfter))
		}
		if l.roots[ca.version.key] {
			return
		}
		if ca, ok = l.cas[ca.parentKID]; !ok {
			return
		}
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
