package crl_test

import (
	"bytes"
	"io/fs"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/publish/crl"
)

func TestMakerOnFullDisk(t *testing.T) {
	f := buildMaker(t)
	var log bytes.Buffer
	f.maker.Logger = slog.New(slog.NewTextHandler(&log, nil))
	attempts := 0
	store, err := crl.OpenStore(f.dir, func(path string, _ []byte) error {
		if strings.Contains(path, f.Corp[0].KID) {
			attempts++
		}
		return &fs.PathError{Op: "write", Path: path, Err: syscall.ENOSPC}
	})
	if err != nil {
		t.Fatal(err)
	}
	f.maker.Store = store
	for range 70 {
		f.maker.RunDue(t.Context())
		f.Ledger.Pass(t, time.Second)
	}
	if messages := strings.Count(log.String(), "kid="+f.Corp[0].KID); attempts != 14 || messages != 2 {
		t.Errorf("%d attempts and %d messages in 70 s, want 14 and 2", attempts, messages)
	}
}
