package certcmd

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// Many certificates are revoked in batches, after their number has been shown and confirmed.
// Each batch is one log entry. Certificates that are already revoked are left out, so an
// interrupted command can be repeated.
const (
	revokeBatch   = 512      // the log takes twice as many in one entry
	maxSerialFile = 64 << 20 // bytes: more than a million serials
	sampleSize    = 10

	describedBatch = 100 // a response describes this many certificates
)

// bulk is the set of certificates that would be revoked, or were. Its maps count
// certificates.
type bulk struct {
	Plan       bool           `json:"plan"`
	Count      int            `json:"count"`
	Revoked    int            `json:"revoked"`
	Skipped    map[string]int `json:"skipped"` // by status: revoked, expired and announced certificates need no revocation; or by a profile that is protected
	Issuers    map[string]int `json:"issuers"`
	Nodes      map[string]int `json:"nodes"`
	Requesters map[string]int `json:"requesters"`
	Profiles   map[string]int `json:"profiles"`
	Sample     []string       `json:"sample"`
	Spared     []string       `json:"spared,omitempty"` // the first CA and OCSP responder certificates that were left out
	Requests   []string       `json:"requests,omitempty"`
	Warnings   []string       `json:"warnings,omitempty"` // what the selection does not cover, or why a revocation is not on a CRL

	// AlsoRevoked lists the certificates outside the selection that the revocation covers; see alsoRevoked.
	// AlsoRevokedCount is larger than its length if the responses could not list them all.
	AlsoRevoked      []string `json:"also_revoked,omitempty"`
	AlsoRevokedCount int      `json:"also_revoked_count,omitempty"`

	others  alsoRevoked
	earlier earlierRevocations
	stopped

	serials   map[string][]string // by issuer
	seen      map[string]bool
	matches   int  // counts a certificate again if several filters match it
	hasLapsed bool // see addLapsed
	hasCA     bool
	awaitsCRL bool // the command stopped waiting for a CRL
	reason    lifecycle.Reason
	ended     map[string][]*wire.Certificate // by issuer; see noteEnded
	spares    bool                           // leaves out CA and OCSP responder certificates unless the caller names their profile
	// sparesNodes does the same for the nodes' TLS certificates, even with --ca-cert. A node whose key
	// is reported as compromised gets no other certificate.
	sparesNodes bool
}

// add includes a certificate, or counts the reason why not.
func (b *bulk) add(c *wire.Certificate) {
	b.matches++
	id := c.Issuer + " " + c.Serial
	if b.seen[id] {
		return
	}
	b.seen[id] = true
	if !c.Unrevoked() && (c.Status != wire.CertificateOnHold || b.reason == lifecycle.CertificateHold) {
		b.Skipped[c.Status]++
		b.noteEnded(c)
		b.earlier.add(c)
		return
	}
	b.include(c)
}

// include selects a certificate, unless it is one of the cluster's own and was not asked for.
func (b *bulk) include(c *wire.Certificate) {
	if b.isSpared(c) {
		b.Skipped["profile "+c.Profile]++
		if len(b.Spared) < sampleSize {
			b.Spared = append(b.Spared, fmt.Sprintf("%s %s (%s)", c.Serial, certNames(c), c.Profile))
		}
		return
	}
	b.Count++
	b.hasCA = b.hasCA || c.CA || c.Profile == lifecycle.ProfileCA
	b.Issuers[c.Issuer]++
	if !c.Imported {
		b.Nodes[c.IssuerNode]++
		b.Requesters[c.Requester]++
		b.Profiles[c.Profile]++
	}
	b.serials[c.Issuer] = append(b.serials[c.Issuer], c.Serial)
	if len(b.Sample) < sampleSize {
		b.Sample = append(b.Sample, c.Serial+" "+certNames(c))
	}
}

func (b *bulk) isSpared(c *wire.Certificate) bool {
	isCAOrResponder := c.CA || c.Profile == lifecycle.ProfileCA || c.Profile == lifecycle.ProfileOCSP
	return (b.spares && isCAOrResponder) || (b.sparesNodes && lifecycle.IsNodeTLS(c.Profile, c.Requester))
}

