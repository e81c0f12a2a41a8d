package api

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

var (
	createPQ     = wire.CreateKey{Name: "ci-pq", Purpose: lifecycle.ForArtifact, Alg: lifecycle.MLDSA87, Owner: "o", BusinessReason: "r", Policy: json.RawMessage(`{"inputs":["message","jws"]}`)}
	signPQPath   = wire.Path(wire.PathSign, "ci-pq")
	verifyPQPath = wire.Path(wire.PathVerify, "ci-pq")
)

// startForUploads returns a node with the keys ci and ci-pq, and the address of its listener.
func startForUploads(t *testing.T, bodyTimeout time.Duration) (*node, string) {
	t.Helper()
	n := start(t, func(c *Config) { c.Limits.Server.HeaderTimeout, c.Limits.Server.BodyTimeout = time.Minute, bodyTimeout })
	n.create(createCI)
	n.create(createPQ)
	return n, n.listen(nil)
}

// openUpload is a request whose body the test sends in parts.
type openUpload struct {
	t    *testing.T
	conn net.Conn
	in   *bufio.Reader
}

// beginUpload sends only the headers. A negative size means chunked encoding.
func beginUpload(t *testing.T, addr, as, path string, size int) *openUpload {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	length := "Content-Length: " + strconv.Itoa(size)
	if size < 0 {
		length = "Transfer-Encoding: chunked"
	}
	u := &openUpload{t, conn, bufio.NewReader(conn)}
	u.send(fmt.Appendf(nil, "POST %s HTTP/1.1\r\nHost: x\r\nContent-Type: %s\r\nAuthorization: Bearer %s\r\nExpect: 100-continue\r\n%s: true\r\n%s: AAAA\r\n%s\r\n\r\n",
		path, wire.TypeBinary, secrets[as], wire.HeaderProgress, wire.HeaderMessageSignature, length))
	return u
}

func (u *openUpload) send(b []byte) {
	u.t.Helper()
	if _, err := u.conn.Write(b); err != nil {
		u.t.Fatal(err)
	}
}

func (u *openUpload) next() reply {
	u.t.Helper()
	resp, err := http.ReadResponse(u.in, nil)
	if err != nil {
		u.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		u.t.Fatal(err)
	}
	return reply{resp.StatusCode, resp.Header, body}
}

func (u *openUpload) awaitReceived(want int) {
	u.t.Helper()
	if r := u.next(); r.status/100 != 1 || r.header.Get(wire.HeaderReceived) != strconv.Itoa(want) {
		u.t.Fatalf("got %d %v %s, want a report of %d bytes", r.status, r.header, r.body, want)
	}
}

func TestUploadSignAndVerify(t *testing.T) {
	n, _ := startForUploads(t, time.Minute)
	if wire.MaxUploadBytes != lifecycle.MaxMLDSAMessageBytes {
		t.Error("the documented limit is not that of the algorithm")
	}
	for _, size := range []int{0, 1, wire.UploadStepBytes + 1, wire.MaxUploadBytes} {
		message := strings.Repeat("m", size)
		sig := get[wire.Signature](t, n.ask("signer", "POST", signPQPath, message, "Content-Type", wire.TypeBinary))
		for text, want := range map[string]bool{message: true, message[:size/2] + "x": false} {
			got := get[wire.Verification](t, n.ask("auditor", "POST", verifyPQPath+"?kid="+sig.KID, text, "Content-Type", wire.TypeBinary,
				wire.HeaderMessageSignature, base64.StdEncoding.EncodeToString(sig.Signature)))
			if got.Valid != want {
				t.Errorf("%d bytes: valid = %t, want %t", size, got.Valid, want)
			}
		}
	}
	_ = refused(t, n.ask("auditor", "POST", verifyPQPath, "m", "Content-Type", wire.TypeBinary), wire.Invalid)
	_ = refused(t, n.ask("signer", "POST", signPQPath+"?format=raw", signHello), wire.Invalid)
	_ = refused(t, n.ask("signer", "POST", signPQPath, wire.SignRequest{Digest: make([]byte, 64)}), wire.InputRefused) // the size of μ
}

func TestUploadIsRefusedBeforeItsBody(t *testing.T) {
	_, addr := startForUploads(t, time.Minute)
	for name, c := range map[string]struct {
		as, path string
		size     int
		want     wire.Code
	}{
		"no credential":         {"", signPQPath, 1 << 20, wire.Unauthenticated},
		"no signer":             {"auditor", signPQPath, wire.MaxUploadBytes + 1, wire.Denied},
		"no reader":             {"nobody", verifyPQPath, wire.MaxUploadBytes + 1, wire.Denied},
		"no key":                {"signer", wire.Path(wire.PathSign, "ci-none"), 1 << 20, wire.KeyNotFound},
		"oversized":             {"signer", signPQPath, wire.MaxUploadBytes + 1, wire.TooLarge},
		"oversized to verify":   {"signer", verifyPQPath, wire.MaxUploadBytes + 1, wire.TooLarge},
		"classical":             {"signer", signCIPath, wire.MaxMessageBytes + 1, wire.TooLarge},
		"classical to verify":   {"signer", wire.Path(wire.PathVerify, "ci"), wire.MaxMessageBytes + 1, wire.TooLarge},
		"unknown length":        {"signer", signPQPath, -1, wire.Malformed},
		"JWS":                   {"signer", signPQPath + "?format=jws", 1 << 20, wire.Invalid},
		"DER":                   {"signer", signPQPath + "?format=der", 1 << 20, wire.Invalid},
		"another key pair":      {"signer", signPQPath + "?kid=AAAAAAAAAA", 1 << 20, wire.InstanceNotHere},
		"an external μ":         {"signer", signPQPath + "?mu=true", 64, wire.Invalid},
		"a route without files": {"signer", wire.Path(wire.PathJWT, "ci"), 64, wire.UnsupportedMedia},
	} {
		t.Run(name, func(t *testing.T) { _ = refused(t, beginUpload(t, addr, c.as, c.path, c.size).next(), c.want) })
	}
}

