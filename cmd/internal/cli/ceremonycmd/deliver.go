package ceremonycmd

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/custody"
	"github.com/chancery-project/chancery/cmd/internal/cli/operation"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

const newRequestHint = "create a new request with chancery ceremony request --out FILE"

func newCmdDeliver() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "deliver",
		Args:    "RESPONSE",
		Summary: "install the certificates, CRL and key copies from a ceremony",
		Description: `
			The command reports each item, and returns when the running nodes can use them. A node
			that is down receives its keys if it returns within seven days. You can safely run the
			command again.

			It also records the kit's public keys, so that 'chancery status' can report when the kit
			could no longer restore the cluster.`,
		Examples: []string{"chancery ceremony deliver response"},
		Flags: []cmdutil.Flag{
			cmdutil.StringSlice("move", "let the issuer `NAME` move from another root to the response's, when you replace a kit"),
			cmdutil.ProposalCommentFlag(),
			operation.BreakGlassFlag(),
		},
		Sentence: "Delivered {name}",
		Run:      runDeliver,
	}
}

// itemStatus is the outcome for one item of a response.
type itemStatus string

const (
	delivered itemStatus = "delivered"
	unchanged itemStatus = "unchanged" // the cluster already had it, or something newer
	queued    itemStatus = "queued"    // the node is down, and receives it later
	failed    itemStatus = "failed"
)

type item struct {
	Item   string     `json:"item"`
	Status itemStatus `json:"status"`
	Error  string     `json:"error,omitempty"`

	err error
}

// deliverResult is the output of ceremony deliver.
type deliverResult struct {
	Fingerprint kit.Fingerprint `json:"fingerprint"`
	Items       []item          `json:"items"`
	Warnings    []string        `json:"warnings,omitempty"`
}

// delivery sends a response to the cluster. An item that fails does not stop the others, so that it
// cannot delay a revocation.
type delivery struct {
	*cluster
	response *kit.Response
	root     *x509.Certificate // nil if the kit has none
	result   deliverResult
	changed  map[string]bool // issuers that got a certificate or a copy

	postponed []func() // chains to send again after the copies
}

func runDeliver(s *cmdutil.Session) (err error) {
	d := delivery{response: new(kit.Response), changed: map[string]bool{}}
	if d.result.Fingerprint, err = custody.ReadDocument(s, s.Arg(0), d.response); err != nil {
		return err
	}
	if d.cluster, err = connect(s, 0); err != nil {
		return err
	}
	if cause := d.check(); cause != "" {
		return &userinput.Error{Name: s.Arg(0), Cause: cause, Remedy: "nothing was delivered; " + newRequestHint}
	}
	s.Receiptf("response fingerprint: %s", d.result.Fingerprint)
	before := slices.Clone(d.needs.CAs)
	// The cluster verifies the root's CRL with the root that came with a certificate.
	for _, ca := range d.response.Certificates {
		d.sendChain(fmt.Sprintf("certificate of %s version %d", ca.Issuer, ca.Version), func() (itemStatus, error) {
			return d.sendCertificate(ca)
		})
	}
	rootRejected := false
	if d.root != nil {
		d.sendExtendedRoot(before)
		status, err := d.sendCRL()
		rootRejected = err != nil
		d.report(status, err, "CRL of %s", d.root.Subject)
	}
	d.sendCopies()
	for _, retry := range d.postponed {
		retry()
	}
	if err := d.recordKit(rootRejected); err != nil {
		d.result.Warnings = append(d.result.Warnings, "the cluster has not recorded this kit: "+err.Error())
	}
	unusable := d.awaitIssuers()
	return errors.Join(d.print(), unusable)
}

// recordKit replaces the recorded kit only with one that an admin has given access to the cluster. A
// late response from a former kit, or a forged one, would otherwise change what status checks.
func (d *delivery) recordKit(rootRejected bool) error {
	public := d.response.Kit
	switch {
	case public == nil || d.needs.Restore == nil:
		return errors.New("upgrade the nodes and the offline machine before the next ceremony")
	case !bytes.Equal(public.Root, d.response.Root):
		return errors.New("the response contains two different roots")
	case rootRejected:
		return errors.New("the CRL of its root was not delivered")
	}
	record, err := public.Record()
	if err != nil {
		return err
	}
	record.EscrowKey = nil // a response must not choose who can open new keys
	return custody.RecordKit(d.s, d.conn, record, func(recorded *lifecycle.Kit) error {
		return checkReplacement(recorded, public, d.needs.Restore)
	})
}

