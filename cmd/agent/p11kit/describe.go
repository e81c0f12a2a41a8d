package p11kit

import (
	"crypto"
	"crypto/rsa"
	_ "crypto/sha512" // for crypto.SHA384 and crypto.SHA512
	"fmt"
	"maps"
	"slices"
)

func (c *conn) info(_ *reader, w *writer) uint64 {
	w.version(2, 40)
	w.padded("Chancery", 32)
	w.ulongs(noInfo)
	w.padded("keys in the nodes' HSMs", 32)
	w.version(1, 0)
	return ckrOK
}

func (c *conn) slots(r *reader, w *writer) uint64 {
	r.byte()
	w.list([]uint64{slot}, r.uint32())
	return ckrOK
}

func (c *conn) slotInfo(r *reader, w *writer) uint64 {
	if r.ulong() != slot {
		return ckrSlotInvalid
	}
	w.padded("Chancery", 64)
	w.padded("Chancery", 32)
	w.ulongs(ckfTokenPresent)
	w.version(1, 0)
	w.version(1, 0)
	return ckrOK
}

func (c *conn) tokenInfo(r *reader, w *writer) uint64 {
	if r.ulong() != slot {
		return ckrSlotInvalid
	}
	w.padded(c.token.Label, 32)
	w.padded("Chancery", 32)
	w.padded("cluster", 16)
	w.padded("1", 16)
	w.ulongs(ckfWriteProtected|ckfTokenInitialized, maxSessions, uint64(len(c.sessions)), 0, 0, 0, 0, unavailable, unavailable, unavailable, unavailable)
	w.version(1, 0)
	w.version(1, 0)
	w.padded("", 16)
	return ckrOK
}

// supported returns the mechanisms of the key, with the hash that each includes.
func (c *conn) supported() map[uint64]crypto.Hash {
	if _, ok := c.token.Public.(*rsa.PublicKey); ok {
		return map[uint64]crypto.Hash{ckmRSA: 0, ckmSHA256RSA: crypto.SHA256, ckmSHA384RSA: crypto.SHA384, ckmSHA512RSA: crypto.SHA512}
	}
	return map[uint64]crypto.Hash{ckmECDSA: 0, ckmECDSASHA256: crypto.SHA256, ckmECDSASHA384: crypto.SHA384, ckmECDSASHA512: crypto.SHA512}
}

func (c *conn) supports(mechanism uint64) bool {
	_, ok := c.supported()[mechanism]
	return ok
}

func (c *conn) refuseMechanism(mechanism uint64) uint64 {
	return c.refuse(ckrMechanism, fmt.Errorf("mechanism %#x is not supported: use ECDSA or RSA PKCS#1 v1.5, as the key requires, with SHA-256, SHA-384 or SHA-512", mechanism))
}

func (c *conn) mechanisms(r *reader, w *writer) uint64 {
	if r.ulong() != slot {
		return ckrSlotInvalid
	}
	w.list(slices.Sorted(maps.Keys(c.supported())), r.uint32())
	return ckrOK
}

func (c *conn) mechanismInfo(r *reader, w *writer) uint64 {
	r.ulong()
	if mechanism := r.ulong(); !c.supports(mechanism) {
		return c.refuseMechanism(mechanism)
	}
	size := uint64(c.token.bits())
	w.ulongs(size, size, ckfHardware|ckfSign)
	return ckrOK
}
