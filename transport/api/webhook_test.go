package api

import (
	"encoding/json"
	"strconv"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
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

func TestWebhookURLNeedsClusterWrite(t *testing.T) {
	n := start(t)
	withURL := func(url string) lifecycle.Settings {
		settings := n.ledger.View().Cluster().Settings
		settings.Webhooks = []lifecycle.Webhook{{Name: "chat", URL: url, Kinds: []string{"key"}}}
		return settings
	}
	put := func(settings lifecycle.Settings) reply {
		return n.ask("admin", "PUT", wire.PathCluster, wire.SetCluster{Settings: settings, Comment: "why"}, "If-Match", wire.ETag(n.ledger.View().Cluster().Rev))
	}
	key := ledgertest.PrincipalKey("root")
	n.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "root", Kind: lifecycle.Person,
		Certs: []string{ledgertest.KeyHash(key)}, Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}}})
	signed := n.ledger.SignedCommand(t, "root", key, &command.SetSettings{Settings: withURL("https://chat.test:8443?a=1&b=hush")})
	if o, err := n.ledger.Propose(t.Context(), signed); err != nil || !o.OK() {
		t.Fatal(o.Err(), err)
	}
	read := get[wire.Cluster](t, n.ask("signer", "GET", wire.PathCluster, nil)).Settings
	if got := read.Webhooks[0].URL; got != "https://chat.test:8443#redacted" {
		t.Errorf("a signer reads %s", got)
	}
	if e := refused(t, put(read), wire.Invalid); !strings.Contains(e.Message, "redacted") {
		t.Errorf("storing the redacted URL: %v", e)
	}

	const sshKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAILM+rvN+ot98qgEN796jTiQfZfG1KaT0PtFDJ/XFSqti"
	annToken := wire.TokenPrefix + "ann"
	n.ledger.Must(t, &command.AddPrincipal{Principal: command.PrincipalRecord{Name: "ann", Kind: lifecycle.Person, SSHKeys: []string{sshKey},
		Grants: []lifecycle.Grant{{Role: lifecycle.Approver, Keys: "*"}}}})
	n.ledger.Must(t, &command.AddToken{ID: "token-ann", Principal: "ann", Hash: tokenHash(annToken), ExpiresAt: n.clock.At().Add(lifecycle.Day)})
	governed := n.ledger.View().Cluster().Settings
	for _, verb := range []lifecycle.ApprovalVerb{lifecycle.ApprovePrincipals, lifecycle.ApproveCluster} {
		governed.Approvals = append(governed.Approvals, lifecycle.ApprovalRule{Verb: verb, Needs: 1, Approvers: []string{"ann"}})
	}
	n.ledger.Must(t, &command.SetSettings{Settings: governed})
	proposed := withURL("https://chat.test:8443/hush")
	proposed.BreakGlass = []string{"admin"} // needs approval
	op := get[wire.Operation](t, put(proposed))
	change, statement := wire.Path(wire.PathChangeStatement, signed.Header.RequestID), wire.Path(wire.PathStatement, op.Proposal)
	for path, adminReads := range map[string]bool{
		wire.PathCluster: true, wire.PathProposals: true, wire.Path(wire.PathProposal, op.Proposal): true, statement: true, change: true,
		wire.PathLog: false, wire.PathEvents + "?from=1-1": false, wire.PathStatus: false, wire.PathOperations: false,
	} {
		if r := n.ask("admin", "GET", path, nil); r.status != 200 || strings.Contains(string(r.body), "hush") != adminReads {
			t.Errorf("admin: %s: %d %s", path, r.status, r.body)
		}
		for _, reader := range []string{"auditor", "signer"} {
			if r := n.ask(reader, "GET", path, nil); strings.Contains(string(r.body), "hush") {
				t.Errorf("%s: %s: %s", reader, path, r.body)
			}
		}
	}
	_ = refused(t, n.ask("auditor", "GET", statement, nil), wire.Denied)
	if got := get[wire.ChangeStatement](t, n.ask("auditor", "GET", change, nil)); got.Signature != "" || !strings.Contains(got.Statement, "#redacted key\n") {
		t.Errorf("an auditor reads %+v", got)
	}
	expectEffects(t, get[wire.Proposal](t, n.ask("auditor", "GET", wire.Path(wire.PathProposal, op.Proposal), nil)).Effects,
		"settings: the URL of webhook chat would change", `settings: break_glass would become ["admin"], now none`)

	// An approver signs the exact statement.
	if r := n.ask("", "GET", statement, nil, "Authorization", "Bearer "+annToken); !strings.Contains(string(r.body), "/hush") {
		t.Errorf("the approver reads %s", r.body)
	}
}

func TestOwnerFilterIsNeverDropped(t *testing.T) {
	n := start(t)
	put := func(owners []string) reply {
		settings := n.ledger.View().Cluster().Settings
		settings.Webhooks = []lifecycle.Webhook{{Name: "chat", URL: "http://localhost/hook", Kinds: []string{"key"}, Owners: owners}}
		return n.ask("admin", "PUT", wire.PathCluster, wire.SetCluster{Settings: settings}, "If-Match", wire.ETag(n.ledger.View().Cluster().Rev))
	}
	get[wire.Operation](t, put([]string{"web"}))
	cluster := n.ledger.View().Cluster()
	body, err := json.Marshal(wire.SetCluster{Settings: cluster.Settings})
	if err != nil {
		t.Fatal(err)
	}
	putJSON := func(owners string) reply {
		return n.ask("admin", "PUT", wire.PathCluster, strings.Replace(string(body), `["web"]`, owners, 1), "If-Match", wire.ETag(cluster.Rev))
	}
	for name, r := range map[string]reply{
		"null":           putJSON(`null`),
		"an empty owner": putJSON(`[""]`),
		"an empty list":  put([]string{}),
	} {
		if e := refused(t, r, wire.Invalid); !strings.Contains(e.Message, "owners") {
			t.Errorf("%s: %v", name, e)
		}
	}
	_ = refused(t, putJSON(`[null]`), wire.Invalid)
}

func TestSlackURLWithoutFormatWarns(t *testing.T) {
	for format, want := range map[lifecycle.WebhookFormat]bool{"": true, lifecycle.WebhookSlack: false} {
		n := start(t)
		cluster := n.ledger.View().Cluster()
		settings := cluster.Settings
		settings.Webhooks = []lifecycle.Webhook{{Name: "chat", URL: "http://localhost/hooks.slack.com/services/hush", Kinds: []string{"key"}, Format: format}}
		op := get[wire.Operation](t, n.ask("admin", "PUT", wire.PathCluster, wire.SetCluster{Settings: settings}, "If-Match", wire.ETag(cluster.Rev)))
		if got := strings.Join(op.Warnings, "\n"); strings.Contains(got, "Slack URL") != want || strings.Contains(got, "hush") {
			t.Errorf("format %q: got the warnings %q", format, got)
		}
	}
}
