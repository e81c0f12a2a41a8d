package state

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// A key pair is revoked in the entry that makes the state contain a report of its own certificate: its CA,
// code or timestamp certificate. Signing, status, verification and the trust set then need no second rule.

// An OwnReport is the revocation of a key pair's own certificate that reports the key as compromised.
type OwnReport struct {
	Serial     lifecycle.RawSerial
	Revocation *lifecycle.CertRevocation
}

// ReportsKey reports whether revoking a certificate for a reason declares the certificate's own key
// compromised. On a certificate that is not a CA's, cACompromise concerns only the issuer.
func ReportsKey(reason lifecycle.Reason, isCA bool) bool {
	return reason == lifecycle.KeyCompromise || (isCA && reason.IsCompromise())
}

func isCA(c *lifecycle.Certificate) bool { return c.CA || c.Profile == lifecycle.ProfileCA }

// BlocksKey reports whether revoking c for a reason also revokes and blocks its public key. For SSH, any
// compromise does, because a KRL has no reasons.
func (r rows) BlocksKey(c *lifecycle.Certificate, reason lifecycle.Reason) bool {
	if r.Cluster().Format < command.Format10 || c.SSH() || len(c.SPKIHash) == 0 {
		return reason.IsCompromise()
	}
	return ReportsKey(reason, isCA(c))
}

// addsKeyReport reports whether a reason blocks the key of a certificate whose earlier revocation did not.
func (r rows) addsKeyReport(c *lifecycle.Certificate, reason lifecycle.Reason) bool {
	return c.Revocation != nil && c.Revocation.Reason.IsCompromise() && !r.BlocksKey(c, c.Revocation.Reason) && r.BlocksKey(c, reason)
}

// OwnReport returns a report of one of the key pair's own certificates, or nil. Other certificates with
// its public key do not count, because anyone can get a public key certified.
func (v *View) OwnReport(i *lifecycle.Instance) (report *OwnReport, err error) {
	switch ca := v.CACertByKID(i.KID); {
	case ca != nil:
		report, err = v.reportOfCA(ca)
	case i.Certificate == nil:
	case i.Certificate.Imported():
		report, err = v.reportOfImportedCertificate(i)
	default:
		report, err = v.reportOfIssuedCertificates(i)
	}
	if err != nil {
		return nil, fmt.Errorf("read the certificates of key pair %s: %w", i.KID, err)
	}
	return report, nil
}

func (v *View) reportOfCA(ca *lifecycle.CACert) (*OwnReport, error) {
	links, err := v.CALinks(ca)
	for _, link := range links {
		own := link.Own()
		if link.Kind != LinkUnused && own.Revocation != nil && ReportsKey(own.Revocation.Reason, true) {
			return &OwnReport{Serial: own.ID.Serial, Revocation: own.Revocation}, nil
		}
	}
	return nil, err
}

func (v *View) reportOfIssuedCertificates(i *lifecycle.Instance) (*OwnReport, error) {
	hash := sha256.Sum256(i.SPKI)
	for c, err := range v.AllCertificates(CertQuery{SPKIHash: hash[:]}) {
		if err != nil {
			return nil, err
		}
		if c.Instance == i.KID && c.Revocation != nil && ReportsKey(c.Revocation.Reason, false) {
			return &OwnReport{Serial: lifecycle.NewRawSerial(c.Serial[:]), Revocation: c.Revocation}, nil
		}
	}
	return nil, nil
}

