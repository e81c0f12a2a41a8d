package api

import (
	"strconv"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestWebhookNeedsHTTPS(t *testing.T) {
	n := start(t)
	settings := n.ledger.View().Cluster().Settings
	settings.Webhooks = []lifecycle.Webhook{{Name: "chat", URL: "http://elsewhere.test/hook", Kinds: []string{"key"}}}
	body := wire.SetCluster{Settings: settings}
	match := strconv.Quote(strconv.FormatUint(n.ledger.View().Cluster().Rev, 10))
	refused(t, n.ask("admin", "PUT", wire.PathCluster, body, "If-Match", match), wire.Invalid) // not https
	body.Settings.Webhooks[0].URL = "https://elsewhere.test/hook"
	if r := n.ask("admin", "PUT", wire.PathCluster, body, "If-Match", match); r.status != 200 {
		t.Fatalf("set the webhook: %d %s", r.status, r.body)
	}
}