// checkReplacement returns why a response's kit may not replace the recorded one, which differs from it.
func checkReplacement(recorded *lifecycle.Kit, public *kit.Public, access *wire.RestoreAccess) error {
	if recorded.RecoveryKeySHA256 == public.RecoveryKeySHA256() { // no command changes a kit's keys
		return errors.New("it has a kit with the same recovery key and other keys, so this response or an earlier one was forged; " +
			"to record the real kit, run chancery cluster set-kit --kit kit.pub")
	}
	if reasons := public.MissingAccess(access); len(reasons) > 0 {
		return fmt.Errorf("it has another kit, and %s; to replace that kit, see docs/operations/lost-kit.md", strings.Join(reasons, " and "))
	}
	return nil
}

// check returns why no part of the response may be delivered, or "".
func (d *delivery) check() string {
	r := d.response
	switch {
	case r.ClusterID != d.needs.ClusterID:
		return fmt.Sprintf("is for cluster %s (%s), but this is cluster %s (%s)", r.Cluster, r.ClusterID, d.needs.Cluster, d.needs.ClusterID)
	case r.Epoch != d.needs.Epoch:
		return "was requested before the cluster was restored or recovered"
	case r.Root == nil && len(r.Certificates) == 0:
		return ""
	}
	var err error
	if d.root, err = userinput.ParseCertificate(r.Root); err != nil {
		return "has an invalid root certificate"
	}
	if crl, err := x509.ParseRevocationList(r.CRL); err != nil || crl.Number == nil || crl.CheckSignatureFrom(d.root) != nil {
		return "has a CRL that its root has not signed"
	}
	if slices.ContainsFunc(r.Certificates, func(ca kit.SignedCA) bool { return !d.isUnderRoot(ca.DER) }) {
		return "has a certificate that its root has not signed"
	}
	return ""
}

func (d *delivery) isUnderRoot(der []byte) bool {
	c, err := userinput.ParseCertificate(der)
	return err == nil && c.CheckSignatureFrom(d.root) == nil
}

func (d *delivery) report(status itemStatus, err error, format string, args ...any) {
	it := item{Item: fmt.Sprintf(format, args...), Status: status, err: err}
	if err != nil {
		it.Status, it.Error = failed, err.Error()
	}
	d.result.Items = append(d.result.Items, it)
}

// sendChain reports the outcome of send. If every holder of the CA's key was removed, as after a
// restore, the cluster accepts a chain only once a member has received a copy.
func (d *delivery) sendChain(name string, send func() (itemStatus, error)) {
	status, err := send()
	if wire.CodeOf(err) != wire.NodeNotMember {
		d.report(status, err, "%s", name)
		return
	}
	d.postponed = append(d.postponed, func() {
		status, err := send()
		d.report(status, err, "%s", name)
	})
}

func (d *delivery) sendCertificate(ca kit.SignedCA) (itemStatus, error) {
	i := slices.IndexFunc(d.needs.CAs, func(have wire.ExternalCA) bool { return have.Issuer == ca.Issuer && have.KID == ca.KID })
	if i < 0 {
		return failed, errors.New("the cluster no longer uses that key")
	}
	if d.movesToAnotherRoot(ca.Issuer) && !slices.Contains(d.s.StringSlice("move"), ca.Issuer) {
		return failed, fmt.Errorf("it would move %s to another root: if you are replacing the kit, add --move %[1]s", ca.Issuer)
	}
	have := &d.needs.CAs[i]
	if current, err := userinput.ParseCertificate(have.Certificate); err == nil {
		if signed, err := userinput.ParseCertificate(ca.DER); err == nil && !supersedes(signed, current) {
			return unchanged, nil
		}
	}
	return delivered, d.importChain(have, ca.DER)
}

// movesToAnotherRoot reports whether an issuer has a certificate from a root other than the response's.
// A revoked one counts unless the cluster has a CRL of the response's root, because a forged response
// could otherwise take over an issuer after an emergency replacement.
func (d *delivery) movesToAnotherRoot(issuer string) bool {
	known := slices.ContainsFunc(d.needs.ParentCRLs, func(der []byte) bool {
		crl, err := x509.ParseRevocationList(der)
		return err == nil && crl.CheckSignatureFrom(d.root) == nil
	})
	return slices.ContainsFunc(d.needs.CAs, func(ca wire.ExternalCA) bool {
		return ca.Issuer == issuer && ca.Certificate != nil && !d.isUnderRoot(ca.Certificate) && (ca.Revocation == nil || !known)
	})
}