// wantsBulk reports whether a file or a filter names the certificates.
func wantsBulk(s *cmdutil.Session) (bool, error) {
	filtered := s.Bool("all")
	for _, flag := range filterFlags() {
		name := flag.Names()[0]
		qualifiesSerials := name == "issuer" && (s.NArg() > 0 || s.String("file") != "")
		filtered = filtered || s.String(name) != "" && !qualifiesSerials
	}
	named := 0
	for _, is := range []bool{s.NArg() > 0, s.String("file") != "", filtered} {
		if is {
			named++
		}
	}
	if named != 1 {
		return false, cmdutil.Usagef("select certificates in exactly one way: arguments, --file, or filters such as --issuer")
	}
	if !filtered && len(s.SelectorValues("issuer")) > 1 {
		return false, cmdutil.Usagef("--issuer takes one value when serial numbers select the certificates: run the command once per issuer")
	}
	return s.NArg() == 0, nil
}

// revokeMany shows what would be revoked, asks for confirmation, and revokes it.
func revokeMany(s *cmdutil.Session, c *client.Client, in wire.RevokeCertificates) error {
	s.NoTimeout()
	b := &bulk{Plan: s.Bool("plan"), Skipped: map[string]int{}, Issuers: map[string]int{}, Nodes: map[string]int{}, Requesters: map[string]int{}, Profiles: map[string]int{},
		Sample: []string{}, serials: map[string][]string{}, seen: map[string]bool{}, ended: map[string][]*wire.Certificate{}, reason: in.Reason}
	b.sparesNodes = s.String("profile") == ""
	b.spares = b.sparesNodes && !s.Bool("ca-cert")
	mistakes, err := selectMany(s, c, b)
	if err == nil && (s.String("file") != "" || filtersReportKeys(s, b.reason)) {
		err = selectEnded(s, c, in, b)
	} else if err == nil && b.hasLapsed {
		if err := selectEnded(s, c, in, b); err != nil { // the valid certificates must still be revoked
			mistakes = append(mistakes, fmt.Errorf("cannot check the expired certificates: %w", err))
		}
	}
	if err != nil {
		return err
	}
	if len(b.seen) == 0 {
		if len(mistakes) > 0 {
			return errors.Join(mistakes...)
		}
		s.Notef("no certificate matched: there is no unexpired, unrevoked certificate in the selection")
	}
	err = revokeSelected(s, c, in, b)
	if err == nil && len(mistakes) > 0 && !b.Plan {
		return fmt.Errorf("revoked %s, but the selection is incomplete: %w", output.Count(b.Revoked, "certificate"), errors.Join(mistakes...))
	}
	return errors.Join(err, errors.Join(mistakes...))
}

// selectMany adds what each value of the files or filters selects. It returns those that are refused
// or misspelled as mistakes, which must not keep the other values from taking effect.
func selectMany(s *cmdutil.Session, c *client.Client, b *bulk) (mistakes []error, err error) {
	for typed := range s.Selections {
		before := b.matches
		var mistake error
		if s.String("file") != "" {
			mistake, err = selectListed(s, c, b)
		} else {
			err = filtered(s, c, b)
		}
		if b.matches == before {
			err = filterCheck{s, c}.explainSelection(err)
		}
		if err != nil && (b.matches > before || !isRefusal(err)) {
			return nil, err
		}
		mistake = cmp.Or(err, mistake)
		if mistake != nil && typed != "" {
			mistake = fmt.Errorf("%s: %w", typed, mistake)
		}
		if mistake != nil {
			mistakes = append(mistakes, mistake)
		}
	}
	return mistakes, nil
}

