package command

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// ReapplyWithdrawals applies withdrawals whose entries the log has lost, with their original
// dates. It can only take trust away, so it needs no approval.
type ReapplyWithdrawals struct {
	Records []lifecycle.Withdrawal `cbor:"1,keyasint"`
}

// Kind implements Body.
func (*ReapplyWithdrawals) Kind() Kind { return KindReapplyWithdrawals }

// Check implements Body.
func (c *ReapplyWithdrawals) Check() error {
	if len(c.Records) == 0 {
		return errors.New("at least one withdrawal is required")
	}
	for i := range c.Records {
		w := &c.Records[i]
		if w.Kind.Lifts() {
			return fmt.Errorf("%s restores trust and cannot be reapplied", w.Kind)
		}
		if err := CheckWithdrawal(w); err != nil {
			return err
		}
	}
	return count("withdrawals", len(c.Records), MaxRevokeItems)
}

// format covers the records, because an older release rejects the whole entry for an unknown kind.
func (c *ReapplyWithdrawals) format() (need uint64) {
	for i := range c.Records {
		need = max(need, WithdrawalFormat(&c.Records[i]))
	}
	return need
}

// WithdrawalFormat returns the lowest format in which ReapplyWithdrawals may contain w.
func WithdrawalFormat(w *lifecycle.Withdrawal) uint64 {
	if w.Kind == lifecycle.OfflineKeysRemoved || len(w.OfflineKeys) > 0 {
		return Format10
	}
	if w.Kind == lifecycle.TestIdentityEnded {
		return Format9
	}
	if r := w.Remaining; r != nil && r.Issuer != nil && len(r.Issuer.Subject) > 0 {
		return Format9
	}
	if w.Source != nil {
		return Format8
	}
	if r := w.Remaining; r != nil && r.Issuer != nil && len(r.Issuer.ExtendedUsage) > 0 {
		return Format7
	}
	if w.Kind == lifecycle.SourceRevoked || w.Kind == lifecycle.ParentCRLImported || w.CRL != nil || w.HasImportedKID() {
		return Format6
	}
	if w.Remaining != nil && w.Remaining.Profile != nil && w.Remaining.Profile.Format6Field() != "" {
		return Format6
	}
	if w.Remaining != nil && slices.ContainsFunc(w.Remaining.Identities, lifecycle.Identity.HasScope) {
		return Format6
	}
	if r := w.Remaining; r != nil && (r.SSOOnly || r.Provider != nil && r.Provider.SSO != nil) || w.Certificate != nil && w.Certificate.Person != "" {
		return Format6
	}
	return max(Format5, format6If(w.Kind == lifecycle.AlgorithmChanged || hasAlgorithm(w)))
}

func hasAlgorithm(w *lifecycle.Withdrawal) bool {
	return w.Remaining != nil && (w.Remaining.Alg != "" || w.Remaining.Bits != 0)
}

// maxWithdrawalBytes leaves room in an entry for its header.
const maxWithdrawalBytes = MaxEntryBytes - 4<<10

// CheckWithdrawal validates a record that was read from outside the state.
func CheckWithdrawal(w *lifecycle.Withdrawal) error {
	if !slices.Contains(lifecycle.WithdrawalKinds, w.Kind) {
		return fmt.Errorf("unknown withdrawal kind %.40q", w.Kind)
	}
	err := cmp.Or(checkDates(w.At, w.RevokedAt, w.InvalidityAt, w.CreatedAt),
		text("entry", w.Entry, false), text("actor", w.By, false), text("key", string(w.Key), false),
		text("name", w.Name, false), text("comment", w.Comment, false),
		count("authorizations", len(w.Deactivated), lifecycle.MaxAuthorizations),
		size("the CRL", len(w.CRL), 0, MaxParentCRLBytes), w.Source.Check(lifecycle.Source(w.Name)),
		count("offline keys", len(w.OfflineKeys), MaxListItems),
		count("public keys", len(w.PublicKeys), MaxListItems), size("withdrawal", len(Marshal(w)), 1, maxWithdrawalBytes))
	if w.Node != "" {
		err = cmp.Or(err, lifecycle.CheckNodeID(w.Node))
	}
	if hasAlgorithm(w) {
		err = cmp.Or(err, lifecycle.CheckAlgorithm(w.Remaining.Alg, w.Remaining.Bits))
	}
	if w.Version != 0 || w.BlocksVersion() {
		err = cmp.Or(err, checkVersion(w.Key, w.Version))
	}
	for _, k := range w.PublicKeys {
		err = cmp.Or(err, checkKID(k.KID), optionalHash(k.Hash), size("imported kid", len(k.ImportedKID), 0, lifecycle.MaxKIDBytes))
	}
	if w.Reason != "" || w.Kind == lifecycle.CertificateRevoked {
		_, invalid := lifecycle.ParseReason(string(w.Reason))
		err = cmp.Or(err, invalid)
	}
	c := w.Certificate
	switch {
	case (c != nil) != (w.Kind == lifecycle.CertificateRevoked || w.Kind == lifecycle.CertificateReleased):
		return fmt.Errorf("the certificate field does not match the kind %s", w.Kind)
	case c == nil:
		return err
	case c.Scope > lifecycle.ScopeCluster:
		return fmt.Errorf("unknown compromise scope %d", c.Scope)
	case slices.Contains(c.SSHKeyID, 0): // OpenSSH would reject the whole KRL
		return errors.New("an SSH key ID must not contain NUL")
	case c.ID.KID != "":
		err = cmp.Or(err, checkKID(c.ID.KID))
	}
	if c.CA != nil {
		err = cmp.Or(err, checkKID(c.CA.KID), c.CA.Serial.Check())
	}
	return cmp.Or(err, c.ID.Serial.Check(), checkDates(c.NotAfter), optionalHash(c.KeyHash), text("requester", c.Requester, false), c.Person.Check(),
		size("SSH key", len(c.SSHKey), 0, maxSSHKeyBytes), size("SSH key ID", len(c.SSHKeyID), 0, maxSSHKeyIDBytes))
}

func optionalHash(b []byte) error {
	if len(b) == 0 {
		return nil
	}
	return hash("key hash", b)
}
