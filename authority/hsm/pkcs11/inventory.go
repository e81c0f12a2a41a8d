//go:build cgo && !nopkcs11

package pkcs11

import (
	"context"
	"fmt"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
)

// Inventory implements hsm.KeyStore. If several objects have one CKA_ID, it lists each of
// them. A private key without its public key, or of an unsupported type, is listed without
// SPKI. A single public key, or an object whose CKA_ID does not have 16 bytes, is only
// logged. It may omit a key pair that is created meanwhile.
func (s *Store) Inventory(ctx context.Context) ([]hsm.Object, error) {
	s.listing.RLock()
	defer s.listing.RUnlock()
	var expected []hsm.ObjectID
	for id := range s.known.Range {
		expected = append(expected, id.(hsm.ObjectID))
	}
	var objects []hsm.Object
	err := s.scanKeys(ctx, func(sc *scan) error {
		l := &listing{publics: map[hsm.ObjectID][]pkcs11.ObjectHandle{}, objects: make([]hsm.Object, 0, len(sc.private))}
		if err := sc.each(ctx, sc.public, l.addPublic); err != nil {
			return err
		}
		if err := sc.each(ctx, sc.private, l.addPrivate); err != nil {
			return err
		}
		objects = l.objects
		return sc.step(ctx, func(*worker) error {
			s.logStrays(l)
			s.compareKnown(expected, l.objects)
			return nil
		})
	})
	if err != nil {
		return nil, fmt.Errorf("list keys: %w", err)
	}
	for i := range objects {
		s.judge(ctx, &objects[i])
	}
	return objects, nil
}

// A listing pairs the keys of a scan.
type listing struct {
	objects []hsm.Object
	publics map[hsm.ObjectID][]pkcs11.ObjectHandle // not paired yet
	foreign int                                    // keys whose CKA_ID has another length
}

// identify reads a key's CKA_ID. It counts the key and returns false if that is not an ObjectID.
func (l *listing) identify(w *worker, handle pkcs11.ObjectHandle) (id hsm.ObjectID, ok bool, err error) {
	values, err := w.attributes(handle, pkcs11.CKA_ID)
	if err != nil {
		return id, false, err
	}
	if len(values[0]) != len(id) {
		l.foreign++
		return id, false, nil
	}
	return hsm.ObjectID(values[0]), true, nil
}

func (l *listing) addPublic(w *worker, handle pkcs11.ObjectHandle) error {
	id, ok, err := l.identify(w, handle)
	if ok {
		l.publics[id] = append(l.publics[id], handle)
	}
	return err
}

// addPrivate describes a private key with the next unused public key of the same id.
func (l *listing) addPrivate(w *worker, handle pkcs11.ObjectHandle) error {
	id, ok, err := l.identify(w, handle)
	if !ok {
		return err
	}
	label, err := w.attributes(handle, pkcs11.CKA_LABEL)
	if err != nil {
		return fmt.Errorf("key %s: %w", id, err)
	}
	object := hsm.Object{ID: id, Label: string(label[0])}
	if object.Attributes, err = w.protection(handle); err != nil {
		return fmt.Errorf("key %s: %w", id, err)
	}
	if rest := l.publics[id]; len(rest) > 0 {
		l.publics[id] = rest[1:]
		object.SPKI, err = w.publicKey(rest[0])
		if broken(err) {
			return fmt.Errorf("key %s: %w", id, err)
		} // otherwise the type is unsupported and the SPKI stays empty
	}
	l.objects = append(l.objects, object)
	return nil
}

func (s *Store) logStrays(l *listing) {
	lone := 0
	for _, rest := range l.publics {
		lone += len(rest)
	}
	if lone+l.foreign > 0 {
		s.log.Info("token holds objects that are none of ours", "node", s.cfg.NodeName, "lone_public_keys", lone, "foreign_ids", l.foreign)
	}
}

// compareKnown reports the expected keys that are missing in an inventory, and remembers new ones.
func (s *Store) compareKnown(expected []hsm.ObjectID, objects []hsm.Object) {
	listed := make(map[hsm.ObjectID]bool, len(objects))
	for _, o := range objects {
		listed[o.ID] = true
		s.known.Store(o.ID, struct{}{})
	}
	for _, id := range expected {
		if !listed[id] {
			s.disappeared(id)
		}
	}
}

// recheckKnown lists the keys after a recovery. The caller holds the lock exclusively, so the
// admin worker is idle.
func (s *Store) recheckKnown() error {
	w := &worker{store: s}
	defer w.dropSession()
	found, err := w.search(nil)
	if err != nil {
		return fmt.Errorf("look for the keys after a recovery: %w", err)
	}
	listed := map[string]bool{}
	for _, h := range found.private {
		listed[string(h.id)] = true
	}
	s.known.Range(func(key, _ any) bool {
		if id := key.(hsm.ObjectID); !listed[string(id[:])] {
			s.disappeared(id)
		}
		return true
	})
	return nil
}
