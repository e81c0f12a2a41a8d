//go:build linux && cgo

package main

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chancery-project/chancery/transport/wire"
)

// acmeCallers is more than issueCallers: of the five requests of an order one issues, and as many
// certificates should share an entry of the log.
const acmeCallers = 96

// longRounds is how much longer a round is than elsewhere. An order takes four requests, and while
// the callers end one after the other, fewer certificates share an entry than before.
const longRounds = 4

// startACME lets ACME clients ask the issuer.
func (b *bench) startACME() (*pkiCluster, error) {
	p, err := b.startPKI()
	if err != nil {
		return nil, err
	}
	if _, err := p.client.SetIssuer(b.ctx, issuerName, wire.IssuerTerms{ACME: &[]string{"server"}}); err != nil {
		return nil, fmt.Errorf("let ACME clients ask: %w", err)
	}
	return p, nil
}

// csr is the prepared request n, and its name.
func (p *pkiCluster) csr(n int) (der []byte, name string, err error) {
	n %= len(p.bodies)
	var ask wire.IssueCertificate
	if err := json.Unmarshal(p.bodies[n], &ask); err != nil {
		return nil, "", err
	}
	block, _ := pem.Decode([]byte(ask.CSR))
	return block.Bytes, fmt.Sprintf("host-%d.bench.example.com", n), nil
}

// acme compares an order by ACME, with a bound account, with `cert issue`.
func (b *bench) acme() error {
	p, err := b.startACME()
	if err != nil {
		return err
	}
	clients := make([]*acmeClient, acmeCallers)
	for i := range clients {
		if clients[i], err = p.newACMEClient(b, 1+i%nodes); err != nil {
			return err
		}
	}
	idle, err := p.idle(b.each)
	if err != nil {
		return err
	}
	var turn atomic.Int64
	orders := func(d time.Duration) (cpu, shared float64, err error) {
		first, err := p.index(b)
		if err != nil {
			return 0, 0, err
		}
		began := time.Now()
		before, err := p.cpu()
		if err != nil {
			return 0, 0, err
		}
		done, err := together(clients, func(c *acmeClient, began time.Time) (bool, error) {
			if time.Since(began) >= d {
				return false, nil
			}
			csr, name, err := p.csr(int(turn.Add(1)))
			if err == nil {
				err = c.order(csr, name)
			}
			return true, err
		})
		if err != nil {
			return 0, 0, err
		}
		after, err := p.cpu()
		if err != nil {
			return 0, 0, err
		}
		cpu = (float64((after - before).Microseconds()) - idle*time.Since(began).Seconds()) / float64(max(done, 1))
		last, err := p.index(b)
		return cpu, float64(done) / float64(max(last-first, 1)), err
	}
	if _, _, err := orders(b.each / 4); err != nil {
		return err
	}
	var costs, sharedByOrders, sharedByIssue []float64
	s := p.issuing(issueCallers)
	if err := b.alternate([]*side{s}, func(l *load, d time.Duration, _ int) (float64, error) {
		m, err := p.measure(b, l, longRounds*d)
		sharedByIssue = append(sharedByIssue, m.perEntry)
		return m.cpu - idle/m.perSecond, err
	}, func() (err error) {
		var us, shared float64
		if len(costs) == 0 {
			err = b.profileNodes(p.cluster, "order", func() (err error) { us, shared, err = orders(longRounds * b.each); return err })
		} else {
			us, shared, err = orders(longRounds * b.each)
		}
		costs, sharedByOrders = append(costs, us), append(sharedByOrders, shared)
		return err
	}); err != nil {
		return err
	}
	issue, order := median(s.results), median(costs)
	b.table.atMost("acme: CPU of three nodes an order / cert issue", order/issue, 1.5, "x", fmt.Sprintf("%.0f us to %.0f us, four signed messages an order; %.1f and %.1f certificates an entry", order, issue, median(sharedByOrders), median(sharedByIssue)))
	return nil
}

// idle is the CPU that the nodes use in a second without any client, in microseconds. On a busy
// machine, where few orders are made in a second, it would be counted to them.
func (p *pkiCluster) idle(d time.Duration) (float64, error) {
	before, err := p.cpu()
	if err != nil {
		return 0, err
	}
	began := time.Now()
	time.Sleep(2 * d)
	after, err := p.cpu()
	return float64((after - before).Microseconds()) / time.Since(began).Seconds(), err
}

// together has each client work until it has nothing left to do, and counts what they did.
func together(clients []*acmeClient, work func(*acmeClient, time.Time) (bool, error)) (int, error) {
	var wg sync.WaitGroup
	var done atomic.Int64
	failed := make(chan error, len(clients))
	began := time.Now()
	for _, c := range clients {
		wg.Go(func() {
			for {
				more, err := work(c, began)
				if err != nil {
					failed <- err
				}
				if err != nil || !more {
					return
				}
				done.Add(1)
			}
		})
	}
	wg.Wait()
	select {
	case err := <-failed:
		return int(done.Load()), err
	default:
		return int(done.Load()), nil
	}
}
