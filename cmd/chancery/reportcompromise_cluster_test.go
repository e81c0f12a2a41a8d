//go:build !clientonly && !windows

package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	keyOwner   = "keys@example.test" // of the keys under test, but not of their issuers
	ownedByKey = " --owner " + keyOwner + " --reason test"
	ownedByPKI = " --owner pki@example.test --reason test"

	approver = "gwen"
)

// A reportCluster is a development cluster for TestReportCompromise. Each subtest has a copy with its own t.
type reportCluster struct {
	t         *testing.T
	top       *testing.T // outlives the subtests
	dir       string     // in which commands run
	env       map[string]string
	nodes     int
	approvals bool

	importedCA *pkitest.CA // the issuer ca-imported
	hooks      *webhookReceiver

	// unsignedChanges is held while signed_changes is optional, so that no other case ends that early.
	unsignedChanges *sync.Mutex
}

func startReportCluster(t *testing.T, nodes int) reportCluster {
	c := reportCluster{t: t, top: t, dir: t.TempDir(), env: map[string]string{}, nodes: nodes, hooks: &webhookReceiver{}}
	c.unsignedChanges = new(sync.Mutex)
	for _, kv := range startCluster(t, "--nodes", strconv.Itoa(nodes)) {
		name, value, _ := strings.Cut(kv, "=")
		c.env[name] = value
	}
	c.env["PATH"] = filepath.Dir(c.env["DEV"]) + string(os.PathListSeparator) + os.Getenv("PATH")

	c.check(os.Mkdir(c.path("backups"), 0o700))
	config := fmt.Appendf(c.readFile(c.nodeConfig()), "\n[backup]\ndir = %q\n", c.path("backups"))
	c.check(os.WriteFile(c.nodeConfig(), config, 0o600))
	c.must("dev kill 1")
	c.must("dev start 1")
	c.awaitReady("?for=sign")

	server := httptest.NewServer(c.hooks)
	t.Cleanup(server.Close)
	c.must("backup create-key backup.key")
	recipient := regexp.MustCompile(`age1\w+`).FindString(string(c.readFile("backup.key")))
	kinds := []string{"key.confirmed", "key.revoked", "key.fenced", "instance.compromised", "source.revoked"}
	c.configure(map[string]any{
		"backup": map[string]any{"every": "6h", "keep": "14d", "recipients": []string{recipient}},
		"webhooks": []map[string]any{
			{"name": "all", "url": server.URL, "kinds": kinds},
			{"name": "owner", "url": server.URL, "kinds": kinds, "owners": []string{keyOwner}},
		},
	})

	c.must("token create admin --out admin.token")
	for caller, roles := range callerRoles {
		c.must("principal add " + caller + " " + roles)
		c.must("token create " + caller + " --out " + caller + ".token")
	}
	c.writeSSHKey(approver)
	c.must("principal add " + approver + " --role approver --ssh-key " + approver + ".pub")
	c.must("token create " + approver + " --out " + approver + ".token")
	c.must("key create marker --purpose artifact" + ownedByKey)
	c.writeFile("data", []byte("data"))

	if nodes == 1 {
		c.must("issuer create ca-root --root" + ownedByPKI)
		c.must("issuer create ca-signers --parent ca-root --custody shared --no-escrow" + ownedByPKI)
		c.must("issuer set ca-signers --acme server")
		c.must("cluster set vault_mounts=ca-root=ca-root,ca-signers=ca-signers")
		c.must("key create ca-ssh --purpose ssh" + ownedByPKI)
		c.importedCA = c.importCA("ca-imported")
	}
	return c
}

func (c *reportCluster) configure(settings map[string]any) {
	text, err := json.Marshal(settings)
	c.check(err)
	c.must("cluster set --file " + c.writeFile("settings.json", text))
}

// withUnsignedChanges runs do while the cluster accepts changes without a signature.
func (c *reportCluster) withUnsignedChanges(do func()) {
	c.unsignedChanges.Lock()
	defer c.unsignedChanges.Unlock()
	c.must("cluster set signed_changes=optional")
	defer c.must("cluster set signed_changes=required")
	do()
}

