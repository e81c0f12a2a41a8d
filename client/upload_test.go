package client

import (
	"bytes"
	"crypto"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/mldsa"
	pqx509 "filippo.io/mldsa/x509"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

var largeMessage = bytes.Repeat([]byte("m"), 8*wire.UploadStepBytes)

// startUploadNode is startNode for a handler that reads the body itself.
func startUploadNode(t *testing.T, handle http.HandlerFunc) string {
	t.Helper()
	s := newServer(handle)
	s.Start()
	t.Cleanup(s.Close)
	return s.URL
}

// receiveUpload reads a body as a node does. Each report comes after a delay, as if the bytes had
// been in the buffers of a slow link.
func receiveUpload(w http.ResponseWriter, r *http.Request, delay time.Duration) []byte {
	message := make([]byte, r.ContentLength)
	for read, status := 0, http.StatusContinue; read < len(message); status = http.StatusProcessing {
		if read > 0 {
			time.Sleep(delay)
		}
		w.Header().Set(wire.HeaderReceived, strconv.Itoa(read))
		w.WriteHeader(status)
		n, err := io.ReadFull(r.Body, message[read:read+max(1, min(wire.UploadStepBytes, len(message)-1-read))])
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		read += n
	}
	return message
}

func TestSlowUploadOutlastsTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, Config{Addrs: []string{startUploadNode(t, func(w http.ResponseWriter, r *http.Request) {
			if !bytes.Equal(receiveUpload(w, r, defaultAttempt-time.Second), largeMessage) || r.URL.Query().Get(wire.QueryKID) != "k" {
				t.Errorf("%s arrived with another message", r.URL)
			}
			answer(w, 1, 1, map[string]any{"kid": "k", "valid": r.Header.Get(wire.HeaderMessageSignature) == "c2ln"})
		})}})
		if _, err := c.Sign(t.Context(), "pq", wire.SignRequest{Message: largeMessage, KID: "k"}); err != nil {
			t.Error(err)
		}
		if v, err := c.Verify(t.Context(), "pq", wire.VerifyRequest{Message: largeMessage, Signature: []byte("sig"), KID: "k"}); err != nil || !v.Valid {
			t.Errorf("got %+v, %v", v, err)
		}
	})
}

func TestLateSignatureOfUploadIsDiscarded(t *testing.T) {
	for name, handle := range map[string]http.HandlerFunc{
		"with reports":    func(w http.ResponseWriter, r *http.Request) { receiveUpload(w, r, 0) },
		"without reports": func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) },
	} {
		for delay, want := range map[time.Duration]error{defaultSign - time.Millisecond: nil, defaultSign + time.Millisecond: ErrLate} {
			synctest.Test(t, func(t *testing.T) {
				c := newClient(t, Config{Addrs: []string{startUploadNode(t, func(w http.ResponseWriter, r *http.Request) {
					handle(w, r)
					time.Sleep(delay / 2)
					w.Header().Set(wire.HeaderReceived, strconv.Itoa(len(largeMessage)-1))
					w.WriteHeader(http.StatusProcessing) // must not extend the deadline
					time.Sleep(delay / 2)
					answer(w, 1, 1, wire.Signature{KID: "k"})
				})}})
				if _, err := c.Sign(t.Context(), "pq", wire.SignRequest{Message: largeMessage}); !errors.Is(err, want) {
					t.Errorf("%s, after %s: got %v, want %v", name, delay, err, want)
				}
			})
		}
	}
}

