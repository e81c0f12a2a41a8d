package state

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// From format 4 on, a public key with a compromised private key is never certified again,
// by any issuer, and all its certificates are revoked together. From format 5 on, a
// lifecycle.CompromiseScope can limit both effects.
//
// The index of public keys may have a mark in front of a key's certificates, with a serial
// of zeros, which no certificate has. Most keys have none, and their certificates tell
// whether the key is compromised. Certificates from before format 4 are searched. If there
// are many, the result is stored as a mark, so that a key that is renewed for years does
// not become slow.
const (
	keyClean       byte = 1 // none of the certificates was revoked for a compromise
	keyCompromised byte = 2

	fewCerts     = 16   // of one key: reading them costs less than a row for a mark
	maxKeyCerts  = 4096 // of a key without a mark: a bound on the work of one entry, never reached so far
	maxAlong     = 256  // certificates that one entry revokes because of their key, besides those that it names
	maxAlongSeen = 1024 // certificates that one entry reads for this
)

func keyMark(spkiHash []byte) string { return string(spkiHash) + serialKey(lifecycle.Serial{}) }

// keyRows reads the mark of a public key and the serials of its first certificates, at most
// limit+1.
func keyRows(r Reader, spkiHash []byte, limit int) (mark []byte, serials []lifecycle.Serial) {
	prefix := string(spkiHash)
	r.Ascend(TableCertKeys, prefix, func(key string, row []byte) bool {
		if !strings.HasPrefix(key, prefix) {
			return false
		}
		if s := serialAt(key); s == (lifecycle.Serial{}) {
			mark = bytes.Clone(row)
		} else {
			serials = append(serials, s)
		}
		return len(serials) <= limit
	})
	return mark, serials
}

// checkNotCompromised refuses a compromised public key.
func (x *tx) checkNotCompromised(name string, spkiHash, mark []byte, serials []lifecycle.Serial) Outcome {
	if len(mark) == 0 && len(serials) > fewCerts {
		if _, serials = keyRows(x.cold, spkiHash, maxKeyCerts); len(serials) > maxKeyCerts {
			return refuse(KeyReused, name, "the public key has more than %d certificates: make a new key pair", maxKeyCerts)
		}
	}
	because, found := x.whyCompromised(mark, serials, x.certificate)
	if found {
		return refuse(KeyCompromised, name, "%s: make a new key pair", because)
	}
	if len(mark) == 0 && len(serials) > fewCerts {
		x.coldPut(TableCertKeys, keyMark(spkiHash), []byte{keyClean})
	}
	return Outcome{}
}

// whyCompromised returns why a public key counts as compromised.
func (r rows) whyCompromised(mark []byte, serials []lifecycle.Serial, read func(lifecycle.Serial) *lifecycle.Certificate) (because string, found bool) {
	if len(mark) > 0 {
		if mark[0] != keyCompromised {
			return "", false
		}
		return "the public key was reported as compromised", true
	}
	for _, s := range serials {
		if c := read(s); c != nil && c.Revocation != nil && r.BlocksKey(c, c.Revocation.Reason) && !c.Revocation.Scope.Limited() {
			return fmt.Sprintf("the public key is that of certificate %s, which was revoked at %s (%s)", s, c.Revocation.At, c.Revocation.Reason), true
		}
	}
	return "", false
}

// Compromised returns why a public key must not be certified, "" if nothing is known
// against it. The key is named by the SHA-256 of its SubjectPublicKeyInfo.
func (v *View) Compromised(spkiHash []byte) (because string, err error) {
	err = v.cold(func(r Reader) error {
		var failed error
		mark, serials := keyRows(r, spkiHash, maxKeyCerts)
		because, _ = v.whyCompromised(mark, serials, func(s lifecycle.Serial) (c *lifecycle.Certificate) {
			if failed == nil {
				c, failed = v.readCertificate(r, s)
			}
			return c
		})
		return failed
	})
	if err != nil {
		return "", fmt.Errorf("look for a compromise: %w", err)
	}
	return because, nil
}

