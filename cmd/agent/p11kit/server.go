package p11kit

import (
	"context"
	"fmt"
	"hash"
	"io"
	"log/slog"
	"maps"
	"slices"
)

// Return values of PKCS #11.
const (
	ckrOK, ckrSlotInvalid, ckrFunctionFailed, ckrArgumentsBad   uint64 = 0, 3, 6, 7
	ckrAttributeTypeInvalid, ckrDataLenRange                    uint64 = 0x12, 0x21
	ckrFunctionNotSupported, ckrHandleInvalid, ckrMechanism     uint64 = 0x54, 0x60, 0x70
	ckrObjectInvalid, ckrNotInitialized, ckrSessionInvalid      uint64 = 0x82, 0x91, 0xb3
	ckrDeviceError                                              uint64 = 0x30
	ckmRSA, ckmSHA256RSA, ckmECDSA                              uint64 = 1, 0x40, 0x1041
	ckmSHA384RSA, ckmSHA512RSA                                  uint64 = 0x41, 0x42
	ckmECDSASHA256, ckmECDSASHA384, ckmECDSASHA512              uint64 = 0x1044, 0x1045, 0x1046
	ckfTokenPresent, ckfHardware, ckfSign, ckfSerial            uint64 = 1, 1, 0x800, 4
	ckfWriteProtected, ckfTokenInitialized, unavailable, noInfo uint64 = 2, 0x400, 1<<64 - 1, 0
)

// slot is the number of the one slot, and maxSessions how many a client may open.
const (
	slot        = 0
	maxSessions = 1024
)

// conn is one client. Its calls come one after the other.
type conn struct {
	ctx      context.Context //nolint:containedctx // it ends with the agent
	load     func(context.Context) (*Token, error)
	log      *slog.Logger
	token    *Token
	objects  []object
	sessions map[uint64]*session
	last     uint64
	cause    error // of the current refusal; see refuse
}

// session has what C_FindObjectsInit and C_SignInit began.
type session struct {
	found   []uint64
	signing bool
	hash    hash.Hash // nil = the client hashes
	data    []byte
}

// Serve answers one client until it leaves. It loads the token when the client begins, so that
// a long build uses a node that is there.
func Serve(ctx context.Context, rw io.ReadWriter, load func(context.Context) (*Token, error), log *slog.Logger) error {
	var version [1]byte
	if _, err := io.ReadFull(rw, version[:]); err != nil {
		return err
	}
	if _, err := rw.Write([]byte{0}); err != nil { // version 0 of the protocol
		return err
	}
	c := &conn{ctx: ctx, load: load, log: log, sessions: map[uint64]*session{}}
	for {
		number, body, err := readRequest(rw)
		if err != nil {
			return err
		}
		answer, err := c.answer(body)
		if err != nil {
			return err
		}
		if err := writeAnswer(rw, number, answer); err != nil {
			return err
		}
	}
}

// call is a function of PKCS #11 as the protocol describes it.
type call struct {
	request, response string
	do                func(*conn, *reader, *writer) uint64
}

// calls by their numbers. What is missing is not supported.
var calls = map[uint32]call{
	1:  {"ayyay", "", (*conn).initialize},
	2:  {"", "", func(*conn, *reader, *writer) uint64 { return ckrOK }}, // C_Finalize
	3:  {"", "vsusv", (*conn).info},
	4:  {"yfu", "au", (*conn).slots},
	5:  {"u", "ssuvv", (*conn).slotInfo},
	6:  {"u", "ssssuuuuuuuuuuuvvs", (*conn).tokenInfo},
	7:  {"ufu", "au", (*conn).mechanisms},
	8:  {"uu", "uuu", (*conn).mechanismInfo},
	10: {"uu", "u", (*conn).open},
	11: {"u", "", (*conn).close},
	12: {"u", "", func(c *conn, r *reader, _ *writer) uint64 { r.ulong(); clear(c.sessions); return ckrOK }},
	13: {"u", "uuuu", (*conn).sessionInfo},
	18: {"uuay", "", func(_ *conn, r *reader, _ *writer) uint64 { r.ulong(); r.ulong(); r.array(); return ckrOK }}, // C_Login: nothing here needs it
	19: {"u", "", func(_ *conn, r *reader, _ *writer) uint64 { r.ulong(); return ckrOK }},                          // C_Logout
	24: {"uufA", "aAu", (*conn).attributes},
	26: {"uaA", "", (*conn).find},
	27: {"ufu", "au", (*conn).found},
	28: {"u", "", func(c *conn, r *reader, _ *writer) uint64 { _, rv := c.session(r); return rv }}, // C_FindObjectsFinal
	42: {"uMu", "", (*conn).signInit},
	43: {"uayfy", "ay", (*conn).sign},
	44: {"uay", "", (*conn).signUpdate},
	45: {"ufy", "ay", (*conn).signFinal},
}

