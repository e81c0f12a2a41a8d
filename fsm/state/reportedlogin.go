package state

import (
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Nodes recognize a client certificate by its key, so revoking the certificate does not end the login. A
// report of the key does: the key is blocked, and stays registered until an admin removes it. If no admin
// could log in without the key, it is blocked only when a later change gives an admin another credential.

// loginReported reports whether a certificate's revocation declares a login key compromised. hash is an
// element of Principal.Certs.
func (v *View) loginReported(hash string) (reported bool, err error) {
	raw, err := hex.DecodeString(hash)
	if err != nil {
		return false, fmt.Errorf("decode the hash of a login key: %w", err)
	}
	issuerReported := false
	for c, err := range v.AllCertificates(CertQuery{SPKIHash: raw}) {
		if err != nil {
			return false, err
		}
		r := c.Revocation
		if r == nil || !r.Reason.IsCompromise() {
			continue
		}
		provedPossession := !c.Test && !r.Unrecorded
		if provedPossession && ReportsKey(r.Reason, isCA(c)) {
			return true, nil
		}
		issuerReported = issuerReported || !ReportsKey(r.Reason, isCA(c))
	}
	if issuerReported { // that explains the key's mark
		return false, nil
	}
	// The mark covers certificates without a record, if the reporter could speak for every issuer.
	err = v.cold(func(r Reader) error {
		mark := r.Get(TableCertKeys, keyMark(raw))
		reported = len(mark) > 0 && mark[0] == keyCompromised
		return nil
	})
	return reported, err
}

// EarlierReportedLogins returns the login keys that will be blocked when the format reaches 10, unless
// that would lock out the admins.
func (v *View) EarlierReportedLogins() (found []ReportedKey, err error) {
	for _, p := range v.Principals() {
		if p.RevokedAt != 0 {
			continue
		}
		for _, hash := range p.Certs {
			reported, err := v.loginReported(hash)
			if err != nil {
				return found, fmt.Errorf("read the certificates of %s: %w", p.Name, err)
			}
			if reported {
				found = append(found, ReportedKey{Holder: lifecycle.FromPrincipal.Of(p.Name), Key: lifecycle.ClientCertSource(hash)})
			}
		}
	}
	return found, nil
}

func (s *suspects) addLogin(spkiHash []byte) {
	if len(spkiHash) > 0 {
		s.logins = append(s.logins, hex.EncodeToString(spkiHash))
	}
}

// addLogins adds the keys that a changed principal has gained. A changed admin may also be able to
// replace the keys that were spared so far.
func (s *suspects) addLogins(x *tx, w *write) {
	old, now := hotChange[lifecycle.Principal](w)
	if now == nil {
		return
	}
	for _, hash := range now.Certs {
		if old == nil || !slices.Contains(old.Certs, hash) {
			s.logins = append(s.logins, hash)
		}
	}
	if administers(now.Grants) || len(now.ReportedCerts) > 0 {
		s.addSparedLogins(x)
	}
}

// addLoginsForToken adds the keys that were spared so far, if an admin has a new API token.
func (s *suspects) addLoginsForToken(x *tx, w *write) {
	old, now := hotChange[lifecycle.Token](w)
	if old != nil || now == nil {
		return
	}
	if p := x.principal(now.Principal); p != nil && administers(p.Grants) {
		s.addSparedLogins(x)
	}
}

func (s *suspects) addSparedLogins(x *tx) {
	for _, p := range x.view().Principals() {
		s.logins = append(s.logins, p.ReportedCerts...)
	}
}

func (x *tx) followLoginReports(s suspects) {
	hashes := s.logins
	if s.everything {
		for _, p := range x.view().Principals() {
			hashes = append(hashes, p.Certs...)
		}
	}
	slices.Sort(hashes)
	for _, hash := range slices.Compact(hashes) {
		p := x.view().PrincipalByCert(hash)
		if p == nil || p.RevokedAt != 0 || slices.Contains(p.BlockedCerts, hash) {
			continue
		}
		if !slices.Contains(p.ReportedCerts, hash) && !x.noteLoginReport(p, hash) {
			continue
		}
		if !x.blockLocksOutAdmins(p.Name, hash) {
			x.sharingFence(func() { x.blockLogin(p.Name, hash) })
		}
	}
}

// noteLoginReport adds the key to p.ReportedCerts if it was reported, and returns whether it was.
func (x *tx) noteLoginReport(p *lifecycle.Principal, hash string) bool {
	reported, err := x.viewWithColdRows().loginReported(hash)
	if err != nil {
		x.failRead(err)
	}
	if reported {
		row := *p
		row.ReportedCerts = slices.Concat(p.ReportedCerts, []string{hash})
		put(x, TablePrincipals, row.Name, &row)
	}
	return reported
}

// blockLocksOutAdmins tries blockLogin on a temporary copy of the state.
func (x *tx) blockLocksOutAdmins(principal, hash string) bool {
	if !administers(x.principal(principal).Grants) {
		return false
	}
	before := rows{x.freeze()}
	y := &tx{cold: x.cold, hotTx: hotTx{rows: before}, clock: x.clock, index: x.index, head: x.head, hash: x.hash, dryRun: x.dryRun}
	y.blockLogin(principal, hash)
	if cluster := *x.Cluster(); cluster.Recovery != nil { // it retains a reported key only until its confirmation
		cluster.Recovery = nil
		put(y, TableCluster, clusterKey, &cluster)
	}
	offline := x.offlineAdmin()
	had, _ := x.bestAdminLogin(before, offline, everyProvider)
	has, _ := y.bestAdminLogin(rows{y.freeze()}, offline, everyProvider)
	canSign := !x.requiresSignatures() || y.hasSigningAdmin(offline)
	return has < had || !canSign
}

// blockLogin rejects a principal's key from now on, and ends the tokens and proposals with which its holder
// could still act as that principal. Other principals' tokens stay until an admin reports the credential,
// because the reporter of a certificate may have no permission for them.
func (x *tx) blockLogin(principal, hash string) {
	row := *x.principal(principal)
	row.BlockedCerts = slices.Concat(row.BlockedCerts, []string{hash})
	row.Narrowed = x.index
	put(x, TablePrincipals, principal, &row)
	key := lifecycle.ClientCertSource(hash)
	x.record(Leaf{Kind: EventPrincipalChanged, After: principal, Reason: string(lifecycle.KeyCompromise), Detail: "the key " + key.Name() + " no longer logs in"})

	var uses []lifecycle.Source
	for _, login := range loginKeys(&row) {
		if login.spkiHash == hash { // it may be registered as an SSH key too
			uses = append(uses, login.source.UsedBy(principal))
		}
	}
	before := rows{x.freeze()}
	d := derivedFrom(before.hot, x.now(), uses)
	for _, t := range d.Tokens {
		if t.Principal == principal && t.RevokedAt == 0 && !t.Ended(x.now()) {
			x.endToken(t)
		}
	}
	for _, p := range before.ProposalsEndedBy(d) {
		x.endReportedProposal(p)
	}
	x.openFence(EventPrincipalChanged, "", nil, principal)
}
