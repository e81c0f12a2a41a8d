package p11kit

import (
	"bytes"
	"crypto/rsa"
	"fmt"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func (c *conn) signInit(r *reader, _ *writer) uint64 {
	s, rv := c.session(r)
	mechanism := uint64(r.uint32())
	// Only the key handle follows the parameters, which no supported mechanism has. Their
	// encoding depends on the version of p11-kit: from 0.25.6 on, not even a length is sent.
	r.take(uint32(max(0, len(r.b)-8)))
	o := c.object(r)
	h, ok := c.supported()[mechanism]
	switch {
	case rv != ckrOK:
		return rv
	case !ok:
		return c.refuseMechanism(mechanism)
	case o == nil || o[ckaClass] != ckoPrivateKey:
		return ckrHandleInvalid
	}
	*s = session{signing: true}
	if h != 0 {
		s.hash = h.New()
	}
	return ckrOK
}

func (c *conn) sign(r *reader, w *writer) uint64 {
	s, rv := c.session(r)
	data := r.array()
	if rv != ckrOK {
		return rv
	}
	return c.finish(s, data, r.uint32(), w)
}

func (c *conn) signUpdate(r *reader, _ *writer) uint64 {
	s, rv := c.session(r)
	if data := r.array(); rv == ckrOK {
		rv = s.add(data)
	}
	return rv
}

func (c *conn) signFinal(r *reader, w *writer) uint64 {
	s, rv := c.session(r)
	if rv != ckrOK {
		return rv
	}
	return c.finish(s, nil, r.uint32(), w)
}

func (s *session) add(data []byte) uint64 {
	switch {
	case !s.signing:
		return ckrArgumentsBad
	case s.hash != nil:
		s.hash.Write(data)
	case len(s.data)+len(data) > maxRequest:
		return ckrDataLenRange
	default:
		s.data = append(s.data, data...)
	}
	return ckrOK
}

// finish makes the signature. A client that has no room for it only asks for its length, and
// calls again with the same data.
func (c *conn) finish(s *session, data []byte, room uint32, w *writer) uint64 {
	if !s.signing {
		return ckrArgumentsBad
	}
	_, isRSA := c.token.Public.(*rsa.PublicKey)
	length := (c.token.bits() + 7) / 8
	if !isRSA {
		length *= 2
	}
	if int64(room) < int64(length) {
		w.array(make([]byte, length), 0)
		return ckrOK
	}
	defer func() { *s = session{} }()
	if rv := s.add(data); rv != ckrOK {
		return rv
	}
	digest := s.data
	if s.hash != nil {
		digest = s.hash.Sum(nil)
	} else if isRSA {
		if digest = cutDigestInfo(s.data); digest == nil {
			return c.refuse(ckrDataLenRange, fmt.Errorf("the %d bytes to sign are not a SHA-256, SHA-384 or SHA-512 DigestInfo: choose one of these hashes in the tool", len(s.data)))
		}
	}
	h := lifecycle.HashOfSize(len(digest))
	if h == lifecycle.NoHash {
		return c.refuse(ckrDataLenRange, fmt.Errorf("the %d bytes to sign are not a SHA-256, SHA-384 or SHA-512 digest: choose one of these hashes in the tool", len(digest)))
	}
	signature, err := c.token.Sign(c.ctx, h, digest)
	if err != nil {
		return c.refuse(ckrFunctionFailed, err)
	}
	w.array(signature, room)
	return ckrOK
}

// cutDigestInfo returns the digest in a DigestInfo of a supported hash function, or nil.
func cutDigestInfo(info []byte) []byte {
	for _, h := range lifecycle.Hashes {
		if digest, ok := bytes.CutPrefix(info, hsm.DigestInfoPrefix(h)); ok && len(digest) == h.Size() {
			return digest
		}
	}
	return nil
}
