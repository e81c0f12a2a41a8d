//go:build cgo && !nopkcs11

package pkcs11

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
)

// A note is a data object, which is private unless the token has only public ones. A new one is
// created before the older ones are destroyed, so there is always a note. Older ones are destroyed
// only when there are several, because signing has to stop for a destruction, see destroyAlone.
//
// This format must not change: a number that grows with each write (8 bytes, big-endian), the
// SHA-256 of the rest, and the note.
const (
	noteApplication = "chancery"
	noteLabel       = "chancery-rollback-guard"
	probeLabel      = "chancery-probe"
	noteHeader      = 8 + sha256.Size
	mostNotes       = 16
)

// noteObject is one data object. number is 0 if its note is incomplete.
type noteObject struct {
	handle  pkcs11.ObjectHandle
	private bool // the token confirms CKA_PRIVATE
	number  uint64
	note    []byte
}

func encodeNote(number uint64, note []byte) []byte {
	sum := sha256.Sum256(note)
	return append(append(binary.BigEndian.AppendUint64(nil, number), sum[:]...), note...)
}

func decodeNote(value []byte) (number uint64, note []byte) {
	if len(value) < noteHeader {
		return 0, nil
	}
	note = value[noteHeader:]
	if sum := sha256.Sum256(note); !bytes.Equal(sum[:], value[8:noteHeader]) {
		return 0, nil // token or process stopped while it was written
	}
	return binary.BigEndian.Uint64(value), note
}

// Note implements hsm.NoteKeeper.
func (s *Store) Note(ctx context.Context) ([]byte, error) {
	var note []byte // the worker writes it, so read it only after the call has succeeded
	err := s.do(ctx, func(w *worker) error {
		objects, err := w.notes()
		if err != nil {
			return err
		}
		newest := newestNote(objects)
		if newest == nil {
			return hsm.ErrNotFound
		}
		note = newest.note
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the note on the token: %w", err)
	}
	return note, nil
}

// SetNote implements hsm.NoteKeeper.
func (s *Store) SetNote(ctx context.Context, note []byte) error {
	if len(note) > hsm.MaxNote {
		return fmt.Errorf("write the note on the token: %w: %d bytes are more than %d", hsm.ErrInput, len(note), hsm.MaxNote)
	}
	note = bytes.Clone(note) // the call may continue after its caller has left
	var older []noteObject
	err := s.add(ctx, func(w *worker) (err error) {
		older, err = w.setNote(note)
		return err
	})
	if err != nil {
		return fmt.Errorf("write the note on the token: %w", err)
	}
	if len(older) >= mostNotes {
		if err := s.destroyAlone(ctx, (*worker).dropNotes); err != nil {
			return fmt.Errorf("remove older notes from the token: %w", err)
		}
	}
	return nil
}

// probeNote reports whether the token can store a note. If it has none, an object of another
// name is created for a moment.
func (s *Store) probeNote(ctx context.Context) (bool, error) {
	can := false // as in Note
	err := s.add(ctx, func(w *worker) error {
		objects, err := w.notes()
		if err != nil || len(objects) > 0 {
			can = err == nil
			return err
		}
		err = w.createNote(probeLabel, encodeNote(1, make([]byte, hsm.MaxNote)))
		can = err == nil
		return err
	})
	if errors.Is(err, hsm.ErrNoNotes) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("try to store a data object: %w", err)
	}
	return can, s.destroyAlone(ctx, func(w *worker) error { return w.removeProbes(pkcs11.CKO_DATA) })
}

// removeProbes destroys the objects of a class that have probeLabel, including any that an
// interrupted probe has left.
func (w *worker) removeProbes(class uint) error {
	name := []*pkcs11.Attribute{pkcs11.NewAttribute(pkcs11.CKA_LABEL, probeLabel)}
	if class == pkcs11.CKO_DATA {
		name = dataName(probeLabel)
	}
	left, err := w.ofClass(class, name...)
	for _, handle := range left {
		err = errors.Join(err, w.remove(handle))
	}
	return err
}