// compromisedCert reports whether the key of a client certificate is compromised, by the
// hex SHA-256 of its SubjectPublicKeyInfo. It is used from format 4 on.
func (x *tx) compromisedCert(spkiHash string) bool {
	raw, err := hex.DecodeString(spkiHash)
	if err != nil || x.Cluster() == nil || x.Cluster().Format < command.Format4 {
		return false
	}
	mark, serials := keyRows(x.cold, raw, maxKeyCerts)
	_, found := x.whyCompromised(mark, serials, x.certificate)
	return found
}

// markCompromisedKey marks a public key as compromised.
func (x *tx) markCompromisedKey(spkiHash []byte) {
	x.coldPut(TableCertKeys, keyMark(spkiHash), []byte{keyCompromised})
}

// isMarkedCompromised reports whether a public key is marked as compromised. There are
// marks from format 4 on.
func (x *tx) isMarkedCompromised(spki []byte) bool {
	sum := sha256.Sum256(spki)
	mark := x.coldGet(TableCertKeys, keyMark(sum[:]))
	return len(mark) > 0 && mark[0] == keyCompromised
}

// markInstanceKey marks the public key of a compromised instance.
func (x *tx) markInstanceKey(i *lifecycle.Instance) {
	if r := i.Revocation; len(i.SPKI) > 0 && r != nil && r.Reason.IsCompromise() {
		sum := sha256.Sum256(i.SPKI)
		x.markCompromisedKey(sum[:])
	}
}

// markInstanceKeys marks those that were compromised before format 4.
func (x *tx) markInstanceKeys() {
	ascend(x.freeze(), TableInstances, "", func(i *lifecycle.Instance) bool {
		x.markInstanceKey(i)
		return true
	})
}

// revokeSameKey revokes the other certificates of a compromised key, the newest first. They
// can neither prevent nor delay a revocation: if there are more than fit into an entry, the
// answer lists the others.
func (x *tx) revokeSameKey(c *lifecycle.Certificate) { x.revokeKeyOf(c, c.Serial.String()) }

// revokeKeyOf is revokeSameKey for a certificate that may be untracked.
func (x *tx) revokeKeyOf(c *lifecycle.Certificate, serial string) {
	if x.Cluster().Format < command.Format4 || len(c.SPKIHash) == 0 { // of a certificate that was never recorded, only the serial may be known
		return
	}
	scope := c.Revocation.Scope
	x.markCompromisedKey(scopedKeyHash(scope, c.SPKIHash, c.Owner(), c.Issuer))
	x.reportedKeys = append(x.reportedKeys, c)
	_, serials := keyRows(x.cold, c.SPKIHash, maxKeyCerts)
	slices.Reverse(serials)
	x.endKeyRenewals(c, serials)
	listed := map[lifecycle.KeyID]bool{c.Issuer: true}
	for _, s := range x.testCertificatesOfKey(serials) {
		if len(x.along) >= maxAlong || x.alongSeen >= maxAlongSeen {
			return
		}
		if s == c.Serial {
			continue
		}
		x.alongSeen++
		it := &command.RevokeItem{Serial: s, Reason: c.Revocation.Reason, InvalidityAt: c.Revocation.InvalidityAt, Scope: scope,
			Comment: "its public key is that of certificate " + serial}
		if other, o := x.findRevocable(it); o.OK() && scope.Covers(c, other) && !x.sparesOwnCertificate(c, other) {
			// One entry per CA key is enough for its KRL to cover the expired certificates.
			// Revoking them all would use up maxAlong before other keys' live ones.
			if other.SSH() && x.clock > other.NotAfter && listed[other.Issuer] {
				continue
			}
			listed[other.Issuer] = true
			x.putRevocation(other, x.certRevocation(it))
			x.along = append(x.along, other)
		}
	}
}

// revokedWithKey reports whether this entry has already revoked the certificate because of
// its key.
func (x *tx) revokedWithKey(s lifecycle.Serial) bool {
	return slices.ContainsFunc(x.along, func(c *lifecycle.Certificate) bool { return c.Serial == s })
}

// recordSameKey adds the leaves of certificates that were revoked because of their key.
func (x *tx) recordSameKey() {
	if n := len(x.along); n > x.alongRecorded {
		x.recordCertificates(EventCertRevoked, "", x.along[x.alongRecorded:])
		x.alongRecorded = n
	}
	x.revokeImportedWithKeys()
}
