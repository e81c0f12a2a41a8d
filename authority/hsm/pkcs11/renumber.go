//go:build cgo && !nopkcs11

package pkcs11

import (
	"slices"
	"strings"
)

// renumberHandles works around tpm2-pkcs11 1.9, which assumes that its first object has handle
// 1. Once that object is destroyed, new objects get handles that are still in use, so a later
// call can read or destroy the wrong object. Initializing the module again renumbers them.
//
// The caller holds the module's lock exclusively.
func (w *worker) renumberHandles() {
	m := w.store.module
	if info, err := m.raw.GetInfo(); err != nil || !strings.HasPrefix(info.ManufacturerID, "tpm2-software") {
		return
	}
	if all, err := w.handles(nil); err == nil && (len(all) == 0 || slices.Contains(all, 1)) {
		return
	}
	// The destruction itself has finished. Health reports this failure, and watch retries.
	if err := m.reinitialize(w.store); err != nil {
		w.store.log.Error("cannot reconnect to the PKCS#11 token after destroying an object", "node", w.store.cfg.NodeName, "err", err)
	}
}