func newestNote(objects []noteObject) (newest *noteObject) {
	for i := range objects {
		if o := &objects[i]; o.number > 0 && (newest == nil || o.number > newest.number) {
			newest = o
		}
	}
	return newest
}

// dataName returns the attributes that identify a data object.
func dataName(label string) []*pkcs11.Attribute {
	return []*pkcs11.Attribute{
		pkcs11.NewAttribute(pkcs11.CKA_APPLICATION, noteApplication),
		pkcs11.NewAttribute(pkcs11.CKA_LABEL, label),
	}
}

// notes ignores public notes if there is a private one, because a session without login can
// create public objects.
func (w *worker) notes() ([]noteObject, error) {
	objects, err := w.dataObjects(noteLabel)
	if slices.ContainsFunc(objects, func(o noteObject) bool { return o.private && o.number > 0 }) {
		return slices.DeleteFunc(objects, func(o noteObject) bool { return !o.private }), nil
	}
	if len(objects) > 0 {
		err = w.confirmEmpty() // a session that has lost its login sees only the public ones
	}
	return objects, err
}

func (w *worker) dataObjects(label string) ([]noteObject, error) {
	found, err := w.ofClass(pkcs11.CKO_DATA, dataName(label)...)
	if err != nil {
		return nil, err
	}
	objects := make([]noteObject, 0, len(found))
	for _, handle := range found {
		values, err := w.attributes(handle, pkcs11.CKA_VALUE, pkcs11.CKA_PRIVATE)
		if err != nil && !broken(err) { // the token does not report CKA_PRIVATE
			values, err = w.attributes(handle, pkcs11.CKA_VALUE)
		}
		if err != nil {
			return nil, err
		}
		o := noteObject{handle: handle, private: len(values) > 1 && boolean(values[1], false)}
		o.number, o.note = decodeNote(values[0])
		objects = append(objects, o)
	}
	return objects, nil
}

// setNote creates a new object, and returns those that can be destroyed.
func (w *worker) setNote(note []byte) (older []noteObject, err error) {
	objects, err := w.notes()
	if err != nil {
		return nil, err
	}
	if len(objects) == 0 {
		return nil, w.createNote(noteLabel, encodeNote(1, note))
	}
	number, private := uint64(1), false
	if newest := newestNote(objects); newest != nil {
		number, private = max(newest.number+1, 1), newest.private // a planted number may overflow
	}
	// The token has stored a note before, so no failure is ErrNoNotes, which disables the guard.
	value := encodeNote(number, note)
	_, err = w.createData(noteLabel, value, true)
	if refusalOf(err) == plain && !private {
		_, err = w.createData(noteLabel, value, false)
	}
	return objects, fail("create a data object", err)
}

// createNote creates the first data object with a label, whose value is no secret. It returns
// ErrNoNotes if the token stores none.
func (w *worker) createNote(label string, value []byte) error {
	_, err := w.createData(label, value, true)
	refused := refusalOf(err) != noRefusal
	if refusalOf(err) == plain { // a YubiHSM 2 has no private data objects
		_, err = w.createData(label, value, false)
		refused = declined(err) && !broken(err) // such as a value that is too long
	}
	if refused {
		return fmt.Errorf("%w: %w", hsm.ErrNoNotes, err)
	}
	return fail("create a data object", err)
}

func (w *worker) createData(label string, value []byte, private bool) (pkcs11.ObjectHandle, error) {
	return w.createObject(append(dataName(label),
		pkcs11.NewAttribute(pkcs11.CKA_CLASS, pkcs11.CKO_DATA),
		pkcs11.NewAttribute(pkcs11.CKA_VALUE, value),
		pkcs11.NewAttribute(pkcs11.CKA_TOKEN, true),
		pkcs11.NewAttribute(pkcs11.CKA_PRIVATE, private)))
}

// dropNotes destroys all notes but the newest.
func (w *worker) dropNotes() error {
	objects, err := w.notes() // again, because handles may have changed
	if err != nil {
		return err
	}
	newest := newestNote(objects)
	for i := range objects {
		if o := &objects[i]; newest != nil && o != newest {
			if err := w.destroyObject(o.handle); err != nil {
				return err
			}
		}
	}
	return nil
}