// revokeSelected confirms and revokes the certificates in b, and prints the result.
func revokeSelected(s *cmdutil.Session, c *client.Client, in wire.RevokeCertificates, b *bulk) error {
	if b.Count == 0 && len(b.Spared) > 0 {
		const cause = "the selection contains only CA and OCSP responder certificates"
		if !b.Plan {
			return errors.Join(showBulk(s, b), &wire.Error{Code: "ca_certificate", Message: "nothing was revoked: " + cause, Hint: "to revoke them, add --ca-cert"})
		}
		// The plan succeeds, because scripts use it to check that nothing is left to revoke.
		b.Warnings = append(b.Warnings, "the command would fail: "+cause)
	}
	in.CA = b.hasCA
	in.Exact = selectsWhatRenewalsCorrect(s)
	if b.Plan {
		if err := planBatches(s, c, in, b); err != nil {
			return err
		}
		return showBulk(s, b)
	}
	if b.Count > 0 {
		s.Notef("%s", b.summary(s))
		noteWhatStops(s, c, in, b)
		if err := s.Confirm(fmt.Sprintf("This will revoke %s (preview with --plan)", countOf(s, b.Count, "certificate")), fmt.Sprint(b.Count)); err != nil {
			return err
		}
	}
	err := revokeBatches(s, c, in, b)
	return errors.Join(showBulk(s, b), err)
}

// selectsWhatRenewalsCorrect reports whether a filter selects by something that the renewal of a
// certificate does not share with it. The good services are renewed first, and must keep their certificates.
func selectsWhatRenewalsCorrect(s *cmdutil.Session) bool {
	return s.String("source") != "" || s.String("node") != "" || s.String("expires-before") != ""
}

func showBulk(s *cmdutil.Session, b *bulk) error {
	b.others.remove(b.serials)
	b.AlsoRevoked, b.AlsoRevokedCount = output.SortedKeys(b.others.serials), b.others.count()
	v := output.View{Value: b, Names: b.Requests, Summary: bulkSummary(s, b)}
	if b.Plan {
		v.AddField("plan", "nothing was changed")
		v.AddField("would revoke", fmt.Sprint(b.Count))
	} else {
		v.AddField("revoked", fmt.Sprintf("%d of %d", b.Revoked, b.Count))
	}
	for _, by := range []struct {
		name   string
		counts map[string]int
	}{{"skipped", b.Skipped}, {"issuer", b.Issuers}, {"node", b.Nodes}, {"requester", b.Requesters}, {"profile", b.Profiles}} {
		for _, k := range output.SortedKeys(by.counts) {
			v.AddField(by.name+" "+k, fmt.Sprint(by.counts[k]))
		}
	}
	if b.Plan {
		for _, c := range b.Sample {
			v.AddField("for example", c)
		}
	}
	b.others.describe(&v, b.Plan)
	for _, w := range b.Warnings {
		v.AddField("warning", w)
	}
	for _, c := range b.Spared {
		v.AddField("left out", c)
	}
	for _, note := range b.sparedNotes() {
		s.Receiptf("%s", note)
	}
	return s.Print(v)
}

// summary describes the plan in one line for the confirmation.
func (b *bulk) summary(s *cmdutil.Session) string {
	return fmt.Sprintf("%s issued by %s to %s, starting with %s", countOf(s, b.Count, "certificate"),
		strings.Join(output.SortedKeys(b.Issuers), ", "), countOf(s, len(b.Requesters), "principal"), b.Sample[0])
}