// supersedes reports whether signed should replace current. An older response must not undo a change
// of a CA's limits, even if its certificate expires later.
func supersedes(signed, current *x509.Certificate) bool {
	if len(pki.ScopeOf(current).Changes(pki.ScopeOf(signed))) > 0 {
		return !signed.NotBefore.Before(current.NotBefore)
	}
	return signed.NotAfter.After(current.NotAfter)
}

// sendExtendedRoot gives a re-signed root to the CAs that had an older one before this delivery.
func (d *delivery) sendExtendedRoot(before []wire.ExternalCA) {
	for i, ca := range before {
		root, err := userinput.ParseCertificate(ca.Root)
		if err != nil || !d.root.NotAfter.After(root.NotAfter) || !d.isUnderRoot(ca.Certificate) || ca.Revocation != nil {
			continue
		}
		d.sendChain(fmt.Sprintf("extended root of %s version %d", ca.Issuer, ca.Version), func() (itemStatus, error) {
			now := &d.needs.CAs[i]
			if bytes.Equal(now.Root, d.root.Raw) { // it came with a new certificate
				return delivered, nil
			}
			return delivered, d.importChain(now, now.Certificate)
		})
	}
}

// importChain imports a certificate of ca with the response's root, and updates ca.
func (d *delivery) importChain(ca *wire.ExternalCA, certificate []byte) error {
	var chain []byte
	for _, der := range [][]byte{certificate, d.root.Raw} {
		chain = append(chain, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	custody.ExtendTimeout(d.s)
	err := operation.ChangeError(d.conn.ImportCACert(d.s.Ctx, ca.Issuer, wire.ImportCACert{Certificate: string(chain), Comment: d.s.String("comment")}, d.changeOptions()...))
	if err == nil {
		ca.Certificate, ca.Root, d.changed[ca.Issuer] = certificate, d.root.Raw, true
	}
	return err
}

func (d *delivery) sendCRL() (itemStatus, error) {
	signed, err := x509.ParseRevocationList(d.response.CRL)
	if err != nil {
		return failed, err
	}
	for _, der := range d.needs.ParentCRLs {
		have, err := x509.ParseRevocationList(der)
		if err == nil && have.CheckSignatureFrom(d.root) == nil && (bytes.Equal(der, signed.Raw) || have.Number != nil && have.Number.Cmp(signed.Number) > 0 && listsAll(have, signed)) {
			return unchanged, nil
		}
	}
	// An issuer whose chain was imported without the root cannot verify the CRL.
	i := slices.IndexFunc(d.needs.CAs, func(ca wire.ExternalCA) bool { return d.isUnderRoot(ca.Certificate) && ca.Root != nil })
	if i < 0 {
		return failed, errors.New("the cluster has no CA certificate from this root yet")
	}
	custody.ExtendTimeout(d.s)
	return delivered, operation.ChangeError(d.conn.ImportParentCRL(d.s.Ctx, d.needs.CAs[i].Issuer, wire.ImportParentCRL{CRL: signed.Raw, Comment: d.s.String("comment")}, d.changeOptions()...))
}

// listsAll reports whether newer has every entry of older. It may not if they are from different
// copies of the kit.
func listsAll(newer, older *x509.RevocationList) bool {
	listed := map[string]bool{}
	for _, e := range newer.RevokedCertificateEntries {
		listed[e.SerialNumber.String()] = true
	}
	return !slices.ContainsFunc(older.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool { return !listed[e.SerialNumber.String()] })
}

// sendCopies sends all envelopes before it waits for any, so that the nodes work at the same time.
func (d *delivery) sendCopies() {
	copies := d.response.Copies
	statuses, errs := make([]itemStatus, len(copies)), make([]error, len(copies))
	for i, c := range copies {
		statuses[i], errs[i] = d.sendCopy(c)
	}
	progress := d.s.StartProgress("waiting for the nodes to store their keys")
	defer progress.Stop()
	for i, c := range copies {
		switch _, up := d.running[c.NodeID]; {
		case errs[i] != nil || statuses[i] != delivered:
		case !up:
			statuses[i] = queued
		default:
			errs[i] = d.awaitNode(c.NodeID, func(ctx context.Context) error { return d.conn.AwaitHolder(ctx, c.Key, c.Version, string(c.NodeID)) })
			if errs[i] == nil && slices.ContainsFunc(d.needs.CAs, func(ca wire.ExternalCA) bool { return ca.KID == c.KID && ca.Certificate != nil }) {
				d.changed[c.Key] = true
			}
		}
		d.report(statuses[i], errs[i], "copy of %s version %d for %s", c.Key, c.Version, c.Node)
	}
}

func (d *delivery) sendCopy(c kit.WrappedCopy) (itemStatus, error) {
	custody.ExtendTimeout(d.s)
	// In this order, a transfer that completes between the two reads is not missed.
	transfers, err := d.conn.Transfers(d.s.Ctx, c.Key, client.Consistency(wire.Linearizable))
	if err != nil {
		return failed, err
	}
	key, err := d.conn.Key(d.s.Ctx, c.Key, client.Consistency(wire.Linearizable))
	if err != nil {
		return failed, err
	}
	for _, v := range key.Versions {
		if v.Version == c.Version && slices.ContainsFunc(v.Instances, func(i wire.Instance) bool { return i.NodeID == string(c.NodeID) && i.Condition == lifecycle.Ready }) {
			return unchanged, nil
		}
	}
	switch i := slices.IndexFunc(transfers.Items, func(t wire.Transfer) bool { return t.ID == c.Transfer }); {
	case i < 0:
		return failed, errors.New("its transfer no longer exists")
	case transfers.Items[i].State == wire.TransferClosed:
		return failed, fmt.Errorf("its transfer was closed: %s", transfers.Items[i].Failure)
	case transfers.Items[i].State == wire.TransferDelivered:
		return delivered, nil
	}
	envelopes := wire.Envelopes{Version: c.Version, KID: c.KID, Envelopes: []wire.Envelope{{Transfer: c.Transfer, Node: string(c.NodeID), Data: c.Envelope}}}
	return delivered, operation.ChangeError(d.conn.DeliverEnvelopes(d.s.Ctx, c.Key, envelopes, d.changeOptions()...))
}

// awaitIssuers waits until the running nodes can issue and serve CRLs.
func (d *delivery) awaitIssuers() error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(d.changed)) {
		custody.ExtendTimeout(d.s)
		warnings, err := operation.AwaitIssuer(d.s, name)
		d.result.Warnings = append(d.result.Warnings, warnings...)
		if err != nil {
			errs = append(errs, &cmdutil.Error{Cause: err, ErrorInfo: cmdutil.ErrorInfo{Hint: "chancery key wait " + name,
				Message: fmt.Sprintf("the items for issuer %s are delivered, but it is not usable yet: %v", name, err)}})
		}
	}
	return errors.Join(errs...)
}