// requireApprovals adds a rule for every permission that can have one.
func (c *reportCluster) requireApprovals() {
	var rules []map[string]any
	for _, verb := range lifecycle.ApprovalVerbs {
		rules = append(rules, map[string]any{"verb": verb, "needs": 1, "approvers": []string{approver}})
	}
	c.configure(map[string]any{"approvals": rules})
	c.approvals = true
}

// approve approves the proposal that a command has opened, and waits until the change reaches a level.
func (c *reportCluster) approve(opened commandResult, level string) {
	c.t.Helper()
	c.tryApprove(opened).require(c.t, cmdutil.ExitOK)
	var proposal wire.Proposal
	c.read(&proposal, "proposal show "+opened.proposal(c.t))
	c.must("wait " + proposal.RequestID + " --for " + level)
}

func (c *reportCluster) tryApprove(opened commandResult) commandResult {
	return c.run(approver, "proposal", "approve", opened.proposal(c.t), "--ssh-key", approver)
}

func (c *reportCluster) backUp() {
	var written struct{ File string }
	c.read(&written, "backup now --config "+c.nodeConfig())
	c.writeFile("state.age", c.readFile(written.File))
	c.writeFile("old-ca.pem", c.readFile(c.env["CHANCERY_CA"]))
}

// restore loses every node except for the key store of n1, and follows the runbook for a total loss.
// The only evidence is the withdrawals-* files, because later backups depend on timing.
func (c *reportCluster) restore() {
	var last struct{ ID string }
	c.read(&last, "token create "+byAdmin) // the caller's own token needs no approval
	c.must("token revoke " + last.ID)
	c.await("the last revocation is backed up", func() bool { return c.hasWithdrawal(last.ID) })
	for node := 1; node <= c.nodes; node++ {
		c.run(byAdmin, "dev", "kill", strconv.Itoa(node)) // a removed node may have ended by itself
	}

	c.check(os.Mkdir(c.path("evidence"), 0o700))
	for _, file := range c.withdrawalFiles() {
		c.writeFile(filepath.Join("evidence", filepath.Base(file)), c.readFile(file))
	}
	data := filepath.Join(c.env["DEV"], "n1", "data")
	c.check(errors.Join(os.RemoveAll(c.path("backups")), os.Mkdir(c.path("backups"), 0o700), os.Rename(data, c.path("lost"))))
	plan := c.must("restore state.age --evidence evidence --ca old-ca.pem --identity backup.key --config " + c.nodeConfig() + " --sign-as " + c.env["ADMIN_KEY"])
	if strings.Contains(plan.text(), "look at:") || strings.Contains(plan.text(), "unproven:") {
		c.t.Errorf("restore leaves work to the operator:\n%s", plan.text())
	}
	keys := filepath.Join(data, "keys")
	c.check(errors.Join(os.RemoveAll(keys), os.Rename(c.path("lost/keys"), keys)))

	c.hooks.reset()
	c.env["CHANCERY_ADDRS"] = c.env["N1"]
	c.env["CHANCERY_PUBLIC"] = c.publicURL()
	c.must("cluster ca --config " + c.nodeConfig() + " --out " + c.env["CHANCERY_CA"])
	c.must("dev start 1")
	confirmation := c.run(byAdmin, "cluster", "confirm-recovery", "--comment", "test")
	if c.approvals {
		confirmation.require(c.t, cmdutil.ExitPending)
		c.approve(confirmation, "approved")
	} else {
		confirmation.require(c.t, cmdutil.ExitOK)
	}
	c.awaitReady("?for=sign")
}

func (c *reportCluster) withdrawalFiles() []string {
	files, err := filepath.Glob(c.path("backups/withdrawals-*.age"))
	c.check(err)
	return files
}

