//go:build unix

package remote

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"testing"
	"testing/iotest"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func encode(frames ...frame) (b []byte) {
	for _, f := range frames {
		start := len(b)
		b = endFrame(append(beginFrame(b, f.kind, f.call), f.payload...), start)
	}
	return b
}

func TestFrames(t *testing.T) {
	sent := []frame{{kindDone, 1, []byte("short")}, {kindAlive, 0, nil}, {kindDone, 1 << 40, bytes.Repeat([]byte("long"), readBuffer)},
		{kindFailed, 3, bytes.Repeat([]byte("x"), readBuffer-headerBytes)}, {kindLog, 4, []byte("last")}}
	stream := encode(sent...)
	for name, from := range map[string]io.Reader{"whole": bytes.NewReader(stream), "halves": iotest.HalfReader(bytes.NewReader(stream)),
		"with the end": iotest.DataErrReader(bytes.NewReader(stream))} {
		r := newReader(from)
		for i, want := range sent {
			got, err := r.next()
			if err != nil || got.kind != want.kind || got.call != want.call || !bytes.Equal(got.payload, want.payload) {
				t.Fatalf("%s: frame %d is %d of call %d with %d bytes, %v", name, i, got.kind, got.call, len(got.payload), err)
			}
		}
		if _, err := r.next(); err != io.EOF {
			t.Errorf("%s: at the end: %v", name, err)
		}
	}
}

func TestLargeBuffersAreReleased(t *testing.T) {
	large := frame{kindSign, 1, make([]byte, 3*keepBuffer)}
	r := newReader(bytes.NewReader(encode(large, frame{kindAlive, 0, nil}, frame{kindAlive, 0, nil})))
	for range 2 {
		if _, err := r.next(); err != nil {
			t.Fatal(err)
		}
	}
	if len(r.buffer) != readBuffer {
		t.Errorf("the reader retains %d bytes while small frames follow, want %d", len(r.buffer), readBuffer)
	}
	j, l := &job{buffer: large.payload}, newLink(nil)
	j.reset()
	l.give(large.payload)
	if j.buffer != nil || l.spare != nil {
		t.Errorf("a job retains %d bytes and a link %d, want none", cap(j.buffer), cap(l.spare))
	}
}

func TestBadFrames(t *testing.T) {
	whole := encode(frame{kindDone, 1, []byte("payload")})
	for name, c := range map[string]struct {
		stream []byte
		want   error
	}{
		"cut in the length":  {whole[:2], io.ErrUnexpectedEOF},
		"cut in the payload": {whole[:len(whole)-1], io.ErrUnexpectedEOF},
		"cut after a length": {whole[:lengthBytes], io.ErrUnexpectedEOF},
		"too short":          {[]byte{8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}, errFrame},
		"too long":           {[]byte{1, 0, 0, 4, 0}, errFrame},
	} {
		if _, err := newReader(bytes.NewReader(c.stream)).next(); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

func TestSignRequest(t *testing.T) {
	for _, alg := range append([]lifecycle.Algorithm{"another"}, lifecycle.Algorithms...) {
		want := hsm.Ref{ID: hsm.ObjectID{1, 2, 15: 3}, SPKI: []byte("spki"), Alg: alg, Locator: "pkcs11:id=%07"}
		left, ref, input, err := parseSign(appendSign(nil, time.Second, &want, []byte("input")))
		if err != nil || left != time.Second || ref.ID != want.ID || ref.Alg != alg || ref.Locator != want.Locator || string(ref.SPKI) != "spki" || string(input) != "input" {
			t.Errorf("%s: %v %+v %q %v", alg, left, ref, input, err)
		}
	}
}

// FuzzStream reads whatever a damaged process may write, and what a node would.
func FuzzStream(f *testing.F) {
	ref := hsm.Ref{ID: hsm.ObjectID{7}, SPKI: []byte("spki"), Alg: lifecycle.ES256}
	opening, err := appendOpening(nil, &opening{}, []byte("pin"))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(encode(frame{kindSign, 1, appendSign(nil, 1, &ref, []byte("input"))}, frame{kindFailed, 2, appendFailure(nil, &hsm.Busy{After: time.Second})}))
	f.Add(encode(frame{kindOpen, 1, opening}, frame{kindLog, 0, []byte(`{"level":"INFO","msg":"m","a":{"b":1}}`)}))
	log := slog.New(slog.DiscardHandler)
	f.Fuzz(func(t *testing.T, stream []byte) {
		r := newReader(bytes.NewReader(stream))
		for {
			frame, err := r.next()
			if err != nil {
				return
			}
			if left, ref, input, err := parseSign(frame.payload); err == nil {
				if again := appendSign(nil, left, &ref, input); !bytes.Equal(again, frame.payload) {
					t.Errorf("%x is read and written as %x", frame.payload, again)
				}
			}
			if o, err := parseOpening(frame.payload); err == nil && len(o.Config.PIN) > len(frame.payload) {
				t.Errorf("a PIN of %d bytes in %d", len(o.Config.PIN), len(frame.payload))
			}
			if err := parseFailure(frame.payload); err == nil {
				t.Errorf("%x is no failure at all", frame.payload)
			}
			repeat(log, frame.payload)
		}
	})
}
