package est

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/inproc"
)

func TestBodyArrivesInOneRecord(t *testing.T) {
	f, bodies := newFixture(t), make(chan []byte, 1)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, body := &call{Handler: f.handler, w: w, r: r}, <-bodies
		inproc.Respond(c.singleRecordWriter(len(body)), http.StatusOK, typePKCS7, body)
	}))
	server.TLS = &tls.Config{DynamicRecordSizingDisabled: true} // as in transport.Serve
	server.StartTLS()
	defer server.Close()
	conn, err := tls.Dial("tcp", server.Listener.Addr().String(), server.Client().Transport.(*http.Transport).TLSClientConfig)
	check(t, err)
	defer func() { _ = conn.Close() }()
	readRecord := func() []byte {
		buf := make([]byte, 2*maxRecordBytes)
		n, err := conn.Read(buf) // returns at most one record
		check(t, err)
		return buf[:n]
	}
	for _, size := range []int{smallBodyBytes, smallBodyBytes + 1, 4096, 4097, maxRecordBytes} {
		bodies <- make([]byte, size)
		_, err := fmt.Fprint(conn, "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
		check(t, err)
		_, body, _ := bytes.Cut(readRecord(), []byte("\r\n\r\n"))
		if len(body) == 0 {
			body = readRecord()
		}
		if len(body) != size {
			t.Fatalf("the body's first record has %d of %d bytes", len(body), size)
		}
	}
}

func TestLargeResponseIsLoggedOnce(t *testing.T) {
	f := newFixture(t)
	for _, tc := range []struct{ derBytes, warnings int }{{12000, 0}, {12300, 1}, {12300, 1}} {
		c := &call{Handler: f.handler, w: httptest.NewRecorder(), r: get("cacerts")}
		c.warn("another warning about this label", nil)
		check(t, c.respond(typePKCS7, make([]byte, tc.derBytes)))
		if got := strings.Count(f.log.String(), "one TLS record"); got != tc.warnings {
			t.Errorf("after %d bytes: got %d warnings, want %d", tc.derBytes, got, tc.warnings)
		}
	}
}
