package seriesmodel

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/root"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// A revocationRequest is a revocation through one selector.
type revocationRequest struct {
	revocation
	selector string
	send     func(plan bool) ([]byte, error) // returns JSON with counts, or nil if the protocol has none
	hasPlan  bool
	isBulk   bool

	response []byte
	refusal  error
}

func (r *revocationRequest) run() { r.response, r.refusal = r.send(false) }

// A selector completes a request that selects the target, and reports false if it cannot.
type selector struct {
	name    string
	weight  int
	prepare func(w *world, r *revocationRequest, target *certificate) bool
}

var selectors = []selector{
	{"API", 5, (*world).byAPI},
	{"serial", 3, (*world).bySerial},
	{"file", 3, (*world).byCertificateFile},
	{"--file", 2, (*world).byListFile},
	{"--name", 1, (*world).byName},
	{"--requester", 1, (*world).byRequester},
	{"--issuer", 1, (*world).byIssuer},
	{"--profile", 1, (*world).byProfile},
	{"--source", 1, (*world).bySource},
	{"--node", 1, (*world).byNode},
	{"--expires-before", 1, (*world).byExpiry},
	{"ACME", 4, (*world).byACME},
	{"Vault", 2, (*world).byVault},
}

func (w *world) pickReason() reason {
	switch {
	case w.chance(30):
		return keyCompromise
	case w.chance(15):
		return hold
	}
	return pick(w, slices.Sorted(maps.Keys(reasonCodes)))
}

// newRevocation returns nil if the selector that it picks cannot select the target.
func (w *world) newRevocation(target *certificate) *revocationRequest {
	var weighted []selector
	for _, s := range selectors {
		weighted = append(weighted, slices.Repeat([]selector{s}, s.weight)...)
	}
	s := pick(w, weighted)
	r := &revocationRequest{selector: s.name, revocation: revocation{selected: []*certificate{target}, reason: w.pickReason()}}
	if r.reason != hold && w.chance(45) {
		times := []time.Time{w.clock.Now()}
		for _, c := range w.judge.seriesOf(target) {
			times = append(times, c.issuedAt, c.issuedAt.Add(-time.Second))
		}
		r.invalidSince = pick(w, times)
	}
	if !s.prepare(w, r, target) {
		return nil
	}
	return r
}

// revoke most often aims at a stolen key, if there is one.
func (w *world) revoke() bool {
	m := w.pickMachine()
	match := func(c *certificate) bool { return c.machine == m }
	if len(m.thieves) > 0 && w.chance(40) {
		stolen := pick(w, m.thieves).stolen
		match = func(c *certificate) bool { return c.key == stolen }
	}
	target := w.pickCertificate(match)
	if target == nil {
		return false
	}
	r := w.newRevocation(target)
	if r == nil {
		return false
	}
	if !r.hasPlan || !w.chance(40) {
		r.run()
		w.finishRevocation(r)
		return true
	}
	before := w.log.View().Position()
	plan, planRefusal := r.send(true)
	if w.log.View().Position() != before {
		broken("plan-is-true", "the plan has committed an entry")
	}
	r.run()
	w.finishRevocation(r)
	if (planRefusal == nil) != (r.refusal == nil) {
		broken("plan-is-true", "the plan's error is %v, and that of the revocation %v", planRefusal, r.refusal)
	}
	if r.refusal == nil {
		if planned, done := w.parseCounts(plan), w.parseCounts(r.response); planned.String() != done.String() {
			broken("plan-is-true", "the plan has %s, and the result %s", planned, done)
		}
		w.reach("plan")
	}
	return true
}

// revokeAgain selects a certificate that has expired or is revoked. Its owner may first replace it through ACME.
func (w *world) revokeAgain() bool {
	target := w.pickCertificate(func(c *certificate) bool {
		if !c.onRecord() || w.judge.valid(c) {
			return false
		}
		return w.isReplaceable(c) || slices.ContainsFunc(w.judge.seriesOf(c), w.judge.valid)
	})
	if target == nil {
		return false
	}
	if w.isReplaceable(target) {
		owner := target.machine.owner
		a := w.newAttempt(owner, w.newKey(owner), target.issuer, target.profile)
		w.useProtocol(a, "ACME")
		a.predecessor = target
		a.old = w.files[target]
		w.runRenewal(a)
	}
	r := w.newRevocation(target)
	for r == nil {
		r = w.newRevocation(target)
	}
	r.run()
	w.finishRevocation(r)
	return true
}

