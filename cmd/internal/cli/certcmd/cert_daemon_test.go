package certcmd

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// upkeep is a renewer with a clock of its own: time passes only while it sleeps.
type upkeep struct {
	*renewer
	t       *testing.T
	at      time.Time
	end     time.Time // the loop is told to stop then
	cert    *x509.Certificate
	ttl     time.Duration
	renewed []time.Time
	ids     []string
	reloads int
	answer  func() error // of a renewal; nil = it is issued
	reload  func() error
}

func newUpkeep(t *testing.T, ttl time.Duration, share float64) *upkeep {
	u := &upkeep{t: t, at: time.Date(2026, 11, 23, 0, 0, 0, 0, time.UTC), ttl: ttl}
	u.cert, u.end = u.issue(), u.at.Add(10*ttl)
	n := 0
	u.renewer = &renewer{file: "a.pem", share: share, log: slog.New(slog.DiscardHandler),
		now:    func() time.Time { return u.at },
		random: func() float64 { return 0.5 },
		newID:  func() string { n++; return fmt.Sprint(n) }}
	u.info = func(context.Context, *renewable) (*wire.RenewalInfo, error) { return &wire.RenewalInfo{}, nil }
	u.loaded = func(context.Context) error {
		u.reloads++
		if u.reload != nil {
			return u.reload()
		}
		return nil
	}
	renew := func(_ context.Context, cert *x509.Certificate, id string) (*wire.IssuedCertificate, error) {
		if u.at.After(cert.NotAfter) {
			t.Errorf("asked at %s with a certificate until %s", u.at, cert.NotAfter)
		}
		u.ids = append(u.ids, id)
		if u.answer != nil {
			if err := u.answer(); err != nil {
				return nil, err
			}
		}
		u.cert, u.renewed = u.issue(), append(u.renewed, u.at)
		return &wire.IssuedCertificate{Serial: "01", NotAfter: wire.AsTime(u.cert.NotAfter)}, nil
	}
	u.load = loadX509(func() (*x509.Certificate, error) { return u.cert, nil }, renew)
	return u
}

func (u *upkeep) issue() *x509.Certificate {
	serial := lifecycle.NewSerial(lifecycle.Instant(u.at.UnixMilli()), [13]byte{})
	return &x509.Certificate{SerialNumber: new(big.Int).SetBytes(serial[:]), NotBefore: u.at.Add(-5 * time.Minute), NotAfter: u.at.Add(u.ttl)}
}

func (u *upkeep) live() error {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	looks := 0
	u.sleep = func(_ context.Context, d time.Duration) {
		if looks++; looks > 100_000 || d < 0 {
			u.t.Fatalf("look %d, sleep %s", looks, d)
		}
		if u.at = u.at.Add(max(d, time.Millisecond)); u.at.After(u.end) {
			stop()
		}
	}
	return u.run(ctx)
}

func TestRenewsInTime(t *testing.T) {
	u := newUpkeep(t, 24*time.Hour, 2.0/3)
	began := u.at
	if err := u.live(); err != nil {
		t.Fatal(err)
	}
	if n := len(u.renewed); n < 13 || n > 15 || u.reloads != n+1 || len(slices.Compact(u.ids)) != n {
		t.Errorf("%d renewals, %d reloads, ids %v", n, u.reloads, u.ids)
	}
	if first := u.renewed[0].Sub(began); first < 16*time.Hour || first > 18*time.Hour {
		t.Errorf("first renewal after %s", first)
	}
}

func TestDaemonSurvivesUneditableRootOut(t *testing.T) {
	u := newUpkeep(t, time.Hour, 2.0/3)
	errRoot := rootOutError("cannot edit root.p7b")
	u.load = loadX509(func() (*x509.Certificate, error) { return u.cert, nil },
		func(_ context.Context, _ *x509.Certificate, id string) (*wire.IssuedCertificate, error) {
			u.cert, u.ids = u.issue(), append(u.ids, id)
			return &wire.IssuedCertificate{NotAfter: wire.AsTime(u.cert.NotAfter)}, errRoot
		})
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	u.sleep = func(_ context.Context, d time.Duration) {
		u.at = u.at.Add(d)
		if len(u.ids) >= 3 && !u.stale {
			stop()
		}
	}
	err := u.issueAndRun(ctx, func(id string) error {
		u.ids = append(u.ids, id)
		return errRoot
	})
	if err != nil || u.reloads != 3 || !slices.Equal(u.ids, []string{"1", "2", "3"}) {
		t.Errorf("got %v after %d reloads, with the request IDs %v", err, u.reloads, u.ids)
	}
}