// summary counts the items that were delivered, above a table with the status of each.
func (d *delivery) summary(table output.View) *output.Summary {
	count := map[itemStatus]int{}
	for _, it := range d.result.Items {
		count[it.Status]++
	}
	items := output.Count(len(d.result.Items), "item")
	sum := d.s.Summary(fmt.Sprintf("%d of %s in %s", count[delivered], items, d.s.Arg(0)))
	switch {
	case count[failed] > 0:
		sum.Status = output.Warning
	case count[queued] > 0:
		sum.Status = output.Waiting
		sum.AddSentence("A node that is down receives its keys when it returns.")
	case count[delivered] == 0:
		sum.Sentence = "The cluster already has everything in " + d.s.Arg(0) + "."
	case count[unchanged] == 0:
		sum = d.s.Summary(items + " from " + d.s.Arg(0))
	}
	sum.AddField("Fingerprint", string(d.result.Fingerprint))
	if count[failed] == 0 {
		table.Columns = 2 // without ERROR
	}
	sum.Table = &table
	return sum
}

func (d *delivery) print() error {
	v := output.View{Value: d.result, Header: []string{"ITEM", "STATUS", "ERROR"}}
	var failures []error
	for _, it := range d.result.Items {
		v.AddRow(it.Item, it.Item, string(it.Status), output.OrDash(it.Error))
		if it.err != nil {
			failures = append(failures, it.err)
		}
	}
	v.Summary = d.summary(v)
	if err := d.s.Print(v); err != nil {
		return err
	}
	for _, w := range d.result.Warnings {
		d.s.Notef("warning: %s", w)
	}
	if len(failures) == 0 {
		return nil
	}
	return &cmdutil.Error{Cause: failures[0], ErrorInfo: cmdutil.ErrorInfo{Message: fmt.Sprintf("%d of %d items were not delivered", len(failures), len(d.result.Items)),
		Hint: "run the command again once the cause is fixed, or " + newRequestHint}}
}
