package state

import (
	"encoding/base64"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// archiveCursor is a position in the archived certificates. A search reads the newest file first.
type archiveCursor struct{ file, block, row uint64 }

const archiveCursorPrefix = string(TableArchives) + "\x00"

func (c archiveCursor) String() string {
	return base64.RawURLEncoding.EncodeToString([]byte(archiveCursorPrefix + number(c.file) + number(c.block) + number(c.row)))
}

func parseArchiveCursor(raw string) (c archiveCursor, ok bool) {
	rest, ok := strings.CutPrefix(raw, archiveCursorPrefix)
	if !ok || len(rest) != 24 {
		return c, false
	}
	return archiveCursor{parseNumber(rest[:8]), parseNumber(rest[8:16]), parseNumber(rest[16:])}, true
}

// searchArchive fills the rest of the page with archived certificates, starting at a cursor.
func (f *finder) searchArchive(h *history, at archiveCursor) error {
	if f.q.From > h.head.LastExpiry || slices.Equal(f.q.States, []lifecycle.CertState{lifecycle.CertIntent}) {
		return nil
	}
	for at.file = min(at.file, h.head.CertificateFiles); at.file > 0 && f.page.Next == ""; at = (archiveCursor{file: at.file - 1}) {
		a, err := h.file(lifecycle.ArchiveID{Kind: lifecycle.CertificateArchive, Number: at.file})
		if err != nil {
			return err
		}
		if a.Stage == lifecycle.ArchiveDeleted || a.LastExpiry < f.q.From || f.q.To != 0 && a.FirstExpiry > f.q.To {
			continue
		}
		if err := f.searchFile(h, a, at); err != nil {
			return err
		}
	}
	return nil
}

func (f *finder) searchFile(h *history, a *lifecycle.Archive, at archiveCursor) error {
	manifest, err := h.blocks(a)
	if err != nil {
		return err
	}
	for ; at.block < a.Blocks; at.block, at.row = at.block+1, 0 {
		if manifest[at.block].Table != string(TableCertificates) {
			continue
		}
		rows, err := h.blockRows(a, int(at.block))
		if err != nil {
			return err
		}
		for ; at.row < uint64(len(rows)); at.row++ {
			if len(f.page.Certificates) == f.limit || f.rows == maxRowLooks {
				f.page.Next = at.String()
				return nil
			}
			f.rows++
			c, err := f.v.decodeArchived(h.r, serialAt(rows[at.row].key), rows[at.row].row)
			if err != nil {
				return err
			}
			if f.fits(c) && f.q.HasName(c) {
				f.page.Certificates = append(f.page.Certificates, c)
			}
		}
	}
	return nil
}
