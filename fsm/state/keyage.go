package state

import (
	"cmp"
	"fmt"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// keySince returns when a public key was first certified, or 0 if it has no certificate. It skips
// certificates that no caller received, so that retrying a failed request does not age the key.
func keySince(r Reader, spkiHash []byte, read func(lifecycle.Serial) *lifecycle.Certificate) lifecycle.Instant {
	_, serials := keyRows(r, spkiHash, fewCerts)
	for _, s := range serials {
		if c := read(s); c != nil && c.IssuedAt != 0 {
			return cmp.Or(c.KeySince, s.At())
		}
	}
	if len(serials) > fewCerts { // the rows that were not read must not make the key count as new
		return serials[0].At()
	}
	return 0
}

// keySinceToRecord returns Certificate.KeySince. To keep issuance fast, it reads the index only for
// renewals and for profiles that limit a key's lifetime.
func (x *tx) keySinceToRecord(it *command.IssueItem) lifecycle.Instant {
	if x.Cluster().Format < command.Format6 {
		return 0
	}
	if p := x.Profile(it.Profile); it.Replaces == nil && (p == nil || p.MaxKeyLifetime == 0) {
		return 0
	}
	return keySince(x.cold, it.SPKIHash, func(s lifecycle.Serial) *lifecycle.Certificate {
		// The index lacks this entry's certificates. Ignoring all of this instant makes the result
		// independent of how requests were batched.
		if c := x.certificate(s); c != nil && c.IssuedAt < x.now() {
			return c
		}
		return nil
	})
}

// KeySince returns when the cluster first certified a public key, or 0 if no certificate in the
// state has it. spkiHash is the SHA-256 of its SubjectPublicKeyInfo.
func (v *View) KeySince(spkiHash []byte) (since lifecycle.Instant, err error) {
	err = v.cold(func(r Reader) (failed error) {
		since = keySince(r, spkiHash, func(s lifecycle.Serial) (c *lifecycle.Certificate) {
			if failed == nil {
				c, failed = v.readCertificate(r, s)
			}
			return c
		})
		return failed
	})
	if err != nil {
		return 0, fmt.Errorf("find the key's first certificate: %w", err)
	}
	return since, nil
}
