//go:build linux && cgo

package main

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/big"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	overloadFactor = 10
	overloadWarmUp = 3 * time.Second
	floodTimeout   = 2 * time.Second // of each request; the age at which the SDK discards a signature
)

// overload offers ten times the devices' rate, and measures what callers still get.
func (b *bench) overload(c *deviceCluster) error {
	if err := c.key(b.ctx, "fence-subject", ""); err != nil {
		return err
	}
	sdk, err := c.newClient(c.token)
	if err != nil {
		return err
	}
	defer sdk.Close()
	b.goodput(c, "one client", signWith(sdk))
	if err := b.besideOverload(c, signWith(sdk)); err != nil {
		return err
	}
	stop, err := startBusyLoops()
	if err != nil {
		return err
	}
	b.goodput(c, "beside busy loops", signWith(sdk))
	if err := stop(); err != nil {
		return err
	}
	if c.device == usbDevice { // at the other device's rate, the requests alone would use all processors
		plain := &http.Transport{TLSClientConfig: c.api(1).tls, MaxIdleConnsPerHost: 256}
		defer plain.CloseIdleConnections()
		b.goodput(c, "without the SDK", c.signOnce(plain))
	}
	return b.ctx.Err()
}

// besideOverload measures another principal's latency and two revocations during the overload.
func (b *bench) besideOverload(c *deviceCluster, flood deviceCall) (err error) {
	if _, err := c.client.AddPrincipal(b.ctx, wire.AddPrincipal{Name: "second", Kind: "service", Roles: []string{"signer"}}); err != nil {
		return fmt.Errorf("add a principal: %w", err)
	}
	token, err := c.client.CreateToken(b.ctx, wire.CreateToken{Principal: "second", Label: "bench"})
	if err != nil {
		return fmt.Errorf("create a token: %w", err)
	}
	second, err := c.startCaller(token.Secret)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, second.stop()) }()
	csr, err := newCSR(1)
	if err != nil {
		return err
	}
	cert, err := c.client.IssueCertificate(b.ctx, issuerName, wire.IssueCertificate{Profile: "server", CSR: csr})
	if err != nil {
		return fmt.Errorf("issue a certificate: %w", err)
	}
	idle, err := second.ask("p99")
	if err != nil {
		return err
	}

	var busy float64
	var fences []float64
	var crl time.Duration
	c.whileFlooding(b.ctx, flood, func() {
		if busy, err = second.ask("p99"); err != nil {
			return
		}
		if fences, err = b.suspend(c.cluster, 20); err == nil {
			crl, err = c.timeToCRL(b.ctx, cert)
		}
	})
	if err := errors.Join(err, b.ctx.Err()); err != nil {
		return err
	}
	b.table.atMost(c.name+", overloaded: a second principal's p99 / idle", busy/idle, 5, "x", fmt.Sprintf("%.0f ms, idle %.0f ms", busy, idle))
	b.table.atMost(c.name+", overloaded: fenced, worst of 20", percentile(fences, 100)/1000, 4.25, "s", "")
	b.table.atMost(c.name+", overloaded: revocation on the CRL", crl.Seconds(), 10, "s", "")
	return nil
}

// startCaller starts a loneCaller with the given token. In this process, its latency would include
// the wait behind the flood's goroutines.
func (c *deviceCluster) startCaller(token string) (*child, error) {
	file := filepath.Join(c.dir, "caller.token")
	if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
		return nil, err
	}
	cfg := c.clientConfig("")
	return startChild(nil, append([]string{"lone-caller", cfg.CAFile, file}, cfg.Addrs...)...)
}

// loneCaller is a child that signs sequentially on request, and reports its p99 in milliseconds.
// Its arguments are the CA file, the token file and the addresses.
func loneCaller(args []string) error {
	sdk, err := client.New(client.Config{CAFile: args[0], TokenFile: args[1], Addrs: args[2:]})
	if err != nil {
		return err
	}
	defer sdk.Close()
	return answerLines(func(string, int) (float64, error) {
		r := closedLoop(context.Background(), 1, deviceRun, signWith(sdk))
		if r.err != nil {
			return 0, r.err
		}
		return percentile(r.tookMS, 99), nil
	})
}

