package consumercmd

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/webhook"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// leakGrace is how long the manual lets a consumer take to load the revocation of a leaked certificate.
const leakGrace = 2 * time.Minute

// isKnownToAccept reports whether the machine's files accept a revoked credential, or a probe has seen
// the service accept it. The cluster has then been told, so no view has an excuse.
func (w *world) isKnownToAccept(c *credential) bool {
	filesAccept := w.files[c] // a key pair that they contain
	switch {
	case c.test: // nobody can use it
		return false
	case c.ca != nil:
		filesAccept = !w.files[c] && !w.files[c.ca]
	case c.version == 0: // a CA is accepted only through its certificates
		return false
	}
	return c.isRevoked() && (filesAccept || w.isSeenAccepting(c))
}

func (w *world) showConsumer() wire.ConsumerView {
	return getAsAdmin[wire.ConsumerView](w.modelCluster, wire.Path(wire.PathConsumer, modelConsumer))
}

// trustByView returns the state that each view shows for the machine.
func (w *world) trustByView() map[string]wire.TrustState {
	shown := w.showConsumer()
	listed := getAsAdmin[wire.ConsumerList](w.modelCluster, wire.PathConsumers).Items[0]
	views := map[string]wire.TrustState{
		"consumer show":            shown.Trust,
		"consumer show, its key":   shown.Keys[0].Trust,
		"consumer show, a machine": shown.Keys[0].Instances[0].Trust,
		"consumer list":            listed.Trust,
		"consumer list, its key":   listed.Keys[0].Trust,
		"trust map":                "",
	}
	for _, node := range getAsAdmin[wire.List[wire.TrustNode]](w.modelCluster, wire.PathTrustMap).Items {
		if node.Name == w.follower.Key {
			views["trust map"] = node.Verifiers[0].State
		}
	}
	if listed.Trust == wire.TrustRevoked && (listed.Keys[0].State == "confirmed" || listed.TrustingMachines != 1) {
		w.broken("list-state", "consumer list contradicts itself: %+v", listed)
	}
	return views
}

// leakByView reports for each view that alerts people whether it shows the consumer with a leak.
func (w *world) leakByView(isKey bool) map[string]bool {
	status := getAsAdmin[wire.Status](w.modelCluster, wire.PathStatus)
	aboutLeak := func(p wire.Problem) bool {
		return strings.HasPrefix(p.Code, "leaked_") && strings.Contains(p.Message, modelConsumer)
	}
	cluster := health.Cluster{View: w.log.View(), Now: w.log.Clock().At()}
	counted := len(cluster.StillAccepting().LeakedCertificates()) > 0
	if isKey {
		counted = slices.ContainsFunc(cluster.LeakVerifiers(jwtKey), func(m state.Verifier) bool { return !m.State.AtLeast(lifecycle.VerifierLoaded) })
	}
	return map[string]bool{
		"status":             slices.ContainsFunc(slices.Concat(status.Problems, status.Notices), aboutLeak),
		"the metric's input": counted,
		"Slack":              strings.Contains(w.reminders(), "consumer "+modelConsumer),
	}
}

// checkViews fails if a view is less alarming than the truth, or if two views disagree.
func (w *world) checkViews() {
	views := w.trustByView()
	summary := views["consumer list"]
	for view, shown := range views {
		if shown != summary {
			w.broken("views-agree", "%s shows %q, and consumer list %q", view, shown, summary)
		}
	}
	w.eachReport(func(c *credential, m wire.Verifier) {
		claimsMore := summary == wire.TrustTested && w.stateForCause(c, m) != lifecycle.VerifierTested
		hidesTrust := summary != wire.TrustRevoked && m.State == lifecycle.VerifierTrusts
		hidesSilence := summary == wire.TrustLoaded && m.State == lifecycle.VerifierSilent
		if claimsMore || hidesTrust || hidesSilence {
			w.broken("views-agree", "the consumer is %s, but its machine is %s for %s", summary, m.State, c.name)
		}
		if w.isKnownToAccept(c) && m.State != lifecycle.VerifierTrusts {
			w.broken("report-trusts", "the machine accepts %s, but its report says %s", c.name, m.State)
		}
	})

	var accepted, leaked *credential
	for _, id := range slices.Sorted(maps.Keys(w.credentials)) {
		c := w.credentials[id]
		if !w.isKnownToAccept(c) {
			continue
		}
		accepted = c
		if c.leakIsOverdue() {
			leaked = c
		}
	}
	if accepted != nil {
		w.seen["view of an accepted credential"]++
		if summary != wire.TrustRevoked {
			w.broken("views-trust", "the machine accepts %s, but the views show %q", accepted.name, summary)
		}
		if !w.auditorsReportNamesConsumer() {
			w.broken("auditor", "the machine accepts %s, but the report on the key does not name its consumer", accepted.name)
		}
	}
	if leaked != nil {
		w.checkLeakAlerts(leaked)
	}
}