func TestUploadIsCheckedAfterItsBody(t *testing.T) {
	revokeToken := func(n *node) {
		get[wire.Operation](n.t, n.ask("admin", "POST", wire.Path(wire.PathRevokeToken, "token-signer"), "{}"))
	}
	for name, c := range map[string]struct {
		path   string
		during func(*node)
		want   wire.Code
	}{
		"only time passes":         {signPQPath, func(*node) {}, ""},
		"token revoked":            {signPQPath, revokeToken, wire.Unauthenticated},
		"verifier's token revoked": {verifyPQPath, revokeToken, wire.Unauthenticated},
		"token expired":            {signPQPath, func(n *node) { n.clock.Advance(48 * time.Hour) }, wire.Unauthenticated},
		"key suspended":            {signPQPath, func(n *node) { n.ledger.Must(n.t, &command.SuspendVersion{Key: "ci-pq", Version: 1}) }, wire.KeySuspended},
	} {
		t.Run(name, func(t *testing.T) {
			n, addr := startForUploads(t, time.Minute)
			var passed atomic.Int64
			n.elapsed = func() time.Duration { return time.Duration(passed.Load()) }
			u := beginUpload(t, addr, "signer", c.path, 100)
			u.awaitReceived(0)
			u.send(make([]byte, 99))
			u.awaitReceived(99)
			passed.Add(int64(time.Hour))
			c.during(n)
			u.send([]byte{0})
			if r := u.next(); c.want == "" {
				get[wire.Signature](t, r)
			} else {
				_ = refused(t, r, c.want)
			}
		})
	}
}

func TestUploadsOfOnePrincipalLeaveRoom(t *testing.T) {
	_, addr := startForUploads(t, time.Minute)
	first := beginUpload(t, addr, "signer", signPQPath, wire.MaxUploadBytes)
	first.awaitReceived(0)
	_ = refused(t, beginUpload(t, addr, "signer", signPQPath, wire.MaxUploadBytes).next(), wire.Busy)
	beginUpload(t, addr, "auditor", verifyPQPath, wire.MaxUploadBytes).awaitReceived(0)
}

func TestStalledUploadFreesItsBudget(t *testing.T) {
	n, addr := startForUploads(t, 50*time.Millisecond)
	u := beginUpload(t, addr, "signer", signPQPath, wire.MaxUploadBytes)
	u.awaitReceived(0)
	_ = refused(t, u.next(), wire.BodyTimedOut)
	b := n.api.uploads
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.free != uploadBudgetBytes || len(b.held) != 0 {
		t.Errorf("%d bytes are free, and %v held", b.free, b.held)
	}
}

func TestUploadBudgetIsBounded(t *testing.T) {
	b, admitted := &uploadBudget{free: uploadBudgetBytes, held: map[string]int64{}}, 0
	for i := range 16 {
		if b.acquire(strconv.Itoa(i), wire.MaxUploadBytes) {
			admitted++
		}
	}
	if admitted != 2 {
		t.Errorf("%d uploads were admitted, want 2", admitted)
	}
}

func TestUploadIsNotRelayed(t *testing.T) {
	signer, replacement := signerAndReplacement(t)
	r := replacement.ask("signer", "POST", signCIPath, "hello", "Content-Type", wire.TypeBinary)
	if _ = refused(t, r, wire.InstanceNotHere); r.header.Get(wire.HeaderSigners) != signer.server.Listener.Addr().String() {
		t.Errorf("%s = %q", wire.HeaderSigners, r.header.Get(wire.HeaderSigners))
	}
}

func TestLargestMLDSATokensVerify(t *testing.T) {
	n, _ := startForUploads(t, time.Minute)
	n.create(wire.CreateKey{Name: "ci-tokens", Purpose: lifecycle.ForToken, Alg: lifecycle.MLDSA87, Owner: "o", BusinessReason: "r"})
	payload, message := bytes.Repeat([]byte("p"), signing.MaxPayloadBytes), make([]byte, wire.MaxMessageBytes)
	jws := get[wire.Signature](t, n.ask("signer", "POST", signPQPath, wire.SignRequest{Message: payload, Format: wire.FormatJWS})).JWS
	// U+2028 doubles in size when the node encodes the claims.
	claims := `{"claims":{"sub":"` + strings.Repeat("\u2028", (signing.MaxClaimsBytes-len(`{"sub":""}`))/3) + `"}}`
	for name, c := range map[string]struct {
		key string
		in  wire.VerifyRequest
	}{
		"message":      {"ci-pq", wire.VerifyRequest{Message: message, Signature: get[wire.Signature](t, n.ask("signer", "POST", signPQPath, wire.SignRequest{Message: message})).Signature}},
		"detached JWS": {"ci-pq", wire.VerifyRequest{Token: jws, Message: payload}},
		"attached JWS": {"ci-pq", wire.VerifyRequest{Token: strings.Replace(jws, "..", "."+base64.RawURLEncoding.EncodeToString(payload)+".", 1)}},
		"JWT":          {"ci-tokens", wire.VerifyRequest{Token: get[wire.JWT](t, n.ask("signer", "POST", wire.Path(wire.PathJWT, "ci-tokens"), claims)).Token}},
	} {
		if got := get[wire.Verification](t, n.ask("signer", "POST", wire.Path(wire.PathVerify, c.key), c.in)); !got.Valid {
			t.Errorf("%s: %s", name, got.Why)
		}
	}
}