// goodput prints the share of the devices' rate that reaches overloading callers in time.
func (b *bench) goodput(c *deviceCluster, how string, op deviceCall) {
	var done, from int64
	var succeeded atomic.Int64
	c.whileFlooding(b.ctx, func(ctx context.Context) error {
		err := op(ctx)
		if err == nil {
			succeeded.Add(1)
		}
		return err
	}, func() {
		from = succeeded.Load()
		time.Sleep(deviceRun)
		done = succeeded.Load() - from
	})
	rate := float64(done) / deviceRun.Seconds()
	b.table.atLeast(fmt.Sprintf("%s, %d x overload, %s: rate / the devices'", c.name, overloadFactor, how), rate/c.rate, 0.8, "x", fmt.Sprintf("%.0f/s", rate))
}

// whileFlooding starts op at overloadFactor times the devices' rate, whatever its results, and runs
// fn once that has gone on for a while.
func (c *deviceCluster) whileFlooding(ctx context.Context, op deviceCall, fn func()) {
	flooding, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for began, sent := time.Now(), 0; flooding.Err() == nil; time.Sleep(time.Millisecond) {
			for ; float64(sent) < time.Since(began).Seconds()*c.rate*overloadFactor; sent++ {
				wg.Go(func() {
					ctx, cancel := context.WithTimeout(ctx, floodTimeout)
					defer cancel()
					_ = op(ctx) // nine in ten must fail
				})
			}
		}
	})
	time.Sleep(overloadWarmUp)
	fn()
	stop()
	wg.Wait()
}

// signOnce sends one request to a random node, and does not retry.
func (c *deviceCluster) signOnce(via http.RoundTripper) deviceCall {
	return func(ctx context.Context) error {
		node := c.configs[rand.N(len(c.configs))] //nolint:gosec // not a secret
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+node.Advertise.API+wire.Path(wire.PathSign, deviceKey), strings.NewReader(`{"message":"bQ=="}`))
		if err != nil {
			return err
		}
		req.Header.Set("Authorization", wire.BearerScheme+c.token)
		req.Header.Set("Content-Type", wire.TypeJSON)
		resp, err := via.RoundTrip(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err == nil && resp.StatusCode != http.StatusOK {
			err = &statusError{resp.StatusCode, string(body)}
		}
		return err
	}
}

// timeToCRL revokes a certificate, and returns how long it takes until the first node's CRL lists it.
func (c *deviceCluster) timeToCRL(ctx context.Context, cert *wire.IssuedCertificate) (time.Duration, error) {
	serial, ok := new(big.Int).SetString(cert.Serial, 16)
	if !ok {
		return 0, fmt.Errorf("serial number %q is not hexadecimal", cert.Serial)
	}
	public := c.public(1)
	conn, err := public.dial()
	if err != nil {
		return 0, err
	}
	defer conn.conn.Close()
	began := time.Now()
	if err := c.revokeOne(ctx, cert.Serial); err != nil {
		return 0, err
	}
	for ; time.Since(began) < time.Minute; time.Sleep(20 * time.Millisecond) {
		if err := conn.do(public.request(http.MethodGet, "/crl/"+issuerName+"/"+cert.IssuerKID+".crl", "")); err != nil {
			return 0, fmt.Errorf("fetch the CRL: %w", err)
		}
		crl, err := x509.ParseRevocationList(conn.body)
		if err != nil {
			return 0, fmt.Errorf("parse the CRL: %w", err)
		}
		if slices.ContainsFunc(crl.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(serial) == 0 }) {
			return time.Since(began), nil
		}
	}
	return 0, errors.New("the CRL does not list the certificate after a minute")
}

// startBusyLoops starts one process per processor that does nothing but use it.
func startBusyLoops() (stop func() error, err error) {
	var loops []*child
	stop = func() (err error) {
		for _, loop := range loops {
			err = errors.Join(err, loop.stop())
		}
		return err
	}
	for range runtime.NumCPU() {
		loop, err := startChild(nil, "busy-loop")
		if err != nil {
			return nil, errors.Join(err, stop())
		}
		loops = append(loops, loop)
	}
	return stop, nil
}

// busyLoop is a child that uses a processor until its input ends.
func busyLoop([]string) error {
	var ended atomic.Bool
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // however it ends, the parent is done
		ended.Store(true)
	}()
	fmt.Println("ready")
	for !ended.Load() {
		continue
	}
	return nil
}