func (c *reportCluster) hasWithdrawal(id string) bool {
	return slices.ContainsFunc(c.withdrawalFiles(), func(file string) bool {
		_, r, err := backup.Decrypt(file, bytes.NewReader(c.readFile("backup.key")))
		c.check(err)
		text, err := io.ReadAll(r)
		c.check(errors.Join(err, r.Close()))
		return bytes.Contains(text, []byte(id))
	})
}

// A clusterObservation is what all cases read after the reports, or after the restore.
type clusterObservation struct {
	restored      bool
	problems      []wire.Problem // with the notices
	reportEvents  []wire.Event   // the log's source.revoked events
	notifications map[string][]wire.Event
}

func (c *reportCluster) observe() clusterObservation {
	// Webhooks get events in order, so they have all earlier ones once they have this one.
	var marker wire.Operation
	c.read(&marker, "key confirm marker --reason test")
	isMarker := func(e wire.Event) bool { return string(e.RequestID) == marker.RequestID }
	seen := clusterObservation{notifications: map[string][]wire.Event{}}
	for _, webhook := range []string{"all", "owner"} {
		c.await("the webhook "+webhook+" has caught up", func() bool {
			seen.notifications[webhook] = c.hooks.received(webhook)
			return slices.ContainsFunc(seen.notifications[webhook], isMarker)
		})
	}

	var status struct{ Problems, Notices []wire.Problem }
	c.read(&status, "status")
	seen.problems = slices.Concat(status.Problems, status.Notices)
	var log struct{ Items []wire.LogEntry }
	c.read(&log, "log list --kind source.revoked --limit 1000")
	for _, entry := range log.Items {
		seen.reportEvents = append(seen.reportEvents, entry.Event)
	}
	return seen
}

// A webhookReceiver stores the events of several webhooks. It does not verify their signatures.
type webhookReceiver struct {
	mu     sync.Mutex
	events []wire.EventClaims
}

func (w *webhookReceiver) ServeHTTP(response http.ResponseWriter, request *http.Request) {
	event, err := readWebhookEvent(request.Body)
	if err != nil {
		http.Error(response, err.Error(), http.StatusBadRequest)
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.events = append(w.events, event)
}

func readWebhookEvent(body io.Reader) (event wire.EventClaims, err error) {
	jws, err := io.ReadAll(body)
	if err != nil {
		return event, err
	}
	parts := strings.Split(string(jws), ".")
	if len(parts) != 3 {
		return event, errors.New("the body is not a JWS")
	}
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil {
		return event, err
	}
	err = json.Unmarshal(payload, &event)
	return event, err
}

func (w *webhookReceiver) received(webhook string) (events []wire.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range w.events {
		if e.Webhook == webhook {
			events = append(events, e.Event)
		}
	}
	return events
}

func (w *webhookReceiver) reset() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.events = nil
}

// A commandResult is the result of a command, or of a request with the exit code that the CLI would have.
type commandResult struct {
	command        string
	exit           int
	stdout, stderr string
}

func (r commandResult) text() string { return r.stdout + r.stderr }

func (r commandResult) require(t *testing.T, exit int) {
	t.Helper()
	if r.exit != exit {
		t.Fatalf("%s ended with %d, want %d:\n%s", r.command, r.exit, exit, r.text())
	}
}

// accepted distinguishes success from a refusal. Any other failure, such as a timeout, ends the test.
func (r commandResult) accepted(t *testing.T) bool {
	t.Helper()
	if r.exit != cmdutil.ExitOK {
		r.require(t, cmdutil.ExitRefused)
	}
	return r.exit == cmdutil.ExitOK
}

func (r commandResult) proposal(t *testing.T) string {
	t.Helper()
	id := regexp.MustCompile(`\bp-[0-9a-f]{12}\b`).FindString(r.text())
	if id == "" {
		t.Fatalf("%s printed no proposal:\n%s", r.command, r.text())
	}
	return id
}

