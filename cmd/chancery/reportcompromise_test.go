//go:build !clientonly && !windows

package main

import (
	"bytes"
	"crypto"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/root"
)

// A reportOutcome is what a report of a compromise must do to a key or a credential.
type reportOutcome string

const (
	// stopped: the key pair is revoked and fenced, or the credential is reported, without an approval.
	stopped reportOutcome = "stopped"
	// stoppedOnceApproved is stopped, but with approval rules, the report waits for one approval.
	stoppedOnceApproved reportOutcome = "stopped once approved"
	// warned: the key is not revoked and still signs. The output and status show the command that revokes it.
	warned reportOutcome = "warned"
	// routine: the request succeeds, but it reports no compromise.
	routine reportOutcome = "routine"
	// refused: the request fails, and changes nothing.
	refused reportOutcome = "refused"
)

// The callers. Keys under test are named key-*, and the CAs that certify them ca-*.
const (
	byAdmin        = "admin"
	byOperator     = "operator"      // may revoke the certificate and the key
	byCertOperator = "cert-operator" // may revoke the certificate, but not the key
	byKeyOperator  = "key-operator"  // may revoke the key, but not the certificate
	byAuditor      = "auditor"       // may revoke neither
	byTenant       = "tenant"        // may get and revoke its own SSH certificates, and cannot see the key
	byKeyHolder    = "key-holder"    // is no principal, but has the private key
)

// An ACME account requires the role signer.
var callerRoles = map[string]string{
	byOperator:     "--role auditor --role signer:ca-signers --role operator:ca-* --role operator:key-*",
	byCertOperator: "--role auditor --role signer:ca-signers --role operator:ca-*",
	byKeyOperator:  "--role auditor --role operator:key-*",
	byAuditor:      "--role auditor --role signer:ca-signers",
	byTenant:       "--role signer:ca-ssh",
}

// A reportRow is one way in which one caller reports a compromise. Each subject is a test case.
type reportRow struct {
	method   *reportMethod
	caller   string
	want     reportOutcome
	subjects []*subjectKind
}

func of(subjects ...*subjectKind) []*subjectKind { return subjects }

var (
	keyRevoke       = byCommand("key revoke $NAME --reason keyCompromise")
	keyReplace      = byCommand("key replace $NAME --emergency --reason keyCompromise")
	revokeSerial    = byCommand("cert revoke $SERIAL --reason keyCompromise")
	revokeFile      = byCommand("cert revoke $FILE --reason keyCompromise")
	revokeCAFile    = byCommand("cert revoke $FILE --ca-cert --reason keyCompromise")
	revokeByName    = byCommand("cert revoke --name $PATTERN --ca-cert --reason keyCompromise --yes")
	revokeForeign   = byCommand("cert revoke $FOREIGN_CERT --reason keyCompromise").after(signOutside)
	revokeRequested = byCommand("cert revoke $FOREIGN_CERT --reason keyCompromise").after(signRequest)
	sshRevoke       = byCommand("ssh revoke $SSH_CERT --reason keyCompromise").after(signForSSH)
	importCRL       = byCommand("issuer import-crl $ISSUER --crl $CRL").after(listOnCRL)
	importParentCRL = byCommand("issuer import-crl $NAME --parent --crl $CRL").after(listOnCRL)

	tokenRevoke     = byCommand("token revoke $ID --compromised").on("source.revoke")
	principalRevoke = byCommand("principal revoke $NAME --compromised")
	ungrant         = byCommand("principal ungrant $NAME $FLAG $VALUE --compromised")
	idpRemove       = byCommand("idp remove $NAME --compromised")
)

