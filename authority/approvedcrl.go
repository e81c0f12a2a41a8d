package authority

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// NeedsCRLFile reports whether the leader must verify an issuer's CRL before it accepts entries.
// Approvers sign the hash of a CA's first CRL, but its batches need no approval, so one admin could
// otherwise omit revocations. Any other batch only does what its caller has permission to do.
func NeedsCRLFile(v *state.View, is *lifecycle.Issuer) bool {
	return is != nil && len(is.Created.Approvals) > 0 && is.MissingCRLEntries() > 0 && v.CACert(is.Name, lifecycle.ImportedVersion, "") == nil
}

// CRLPart is a range of bytes of a DER-encoded CRL.
type CRLPart struct {
	Offset uint64
	Data   []byte
	Last   bool
}

// approvedCRLs has the CRL files of unfinished, approved imports. They are only in the leader's
// memory, so an upload starts over after an election. The zero value is ready.
type approvedCRLs struct {
	mu    sync.Mutex
	files map[lifecycle.KeyID]crlFile
}

type crlFile struct {
	der     []byte               // until the last part arrives
	entries []lifecycle.CRLEntry // once verified
}

// check stores part, which may be nil, and rejects a batch that differs from the approved CRL.
func (a *approvedCRLs) check(v *state.View, batch *command.ImportCRL, part *CRLPart, now lifecycle.Instant) error {
	is, hint := v.Issuer(batch.Issuer), "chancery issuer import-crl "+string(batch.Issuer)+" --crl FILE"
	if !NeedsCRLFile(v, is) {
		return nil
	}
	if !sameCRL(&batch.CRL, is.Imported.CRL) {
		return Refuse(state.Invalid, hint, "first import the approved CRL, whose SHA-256 is %x", is.Imported.CRL.SHA256)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	f := a.files[is.Name]
	if part != nil && f.entries == nil {
		if part.Offset > uint64(len(f.der)) {
			return Refuse(state.Invalid, hint, "the leader has only %d bytes of the CRL file: restart the upload", len(f.der))
		}
		if f.der = append(f.der[:part.Offset], part.Data...); len(f.der) > pki.MaxExistingCRLFile {
			return Refuse(state.Invalid, "", "the CRL exceeds %d bytes", pki.MaxExistingCRLFile)
		}
		if part.Last {
			entries, err := verifyApprovedCRL(v, is, f.der, now)
			if err != nil {
				return err
			}
			f = crlFile{entries: entries}
		}
		if a.files == nil {
			a.files = map[lifecycle.KeyID]crlFile{}
		}
		a.files[is.Name] = f
	}
	if f.entries == nil && len(batch.Entries) > 0 {
		return Refuse(state.Invalid, hint, "the leader must verify the approved CRL file before it accepts entries: restart the upload")
	}
	rest := f.entries[min(batch.Offset, uint64(len(f.entries))):]
	if !slices.Equal(batch.Entries, rest[:min(len(batch.Entries), len(rest))]) {
		return Refuse(state.Invalid, hint, "the entries at offset %d differ from the approved CRL", batch.Offset)
	}
	return nil
}

// evict drops the files of finished imports.
func (a *approvedCRLs) evict(v *state.View) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for name := range a.files {
		if !NeedsCRLFile(v, v.Issuer(name)) {
			delete(a.files, name)
		}
	}
}

func verifyApprovedCRL(v *state.View, is *lifecycle.Issuer, der []byte, now lifecycle.Instant) ([]lifecycle.CRLEntry, error) {
	ca, err := pki.ParseCA(v.Version(is.Name, lifecycle.ImportedVersion).Shared.Chain[0])
	if err != nil {
		return nil, err
	}
	list, err := pki.ReadExistingCRL("the uploaded file", der, ca, time.UnixMilli(int64(now)))
	if err != nil {
		return nil, Refuse(state.Invalid, "", "%v", err)
	}
	if !sameCRL(&list.Info, is.Imported.CRL) {
		return nil, Refuse(state.Invalid, "", "the uploaded file is not the approved CRL, whose SHA-256 is %x", is.Imported.CRL.SHA256)
	}
	return list.Entries, nil
}

func sameCRL(a, b *lifecycle.ImportedCRL) bool {
	return bytes.Equal(command.Marshal(a), command.Marshal(b))
}