// reportOfImportedCertificate covers the certificate that was imported with a key. A CA of the cluster may
// have revoked it, or the imported CRL of an outside CA may list it.
func (v *View) reportOfImportedCertificate(i *lifecycle.Instance) (*OwnReport, error) {
	chain := [][]byte{i.Certificate.DER}
	link := newLink(LinkUnused, nil, chain, nil)
	v.applyParentCRLs(&link)
	own := link.Own()
	revocations := []*lifecycle.CertRevocation{own.Revocation}
	for _, ca := range v.CACerts("") {
		r, err := v.RevocationByID(lifecycle.UntrackedID{KID: ca.KID, Serial: own.ID.Serial})
		if err != nil {
			return nil, err
		}
		if r != nil && signedFirst(ca.DER, chain) {
			revocations = append(revocations, r)
		}
	}
	for _, r := range revocations {
		if r != nil && ReportsKey(r.Reason, false) {
			return &OwnReport{Serial: own.ID.Serial, Revocation: r}, nil
		}
	}
	return nil, nil
}

// KeyPairRevocation returns the command that revokes a key pair because its own certificate was reported.
// The other key pairs of its version keep signing.
func (r rows) KeyPairRevocation(pair *lifecycle.Instance, report OwnReport) command.Revoke {
	revoke := command.Revoke{Key: pair.Key, Versions: []uint64{pair.Version}, Reason: report.Revocation.Reason,
		CompromisedSince: report.Revocation.InvalidityAt, Comment: fmt.Sprintf("its certificate %s was revoked as compromised", report.Serial)}
	if !r.HasOneKeyPair(r.Version(pair.Key, pair.Version)) {
		revoke.Node = pair.Node
	}
	return revoke
}

// sparesOwnCertificate reports whether other stays valid although it has the public key of the reported
// certificate. Otherwise a stranger's certificate would stop a key pair through its own.
func (x *tx) sparesOwnCertificate(reported, other *lifecycle.Certificate) bool {
	isOwn := func(c *lifecycle.Certificate) bool { return c.Instance != "" || c.Profile == lifecycle.ProfileCA }
	return x.Cluster().Format >= command.Format10 && isOwn(other) && !isOwn(reported)
}

// suspects are the keys about which an entry may have added a report. Checking only those keeps the cost
// of an entry independent of the number of keys, unless it reports a compromise.
type suspects struct {
	keyPairs []string // by kid
	logins   []string // as in Principal.Certs

	allCAs      bool // a revoked certificate may be that of any CA
	allImported bool // or the one that was imported with any key
	everything  bool // the entry has raised the format, so that earlier reports take effect
}

// followReports ends the uses of the keys that the state reports as compromised. It runs after every
// handler and looks only at rows, so it does not matter which command has revoked a certificate.
func (x *tx) followReports() {
	if x.Cluster().Format < command.Format10 {
		return
	}
	s := x.findSuspects()
	for _, kid := range x.suspectedKeyPairs(s) {
		x.revokeIfReported(kid)
	}
	x.followLoginReports(s)
	if s.everything {
		for _, p := range x.view().ProposalsOfEarlierReports() {
			x.endReportedProposal(p)
		}
	}
}

func (x *tx) findSuspects() (s suspects) {
	for n := range x.writes {
		switch w := &x.writes[n]; w.table {
		case TableCluster:
			if old, _ := hotChange[lifecycle.Cluster](w); old != nil && old.Format < command.Format10 {
				s.everything = true
			}
		case TableParentCRLs:
			s.allCAs, s.allImported = true, true
		case TableCACerts:
			if _, ca := hotChange[lifecycle.CACert](w); ca != nil {
				s.keyPairs = append(s.keyPairs, ca.KID)
			}
		case TableInstances:
			// The certificate of an imported key may have been reported before the import.
			if _, i := hotChange[lifecycle.Instance](w); i != nil && i.Certificate != nil && i.Certificate.Imported() {
				s.keyPairs = append(s.keyPairs, i.KID)
			}
		case TablePrincipals:
			s.addLogins(x, w)
		case TableTokens:
			s.addLoginsForToken(x, w)
		case TableRevoked:
			if row := x.touch(TableCertificates, serialKey(serialAt(w.key))); w.new != nil && row != nil && row.new != nil {
				s.addTracked(decodeRow[lifecycle.Certificate](x, row.new))
			}
		case TableUntracked:
			if w.new != nil {
				s.addUntracked(decodeRow[lifecycle.UntrackedRevocation](x, w.new))
			}
		}
	}
	return s
}

