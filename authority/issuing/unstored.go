package issuing

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// reservationMargin is how far a reservation extends past the certificate that needed it. Under
// steady load a CA key therefore adds one log entry per margin.
const reservationMargin = lifecycle.Hour

// skipsLog reports whether the order's certificate may be issued without a log entry. A renewal is
// stored because the row of its predecessor must point to it, and a person's certificate so that it
// can be revoked when the person leaves.
func (o *Order) skipsLog(v *state.View) bool {
	p := v.Profile(o.Profile)
	return p != nil && !p.Stored() && !o.Store && o.Replaces == nil && o.Caller.Person == "" && !mustAnnounce(v, lifecycle.KeyID(o.Issuer), o.Profile)
}

// unstoredCert is the state of a request for an unstored certificate.
type unstoredCert struct {
	detail  string      // of the audit record
	checked *state.View // the newest state in which all of Apply's checks passed
}

// prepareUnstored checks a draft and reserves its lifetime. If one audit record cannot hold its
// names, it clears j.unstored, so that the caller drafts a stored certificate instead.
func (s *Service) prepareUnstored(ctx context.Context, m signing.Authorization, j *issuance) error {
	detail, fits := audit.UnstoredCertificateDetail(j.item.Serial.String(), time.UnixMilli(int64(j.item.NotAfter)), describe(&j.item), j.Caller.Shown)
	if !fits || !j.skipsLog(m.View) {
		j.unstored = nil
		return nil
	}
	j.item.RequestID = "" // the state does not remember the request
	if err := s.checkIssue(m.View, &j.item); err != nil {
		return err
	}
	j.unstored.detail, j.unstored.checked = detail, m.View
	return s.reserve(ctx, &j.item)
}

// describe returns what the audit journal records about an unstored certificate's content.
func describe(it *command.IssueItem) string {
	b := append(append(make([]byte, 0, 256), "profile="...), it.Profile...)
	add := func(field string, values ...string) {
		for _, value := range values {
			b = append(append(append(b, ' '), field...), '=')
			if strings.ContainsFunc(value, func(r rune) bool { return r <= ' ' || r > '~' || r == '"' }) {
				b = strconv.AppendQuote(b, value)
			} else {
				b = append(b, value...)
			}
		}
	}
	if it.Subject != "" {
		add("cn", it.Subject)
	}
	if it.DN != "" {
		add("subject", it.DN)
	}
	add("dns", it.DNS...)
	add("ip", it.IPs...)
	add("uri", it.URIs...)
	add("email", it.Emails...)
	add("upn", it.UPNs...)
	add("login", it.Logins...)
	add("host", it.Hosts...)
	return string(hex.AppendEncode(append(b, " key-sha256="...), it.SPKIHash))
}

// reserve returns once this node has applied a reservation that covers the certificate.
func (s *Service) reserve(ctx context.Context, it *command.IssueItem) error {
	reserved := func() bool { return it.NotAfter <= s.Ledger.View().CertTally(it.KID).UnstoredUntil }
	if reserved() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	select {
	case s.reserving <- struct{}{}:
		defer func() { <-s.reserving }()
	case <-ctx.Done():
		return notReserved(ctx.Err())
	}
	if reserved() {
		return nil
	}
	o, err := s.Propose(ctx, &command.ReserveUnstored{Node: s.Ledger.NodeID(), KID: it.KID, Until: it.NotAfter.Add(reservationMargin)})
	if err = accepted(o, err); err == nil {
		_, err = s.Ledger.Read(ctx, ledger.Freshness{Level: ledger.Stale, MinIndex: o.Index})
	}
	if err != nil {
		return notReserved(err)
	}
	return nil
}

// notReserved does not wrap err, because callers would forward the request on the ledger's errors.
func notReserved(err error) error {
	return authority.Refuse(state.NotRecorded, "retry the request", "cannot record that the CA key issues unstored certificates: %v: nothing was signed", err)
}

// assembleUnstored completes the signed certificate. If trust was withdrawn meanwhile, it repeats
// the checks that read the state file, which the release check must not do.
func (s *Service) assembleUnstored(j *issuance, sig []byte) (err error) {
	if v := s.Ledger.View(); v.LastWithdrawal() != j.unstored.checked.LastWithdrawal() {
		if err := j.checkRequest(v); err != nil {
			return err
		}
		g, err := v.MayIssue(s.now(), s.Ledger.NodeID(), &j.item)
		if err != nil {
			return fmt.Errorf("check the signed certificate: %w", err)
		}
		if g.Code != "" {
			return authority.Refuse(g.Code, "chancery issuer show "+j.Issuer, "%s: the certificate was not released", g.Detail)
		}
		j.unstored.checked = v
	}
	j.der, err = j.draft.Assemble(sig)
	return err
}

// checkRelease extends the signer's release check. For an unstored certificate, reporting the
// subject's key as compromised and enabling strict issuance both change LastWithdrawal.
func (j *issuance) checkRelease(v *state.View) error {
	if err := j.checkLimitsKept(v); err != nil {
		return err
	}
	switch {
	case j.unstored == nil:
		return j.checkRolesKept(v)
	case v == j.unstored.checked:
		return nil
	case v.LastWithdrawal() != j.unstored.checked.LastWithdrawal():
		return changedWhileSigning("the cluster's revocations")
	}
	return j.checkRequest(v)
}

// checkRequest verifies that the profile and the roles that allowed the names are unchanged in v.
func (j *issuance) checkRequest(v *state.View) error {
	if p := v.Profile(j.Profile); p == nil || !bytes.Equal(p.Hash, j.item.ProfileHash) {
		return changedWhileSigning("profile " + j.Profile)
	}
	name, before := j.Caller.Principal, j.unstored.checked
	if v.Principal(name) != before.Principal(name) && !slices.Equal(requester(v, j.item.Issuer, name).Roles, requester(before, j.item.Issuer, name).Roles) {
		return changedWhileSigning("the roles of " + name)
	}
	return nil
}

func changedWhileSigning(what string) error {
	return authority.Refuse(state.Conflict, "retry the request", "%s changed while signing: the certificate was not released", what)
}
