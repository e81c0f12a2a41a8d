package awskms

import (
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/hsmtest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const testAccessKey = "TESTACCESSKEY"

// TestMain replaces the AWS settings of the environment, so that no test can use real credentials
// or the instance metadata service.
func TestMain(m *testing.M) {
	if err := isolateFromAWS(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

func isolateFromAWS() error {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			if err := os.Unsetenv(name); err != nil {
				return err
			}
		}
	}
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": testAccessKey, "AWS_SECRET_ACCESS_KEY": "test", "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
	} {
		if err := os.Setenv(name, value); err != nil {
			return err
		}
	}
	return nil
}

// openAt opens a store on a loopback endpoint.
func openAt(t testing.TB, endpoint string, now func() time.Time, change func(*hsm.Config)) *Store {
	t.Helper()
	cfg := hsm.Config{Driver: hsm.DriverAWSKMS, ClusterID: "c1", AWSKMS: hsm.AWSKMSConfig{Region: testRegion, Endpoint: endpoint, Namespace: "test/n1"}}
	if change != nil {
		change(&cfg)
	}
	if !strings.HasPrefix(cfg.AWSKMS.Endpoint, "http://") { // Validate only allows that for loopback
		t.Fatalf("%q is not a loopback endpoint", cfg.AWSKMS.Endpoint)
	}
	s, err := open(hsmtest.Context(t), cfg, slog.New(slog.DiscardHandler), now)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// hold occupies every slot, as requests to a stalled KMS would.
func (s *Store) hold() (release func()) {
	for range cap(s.slots) {
		s.slots <- struct{}{}
	}
	return func() {
		for range cap(s.slots) {
			<-s.slots
		}
	}
}

func holdStore(_ testing.TB, ks hsm.KeyStore) func() { return ks.(interface{ hold() func() }).hold() }

func TestConformance(t *testing.T) {
	hsmtest.Run(t, func(t *testing.T) hsmtest.Factory {
		f := newFakeKMS(t)
		return hsmtest.Factory{
			Open: func(_ testing.TB, change func(*hsm.Config)) hsm.KeyStore {
				s := f.open(change)
				f.advance(consistencyWindow) // until then, an absent key is ErrNotVisible
				return s
			},
			Hold: holdStore, Offers: lifecycle.Algorithms, MinMessage: 1, MaxMessage: maxMessage,
		}
	})
}