// stateForCause returns the machine's state for the revocation that invalidates c, given the report on c.
// A probe can test the revocation of a CA, although it cannot offer a server certificate of that CA.
func (w *world) stateForCause(c *credential, m wire.Verifier) lifecycle.VerifierState {
	if c.revoked {
		return m.State
	}
	return w.revocations(wire.QueryKey + "=" + w.follower.Key)[0].Verifiers[0].State
}

func (w *world) checkLeakAlerts(leaked *credential) {
	isKey := leaked.ca == nil
	if !isKey {
		w.seen["alert about a certificate"]++
	}
	for view, shown := range w.leakByView(isKey) {
		if !shown {
			w.broken("leak-alert", "the machine accepts the leaked %s, but %s does not show it", leaked.name, view)
		}
	}
}

// checkCalmViews runs when the service is correct and has the current files.
func (w *world) checkCalmViews() {
	for view, shown := range w.trustByView() {
		if shown != wire.TrustLoaded && shown != wire.TrustTested {
			w.broken("no-alarm", "%s shows a correct service as %q: %s", view, shown, w.showConsumer().TrustDetail)
		}
	}
	for view, shown := range w.leakByView(w.follower.Key == jwtKey) {
		if shown {
			w.broken("no-alarm", "%s shows a leak at a correct service", view)
		}
	}
}

func (w *world) auditorsReportNamesConsumer() bool {
	for _, key := range w.subject.signers() {
		report := getAsAdmin[wire.List[wire.KeyRevocation]](w.modelCluster, wire.PathRevocationReport+"?"+wire.QueryKey+"="+string(key))
		isTrusted := func(r wire.KeyRevocation) bool { return len(r.StillTrusting) > 0 }
		if slices.ContainsFunc(report.Items, isTrusted) || strings.Contains(fmt.Sprint(report.Warnings), modelConsumer) {
			return true
		}
	}
	return false
}

// A slackServer receives one seed's reminders. It runs outside the synctest bubble, and closes each
// connection, because the bubble's clock stands still while a goroutine waits for the network.
type slackServer struct {
	url      string
	messages chan string
}

func startSlack(t *testing.T) slackServer {
	const maxMessages = 16 // more than there are kinds of reminders
	messages := make(chan string, maxMessages)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		messages <- string(must(io.ReadAll(r.Body)))
	}))
	server.Config.SetKeepAlivesEnabled(false)
	server.Start()
	t.Cleanup(server.Close)
	return slackServer{server.URL, messages}
}

func (w *world) addWebhook() {
	settings := w.log.View().Cluster().Settings
	settings.Webhooks = []lifecycle.Webhook{{Name: "team", URL: w.slack.url, Format: lifecycle.WebhookSlack, Kinds: []string{"reminder.leaked_key"}}}
	w.log.Must(w.t, &command.SetSettings{Settings: settings})
}

// readOnlyLog keeps a webhook sender from recording what it has sent, so that the next one sends it again.
type readOnlyLog struct{ ledger.Ledger }

func (readOnlyLog) Propose(context.Context, *command.Command) (state.Outcome, error) {
	return state.Outcome{}, nil
}

// reminders returns what a new leader would send to Slack now.
func (w *world) reminders() (text string) {
	ctx, cancel := context.WithCancel(w.t.Context())
	sender := webhook.New(webhook.Config{Ledger: readOnlyLog{w.log}, Clock: w.log.Clock().Now, Log: quiet,
		Timing: webhook.Timing{Commit: time.Hour, First: time.Hour, Longest: time.Hour}})
	go sender.Run(ctx)
	synctest.Wait()
	cancel()
	synctest.Wait()
	for len(w.slack.messages) > 0 {
		text += <-w.slack.messages
	}
	return text
}
