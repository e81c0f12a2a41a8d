//go:build devices

package awskms

import (
	"context"
	"errors"
	"flag"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

var accountRegion = flag.String("aws-region", "", "run TestAccount in this AWS Region, which creates billed keys")

// accountCredentials are read before TestMain replaces them.
var accountCredentials = map[string]string{
	"AWS_ACCESS_KEY_ID":     os.Getenv("AWS_ACCESS_KEY_ID"),
	"AWS_SECRET_ACCESS_KEY": os.Getenv("AWS_SECRET_ACCESS_KEY"),
	"AWS_SESSION_TOKEN":     os.Getenv("AWS_SESSION_TOKEN"),
}

func TestAccount(t *testing.T) {
	if *accountRegion == "" {
		t.Skip("run make aws-kms-account to test a real AWS account")
	}
	if accountCredentials["AWS_ACCESS_KEY_ID"] == "" {
		t.Fatal(`no credentials: run eval "$(aws configure export-credentials --format env)"`)
	}
	for name, value := range accountCredentials {
		t.Setenv(name, value)
	}
	testAccount(t, *accountRegion, "")
}

func TestFakeKMSAccount(t *testing.T) {
	f := newFakeKMS(t)
	testAccount(t, testRegion, f.url)
	if n := f.billedImports(); n > 0 {
		t.Errorf("the test left %d keys", n)
	}
}

// testAccount imports a key of each algorithm, signs with it, and schedules its deletion.
func testAccount(t *testing.T, region, endpoint string) {
	cfg := hsm.Config{Driver: hsm.DriverAWSKMS, ClusterID: "test", Dir: t.TempDir(),
		AWSKMS: hsm.AWSKMSConfig{Region: region, Endpoint: endpoint, Namespace: "test/n1"}}
	s, err := Open(t.Context(), cfg, slog.New(slog.NewTextHandler(t.Output(), nil)))
	check(t, err)
	t.Cleanup(func() { check(t, s.Close()) })
	if h := s.Health(); !h.OK {
		t.Fatal(h.Why)
	}
	for _, alg := range []lifecycle.Algorithm{lifecycle.ES256, lifecycle.ES384, lifecycle.RS256, lifecycle.PS256} {
		t.Run(string(alg), func(t *testing.T) {
			x, ctx := newTransfer(t, alg), context.WithoutCancel(t.Context())
			defer eventually(t, func() error { return x.cancel(ctx, s) })
			eventually(t, func() error { return x.run(ctx, s) })
			eventually(t, func() error {
				input := hsmtest.InputFor(alg, "imported")
				sig, err := s.Sign(ctx, x.ref(), input)
				if err != nil {
					return err
				}
				return hsm.VerifySignature(alg, x.SPKI, input, sig)
			})
		})
	}
}

// eventually retries step while eventual consistency or throttling can explain its error.
func eventually(t *testing.T, step func() error) {
	t.Helper()
	deadline := time.Now().Add(consistencyWindow)
	for err := step(); err != nil; err = step() {
		stale := errors.Is(err, hsm.ErrNotVisible) || errors.Is(err, hsm.ErrDenied) || errors.Is(err, hsm.ErrUnavailable)
		if (!stale && !errors.Is(err, hsm.ErrBusy)) || time.Now().After(deadline) {
			t.Fatal(err)
		}
		t.Log("retrying:", err)
		time.Sleep(retryInterval)
	}
}
