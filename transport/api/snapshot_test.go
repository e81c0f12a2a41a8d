package api

import (
	"context"
	"errors"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestSlowSnapshot: whoever asks for one hears soon that it comes, however long it takes to
// cut. A failure after that breaks the stream off.
func TestSlowSnapshot(t *testing.T) {
	for name, failure := range map[string]error{"it comes": nil, "it fails": errors.New("the disk is gone")} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				cut := make(chan struct{})
				n := startInMemory(t, func(c *Config) {
					c.Snapshot = func(_ context.Context, w io.Writer) error {
						<-cut
						if failure != nil {
							return failure
						}
						_, err := w.Write([]byte("a snapshot"))
						return err
					}
				})
				r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, n.server.URL+wire.PathSnapshot, nil)
				if err != nil {
					t.Fatal(err)
				}
				r.Header.Set("Authorization", wire.BearerScheme+secrets["admin"])
				began := time.Now()
				answer, err := n.client().Do(r) // returns with the headers
				close(cut)
				if err != nil {
					t.Fatal(err)
				}
				defer answer.Body.Close()
				if took := time.Since(began); answer.StatusCode != http.StatusOK || took < headersAfter {
					t.Errorf("%s after %s", answer.Status, took)
				}
				b, err := io.ReadAll(answer.Body)
				if (err != nil) != (failure != nil) || failure == nil && string(b) != "a snapshot" {
					t.Errorf("read %q, %v", b, err)
				}
			})
		})
	}
}

func TestSnapshotSendsOnlyArchiveFilesOfTheState(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := startInMemory(t, func(c *Config) {
			c.CopyArchive = func(io.Writer, *lifecycle.Archive) error { return errors.New("a file was read") }
		})
		path := wire.PathSnapshot + "?" + wire.QueryArchive + "=log-1.archive"
		_ = refused(t, n.ask("admin", "GET", path, nil), wire.NotFound)
		_ = refused(t, n.ask("auditor", "GET", path, nil), wire.Denied)
	})
}