// run runs the CLI with the token in CALLER.token. If caller is empty, it has no credential.
func (c *reportCluster) run(caller string, args ...string) commandResult {
	return c.exec(caller, filepath.Join(filepath.Dir(c.env["DEV"]), "chancery"), args...)
}

func (c *reportCluster) exec(caller, program string, args ...string) commandResult {
	cmd := exec.Command(program, args...)
	cmd.Dir = c.dir
	for name, value := range c.env {
		if caller == byAdmin || !strings.HasPrefix(name, "CHANCERY_CERT") {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
	}
	if caller != byAdmin && caller != "" {
		cmd.Env = append(cmd.Env, "CHANCERY_TOKEN_FILE="+caller+".token")
	}
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); cmd.ProcessState == nil {
		c.t.Fatal(err)
	}
	return commandResult{strings.Join(args, " "), cmd.ProcessState.ExitCode(), stdout.String(), stderr.String()}
}

// must runs a command line as the admin.
func (c *reportCluster) must(line string) commandResult {
	c.t.Helper()
	result := c.run(byAdmin, strings.Fields(line)...)
	result.require(c.t, cmdutil.ExitOK)
	return result
}

// read decodes the output of a command line, which may exit with 5 for a status that is not good.
func (c *reportCluster) read(v any, line string) {
	c.t.Helper()
	result := c.run(byAdmin, strings.Fields(line+" -o json")...)
	if result.exit != cmdutil.ExitCheckFailed {
		result.require(c.t, cmdutil.ExitOK)
	}
	c.check(json.Unmarshal([]byte(result.stdout), v))
}

// httpClient trusts the current CA bundle.
func (c *reportCluster) httpClient() *http.Client {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.readFile(c.env["CHANCERY_CA"]))
	return &http.Client{Timeout: patience, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
}

// post sends a request. A client error counts as a refusal.
func (c *reportCluster) post(url string, header http.Header, body []byte) commandResult {
	result, err := c.tryPost(url, header, body)
	c.check(err)
	return result
}

func (c *reportCluster) tryPost(url string, header http.Header, body []byte) (commandResult, error) {
	request, err := http.NewRequest(http.MethodPost, url, bytes.NewReader(body))
	c.check(err)
	request.Header = header
	response, err := c.httpClient().Do(request)
	if err != nil {
		return commandResult{}, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return commandResult{command: "POST " + url, exit: exitForStatus(response.StatusCode), stdout: string(text)}, err
}

func (c *reportCluster) token(caller string) string {
	return strings.TrimSpace(string(c.readFile(caller + ".token")))
}

func (c *reportCluster) apiHeader(caller string) http.Header {
	return http.Header{"Authorization": {"Bearer " + c.token(caller)}, "Content-Type": {"application/json"}}
}

func exitForStatus(status int) int {
	switch status / 100 {
	case 2:
		return cmdutil.ExitOK
	case 4:
		return cmdutil.ExitRefused
	}
	return status
}

func (c *reportCluster) publicURL() string {
	first, _, _ := strings.Cut(c.env["CHANCERY_PUBLIC"], ",")
	return first
}

func (c *reportCluster) awaitReady(query string) {
	c.t.Helper()
	c.await("n1 is ready", func() bool {
		response, err := c.httpClient().Get(c.publicURL() + "/readyz" + query)
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
	})
}

func (c *reportCluster) await(what string, done func() bool) {
	c.t.Helper()
	for deadline := time.Now().Add(patience); !done(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			c.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func (c *reportCluster) nodeConfig() string {
	return filepath.Join(c.env["DEV"], "n1", "chancery.toml")
}

func (c *reportCluster) path(name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(c.dir, name)
}

func (c *reportCluster) readFile(name string) []byte {
	c.t.Helper()
	data, err := os.ReadFile(c.path(name))
	c.check(err)
	return data
}

// writeFile returns name.
func (c *reportCluster) writeFile(name string, data []byte) string {
	c.t.Helper()
	c.check(os.WriteFile(c.path(name), data, 0o600))
	return name
}

func (c *reportCluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}
