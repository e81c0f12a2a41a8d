package state

import (
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// SerialsNamed returns the serial numbers of the certificates in the state that have a name, which is
// an element of Certificate.Names, oldest first. It reads only the index.
func (v *View) SerialsNamed(name string) ([]lifecycle.Serial, error) {
	return v.serialsIn(TableCertNames, name+"\x00")
}

// SerialsRequestedBy is SerialsNamed for the certificates of a requester.
func (v *View) SerialsRequestedBy(requester string) ([]lifecycle.Serial, error) {
	return v.serialsIn(TableCertRequesters, requester+"\x00")
}

func (v *View) serialsIn(index Table, prefix string) (serials []lifecycle.Serial, err error) {
	err = v.cold(func(r Reader) error {
		serials = serialsWithPrefix(r, index, prefix)
		return nil
	})
	return serials, err
}

// NewestCertificateArchives returns the newest archive files that together contain at most limit
// certificates, newest first. The certificates in all other files expired by omittedUntil, which is 0
// if there are none.
func (v *View) NewestCertificateArchives(limit uint64) (files []*lifecycle.Archive, omittedUntil lifecycle.Instant, err error) {
	err = v.history(func(h *history) error {
		for n := h.head.CertificateFiles; n > 0; n-- {
			a, err := h.file(lifecycle.ArchiveID{Kind: lifecycle.CertificateArchive, Number: n})
			if err != nil {
				return err
			}
			if a.Stage == lifecycle.ArchiveDeleted || a.Count > limit {
				omittedUntil = a.LastExpiry // certificates are archived in order of expiry
				return nil
			}
			limit -= a.Count
			files = append(files, a)
		}
		return nil
	})
	return files, omittedUntil, err
}

// CertificatesInArchive returns the certificates in one archive file.
func (v *View) CertificatesInArchive(a *lifecycle.Archive) (certs []*lifecycle.Certificate, err error) {
	err = v.history(func(h *history) error {
		manifest, err := h.blocks(a)
		if err != nil {
			return err
		}
		for block := range manifest {
			if manifest[block].Table != string(TableCertificates) {
				continue
			}
			rows, err := h.blockRows(a, block)
			if err != nil {
				return err
			}
			certs = slices.Grow(certs, len(rows))
			for _, row := range rows {
				c, err := v.decodeArchived(h.r, serialAt(row.key), row.row)
				if err != nil {
					return err
				}
				certs = append(certs, c)
			}
		}
		return nil
	})
	return certs, err
}

// EachDERInArchive calls fn with the encoding of each certificate in one archive file. der is valid only
// during the call.
func (v *View) EachDERInArchive(a *lifecycle.Archive, fn func(s lifecycle.Serial, der []byte)) error {
	return v.history(func(h *history) error {
		manifest, err := h.blocks(a)
		if err != nil {
			return err
		}
		for block := range manifest {
			if manifest[block].Table != string(TableCertDERs) {
				continue
			}
			rows, err := h.blockRows(a, block)
			if err != nil {
				return err
			}
			for _, row := range rows {
				fn(serialAt(row.key), row.row)
			}
		}
		return nil
	})
}