func TestUploadFailsOver(t *testing.T) {
	for name, handle := range map[string]http.HandlerFunc{
		"busy":     refusing(wire.Busy),
		"hangs up": hangUp,
		"stalls": func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set(wire.HeaderReceived, "0")
			w.WriteHeader(http.StatusContinue)
			_, _ = io.Copy(io.Discard, r.Body) // never gets the last byte
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			good := startUploadNode(t, func(w http.ResponseWriter, r *http.Request) {
				receiveUpload(w, r, 0)
				answer(w, 1, 1, wire.Signature{KID: "k"})
			})
			c := newClient(t, Config{Addrs: []string{startUploadNode(t, handle), good}, Timeout: defaultTimeout})
			if _, err := c.Sign(t.Context(), "pq", wire.SignRequest{Message: largeMessage}); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

func TestOversizedAndEmptyMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, func(w http.ResponseWriter, r *http.Request) {
			if b, _ := io.ReadAll(r.Body); !bytes.Contains(b, []byte(`"message":""`)) {
				t.Errorf("%s got %.100s", r.URL, b)
			}
			answer(w, 1, 1, struct{}{})
		})
		c := newClient(t, Config{Addrs: []string{n.URL}})
		for size, want := range map[int]wire.Code{0: "", wire.MaxUploadBytes + 1: wire.TooLarge} {
			_, signErr := c.Sign(t.Context(), "pq", wire.SignRequest{Message: make([]byte, size)})
			_, verifyErr := c.Verify(t.Context(), "pq", wire.VerifyRequest{Message: make([]byte, size), Signature: []byte("sig")})
			for _, err := range []error{signErr, verifyErr} {
				if wire.CodeOf(err) != want || want == "" && err != nil {
					t.Errorf("%d bytes: got %v, want %q", size, err, want)
				}
			}
		}
	})
}

func TestSignersWithMLDSA(t *testing.T) {
	private, err := mldsa.GenerateKey(mldsa.MLDSA44())
	if err != nil {
		t.Fatal(err)
	}
	spki, err := pqx509.MarshalPKIXPublicKey(private.Public())
	if err != nil {
		t.Fatal(err)
	}
	key := wire.Key{Name: "pq", Alg: lifecycle.MLDSA44, ActiveVersion: 1, Versions: []wire.Version{{Version: 1, State: lifecycle.Active, Instances: []wire.Instance{
		{KID: "k", Condition: lifecycle.Ready, MaySign: true, PEM: string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: spki}))}}}}}
	synctest.Test(t, func(t *testing.T) {
		var moved atomic.Bool
		c := newClient(t, Config{Addrs: []string{startUploadNode(t, func(w http.ResponseWriter, r *http.Request) {
			var in wire.SignRequest
			switch {
			case r.Method == http.MethodGet:
				answer(w, 1, 1, key)
				return
			case moved.Load():
				answer(w, 1, 1, wire.Signature{KID: "k2", Alg: lifecycle.ES256})
				return
			case r.Header.Get("Content-Type") == wire.TypeBinary:
				in.Message = receiveUpload(w, r, 0)
			case json.NewDecoder(r.Body).Decode(&in) != nil || in.Message == nil:
				refuse(w, wire.Invalid)
				return
			}
			sig, err := private.Sign(nil, in.Message, nil)
			if err != nil {
				t.Error(err)
			}
			answer(w, 1, 1, wire.Signature{KID: "k", Alg: lifecycle.MLDSA44, Signature: sig})
		})}})
		fixed, err := c.Signer(t.Context(), "pq", "")
		if err != nil {
			t.Fatal(err)
		}
		roaming, err := c.RoamingSigner(t.Context(), "pq")
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range []crypto.Signer{fixed, roaming} {
			for _, message := range [][]byte{nil, largeMessage} {
				sig, err := s.Sign(nil, message, crypto.Hash(0))
				if err != nil || mldsa.Verify(s.Public().(*mldsa.PublicKey), message, sig, nil) != nil {
					t.Errorf("%T, %d bytes: no valid signature: %v", s, len(message), err)
				}
			}
			if _, err := s.Sign(nil, nil, &mldsa.Options{Context: "firmware"}); err == nil {
				t.Errorf("%T ignored a context string", s)
			}
		}
		moved.Store(true)
		if _, err := roaming.SignDetailed(make([]byte, 32)); err == nil || !strings.Contains(err.Error(), "changed from ML-DSA-44 to ES256") {
			t.Errorf("after a change to an algorithm that signs digests: %v", err)
		}
	})
}