// countOf counts a noun in a message for stderr. Scripts always get the plural, which they may match.
func countOf(s *cmdutil.Session, n int, noun string) string {
	if s.ReplacesReceipts() {
		return output.Count(n, noun)
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// filtered looks up the certificates that match the filters, page by page.
func filtered(s *cmdutil.Session, c *client.Client, b *bulk) error {
	opts, err := s.Filters()
	if err != nil {
		return err
	}
	progress := s.StartProgress("finding certificates")
	defer progress.Stop()
	b.earlier.filters = append(b.earlier.filters, opts)
	statuses := []string{wire.CertificateUnrevoked, wire.CertificateOnHold}
	if filtersReportKeys(s, b.reason) {
		statuses = append(statuses, wire.Revoked)
	}
	for _, status := range statuses {
		query := slices.Clip(opts)
		add := b.add
		if status == wire.Revoked {
			query = append(query, client.Query(wire.QueryLasts, time.Now().UTC().Format(time.RFC3339)))
			add = b.addUnreported
		}
		for cursor, more := "", true; more; {
			page, err := c.Certificates(s.Ctx, append(slices.Clip(query), client.Query(wire.QueryState, status), client.Page(wire.MaxListLimit, cursor))...)
			if err != nil {
				return err
			}
			for i := range page.Items {
				add(&page.Items[i])
			}
			if cursor == "" && status == wire.CertificateUnrevoked {
				b.Warnings = cmdutil.MergeWarnings(b.Warnings, page.Warnings)
			}
			progress.Setf("finding certificates: %d", b.Count)
			cursor, more = string(page.Next), page.Next != ""
		}
	}
	if err := addLapsed(s, c, b, opts); err != nil { // the valid certificates must still be revoked
		b.Warnings = append(b.Warnings, "could not look for expired certificates that are still reported as late: "+err.Error())
	}
	return nil
}

// planBatches has the cluster try each batch, so that the plan fails if the revocation would.
func planBatches(s *cmdutil.Session, c *client.Client, in wire.RevokeCertificates, b *bulk) error {
	size := revokeBatch
	if in.Reason.IsCompromise() {
		size = describedBatch
	}
	progress := s.StartProgress("checking the revocation")
	defer progress.Stop()
	for _, issuer := range output.SortedKeys(b.serials) {
		for batch := range slices.Chunk(b.serials[issuer], size) {
			in.Issuer, in.Serials = issuer, batch
			op, err := cmdutil.RevokeCertificates(s.Ctx, c, in, client.Plan())
			if err != nil {
				return err
			}
			b.others.add(op)
			b.stopped.add(op)
			b.Warnings = cmdutil.MergeWarnings(b.Warnings, op.Warnings)
		}
	}
	return nil
}

// revokeBatches continues after a batch that waits for approval, and stops at any other
// error.
func revokeBatches(s *cmdutil.Session, c *client.Client, in wire.RevokeCertificates, b *bulk) error {
	base := cmp.Or(s.RequestID(), client.NewRequestID())
	var waiting error
	var committed []*wire.Operation
	progress := s.StartProgress("revoking certificates")
	defer progress.Stop()
	progress.SetTotal(int64(b.Count))
	for _, issuer := range output.SortedKeys(b.serials) {
		slices.Sort(b.serials[issuer])
		for batch := range slices.Chunk(b.serials[issuer], revokeBatch) {
			id, err := batchID(base, issuer, batch)
			if err != nil {
				return err
			}
			in.Issuer, in.Serials = issuer, batch
			op, err := sendRevocation(s, c, in, client.WithRequestID(id))
			progress.Advance(int64(len(batch)))
			if wire.CodeOf(err) == wire.CertificateRevoked { // by an earlier batch with the same series or public keys
				b.Revoked += len(batch)
				continue
			}
			if err != nil {
				hint := "run the command again to revoke the remaining certificates"
				if wire.CodeOf(err) == wire.Denied {
					hint = "get the missing role, then " + hint
				}
				return &cmdutil.Error{ErrorInfo: cmdutil.ErrorInfo{Message: fmt.Sprintf("%d of %d certificates are revoked: %v", b.Revoked, b.Count, err),
					Hint: hint}, Cause: err}
			}
			b.Requests = append(b.Requests, id)
			if op.Status == wire.PendingApproval {
				waiting = operation.PendingApprovalError(op)
				continue
			}
			b.Revoked += len(batch)
			b.others.add(op)
			b.stopped.add(op)
			b.Warnings = cmdutil.MergeWarnings(b.Warnings, op.Warnings)
			op.Revoked, op.AlsoRevoked = nil, nil // saves memory
			committed = append(committed, op)
			if visible := progress.Setf("revoking certificates: %d of %d", b.Revoked, b.Count); !visible {
				s.Receiptf("revoked %d of %d", b.Revoked, b.Count)
			}
		}
	}
	progress.Setf("waiting for the CRLs")
	for _, op := range committed {
		err := operation.AwaitCRL(s, op)
		b.awaitsCRL = b.awaitsCRL || op.AwaitsCRL()
		for _, w := range op.Warnings {
			if !slices.Contains(b.Warnings, w) {
				b.Warnings = append(b.Warnings, w)
			}
		}
		if err != nil {
			return errors.Join(waiting, err)
		}
	}
	progress.Stop()
	return errors.Join(waiting, b.earlier.await(s))
}

// batchID returns the request ID of a batch.
func batchID(base, issuer string, serials []string) (string, error) {
	return cmdutil.DeriveRequestID(base, issuer+"\n"+strings.Join(serials, "\n"))
}
