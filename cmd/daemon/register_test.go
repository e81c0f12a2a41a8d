package daemon

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestHoldFormat(t *testing.T) {
	older := &lifecycle.Cluster{Format: command.MaxFormat - 1}
	for _, c := range []struct {
		hold    bool
		cluster *lifecycle.Cluster
		want    uint64
	}{
		{false, older, command.MaxFormat},
		{true, older, older.Format},
		{true, &lifecycle.Cluster{Format: command.MaxFormat}, command.MaxFormat},
		{true, nil, command.MaxFormat},
	} {
		config := Config{HoldFormat: c.hold}
		if got := config.reportedFormat(c.cluster); got != c.want {
			t.Errorf("hold_format = %v in %+v: got %d, want %d", c.hold, c.cluster, got, c.want)
		}
	}
}