// TestRenewsWhatIsShort: the five minutes by which a certificate is back-dated are not
// part of its life.
func TestRenewsWhatIsShort(t *testing.T) {
	u := newUpkeep(t, time.Minute, 2.0/3)
	if err := u.live(); err != nil {
		t.Fatal(err)
	}
	if n := len(u.renewed); n < 12 || n > 15 {
		t.Errorf("%d renewals in ten lives", n)
	}
}

// TestRenewsAfterOutage: the same request for as long as it may be answered, and the end
// of the outage is noticed in time.
func TestRenewsAfterOutage(t *testing.T) {
	u := newUpkeep(t, 24*time.Hour, 2.0/3)
	back := u.at.Add(20 * time.Hour)
	u.end = u.at.Add(23 * time.Hour)
	u.answer = func() error {
		if u.at.Before(back) {
			return &client.OutcomeUnknown{RequestID: u.id, Err: errors.New("lost")}
		}
		return nil
	}
	if err := u.live(); err != nil {
		t.Fatal(err)
	}
	if len(u.renewed) != 1 || u.renewed[0].Sub(back) > lastBackoff {
		t.Errorf("renewed at %v, the cluster was back at %s", u.renewed, back)
	}
	if u.ids[0] != u.ids[1] || u.ids[0] == u.ids[len(u.ids)-1] || len(u.ids) > 100 {
		t.Errorf("%d attempts: %v", len(u.ids), u.ids)
	}
}

func TestRenewalEnds(t *testing.T) {
	revoked := wire.Errorf(wire.CertificateRevoked, "certificate 01 was revoked")
	for name, c := range map[string]struct {
		answers []error // the last one again and again
		want    wire.Code
		times   int
	}{
		"expired":                        {[]error{wire.Errorf(wire.Denied, "no")}, wire.CertificateExpired, 0},
		"revoked":                        {[]error{revoked}, wire.CertificateRevoked, 1},
		"what was announced was revoked": {[]error{&client.OutcomeUnknown{RequestID: "1", Err: errors.New("lost")}, revoked, revoked}, wire.CertificateRevoked, 3},
	} {
		u := newUpkeep(t, time.Hour, 0.5)
		u.answer = func() error { return c.answers[min(len(u.ids), len(c.answers))-1] }
		err := u.live()
		if wire.CodeOf(err) != c.want || cmdutil.DescribeError(err).Exit != cmdutil.ExitRefused || c.times > 0 && len(u.ids) != c.times {
			t.Errorf("%s: %v after %v", name, err, u.ids)
		}
		if name == "what was announced was revoked" && u.ids[2] == u.ids[1] {
			t.Errorf("%s: the request that is known as revoked came again: %v", name, u.ids)
		}
	}
}

// TestReloadIsTriedAgain: the server must not keep the old certificate until it ends.
func TestReloadIsTriedAgain(t *testing.T) {
	u := newUpkeep(t, time.Hour, 0.5)
	u.end = u.at.Add(50 * time.Minute)
	u.reload = func() error {
		if u.reloads == 1 || u.reloads > 4 {
			return nil
		}
		return errors.New("ended with exit code 1")
	}
	var log strings.Builder
	u.log = slog.New(slog.NewTextHandler(&log, nil))
	if err := u.live(); err != nil {
		t.Fatal(err)
	}
	if len(u.renewed) != 1 || u.reloads != 5 {
		t.Errorf("%d renewals, %d reloads", len(u.renewed), u.reloads)
	}
	if strings.Count(log.String(), "succeeded after a retry") != 1 {
		t.Errorf("the log should report the recovery once:\n%s", &log)
	}
}

// TestRenewsThoughReloadFails: a server that is down, or a wrong command, must not let
// the certificate end.
func TestRenewsThoughReloadFails(t *testing.T) {
	u := newUpkeep(t, time.Hour, 0.5)
	u.reload = func() error { return errors.New("not running") }
	if err := u.live(); err != nil {
		t.Fatal(err)
	}
	if n := len(u.renewed); n < 15 || n > 20 || u.reloads < 10*12 {
		t.Errorf("%d renewals and %d reloads in ten lives", n, u.reloads)
	}
}

// TestNoProgress: a CA certificate that ends soon gives no longer life, however often it
// is asked.
func TestNoProgress(t *testing.T) {
	u := newUpkeep(t, time.Hour, 0.5)
	old := u.cert
	u.answer = func() error { u.ttl = old.NotAfter.Sub(u.at); return nil }
	if err := u.live(); wire.CodeOf(err) != wire.CertificateExpired || len(u.ids) > 100 {
		t.Errorf("%v after %d requests", err, len(u.ids))
	}
}