func (w *world) isReplaceable(c *certificate) bool {
	return !c.machine.ssh && c.machine.owner.holds(c) && len(w.judge.renewalsOf(c)) == 0
}

// finishRevocation tells the judge what became of a request.
func (w *world) finishRevocation(r *revocationRequest) {
	description := fmt.Sprintf("revoke %s by %s, %s", names(r.selected), r.selector, r.reason)
	if !r.invalidSince.IsZero() {
		description += fmt.Sprint(", invalid since ", w.offset(r.invalidSince))
	}
	if r.refusal != nil {
		w.logf("%s: refused: %.160s", description, r.refusal)
		// ACME has an error for this, and lets only a more serious reason pass.
		if r.selector != "ACME" || r.selected[0].status != revoked || !strings.Contains(r.refusal.Error(), "alreadyRevoked") {
			w.judge.checkRefusal(r.revocation, r.refusal)
		}
		return
	}
	changed, covered := w.judge.recordRevocation(r.revocation, w.observe())
	w.logf("%s: covers %s", description, names(changed))
	w.checkStatuses()
	if r.response != nil && w.judge.coversSeries {
		w.checkCounts(r, changed, covered)
	}
	if len(changed) > 0 && w.judge.coversSeries {
		w.reach("revocation by " + r.selector)
		w.reach("revocation for " + string(r.reason))
		w.judge.reachIf(r.selected[0].lost, "revocation of a lost certificate")
		w.judge.reachIf(slices.ContainsFunc(changed, func(c *certificate) bool {
			return c.issuedEvent <= w.raisedAt && !slices.Contains(r.selected, c)
		}), "covered: renewal from before the raise")
	}
}

// counts is what a plan or a result reports.
type counts struct {
	Selected  int      `json:"count"` // only in bulk
	Also      []string `json:"also_revoked"`
	AlsoCount int      `json:"also_revoked_count"`
}

func (c counts) String() string {
	return fmt.Sprintf("%d selected and %d more: %v", c.Selected, c.AlsoCount, c.Also)
}

// parseCounts replaces each known serial number with its name in the transcript.
func (w *world) parseCounts(response []byte) counts {
	parsed := decode[counts](response)
	for c, f := range w.files {
		if i := slices.Index(parsed.Also, f.serial); i >= 0 {
			parsed.Also[i] = c.name
		}
	}
	slices.Sort(parsed.Also)
	return parsed
}

// checkCounts requires that a result lists every change outside the selection, and only what is covered.
func (w *world) checkCounts(r *revocationRequest, changed []*certificate, covered set) {
	got := w.parseCounts(r.response)
	if got.AlsoCount != len(got.Also) {
		broken("result-counts", "the result has %s", got)
	}
	// A list may contain certificates that need no revocation.
	needed := slices.DeleteFunc(slices.Clone(r.selected), func(c *certificate) bool { return !slices.Contains(changed, c) })
	if r.isBulk && (got.Selected < len(needed) || got.Selected > len(r.selected)) {
		broken("result-counts", "the result has %s, and the selection is %s", got, names(r.selected))
	}
	unexplained := len(got.Also)
	for _, c := range w.judge.certs {
		listed, selected := slices.Contains(got.Also, c.name), slices.Contains(r.selected, c)
		switch {
		case listed && (selected || !covered[c]):
			broken("result-counts", "the result has %s, and must not list %s", got, c)
		case listed:
			unexplained--
		case slices.Contains(changed, c) && !selected && !c.lost:
			broken("result-counts", "the result has %s, and lacks %s", got, c)
		}
	}
	if unexplained > w.unreturned {
		broken("result-counts", "the result has %s, with certificates that no holder has received", got)
	}
}

