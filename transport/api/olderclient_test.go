package api

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// The headers of clients that cannot replace an object. The fixture sends Go's default User-Agent.
var olderClients = map[string][]string{
	"too old":   {wire.HeaderFormat, strconv.FormatUint(command.MinServedFormat-1, 10)},
	"no format": {wire.HeaderFormat, ""},
}

func TestOlderClientCannotReplaceAnObject(t *testing.T) {
	n := start(t)
	n.create(createCI)
	consumer := wire.RegisterConsumer{Name: "app", Owner: "o", Keys: []string{"ci"}}
	get[wire.ConsumerRegistration](t, n.ask("admin", "POST", wire.PathConsumers, consumer))
	profile := wire.SetProfile{Terms: compose.BuiltinProfiles()["server"]}
	get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathProfile, "web"), profile))

	put := func(path string, body any, revision uint64, headers []string) reply {
		return n.ask("admin", "PUT", path, body, slices.Concat(headers, []string{"If-Match", wire.ETag(revision)})...)
	}
	for what, replace := range map[string]func(query string, headers []string) reply{
		"the cluster's settings": func(query string, headers []string) reply {
			c := n.ledger.View().Cluster()
			return put(wire.PathCluster+query, wire.SetCluster{Settings: c.Settings}, c.Rev, headers)
		},
		"the policy of ci": func(query string, headers []string) reply {
			k := n.ledger.View().Key("ci")
			return put(wire.Path(wire.PathPolicy, "ci")+query, wire.SetPolicy{Policy: k.Policy}, k.PolicyVersion, headers)
		},
		"consumer app": func(query string, headers []string) reply {
			return put(wire.Path(wire.PathConsumer, "app")+query, consumer, n.ledger.View().Consumer("app").Rev, headers)
		},
		"profile web": func(query string, headers []string) reply {
			return n.ask("admin", "POST", wire.Path(wire.PathProfile, "web")+query, profile, headers...)
		},
		"profile server": func(query string, headers []string) reply { // built in
			return n.ask("admin", "POST", wire.Path(wire.PathProfile, "server")+query, profile, headers...)
		},
	} {
		for client, headers := range olderClients {
			for _, query := range []string{"", "?plan=true"} {
				e := refused(t, replace(query, headers), wire.Invalid)
				if !strings.Contains(e.Message, "cannot replace "+what) || !strings.Contains(e.Hint, "upgrade the CLI") {
					t.Errorf("%s, %s: got %+v, want the cause and a hint to upgrade", what, client, e)
				}
			}
		}
		for client, headers := range map[string][]string{
			"the last release": {wire.HeaderFormat, strconv.FormatUint(command.MinServedFormat, 10)},
			"curl":             {wire.HeaderFormat, "", "User-Agent", "curl/8.0"},
			"no User-Agent":    {wire.HeaderFormat, "", "User-Agent", ""},
		} {
			if r := replace("", headers); r.status >= 300 {
				t.Errorf("%s, %s: got %d: %s", what, client, r.status, r.body)
			}
		}
	}
	_ = refused(t, n.ask("admin", "POST", wire.Path(wire.PathProfile, "web"), profile, wire.HeaderFormat, "new"), wire.Invalid)
}

func TestOlderClientCanCreateAndRevoke(t *testing.T) {
	for _, headers := range olderClients {
		n := start(t)
		n.create(createCI)
		get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathProfile, "web"), wire.SetProfile{Terms: compose.BuiltinProfiles()["server"]}, headers...))
		get[wire.ConsumerRegistration](t, n.ask("admin", "POST", wire.PathConsumers, wire.RegisterConsumer{Name: "app", Owner: "o", Keys: []string{"ci"}}, headers...))
		get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathRevoke, "ci"), wire.Revoke{Reason: lifecycle.KeyCompromise}, headers...))
	}
}

func TestOmittedPurposesNarrowAProfileWithAWarning(t *testing.T) {
	n := start(t)
	terms := compose.BuiltinProfiles()["server"]
	terms.ExtendedUsage = nil
	n.ledger.Must(t, &command.SetProfile{Name: "p", Terms: terms})
	op := get[wire.Operation](t, n.ask("admin", "POST", wire.Path(wire.PathProfile, "p"), wire.SetProfile{Terms: terms}))
	got := n.ledger.View().Profile("p").ExtendedUsage
	if !slices.Equal(got, []string{"serverAuth"}) || !strings.Contains(strings.Join(op.Warnings, "\n"), "no longer allows any purpose") {
		t.Errorf("stored the purposes %q, with warnings %q", got, op.Warnings)
	}
}