func TestParseShare(t *testing.T) {
	for text, want := range map[string]float64{"2/3": 2.0 / 3, "0.5": 0.5, "70%": 0.7} {
		if got, err := parseShare(text); err != nil || got < want-1e-9 || got > want+1e-9 {
			t.Errorf("%s = %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "0", "1", "2", "-1/2", "1/0", "0/0", "NaN", "3/2", "2/3%", "half", "99%"} {
		if got, err := parseShare(text); err == nil {
			t.Errorf("%q = %v", text, got)
		}
	}
}

func TestDaemonRenewsWhenItsCAIsLost(t *testing.T) {
	const day = 24 * time.Hour
	u := newUpkeep(t, 30*day, 2.0/3)
	first, lostAt := u.cert, u.at.Add(day+time.Minute)
	u.end = u.at.Add(5 * day)
	u.info = func(_ context.Context, cert *renewable) (*wire.RenewalInfo, error) {
		if !cert.notAfter.Equal(first.NotAfter) || u.at.Before(lostAt) {
			return nil, context.DeadlineExceeded // must not trigger a renewal
		}
		return &wire.RenewalInfo{RenewEarlyAt: wire.AsTime(lostAt)}, nil
	}
	if err := u.live(); err != nil || len(u.renewed) != 1 || u.renewed[0].Sub(lostAt).Abs() > renewalInfoInterval {
		t.Errorf("renewed at %v, %v; want once, soon after %s", u.renewed, err, lostAt)
	}
}

func TestFirstIssuanceWaitsForCluster(t *testing.T) {
	for _, last := range []error{nil, wire.Errorf(wire.Denied, "no role")} {
		u := newUpkeep(t, time.Hour, 0.5)
		ctx, cancel := context.WithCancel(t.Context())
		u.sleep = func(context.Context, time.Duration) {}
		u.loaded = func(context.Context) error { cancel(); return nil }
		results := []error{&client.Unavailable{Err: errors.New("down")}, &client.OutcomeUnknown{Err: errors.New("lost")}, last}
		ids := map[string]bool{}
		err := u.issueAndRun(ctx, func(id string) (err error) {
			ids[id], err, results = true, results[0], results[1:]
			return err
		})
		if !errors.Is(err, last) || len(results) > 0 || len(ids) != 1 || (ctx.Err() != nil) != (last == nil) {
			t.Errorf("got %v with request ids %v and %d attempts left, want %v", err, ids, len(results), last)
		}
		cancel()
	}
}

func TestDaemonWaitsForALongerChain(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		ttl        time.Duration // of the first certificate; its chain ends after ten days
		extendedIn time.Duration
		renewals   int
	}{
		"expires with its CA":               {10 * day, 9 * day, 1},
		"CA is renewed at the last moment":  {10 * day, 10*day - 3*time.Minute, 1},
		"outlasts its root":                 {30 * day, 2 * day, 1},
		"outlasts its root, and is overdue": {12 * day, 9 * day, 1},
		"chain is never renewed":            {10 * day, 100 * day, 0},
	} {
		t.Run(name, func(t *testing.T) {
			u := newUpkeep(t, c.ttl, 2.0/3)
			var log strings.Builder
			u.log = slog.New(slog.NewTextHandler(&log, nil))
			first, chainEnd, extendedAt := u.cert, u.at.Add(10*day), u.at.Add(c.extendedIn)
			u.ttl = 30 * day
			u.end = chainEnd.Add(-time.Second)
			u.info = func(context.Context, *renewable) (*wire.RenewalInfo, error) {
				info := new(wire.RenewalInfo)
				if u.cert != first {
					return info, nil
				}
				outlasts := first.NotAfter.After(chainEnd)
				if outlasts {
					info.Deadline = &wire.ChainDeadline{At: wire.AsTime(chainEnd)}
				}
				if u.at.Before(extendedAt) {
					info.WaitReason = "the chain is too short"
				} else if outlasts {
					info.RenewEarlyAt = wire.AsTime(extendedAt)
				}
				return info, nil
			}
			if err := u.live(); err != nil || len(u.renewed) != c.renewals {
				t.Fatalf("renewed at %v, %v; want %d renewals", u.renewed, err, c.renewals)
			}
			for _, at := range u.renewed {
				if at.Before(extendedAt) || at.Sub(extendedAt) > renewalInfoInterval {
					t.Errorf("renewed at %s, and the chain at %s", at, extendedAt)
				}
			}
			if waited := c.extendedIn > 7*day; strings.Contains(log.String(), "the chain is too short") != waited {
				t.Errorf("the log should have the reason: %t", waited)
			}
		})
	}
}