var reportRows = []reportRow{
	// Commands that are about the key.
	{keyRevoke, byAdmin, stopped, of(rootCA, issuingCA, externalCA, codeKey, timestampKey)},
	{keyRevoke, byKeyOperator, stopped, of(issuingCA)},
	{keyRevoke, byCertOperator, refused, of(issuingCA)},
	{byCommand("key revoke $NAME --instance=$KID --reason cACompromise").forKeyPair(), byAdmin, stopped, of(issuingCA)},
	{keyReplace, byAdmin, stopped, of(issuingCA, codeKey, timestampKey)},
	{keyReplace, byCertOperator, refused, of(codeKey)},
	{followScan, byAdmin, stopped, of(importedCodeKey)},

	// The key's own certificate, specified explicitly.
	{revokeSerial, byAdmin, stopped, of(codeKey, timestampKey)},
	{revokeSerial, byCertOperator, stopped, of(codeKey, timestampKey)},
	{revokeSerial, byKeyOperator, refused, of(codeKey)},
	{revokeSerial, byAuditor, refused, of(timestampKey)},
	{revokeFile, byOperator, stopped, of(codeKey, timestampKey)},
	{revokeFile, byAdmin, refused, of(issuingCA)}, // it lacks --ca-cert
	{revokeCAFile, byAdmin, stopped, of(issuingCA, untrackedCA)},
	{revokeCAFile, byOperator, stopped, of(issuingCA)},
	{revokeCAFile, byCertOperator, stopped, of(issuingCA, untrackedCA)},
	{revokeCAFile, byAuditor, refused, of(issuingCA)},
	{revokeCAFile, byAdmin, refused, of(rootCA, externalCA)}, // no CA of the cluster can list it
	{revokeCAFile, byAdmin, stopped, of(crossSignedRoot)},
	{revokeCAFile, byCertOperator, stopped, of(crossSignedRoot)},
	{byCommand("cert revoke $SERIAL --reason cACompromise"), byAdmin, stopped, of(issuingCA)},
	{byCommand("cert revoke $SERIAL --reason superseded"), byAdmin, routine, of(codeKey)},
	{revokeOneByAPI, byAdmin, stopped, of(codeKey)},
	{revokeOneByAPI, byCertOperator, stopped, of(codeKey)},
	{acmeRevoke, byOperator, stopped, of(codeKey)},
	{acmeRevoke, byCertOperator, stopped, of(codeKey)},
	{acmeRevoke, byKeyHolder, refused, of(importedCodeKey)}, // any signer of the key could send this
	{acmeRevoke, byAuditor, refused, of(codeKey)},
	{vaultRevoke, byAdmin, routine, of(codeKey)}, // Vault's API has no reasons
	{vaultRevoke, byAdmin, refused, of(issuingCA)},

	// The key's own certificate, among others.
	{revokeByName, byAdmin, stopped, of(codeKey, issuingCA, timestampKey)},
	{revokeByName, byAuditor, refused, of(codeKey)},
	{byCommand("cert revoke --issuer $ISSUER --all --reason keyCompromise --yes"), byAdmin, stopped, of(migratedCodeKey)},
	{byCommand("cert revoke --issuer $ISSUER --node n1 --profile code --reason keyCompromise --yes"), byOperator, stopped, of(migratedCodeKey)},
	{byCommand("cert revoke --file $SERIALS --reason keyCompromise --yes"), byAdmin, stopped, of(codeKey)},
	{importCRL, byAdmin, stopped, of(migratedCodeKey, migratedIssuingCA)},
	{byCommand("cert import $ISSUER.pem --issuer $ISSUER --crl $CRL").after(listOnLongCRL), byAdmin, stopped, of(migratedCodeKey)},
	{importParentCRL, byAdmin, stopped, of(externalCA)},
	{importParentCRL, byOperator, refused, of(externalCA)},

	// Another certificate for the same public key.
	{sshRevoke, byAdmin, warned, of(rootCA, issuingCA, externalCA, codeKey, timestampKey)},
	{sshRevoke, byTenant, warned, of(rootCA)},
	{sshRevoke, byAuditor, refused, of(rootCA)},
	{revokeForeign, byAdmin, warned, of(rootCA, codeKey, issuingCA, timestampKey)},
	{revokeRequested, byAdmin, warned, of(importedArtifactKey)},
	{acmeRevokeForeign, byKeyHolder, warned, of(importedArtifactKey)},
	{revokeForeign, byCertOperator, warned, of(issuingCA, timestampKey)},

	// Credentials.
	{tokenRevoke, byAdmin, stopped, of(adminToken, consumerToken, acmeAccount)},
	{tokenRevoke, byOperator, refused, of(adminToken)},
	{principalRevoke, byAdmin, stopped, of(adminToken, adminSSHKey, adminClientCert, adminJWT)},
	{principalRevoke, byOperator, refused, of(adminSSHKey)},
	{ungrant, byAdmin, stoppedOnceApproved, of(adminSSHKey, adminClientCert, adminJWT, approverSSHKey)},
	{ungrant, byAdmin, stopped, of(auditorSSHKey)},
	{ungrant, byOperator, refused, of(adminSSHKey)},
	{idpRemove, byAdmin, stopped, of(adminJWT)},
	{idpRemove, byOperator, refused, of(adminJWT)},
	{followScan, byAdmin, stopped, of(adminToken)},
	{followScan, byAdmin, stoppedOnceApproved, of(adminSSHKey)},
}

var (
	nodeRemove      = byCommand("node remove $NODE --compromised --yes").forKeyPair()
	nodeReprovision = byCommand("node reprovision $NODE --all --reason keyCompromise --yes").forKeyPair()
)

