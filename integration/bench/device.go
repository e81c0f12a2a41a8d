//go:build linux && cgo

package main

import (
	"bytes"
	"context"
	_ "embed" // the module's source
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/dev"
	"github.com/chancery-project/chancery/transport/wire"
)

//go:embed testdata/slowmodule.c
var slowModule []byte

// device is the timing of a simulated HSM.
type device struct {
	name        string
	signMS      int
	engines     int // concurrent signatures
	roundTripMS int // of each of a signature's two calls
}

var (
	usbDevice     = device{name: "USB", signMS: 50, engines: 1}
	networkDevice = device{name: "network", signMS: 20, engines: 4, roundTripMS: 5}
)

const (
	deviceKey = "device"
	deviceRun = 8 * time.Second
)

// deviceCluster is a cluster whose nodes each have a simulated HSM.
type deviceCluster struct {
	*pkiCluster
	device
	csr  string
	rate float64 // of all devices, in signatures per second
}

// devices measures how much of the devices' rate one SDK client gets with default settings.
func (b *bench) devices() error {
	var three float64
	for _, d := range []device{usbDevice, networkDevice} {
		err := b.withDevices(d, nodes, func(c *deviceCluster) error {
			rate, err := b.deviceShares(c)
			if d == usbDevice {
				three = rate
			}
			return errors.Join(err, b.overload(c))
		})
		if err != nil {
			return err
		}
	}
	return b.withDevices(usbDevice, 5, func(c *deviceCluster) error {
		sdk, err := c.newClient(c.token)
		if err != nil {
			return err
		}
		defer sdk.Close()
		r := closedLoop(b.ctx, 48, deviceRun, signWith(sdk))
		b.table.atLeast("USB, sign, 48 callers: five nodes / three nodes", r.rate()/three, 1.5, "x", r.String())
		return r.err
	})
}

// deviceShares prints the rows without overload, and returns the rate of the first.
func (b *bench) deviceShares(c *deviceCluster) (first float64, err error) {
	for i, row := range []struct {
		what    string
		callers int
		call    func(*client.Client) deviceCall
	}{{"sign", 48, signWith}, {"certificate", 48, c.issueWith}, {"sign", 256, signWith}} {
		sdk, err := c.newClient(c.token)
		if err != nil {
			return 0, err
		}
		r := closedLoop(b.ctx, row.callers, deviceRun, row.call(sdk))
		sdk.Close()
		share := r.rate() / c.rate
		b.table.row(fmt.Sprintf("%s, %s, %d callers: rate / the devices'", c.name, row.what, row.callers), share, 0.85, ">=", "x", r.String(), share >= 0.85 && r.failed == 0)
		if i == 0 {
			first = r.rate()
		}
	}
	return first, b.ctx.Err()
}

// withDevices runs fn on a new cluster that has a key and an issuer.
func (b *bench) withDevices(d device, size int, fn func(*deviceCluster) error) (err error) {
	if err := b.end(); err != nil {
		return err
	}
	module := filepath.Join(b.dir, d.name+".so")
	cc := exec.CommandContext(b.ctx, "cc", "-shared", "-fPIC", "-O1", "-o", module, "-DBACKEND="+strconv.Quote(softHSM), //nolint:gosec // constants, and the operator's directory
		"-DSIGN_MS="+strconv.Itoa(d.signMS), "-DENGINES="+strconv.Itoa(d.engines), "-DROUND_TRIP_MS="+strconv.Itoa(d.roundTripMS), "-xc", "-", "-ldl", "-lpthread")
	cc.Stdin = bytes.NewReader(slowModule)
	if out, err := cc.CombinedOutput(); err != nil {
		return fmt.Errorf("compile the slow module: %w: %s", err, out)
	}
	started, err := b.startWith(d.name+strconv.Itoa(size), dev.Options{Nodes: size, KeyStore: "pkcs11", Module: module})
	if err != nil {
		return err
	}
	c := &deviceCluster{pkiCluster: &pkiCluster{cluster: started}, device: d, rate: float64(size*d.engines) * 1000 / float64(d.signMS)}
	defer func() { err = errors.Join(err, c.stop()) }()
	if err := errors.Join(c.createIssuer(b, nil), c.key(b.ctx, deviceKey, "")); err != nil {
		return err
	}
	if c.csr, err = newCSR(0); err != nil {
		return err
	}
	return fn(c)
}

// newClient returns an SDK client with default settings.
func (c *cluster) newClient(token string) (*client.Client, error) {
	return client.New(c.clientConfig(token))
}

func (c *cluster) clientConfig(token string) client.Config {
	cfg := client.Config{CAFile: filepath.Join(c.dir, "ca.pem"), Token: token}
	for _, node := range c.configs {
		cfg.Addrs = append(cfg.Addrs, node.Advertise.API)
	}
	return cfg
}

// deviceCall is one use of a device.
type deviceCall func(context.Context) error

func signWith(sdk *client.Client) deviceCall {
	return func(ctx context.Context) error {
		_, err := sdk.Sign(ctx, deviceKey, wire.SignRequest{Message: []byte("bench")})
		return err
	}
}

func (c *deviceCluster) issueWith(sdk *client.Client) deviceCall {
	return func(ctx context.Context) error {
		_, err := sdk.IssueCertificate(ctx, issuerName, wire.IssueCertificate{Profile: "server", CSR: c.csr})
		return err
	}
}

// outcomes collects the results of concurrent operations.
type outcomes struct {
	mu     sync.Mutex
	tookMS []float64 // of those that succeeded
	failed int
	err    error // of the last failure
	length time.Duration
}

func (o *outcomes) record(ctx context.Context, op deviceCall) {
	began := time.Now()
	err := op(ctx)
	o.mu.Lock()
	defer o.mu.Unlock()
	if err != nil {
		o.failed, o.err = o.failed+1, err
		return
	}
	o.tookMS = append(o.tookMS, float64(time.Since(began).Microseconds())/1000)
}

func (o *outcomes) rate() float64 { return float64(len(o.tookMS)) / o.length.Seconds() }

func (o *outcomes) String() string {
	if len(o.tookMS) == 0 {
		return fmt.Sprintf("all %d failed: %v", o.failed, o.err)
	}
	return fmt.Sprintf("%.0f/s, p99 %.0f ms, %d failed", o.rate(), percentile(o.tookMS, 99), o.failed)
}

// closedLoop lets each caller repeat op for some time, and waits for the last results.
func closedLoop(ctx context.Context, callers int, length time.Duration, op deviceCall) *outcomes {
	o, began := new(outcomes), time.Now()
	var wg sync.WaitGroup
	for range callers {
		wg.Go(func() {
			for time.Since(began) < length && ctx.Err() == nil {
				o.record(ctx, op)
			}
		})
	}
	wg.Wait()
	o.length = time.Since(began)
	return o
}
