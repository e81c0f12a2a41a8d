package crlfile

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestSaveRetainsSignersOfFailedURL(t *testing.T) {
	const url = "http://pki.test/crl/corp.pem"
	root := &Response{Source: "http://web.test/root.crl at 127.0.0.2", CRLs: [][]byte{{1}}}
	for _, tt := range []struct {
		name      string
		responses []*Response
		want      int
	}{
		{"host not found", []*Response{{Source: url, Err: errors.New("no such host")}, root}, 1},
		{"server replaced", []*Response{{Source: url + " at 127.0.0.3", CRLs: [][]byte{{2}}}, {Source: url + " at 127.0.0.4"}, root}, 0},
		{"URL removed", []*Response{root}, 0},
		{"URL changed during an outage", []*Response{{Source: "http://other.test/crl/corp.pem", Err: errors.New("no such host")}}, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "cache")
			c := OpenCache(path, nil)
			c.setListing(url+" at 127.0.0.1", listing{CRLIndex: wire.CRLIndex{Signers: []wire.CRLSigner{{Certificate: []byte("corp")}}}})
			if err := c.Save(tt.responses, nil); err != nil {
				t.Fatal(err)
			}
			if got := len(OpenCache(path, nil).Signers()); got != tt.want {
				t.Errorf("the cache has %d signers, want %d", got, tt.want)
			}
		})
	}
}

func TestSaveOmitsServersThatNeverResponded(t *testing.T) {
	c := OpenCache(filepath.Join(t.TempDir(), "cache"), nil)
	for _, addr := range []string{"127.0.0.1", "127.0.0.2"} {
		if err := c.Save([]*Response{{Source: "http://pki.test/crl/corp.pem at " + addr, Err: errors.New("404")}}, nil); err != nil {
			t.Fatal(err)
		}
	}
	if len(c.listings) != 0 {
		t.Errorf("the cache has %d listings, want none", len(c.listings))
	}
}
