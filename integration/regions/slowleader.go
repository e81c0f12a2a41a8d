package main

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/integration/internal/testcluster"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	issuer = "corp"

	requestInterval = time.Second      // between the certificate requests of one region
	requestTimeout  = 5 * time.Second  // includes the client's retries
	steadyRequests  = 10               // consecutive successes in a region that count as recovery
	revokeAfter     = 3 * time.Second  // from the start of the fault
	recoveryLimit   = 90 * time.Second // after which a run has not recovered
	recoveryGoal    = 30 * time.Second

	// notRecovered is a time beyond recoveryLimit. It sorts after all others.
	notRecovered = time.Duration(1<<63 - 1)
)

// syncDelays are below the watchdog's limit of 5 s. A bbolt transaction syncs twice, so the first
// can still reach it.
var syncDelays = []time.Duration{2500 * time.Millisecond, 2 * time.Second, 1500 * time.Millisecond}

// slowLeader measures how long issuance and CRLs suffer from a leader with a slow disk. Each run
// has a new cluster, because a cluster limits how often leadership is handed over.
func slowLeader(ctx context.Context, o options) error {
	for _, delay := range syncDelays {
		var elsewhere, beside, listed, listedAfterResponse series
		replaced, exited := 0, 0
		for range o.runs {
			r, err := runSlowLeader(ctx, o, delay)
			if err := errors.Join(err, ctx.Err()); err != nil {
				return err
			}
			elsewhere = append(elsewhere, r.elsewhere)
			beside = append(beside, r.beside)
			listed = append(listed, r.listed)
			listedAfterResponse = append(listedAfterResponse, r.listedAfterResponse)
			if r.replaced {
				replaced++
			}
			if r.exited {
				exited++
			}
		}
		fault := fmt.Sprintf("the leader's syncs take %s: ", delay)
		row(fault+"issuance recovers in the other regions", elsewhere, fmt.Sprintf("goal %s; leadership moved in %d, the slow node exited in %d", recoveryGoal, replaced, exited))
		row(fault+"issuance recovers in its own region", beside, "")
		row(fault+"a revocation is in the other nodes' CRLs", listed, "from the response: "+short(listedAfterResponse.median()))
	}
	return nil
}

// slowLeaderRun is the result of one run.
type slowLeaderRun struct {
	elsewhere, beside   time.Duration // until issuance has recovered outside and inside the leader's region
	listed              time.Duration // from the request to revoke until the CRLs have the certificate
	listedAfterResponse time.Duration
	replaced            bool // another node leads at the end
	exited              bool // the slow node has exited, as it does when the watchdog finds its disk hung
}

func runSlowLeader(ctx context.Context, o options, delay time.Duration) (r slowLeaderRun, err error) {
	c, err := found(ctx, o, three)
	if err != nil {
		return r, fmt.Errorf("found a cluster in three regions: %w", err)
	}
	defer c.close()
	request, err := certificateRequest()
	if err != nil {
		return r, err
	}
	if err := c.createIssuer(ctx, request); err != nil {
		return r, err
	}
	if err := c.settle(ctx); err != nil {
		return r, err
	}
	var callers []*client.Client
	var cert *wire.IssuedCertificate
	for region := range regions {
		k := c.client(region, c.nearest(region)...)
		defer k.Close()
		callers = append(callers, k)
		if cert, err = k.IssueCertificate(ctx, issuer, request); err != nil {
			return r, fmt.Errorf("issue before the fault: %w", err)
		}
	}
	leader, err := c.leader(ctx)
	if err != nil {
		return r, err
	}
	restore, err := leader.delaySyncs(delay)
	if err != nil {
		return r, err
	}
	defer restore()

	var loads []*issuanceLoad
	for _, k := range callers {
		loads = append(loads, startIssuance(ctx, k, request))
	}
	r.listed, r.listedAfterResponse = c.timeRevocation(ctx, leader, cert)
	recovered := awaitRecovery(ctx, loads)
	for _, l := range loads {
		l.stop()
	}

	r.beside = recovered[leader.region]
	r.elsewhere = slices.Max(slices.Delete(recovered, leader.region, leader.region+1))
	r.exited = !leader.Alive()
	next, err := c.leader(ctx)
	r.replaced = next != leader
	return r, err
}

func certificateRequest() (wire.IssueCertificate, error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return wire.IssueCertificate{}, err
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{"host.corp.test"}}, private)
	csr := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})
	return wire.IssueCertificate{Profile: "server", CSR: string(csr), TTL: lifecycle.Day}, err
}

