package client

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"strings"
	"testing"
	"time"
)

func TestServerOfDifferentCluster(t *testing.T) {
	for cluster, want := range map[string]bool{"test": false, "other": true} {
		_, _, cfg := threeNodes(t)
		cfg.Timeout, cfg.Patience = time.Minute, time.Millisecond
		unknown := newMember(t, "n9", 1)
		unknown.ca = unknown.issue(&x509.Certificate{Subject: pkix.Name{Organization: []string{"chancery " + cluster}}, IsCA: true, BasicConstraintsValid: true})
		writeBundle(t, cfg.CAFile, unknown)
		err := runOnce(t, cfg)
		gone, ok := errors.AsType[*Unavailable](err)
		if !ok || !gone.UntrustedCertificate || gone.DifferentCluster != want || strings.Contains(err.Error(), "different cluster") != want {
			t.Errorf("CA file of cluster %s: got %v, want UntrustedCertificate, and DifferentCluster = %t", cluster, err, want)
		}
	}
}
