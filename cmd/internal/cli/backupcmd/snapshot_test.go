package backupcmd_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"net/http"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/snapshot"
)

// newerSnapshot returns a snapshot in the next state format, with one row in an unknown table.
func newerSnapshot() []byte {
	withSum := func(b []byte) []byte {
		sum := sha256.Sum256(b)
		return append(b, sum[:]...)
	}
	header := command.Marshal(struct {
		snapshot.Header
		Unknown bool `cbor:"99,keyasint"`
	}{snapshot.Header{ClusterID: "c1", Format: command.MaxFormat + 1}, true})
	b := binary.BigEndian.AppendUint32([]byte("CHCYSNAP\x00\x01"), uint32(len(header)))
	b = withSum(append(b, header...))
	b = append(b, "T\x06future"+"R\x00\x00\x00\x03\x00\x00\x00\x03keyrow"+"E"...)
	return withSum(append(binary.BigEndian.AppendUint64(b, 1), 'Z'))
}

func TestSaveSnapshotOfNewerFormat(t *testing.T) {
	t.Chdir(t.TempDir())
	whole := newerSnapshot()
	for _, c := range []struct {
		line string
		body []byte
		code int
		want string
	}{
		{"snapshot save a.snap", whole, 0, "warning: only the checksums"},
		{"snapshot save b.snap -o json", whole, 0, "warning: only the checksums"},
		{"snapshot inspect a.snap", nil, 5, "upgrade this binary"},
		{"snapshot save truncated.snap", whole[:len(whole)-1], 5, "not a valid snapshot"},
		{"snapshot save damaged.snap", bytes.Replace(whole, []byte("keyrow"), []byte("keyRow"), 1), 5, "not a valid snapshot"},
		{"restore a.snap --check", nil, 5, "upgrade this binary"},
		{"restore a.snap --check --unverified", nil, 2, "cannot be used together"},
		{"restore a.snap --plan", nil, 5, "upgrade this binary"},
		{"restore truncated.snap --check", nil, 5, "upgrade this binary"},
		{"restore damaged.snap --check", nil, 5, "upgrade this binary"},
	} {
		got := clitest.Run(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(c.body) }, c.line)
		if got.Code != c.code || !strings.Contains(got.Stdout+got.Stderr, c.want) {
			t.Errorf("%s: got %+v, want exit %d and %q", c.line, got, c.code, c.want)
		}
	}
}
