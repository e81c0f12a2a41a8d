//go:build cgo && !nopkcs11

package pkcs11

import (
	"slices"
	"testing"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestScanRestartsOnlyAfterADestruction(t *testing.T) {
	s, ctx := open(t, newFaulty(t, "a").Config("a")), hsmtest.Context(t)
	old := hsmtest.Generate(t, s, lifecycle.ES256)
	hsmtest.Generate(t, s, lifecycle.ES256)
	var listed []int
	err := s.scanKeys(ctx, func(sc *scan) error {
		listed = append(listed, len(sc.private))
		switch len(listed) {
		case 1:
			if err := s.Destroy(ctx, old.ID, old.SPKI); err != nil {
				return err
			}
		case 2:
			hsmtest.Generate(t, s, lifecycle.ES256)
			for _, note := range []string{"first", "second"} {
				if err := s.SetNote(ctx, []byte(note)); err != nil {
					return err
				}
			}
		}
		return sc.each(ctx, sc.private, func(w *worker, handle pkcs11.ObjectHandle) error {
			_, err := w.protection(handle)
			if err != nil {
				t.Errorf("the scan used a stale handle: %v", err)
			}
			return err
		})
	})
	if want := []int{2, 1}; err != nil || !slices.Equal(listed, want) {
		t.Errorf("the attempts listed %v keys, want %v; error: %v", listed, want, err)
	}
}
