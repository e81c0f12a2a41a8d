package publish

import (
	"cmp"
	"crypto/sha256"
	"fmt"

	"github.com/chancery-project/chancery/authority/publish/krl"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// KRL is the format of OpenSSH's key revocation lists (PROTOCOL.krl).
const KRL Format = "krl"

// RevocationList returns the OpenSSH key revocation list for a key of purpose ssh: a section
// for each CA key with revoked certificates, the revoked CA keys, and compromised subject
// keys. It is the same on every node.
// It is not signed, because OpenSSH ignores signatures of such lists.
func RevocationList(view *state.View, name lifecycle.KeyID) ([]byte, error) {
	k := view.Key(name)
	if k == nil {
		return nil, fmt.Errorf("%w: %s", ErrNoKey, name)
	}
	if k.Purpose != lifecycle.ForSSH {
		return nil, fmt.Errorf("%w: %s is of purpose %s", ErrNoList, name, k.Purpose)
	}
	compromised, err := findCompromisedKeys(view, name)
	if err != nil {
		return nil, err
	}
	list := krl.List{Comment: "chancery key " + string(name)}
	var newest uint64
	at := k.Created.At
	for _, v := range view.Versions(name) {
		for _, i := range view.PublicKeys(v) {
			key, err := sshKey(i.SPKI)
			if err != nil {
				return nil, err
			}
			ca := key.Marshal()
			newest = max(newest, view.CertTally(i.KID).RevokedIndex)
			if r := cmp.Or(i.KIDRevocation(v), v.Revocation); r != nil || v.Distrusted {
				list.Keys = append(list.Keys, ca)
				if r != nil {
					newest, at = max(newest, r.Index), max(at, r.At)
				}
				continue // with all its certificates
			}
			certs, err := revokedCertificates(view, i.KID)
			if err != nil {
				return nil, err
			}
			certs.CA, certs.Serials = ca, append(certs.Serials, compromised.serials[i.KID]...)
			list.CAs = append(list.CAs, certs)
		}
	}
	list.Keys = append(list.Keys, compromised.keys...)
	list.Version, list.Generated = view.Sequence(newest), uint64(at/1000)
	return list.Marshal(), nil
}

// revokedCertificates returns the entries of one CA key, tracked or not.
func revokedCertificates(view *state.View, kid string) (certs krl.Certificates, err error) {
	if _, err := view.EachRevoked(kid, func(e state.RevokedEntry) bool {
		certs.Serials = append(certs.Serials, e.Serial.SSH())
		return true
	}); err != nil {
		return certs, err
	}
	err = view.EachUntracked(kid, func(serial lifecycle.RawSerial, r *lifecycle.UntrackedRevocation) {
		if n := serial.SSH(); n != 0 {
			certs.Serials = append(certs.Serials, n)
		} else {
			certs.KeyIDs = append(certs.KeyIDs, r.SSHKeyID)
		}
	})
	return certs, err
}

// cachedList is a revocation list with the rows that it was made from.
type cachedList struct {
	base  uint64 // of the version; changes with each recovery
	rows  rowStamp
	lists rowStamp // of the revoked certificates: last change, and number
	list  []byte
	etag  string
}

// RevocationList is the function RevocationList with a cache.
func (c *Cache) RevocationList(view *state.View, name lifecycle.KeyID) ([]byte, error) {
	list, _, err := c.TaggedRevocationList(view, name)
	return list, err
}

// TaggedRevocationList also returns the list's entity tag, which clients compute from their copy.
func (c *Cache) TaggedRevocationList(view *state.View, name lifecycle.KeyID) (list []byte, etag string, err error) {
	k := view.Key(name)
	if k == nil {
		return nil, "", fmt.Errorf("%w: %s", ErrNoKey, name)
	}
	now := &cachedList{base: view.Sequence(0)}
	now.rows.key(view, k)
	for _, v := range view.Versions(name) {
		for _, i := range view.Instances(name, v.Number) {
			t := view.CertTally(i.KID)
			now.lists.newest, now.lists.count = max(now.lists.newest, t.RevokedIndex), now.lists.count+t.OnCRL
		}
	}
	cached := func() bool {
		found, _ := c.lists.Load(name)
		old, ok := found.(*cachedList)
		if ok = ok && old.base == now.base && old.rows == now.rows && old.lists == now.lists; ok {
			list, etag = old.list, old.etag
		}
		return ok
	}
	if cached() {
		return list, etag, nil
	}
	c.buildList.Lock()
	defer c.buildList.Unlock()
	if cached() {
		return list, etag, nil
	}
	if now.list, err = RevocationList(view, name); err != nil {
		return nil, "", err
	}
	now.etag = fmt.Sprintf(`"sha256:%x"`, sha256.Sum256(now.list))
	c.lists.Store(name, now)
	return now.list, now.etag, nil
}