// nodeReportRows need a cluster with nodes to spare.
var nodeReportRows = []reportRow{
	{nodeRemove, byAdmin, stopped, of(keyOnNode("n2"))},
	{nodeRemove, byOperator, refused, of(keyOnNode("n1"))},
	{nodeReprovision, byAdmin, stopped, of(keyOnNode("n3"))},
	{nodeReprovision, byOperator, refused, of(keyOnNode("n1"))},
}

// TestReportCompromise reports a compromise in every way that there is, with and without approval
// rules. It then tries the key or credential, and reads its status, history and notifications. It
// does that again after restoring a backup from before the reports.
//
// To run some cases only: -run 'TestReportCompromise/one_node,_approvals/./ssh_revoke'.
func TestReportCompromise(t *testing.T) {
	t.Parallel()
	// The clusters mostly wait, so they do not each take one of the slots for parallel tests.
	var wg sync.WaitGroup
	run := func(name string, rows []reportRow, nodes int, approvals bool) {
		wg.Go(func() { t.Run(name, func(t *testing.T) { runReportRows(t, rows, nodes, approvals) }) })
	}
	run("one node, no approvals", reportRows, 1, false)
	run("one node, approvals", reportRows, 1, true)
	run("three nodes, no approvals", nodeReportRows, 3, false)
	run("three nodes, approvals", nodeReportRows, 3, true)
	wg.Wait()
}

func runReportRows(t *testing.T, rows []reportRow, nodes int, approvals bool) {
	c := startReportCluster(t, nodes)
	var cases []*reportCase
	for _, row := range rows {
		for _, kind := range row.subjects {
			cases = append(cases, &reportCase{reportRow: row, kind: kind, number: len(cases)})
		}
	}
	// Most of a step's time is spent waiting. A report about a node affects the whole cluster.
	atOnce := 6
	if nodes > 1 {
		atOnce = 1
	}
	step := func(name string, do func(*reportCase)) bool {
		return t.Run(name, func(t *testing.T) { forEachCase(t, c, cases, atOnce, do) })
	}

	if !step("prepare", (*reportCase).prepare) {
		return
	}
	if approvals {
		c.requireApprovals()
	}
	c.backUp()
	step("report", (*reportCase).report)

	seen := c.observe()
	step("verify", func(r *reportCase) { r.subject.verify(r, seen) })

	c.restore()
	seen = c.observe()
	seen.restored = true
	step("verify after a restore", func(r *reportCase) { r.subject.verify(r, seen) })
}

// forEachCase runs one step of each case as a subtest.
func forEachCase(t *testing.T, c reportCluster, cases []*reportCase, atOnce int, do func(*reportCase)) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, atOnce)
	for _, r := range cases {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			t.Run(fmt.Sprintf("%s, %s, %s", r.method.name, r.kind.name, r.caller), func(t *testing.T) {
				r.reportCluster = c
				r.t = t
				do(r)
			})
		})
	}
	wg.Wait()
}

// A reportCase is one subject of a reportRow.
type reportCase struct {
	reportRow
	reportCluster
	kind   *subjectKind
	number int

	subject reportSubject
	vars    map[string]string // for the method's command line
	acmeKey crypto.Signer     // of the caller's ACME account
}

// A subjectKind creates keys or credentials of one kind, and sets the variables that describe them.
type subjectKind struct {
	name   string
	create func(*reportCase) reportSubject
}

// A reportSubject is a key or a credential.
type reportSubject interface {
	// works uses the subject, and reports whether the cluster accepted that.
	works(*reportCase) bool
	// verifyOutput checks what a successful report, or its plan, has printed.
	verifyOutput(r *reportCase, output string)
	// verify checks that the report has had the case's outcome.
	verify(*reportCase, clusterObservation)
}

func (r *reportCase) prepare() {
	r.vars = map[string]string{}
	r.subject = r.kind.create(r)
	if r.method.prepare != nil {
		r.method.prepare(r)
	}
	if !r.subject.works(r) {
		r.t.Fatal("it does not work before the report")
	}
}

func (r *reportCase) report() {
	wantExit := cmdutil.ExitOK
	switch {
	case r.want == refused:
		wantExit = cmdutil.ExitRefused
	case r.want == stoppedOnceApproved && r.approvals:
		wantExit = cmdutil.ExitPending
	}
	if r.method.plan != nil && wantExit == cmdutil.ExitOK {
		plan := r.method.plan(r)
		plan.require(r.t, cmdutil.ExitOK)
		r.subject.verifyOutput(r, plan.text())
		if !r.subject.works(r) {
			r.t.Fatal("it does not work after the plan")
		}
	}

	result := r.method.send(r)
	result.require(r.t, wantExit)
	switch {
	case wantExit == cmdutil.ExitPending:
		r.verifyWaiting(result)
		r.approve(result, "fenced")
	case wantExit == cmdutil.ExitOK && !r.method.silent:
		r.subject.verifyOutput(r, result.text())
	}
	// The report returns only after the fence.
	if r.isStopped() && r.subject.works(r) {
		r.t.Errorf("it still works when the report has returned:\n%s", result.text())
	}
}