// byAPI sends the request that the SDK does, as the admin or as the certificate's requester.
func (w *world) byAPI(r *revocationRequest, target *certificate) bool {
	credential := pick(w, []apiToken{w.admin, w.credentials[target.machine].token})
	var since wire.Time
	if !r.invalidSince.IsZero() {
		since = wire.AsTime(r.invalidSince)
	}
	serial := w.files[target].serial
	path := wire.Path(wire.PathRevokeCertificate, serial)
	var in any = wire.RevokeCertificate{Reason: lifecycle.Reason(r.reason), InvalidityAt: since}
	if w.chance(50) {
		path = wire.PathRevokeCertificates
		in = wire.RevokeCertificates{Issuer: target.issuer, Serials: []string{serial}, Reason: lifecycle.Reason(r.reason), InvalidityAt: since}
	}
	r.hasPlan = true
	r.send = func(plan bool) ([]byte, error) {
		if plan {
			return w.post(w.leader(), path+"?"+wire.QueryPlan+"=true", credential, in)
		}
		return w.post(w.leader(), path+"?wait=committed", credential, in)
	}
	return !target.lost
}

func (w *world) useCLI(r *revocationRequest, selection ...string) {
	args := slices.Concat([]string{"cert", "revoke", "--yes", "--reason", string(r.reason)}, selection)
	if !r.invalidSince.IsZero() {
		args = append(args, "--invalid-since", r.invalidSince.UTC().Format(time.RFC3339))
	}
	r.hasPlan = true
	r.send = func(plan bool) ([]byte, error) {
		if plan {
			return w.runCLI(append(slices.Clip(args), "--plan")...)
		}
		return w.runCLI(args...)
	}
}

// selectMore sometimes adds another certificate to the selection, and returns all serial numbers.
func (w *world) selectMore(r *revocationRequest, match func(*certificate) bool) (serials []string) {
	other := w.pickCertificate(func(c *certificate) bool { return c != r.selected[0] && c.onRecord() && match(c) })
	if other != nil && r.selected[0].onRecord() && w.chance(40) {
		r.selected = append(r.selected, other)
	}
	for _, c := range r.selected {
		serials = append(serials, w.files[c].serial)
	}
	return serials
}

func (w *world) bySerial(r *revocationRequest, target *certificate) bool {
	w.useCLI(r, w.selectMore(r, func(c *certificate) bool { return c.issuer == target.issuer && w.judge.coversSeries })...)
	return !target.lost
}

func (w *world) byCertificateFile(r *revocationRequest, target *certificate) bool {
	w.useCLI(r, w.writeFile("certificate", w.files[target].text()))
	return true
}

func (w *world) byListFile(r *revocationRequest, target *certificate) bool {
	// Before the raise, the command skips what is not valid.
	listable := func(c *certificate) bool { return w.judge.coversSeries || w.judge.valid(c) }
	serials := w.selectMore(r, listable)
	r.isBulk = true
	w.useCLI(r, "--file", w.writeFile("serials", []byte(strings.Join(serials, "\n"))))
	return target.onRecord() && listable(target)
}

// byFilter selects the matching certificates whose status the revocation would change, or whose key it
// would report.
func (w *world) byFilter(r *revocationRequest, value string, match func(*certificate) bool) bool {
	var late []string
	if r.selector == "--name" || r.selector == "--requester" {
		late = w.lateSerials()
	}
	r.selected = w.judge.find(func(c *certificate) bool {
		if w.judge.expired(c) && slices.Contains(late, w.files[c].serial) {
			return match(c) && w.judge.dismisses(r.reason, c)
		}
		reportsKey := r.reason == keyCompromise && !r.onlySelected && !c.key.reported
		return match(c) && c.onRecord() && !w.judge.expired(c) && (reportsKey || statusAfter(c, r.reason) != c.status)
	})
	r.isBulk = true
	w.useCLI(r, r.selector, value)
	return len(r.selected) > 0
}