// Calls returns the protocol numbers of the supported PKCS #11 functions.
func Calls() []uint32 { return slices.Sorted(maps.Keys(calls)) }

// answer carries out one call. An error ends the connection.
func (c *conn) answer(body []byte) ([]byte, error) {
	r := &reader{b: body}
	number, form := r.uint32(), r.text()
	f, known := calls[number]
	if r.bad || known && string(form) != f.request {
		return nil, fmt.Errorf("%s: %w", functionName(number), errRequest)
	}
	rv := ckrFunctionNotSupported
	w := newAnswer(number, f.response)
	switch {
	case !known:
	case c.token == nil && number > 2:
		rv = ckrNotInitialized
	default:
		rv = f.do(c, r, w)
	}
	if r.bad {
		return nil, fmt.Errorf("%s: %w", functionName(number), errRequest)
	}
	if rv != ckrOK {
		c.logRefusal(number, rv)
		w = newAnswer(0, "u")
		w.ulongs(rv)
	}
	return w.b, nil
}

func (c *conn) initialize(r *reader, _ *writer) uint64 {
	r.array()
	r.byte()
	r.array()
	t, err := c.load(c.ctx)
	if err == nil {
		c.objects, err = t.objects()
	}
	if err != nil {
		return c.refuse(ckrDeviceError, err)
	}
	c.token = t
	return ckrOK
}

func (c *conn) open(r *reader, w *writer) uint64 {
	if r.ulong() != slot {
		return ckrSlotInvalid
	}
	r.ulong()
	if len(c.sessions) >= maxSessions {
		return c.refuse(ckrFunctionFailed, fmt.Errorf("the client has %d open sessions", maxSessions))
	}
	c.last++
	c.sessions[c.last] = &session{}
	w.ulongs(c.last)
	return ckrOK
}

func (c *conn) session(r *reader) (*session, uint64) {
	if s := c.sessions[r.ulong()]; s != nil {
		return s, ckrOK
	}
	return &session{}, ckrSessionInvalid
}

func (c *conn) close(r *reader, _ *writer) uint64 {
	delete(c.sessions, r.ulong())
	return ckrOK
}

func (c *conn) sessionInfo(r *reader, w *writer) uint64 {
	_, rv := c.session(r)
	w.ulongs(slot, 0, ckfSerial, 0) // a public read-only session
	return rv
}

func (c *conn) object(r *reader) object {
	if n := r.ulong(); n > 0 && n <= uint64(len(c.objects)) {
		return c.objects[n-1]
	}
	return nil
}

func (c *conn) attributes(r *reader, w *writer) uint64 {
	_, rv := c.session(r)
	o, n := c.object(r), r.uint32()
	if rv != ckrOK || o == nil || n > maxAttributes {
		return max(rv, ckrObjectInvalid)
	}
	w.uint32(n)
	for range n {
		kind := r.uint32()
		r.uint32() // the client compares the room that it has
		v, ok := o[kind]
		if !ok {
			rv = ckrAttributeTypeInvalid
		}
		w.attribute(attribute{kind, v})
	}
	w.ulongs(rv)
	return ckrOK
}

func (c *conn) find(r *reader, _ *writer) uint64 {
	s, rv := c.session(r)
	template := r.attributes()
	s.found = nil
	for i, o := range c.objects {
		if o.matches(template) {
			s.found = append(s.found, uint64(i+1))
		}
	}
	return rv
}

func (c *conn) found(r *reader, w *writer) uint64 {
	s, rv := c.session(r)
	room := r.uint32()
	n := min(len(s.found), int(room))
	w.list(s.found[:n], room)
	s.found = s.found[n:]
	return rv
}
