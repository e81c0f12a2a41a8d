//go:build !clientonly && !windows

package servercmd

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/chancery-project/chancery/authority/hsm"
)

// failingCustodian is a token that cannot create a transport key.
type failingCustodian struct {
	hsm.KeyStore
	hsm.Custodian
	err error
}

func (failingCustodian) Driver() string { return hsm.DriverPKCS11 }

func (f failingCustodian) TransportKey(context.Context, hsm.ObjectID) ([]byte, error) {
	return nil, f.err
}

func (failingCustodian) DestroyTransportKey(context.Context, hsm.ObjectID) error { return nil }

func TestSharedKeyFailureIsNotALimit(t *testing.T) {
	for cause, want := range map[error]string{
		hsm.ErrCannotWrap:  "none",
		hsm.ErrUnsupported: "none",
		hsm.ErrUnavailable: "unknown",
		hsm.ErrBusy:        "unknown",
		hsm.ErrDenied:      "unknown",
		context.Canceled:   "unknown",
		errors.Join(hsm.ErrCannotWrap, hsm.ErrUnavailable): "unknown",
	} {
		s, err := checkSharedKeys(t.Context(), failingCustodian{err: cause}, false)
		if text := sharedKeysText(s); err != nil || !strings.HasPrefix(text, want) || errors.Is(s.failure, cause) != (want == "unknown") {
			t.Errorf("%v: %q, failure %v, %v; want %s", cause, text, s.failure, err, want)
		}
	}
}

// deniedImporter is AWS KMS with an IAM policy that permits CreateKey, but no import.
type deniedImporter struct {
	failingCustodian
	emptyKeys map[hsm.ObjectID]bool
}

func (deniedImporter) Driver() string { return hsm.DriverAWSKMS }

func (d deniedImporter) TransportKeyFor(_ context.Context, spec hsm.Spec) ([]byte, error) {
	d.emptyKeys[spec.ID] = true
	return nil, hsm.ErrDenied
}

func (d deniedImporter) DestroyTransportKey(_ context.Context, id hsm.ObjectID) error {
	delete(d.emptyKeys, id)
	return nil
}

func TestSharedKeyCheckPassesWithoutImportPermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := deniedImporter{emptyKeys: map[hsm.ObjectID]bool{}}
		s, err := checkSharedKeys(t.Context(), store, false)
		if err != nil || s.failure != nil {
			t.Fatalf("checkSharedKeys = %v, with the failure %v", err, s.failure)
		}
		if text := sharedKeysText(s); s.Receives || !strings.HasPrefix(text, "not tested") {
			t.Errorf("shared keys: %s (%+v)", text, s)
		}
		if len(store.emptyKeys) > 0 {
			t.Errorf("%d keys remain", len(store.emptyKeys))
		}
	})
}