func (s *suspects) addTracked(c *lifecycle.Certificate) {
	if c.Revocation == nil || !c.Revocation.Reason.IsCompromise() || c.SSH() {
		return
	}
	if c.Instance != "" {
		s.keyPairs = append(s.keyPairs, c.Instance)
		return
	}
	s.allImported = true
	s.allCAs = s.allCAs || isCA(c) || len(c.SPKIHash) == 0 // a row without a key does not record whether it is a CA's
	if ReportsKey(c.Revocation.Reason, isCA(c)) {
		s.addLogin(c.SPKIHash)
	}
}

func (s *suspects) addUntracked(r *lifecycle.UntrackedRevocation) {
	if !r.Reason.IsCompromise() || len(r.SSHKey) > 0 {
		return
	}
	s.allCAs, s.allImported = true, true
	if ReportsKey(r.Reason, false) {
		s.addLogin(r.SPKIHash)
	}
}

// suspectedKeyPairs returns sorted kids.
func (x *tx) suspectedKeyPairs(s suspects) []string {
	kids := s.keyPairs
	if s.allCAs || s.everything {
		for _, ca := range x.view().CACerts("") {
			kids = append(kids, ca.KID)
		}
	}
	if s.allImported || s.everything {
		ascend(x.freeze(), TableInstances, "", func(i *lifecycle.Instance) bool {
			if i.Certificate != nil && (s.everything || i.Certificate.Imported()) {
				kids = append(kids, i.KID)
			}
			return true
		})
	}
	slices.Sort(kids)
	return slices.Compact(kids)
}

func (x *tx) revokeIfReported(kid string) {
	pair := x.UnrevokedKeyPair(kid)
	if pair == nil {
		return
	}
	report, err := x.viewWithColdRows().OwnReport(pair)
	if err != nil {
		x.failRead(err)
	}
	if report == nil {
		return
	}
	revoke := x.KeyPairRevocation(pair, *report)
	if r := report.Revocation; r.Index == x.index && r.By != "" { // the actor of a shared entry is not the reporter
		entry, reporter := x.head, *x.head
		reporter.Actor = r.By
		x.head = &reporter
		defer func() { x.head = entry }()
	}
	x.sharingFence(func() { x.revoke(&revoke) })
}

// sharingFence runs a change that may open a fence, and makes that a part of the entry's earlier fence.
func (x *tx) sharingFence(change func()) {
	current := func() *lifecycle.Fence {
		return get[lifecycle.Fence](x.freeze(), TableFences, fenceKey(fenceOpen, x.index))
	}
	earlier := current()
	change()
	if opened := current(); earlier != nil && opened != earlier {
		merged := *earlier
		part := lifecycle.FencedKey{Cause: opened.Cause, Key: opened.Key, Versions: opened.Versions, Subject: opened.Subject}
		merged.More = slices.Concat(earlier.More, []lifecycle.FencedKey{part})
		x.putFence(merged)
	}
}

// viewWithColdRows returns a View without the archive. It sees the entry's changes to a cold row, but
// its searches do not find the rows that the entry has added.
func (x *tx) viewWithColdRows() *View {
	return NewView(&Root{hot: x.freeze()}, func(read func(Reader) error) error { return read(entryReader{x}) })
}

type entryReader struct{ x *tx }

func (r entryReader) Get(t Table, key string) []byte { return r.x.coldGet(t, key) }

func (r entryReader) Ascend(t Table, from string, fn func(key string, row []byte) bool) {
	r.x.cold.Ascend(t, from, fn)
}

// failRead stops the node after an error of viewWithColdRows. A dry run continues, because its reader
// reports a failed read itself.
func (x *tx) failRead(err error) {
	if !x.dryRun {
		panic(&Corruption{Index: x.index, Err: err})
	}
}