func (w *world) byName(r *revocationRequest, target *certificate) bool {
	return w.byFilter(r, target.machine.host, func(c *certificate) bool { return c.machine.host == target.machine.host })
}

func (w *world) byRequester(r *revocationRequest, target *certificate) bool {
	return w.byFilter(r, target.machine.principal, func(c *certificate) bool { return c.machine.principal == target.machine.principal })
}

func (w *world) byIssuer(r *revocationRequest, target *certificate) bool {
	return w.byFilter(r, target.issuer, func(c *certificate) bool { return c.issuer == target.issuer })
}

func (w *world) byProfile(r *revocationRequest, target *certificate) bool {
	return w.byFilter(r, target.profile, func(c *certificate) bool { return c.profile == target.profile })
}

func (w *world) bySource(r *revocationRequest, target *certificate) bool {
	r.onlySelected = true
	return w.byFilter(r, "token:"+target.source, func(c *certificate) bool { return c.source == target.source })
}

func (w *world) byNode(r *revocationRequest, _ *certificate) bool {
	n := pick(w, w.nodes)
	r.onlySelected = true
	return w.byFilter(r, n.name, func(c *certificate) bool { return c.node == n.name })
}

func (w *world) byExpiry(r *revocationRequest, target *certificate) bool {
	limit := target.expiresAt.Add(10 * time.Second)
	r.onlySelected = true
	return w.byFilter(r, limit.UTC().Format(time.RFC3339), func(c *certificate) bool { return c.expiresAt.Before(limit) })
}

// byACME signs with the owner's account or with the certificate's key.
func (w *world) byACME(r *revocationRequest, target *certificate) bool {
	if target.machine.ssh || r.reason == hold || r.reason == caCompromise { // the server accepts neither reason
		return false
	}
	signer := &account{key: w.pairs[target.key].PrivateKey}
	if target.onRecord() && w.chance(50) {
		signer = w.accountOf(target.machine, target.issuer)
	}
	r.invalidSince = time.Time{}
	r.onlySelected = r.reason != keyCompromise
	r.send = func(bool) ([]byte, error) {
		in := object{"certificate": base64.RawURLEncoding.EncodeToString(w.files[target].x509.Raw), "reason": reasonCodes[r.reason]}
		_, err := postACME(w.leader(), signer, acmeURL(target.issuer, "revoke-cert"), in)
		return nil, err
	}
	return true
}

func (w *world) byVault(r *revocationRequest, target *certificate) bool {
	r.revocation = revocation{selected: r.selected, reason: unspecified, onlySelected: true}
	in := object{"serial_number": w.files[target].serial}
	if target.lost || w.chance(50) {
		in = object{"certificate": string(w.files[target].text())}
	}
	r.send = func(bool) ([]byte, error) {
		_, err := postVault(w.leader(), "pki/revoke", w.admin, in)
		return nil, err
	}
	return target.issuer == singletonCA
}

func (w *world) release() bool {
	c := w.pickCertificate(func(c *certificate) bool { return c.status == held && !w.judge.expired(c) })
	if c == nil {
		return false
	}
	argument := w.files[c].serial
	if c.lost || w.chance(30) {
		argument = w.writeFile("certificate", w.files[c].text())
	}
	w.logf("release %s", c)
	if _, err := w.runCLI("cert", "release", argument); err != nil {
		broken("release-accepted", "the release of %s was refused: %v", c, err)
	}
	w.judge.recordRelease(c, w.observe())
	return true
}

// lateSerials returns what cert list reports as late. That is an input here: package renewalfleet judges it.
func (w *world) lateSerials() []string {
	args := []string{"chancery", "cert", "list", "--status", "late", "--addr", w.server.URL, "--token-file", w.tokenFile, "-o", "name"}
	var stdout, stderr bytes.Buffer
	if code := root.RunContext(w.t.Context(), args, strings.NewReader(""), &stdout, &stderr); code != 0 {
		w.t.Fatalf("cert list exited with %d: %s", code, &stderr)
	}
	return strings.Fields(stdout.String())
}
