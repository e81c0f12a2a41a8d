//go:build cgo && !nopkcs11

package pkcs11

import (
	"errors"
	"math"
	"testing"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
)

// TestTornNote: a write that was cut short leaves the older note.
func TestTornNote(t *testing.T) {
	older, newer := encodeNote(6, []byte("older")), encodeNote(7, []byte("newer"))
	for cut := range newer {
		var objects []noteObject
		for _, value := range [][]byte{newer[:cut], older} {
			var o noteObject
			o.number, o.note = decodeNote(value)
			objects = append(objects, o)
		}
		if got := newestNote(objects); got == nil || string(got.note) != "older" {
			t.Fatalf("after %d bytes: %+v", cut, got)
		}
	}
	if number, note := decodeNote(newer); number != 7 || string(note) != "newer" {
		t.Errorf("%d, %q", number, note)
	}
}

// TestProbeLeavesNoNote: the check of a token says that it can store notes, and stores none.
func TestProbeLeavesNoNote(t *testing.T) {
	s := open(t, newFaulty(t, "a").Config("a"))
	for _, note := range []string{"", "a note"} {
		if note != "" {
			if err := s.SetNote(hsmtest.Context(t), []byte(note)); err != nil {
				t.Fatal(err)
			}
		}
		if report, err := s.Probe(hsmtest.Context(t)); err != nil || !report.Notes {
			t.Errorf("Probe: %+v, %v", report, err)
		}
		err := s.do(hsmtest.Context(t), func(w *worker) error {
			left, err := w.handles(dataName(probeLabel))
			if len(left) > 0 {
				t.Errorf("%d data objects are left", len(left))
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := s.Note(hsmtest.Context(t)); string(got) != note {
			t.Errorf("the note is %q, %v", got, err)
		}
	}
}

// plantData creates a public data object, as a session without login can.
func plantData(t *testing.T, s *Store, label string, value []byte) {
	t.Helper()
	err := s.add(hsmtest.Context(t), func(w *worker) error {
		_, err := w.createData(label, value, false)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func setAndReadNote(t *testing.T, s *Store, note string) {
	t.Helper()
	if err := s.SetNote(hsmtest.Context(t), []byte(note)); err != nil {
		t.Fatal(err)
	}
	if got, err := s.Note(hsmtest.Context(t)); string(got) != note {
		t.Errorf("Note = %q, %v; want %q", got, err, note)
	}
}

func TestFailedWriteIsNotErrNoNotes(t *testing.T) {
	for _, profile := range []string{"luna7", "yubihsm2"} {
		t.Run(profile, func(t *testing.T) {
			tokens := newProfile(t, profile)
			s := open(t, tokens.Config("a"))
			setAndReadNote(t, s, "first")
			for _, code := range []uint{pkcs11.CKR_ATTRIBUTE_VALUE_INVALID, pkcs11.CKR_FUNCTION_FAILED} {
				tokens.set(t, "rv.C_CreateObject", code)
				if err := s.SetNote(hsmtest.Context(t), []byte("lost")); err == nil || errors.Is(err, hsm.ErrNoNotes) {
					t.Errorf("SetNote with code %#x = %v", code, err)
				}
			}
			tokens.clear(t, "rv.C_CreateObject")
			eventually(t, "a write", func() bool { return s.SetNote(hsmtest.Context(t), []byte("second")) == nil })
			setAndReadNote(t, s, "third")
		})
	}
}

func TestPrivateNoteHidesPublicNotes(t *testing.T) {
	tokens := newFaulty(t, "a")
	s := open(t, tokens.Config("a"))
	plantData(t, s, noteLabel, encodeNote(math.MaxUint64, []byte("planted")))
	setAndReadNote(t, s, "first")
	tokens.set(t, "once.C_CreateObject", pkcs11.CKR_ATTRIBUTE_VALUE_INVALID)
	if err := s.SetNote(hsmtest.Context(t), []byte("public")); err == nil {
		t.Error("SetNote wrote a public note, which Note ignores")
	}
	setAndReadNote(t, s, "second")
}

func TestPublicNoteNeedsLogin(t *testing.T) {
	tokens := newFaulty(t, "a")
	s := open(t, tokens.Config("a"))
	plantData(t, s, noteLabel, encodeNote(1, []byte("planted")))
	tokens.set(t, "state", pkcs11.CKS_RO_PUBLIC_SESSION)
	if note, err := s.Note(hsmtest.Context(t)); !errors.Is(err, hsm.ErrUnavailable) {
		t.Errorf("Note while logged out = %q, %v; want ErrUnavailable", note, err)
	}
}