// createIssuer creates an issuer whose key every node has, and waits until all of them issue.
func (c *cluster) createIssuer(ctx context.Context, request wire.IssueCertificate) error {
	admin := c.client(0, c.nodes...)
	defer admin.Close()
	for _, in := range []wire.CreateIssuer{
		{Name: "root", Kind: lifecycle.RootIssuer, Node: c.nodes[0].name},
		{Name: issuer, Kind: lifecycle.IssuingIssuer, Parent: "root", Sharing: &wire.Sharing{NoEscrow: true}},
	} {
		in.Owner, in.Reason = "pki@example.com", "measure"
		if _, err := admin.CreateIssuer(ctx, in, client.Wait(wire.Activated, time.Minute)); err != nil {
			return fmt.Errorf("create the issuer %s: %w", in.Name, err)
		}
	}
	for _, n := range c.nodes {
		err := c.eventually(ctx, n.name+" does not issue", func() error {
			_, err := admin.IssueCertificate(ctx, issuer, request, client.At(n.addr(7600)))
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// delaySyncs delays each sync of the node's process until restore is called.
func (n *node) delaySyncs(delay time.Duration) (restore func(), err error) {
	const calls = "fsync,fdatasync"
	inject := fmt.Sprintf("inject=%s:delay_exit=%d", calls, delay.Microseconds())
	cmd := exec.Command("strace", "-f", "-o", os.DevNull, "-e", "trace="+calls, "-e", inject, "-p", strconv.Itoa(n.PID()))
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	stderr, err := cmd.StderrPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("slow the disk of %s: %w: run scripts/deps", n.name, err)
	}
	restore = func() {
		_ = cmd.Process.Kill() // fails only if it has exited with the node
		_ = cmd.Wait()         // reports the signal
	}
	// strace prints this line when it has attached to all threads.
	if line, _ := bufio.NewReader(stderr).ReadString('\n'); !strings.Contains(line, " attached") {
		restore()
		return nil, fmt.Errorf("strace did not attach to %s: %q", n.name, line)
	}
	return restore, nil
}

// issuanceLoad requests certificates at a fixed rate, however long the responses take.
type issuanceLoad struct {
	began   time.Time
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu       sync.Mutex // guards issuedAt
	issuedAt series     // for each request in order, the time since began; 0 unless it has succeeded
}

func startIssuance(ctx context.Context, k *client.Client, request wire.IssueCertificate) *issuanceLoad {
	ctx, cancel := context.WithCancel(ctx)
	l := &issuanceLoad{began: time.Now(), cancel: cancel}
	l.running.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			l.mu.Lock()
			l.issuedAt = append(l.issuedAt, 0)
			l.mu.Unlock()
			l.running.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, requestTimeout)
				defer cancel()
				if _, err := k.IssueCertificate(ctx, issuer, request); err == nil {
					l.mu.Lock()
					defer l.mu.Unlock()
					l.issuedAt[i] = time.Since(l.began)
				}
			})
			_ = pause(ctx, requestInterval) // the loop checks ctx
		}
	})
	return l
}

func (l *issuanceLoad) stop() {
	l.cancel()
	l.running.Wait()
}

// awaitRecovery waits until all loads succeed steadily, or recoveryLimit is certain to be
// exceeded. It returns the recovery time of each.
func awaitRecovery(ctx context.Context, loads []*issuanceLoad) series {
	deadline := loads[0].began.Add(recoveryLimit + (steadyRequests * requestInterval) + requestTimeout)
	for {
		var recovered series
		for _, l := range loads {
			l.mu.Lock()
			recovered = append(recovered, recoveryTime(l.issuedAt))
			l.mu.Unlock()
		}
		if !slices.Contains(recovered, notRecovered) || time.Now().After(deadline) || pause(ctx, requestInterval) != nil {
			return recovered
		}
	}
}

// recoveryTime returns when the request after the last failure succeeded, or notRecovered if fewer
// than steadyRequests have succeeded since. It ignores the newest requests, which may still be running.
func recoveryTime(issuedAt series) time.Duration {
	decided := issuedAt[:max(0, len(issuedAt)-int(requestTimeout/requestInterval)-1)]
	first := len(decided)
	for first > 0 && decided[first-1] != 0 {
		first--
	}
	if len(decided)-first < steadyRequests || decided[first] > recoveryLimit {
		return notRecovered
	}
	return decided[first]
}

// timeRevocation revokes a certificate from another region than the slow node's. It returns the
// times from the request and from the response until all other nodes serve a CRL with it.
func (c *cluster) timeRevocation(ctx context.Context, slow *node, cert *wire.IssuedCertificate) (sinceRequest, sinceResponse time.Duration) {
	region := (slow.region + 1) % len(regions)
	k := c.client(region, c.nearest(region)...)
	defer k.Close()
	_ = pause(ctx, revokeAfter) // the polls check ctx
	ctx, cancel := context.WithTimeout(ctx, recoveryLimit)
	defer cancel()
	requested, id := time.Now(), client.NewRequestID()
	err := testcluster.Poll(ctx, recoveryLimit, 100*time.Millisecond, func() error {
		in := wire.RevokeCertificates{Issuer: issuer, Serials: []string{cert.Serial}, Reason: lifecycle.Superseded}
		_, err := k.RevokeCertificates(ctx, in, client.Wait(wire.Committed, 0), client.WithRequestID(id))
		return err
	})
	responded := time.Now()
	for _, n := range c.nodes {
		if err == nil && n != slow {
			err = testcluster.Poll(ctx, recoveryLimit, 100*time.Millisecond, func() error { return n.checkRevoked(ctx, cert) })
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "regions: revoke with a slow leader:", err)
		return notRecovered, notRecovered
	}
	return time.Since(requested), time.Since(responded)
}

// checkRevoked fails unless the node serves a CRL that has the certificate.
func (n *node) checkRevoked(ctx context.Context, cert *wire.IssuedCertificate) error {
	url := fmt.Sprintf("http://%s/crl/%s/%s.crl", n.addr(7601), issuer, cert.IssuerKID)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	web := http.Client{Transport: &http.Transport{DialContext: n.host.Dial, DisableKeepAlives: true}}
	resp, err := web.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	der, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	list, err := x509.ParseRevocationList(der)
	if err != nil {
		return fmt.Errorf("%s: %s: %w", url, resp.Status, err)
	}
	serial, ok := new(big.Int).SetString(cert.Serial, 16)
	if !ok {
		return fmt.Errorf("the serial number %q is not hexadecimal", cert.Serial)
	}
	for _, e := range list.RevokedCertificateEntries {
		if e.SerialNumber.Cmp(serial) == 0 {
			return nil
		}
	}
	return fmt.Errorf("CRL %s of %s lacks %s", list.Number, n.name, cert.Serial)
}
