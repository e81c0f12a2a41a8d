package client

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestWrongClockIsNotBlamedOnCA(t *testing.T) {
	const year = 366 * 24 * time.Hour
	for _, elapsed := range []time.Duration{0, 2 * year} { // before and after the certificate's validity
		synctest.Test(t, func(t *testing.T) {
			n := newMember(t, "n1", 1)
			leaf := n.issue(&x509.Certificate{NotBefore: time.Now().AddDate(0, 0, 1)})
			pool := x509.NewCertPool()
			pool.AddCert(n.ca)
			time.Sleep(elapsed)
			server := quietTLS(t, &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{leaf.Raw}, PrivateKey: n.key}}}, http.NotFound)
			_, err := newClient(t, Config{Addrs: []string{server.URL, deadAddr(t)}, CA: pool}).Status(t.Context())
			gone, ok := errors.AsType[*Unavailable](err)
			if !ok || !gone.OutsideValidity || gone.UntrustedCertificate || !strings.Contains(err.Error(), "not valid by this host's clock") {
				t.Errorf("after %s: got %v, want only OutsideValidity", elapsed, err)
			}
		})
	}
}
