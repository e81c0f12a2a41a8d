//go:build linux && cgo

package main

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"sync/atomic"
	"time"
)

// nonceMark in a flood's request is replaced each time, so that no cache can serve it.
const nonceMark = "NONCENONCENONCENONCENONCEN"

// floodSpec describes clients that repeat one request without a pause, and ignore Retry-After.
type floodSpec struct {
	Addrs   []string
	CAFile  string // "" = no TLS
	Request []byte // nil = only a TLS handshake, on a new connection each time
	Clients int
}

// floodReport counts successful responses, other responses, and failed connections.
type floodReport struct{ Served, Rejected, Dropped int64 }

// runFlood is a child that starts a flood when it receives a duration, and reports after that time.
// The flood ends with the process.
func runFlood([]string) error {
	var spec floodSpec
	return answerJSON(&spec, func(d time.Duration) (floodReport, error) {
		var config *tls.Config
		if spec.CAFile != "" {
			ca, err := os.ReadFile(spec.CAFile)
			if err != nil {
				return floodReport{}, err
			}
			config = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1", MinVersion: tls.VersionTLS13}
			config.RootCAs.AppendCertsFromPEM(ca)
		}
		f := &flood{request: spec.Request}
		for n := range spec.Clients {
			go f.client(&target{address: spec.Addrs[n%len(spec.Addrs)], tls: config, discard: true})
		}
		time.Sleep(d)
		return floodReport{f.served.Load(), f.rejected.Load(), f.dropped.Load()}, nil
	})
}

type flood struct {
	request                   []byte
	served, rejected, dropped atomic.Int64
}

func (f *flood) client(t *target) {
	for {
		if f.connection(t) != nil {
			f.dropped.Add(1)
		}
	}
}

func (f *flood) connection(t *target) error {
	c, err := t.dial()
	if err != nil {
		return err
	}
	defer c.conn.Close()
	if f.request == nil {
		if err = c.conn.(*tls.Conn).Handshake(); err == nil {
			f.served.Add(1)
		}
		return err
	}
	c.patience = fleetTimeout
	request := bytes.Clone(f.request)
	nonce := bytes.Index(request, []byte(nonceMark))
	for {
		if nonce >= 0 {
			copy(request[nonce:nonce+len(nonceMark)], rand.Text())
		}
		err := c.do(request)
		switch _, rejected := errors.AsType[*statusError](err); {
		case err == nil:
			f.served.Add(1)
		case rejected:
			f.rejected.Add(1)
		default:
			return err
		}
	}
}
