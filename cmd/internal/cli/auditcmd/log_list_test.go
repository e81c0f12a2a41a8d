package auditcmd_test

import (
	"strings"
	"testing"

	"github.com/chancery-project/chancery/cmd/internal/cli/clitest"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestLogList(t *testing.T) {
	const day = 24 * 60 * 60 * 1000
	node := clitest.Pages([]wire.LogEntry{
		{Number: 0, Event: wire.Event{At: 1 * day, Kind: "node.joined", Actor: "ann"}},
		{Number: 1, Event: wire.Event{At: 2 * day, Kind: "key.created", Key: "ci", Actor: "ann"}},
		{Number: 2, Event: wire.Event{At: 3 * day, Kind: "key.created", Key: "web", Actor: "bob"}},
		{Number: 3, Event: wire.Event{At: 4 * day, Kind: "key.revoked", Key: "ci", Actor: "bob", Reason: "keyCompromise", Detail: "stolen"}},
	})
	for flags, want := range map[string]string{
		"":                                      "0 1 2 3",
		"--key ci":                              "1 3",
		"--kind key":                            "1 2 3",
		"--kind key.created --principal bob":    "2",
		"--since 1970-01-03 --until 1970-01-05": "1 2",
		"--principal bob --limit 1":             "2",
		"--principal bob --limit 1 --cursor 3":  "3",
	} {
		got := clitest.Run(t, node, "log list -o name "+flags)
		if strings.Join(strings.Fields(got.Stdout), " ") != want {
			t.Errorf("%s: got %+v, want %s", flags, got, want)
		}
	}
	for flags, want := range map[string]string{
		"":                          "keyCompromise: stolen\n",
		"-o csv":                    ",keyCompromise,,,stolen\n",
		"--principal bob --limit 1": "--cursor 3",
		"--kind key.revokd":         "key.revoked",
	} {
		if got := clitest.Run(t, node, "log list "+flags); !strings.Contains(got.Stdout+got.Stderr, want) {
			t.Errorf("%s: got %+v, want %q", flags, got, want)
		}
	}
}

func TestLogListNamesConsumer(t *testing.T) {
	node := clitest.Pages([]wire.LogEntry{{Event: wire.Event{Kind: "consumer.exposed", Key: "web", Consumer: "edge", Detail: "web-01 accepted certificate 01"}}})
	for _, format := range []string{"table", "wide"} {
		if got := clitest.Run(t, node, "log list -o "+format); !strings.Contains(got.Stdout, "(consumer edge)") {
			t.Errorf("%s: %+v", format, got)
		}
	}
}