func (r *reportCase) isStopped() bool { return r.want == stopped || r.want == stoppedOnceApproved }

// verifyWaiting checks a report that awaits approval.
func (r *reportCase) verifyWaiting(result commandResult) {
	if !r.subject.works(r) {
		r.t.Error("the credential was removed without an approval")
	}
	r.requireMatch("the output", result.text(), `still works`)
	r.requireMatch("the output", result.text(), `chancery principal revoke `+r.vars["NAME"])
	var proposal struct{ Intent []string }
	r.read(&proposal, "proposal show "+result.proposal(r.t))
	r.requireMatch("the proposal's intent", strings.Join(proposal.Intent, "\n"), `(?i)compromise`)
}

func (r *reportCase) requireMatch(what, text, pattern string) {
	r.t.Helper()
	if !regexp.MustCompile(pattern).MatchString(text) {
		r.t.Errorf("%s does not match %q:\n%s", what, pattern, text)
	}
}

// TestReportCompromiseWithImportedParent imports a CA whose CRL reports a key of the cluster. That is
// no row of TestReportCompromise, because a backup from before the report lacks the CA.
func TestReportCompromiseWithImportedParent(t *testing.T) {
	t.Parallel()
	method := byCommand("issuer create $PARENT --file $PARENT.key --public-key $PARENT.pem --crl $CRL --no-escrow" + ownedByPKI)
	method.plan = nil // the cluster cannot check the CRL of a CA that does not exist yet
	r := &reportCase{
		reportRow:     reportRow{method: method.after(saveParentWithCRL), caller: byAdmin, want: stopped},
		reportCluster: startReportCluster(t, 1),
		kind:          externalCA,
	}
	r.prepare()
	r.report()
	r.subject.verify(r, r.observe())
}

// takesNoCompromise lists the emergency routes that cannot report a compromise, with the reason.
var takesNoCompromise = map[string]string{
	"key.suspend":     "it can be undone",
	"key.deactivate":  "the key's signatures stay valid",
	"node.quarantine": "it can be undone",
}

// TestEveryCompromiseReportHasARow fails for a command with an option that mentions a compromise,
// and for an emergency route, unless TestReportCompromise has a row in which it succeeds.
func TestEveryCompromiseReportHasARow(t *testing.T) {
	hasRow := func(matches func(*reportMethod) bool) bool {
		return slices.ContainsFunc(slices.Concat(reportRows, nodeReportRows), func(row reportRow) bool {
			return row.want != refused && row.want != routine && matches(row.method)
		})
	}
	var found []string
	for _, operation := range access.Table {
		hasCommand := false
		for _, command := range operation.Words {
			if !mentionsCompromise(t, command) {
				continue
			}
			found = append(found, command)
			hasCommand = true
			if !hasRow(func(m *reportMethod) bool { return strings.HasPrefix(m.name, command+" ") }) {
				t.Errorf("chancery %s can report a compromise: add it to reportRows", command)
			}
		}
		needsRow := operation.Emergency && !hasCommand && takesNoCompromise[operation.Route] == ""
		if needsRow && !hasRow(func(m *reportMethod) bool { return m.route == operation.Route }) {
			t.Errorf("%s is an emergency route: add it to reportRows or takesNoCompromise", operation.Route)
		}
	}
	if !slices.Contains(found, "key revoke") || !slices.Contains(found, "token revoke") {
		t.Errorf("cannot read the options from the help: found only %q", found)
	}
}

// mentionsCompromise reports whether an option in a command's help mentions a compromise.
func mentionsCompromise(t *testing.T, command string) bool {
	var help bytes.Buffer
	args := slices.Concat([]string{"chancery"}, strings.Fields(command), []string{"--help"})
	if exit := root.RunContext(t.Context(), args, nil, &help, &help); exit != cmdutil.ExitOK {
		t.Fatalf("%v ended with %d: %s", args, exit, &help)
	}
	_, options, _ := strings.Cut(help.String(), "\nOPTIONS:")
	options, _, _ = strings.Cut(options, "\nEXAMPLES:")
	return regexp.MustCompile(`keyCompromise|--compromised|--leaked`).MatchString(options)
}
