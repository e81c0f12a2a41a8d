package state

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"slices"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// SSH certificates use the same two entries as X.509 certificates, and are searched, revoked
// and counted in the same way. Their CA is the key pair itself: it has no CA certificate and
// signs no CRL.

// sshListedAfter is how long a revoked SSH certificate stays on the revocation list after it
// has expired. Servers with slow clocks may still accept it. A compromised one stays forever,
// because git accepts an expired certificate on a backdated commit.
const sshListedAfter = lifecycle.Day

// checkSSHFormat refuses SSH certificates while the cluster's format is too old, because
// older nodes cannot read them.
func (x *tx) checkSSHFormat(name string, needed bool) Outcome {
	if format := x.Cluster().Format; needed && format < command.Format4 {
		return refuse(FormatTooLow, name, "SSH certificates need format %d, the cluster is at %d: it rises by itself a day after the last node was upgraded", command.Format4, format)
	}
	return Outcome{}
}

// checkSSH checks the signer, the expiry and the subject key of an SSH certificate.
func (x *tx) checkSSH(_ *lifecycle.Issuer, it *command.IssueItem) Outcome {
	name := it.Serial.String()
	k, holder := x.Key(it.Issuer), x.holder(it.KID)
	switch {
	case k == nil:
		return refuse(KeyNotFound, string(it.Issuer), "no such key")
	case k.Purpose != lifecycle.ForSSH:
		return refuse(WrongPurpose, string(it.Issuer), "a key of purpose %s signs no SSH certificates", k.Purpose)
	case holder == nil || holder.Key != it.Issuer || holder.Version != it.Version:
		return refuse(InstanceNotHere, name, "no instance of %s has the kid %s", subject(it.Issuer, it.Version), it.KID)
	case it.NotAfter <= x.clock:
		return refuse(CertificateExpired, name, "it would have ended at %s already", it.NotAfter)
	}
	return x.checkScopedCompromise(it)
}

// checkSSHRenewal checks what the key of an SSH certificate may request: a host certificate that
// differs from old only in its validity. The renewing node therefore never becomes a source.
func (x *tx) checkSSHRenewal(old, c *lifecycle.Certificate) Outcome {
	if len(old.Hosts) == 0 || !slices.Equal(old.Hosts, c.Hosts) || !bytes.Equal(old.SPKIHash, c.SPKIHash) || old.Issuer != c.Issuer || old.Profile != c.Profile {
		return refuse(Denied, c.Requester, "certificate %s is not an SSH host certificate with the same key, names, CA and profile", old.Serial)
	}
	if r := x.SSHCARevocation(old.IssuerKID); r != nil {
		return refuse(Denied, c.Requester, "the CA key that signed certificate %s was revoked at %s (%s)", old.Serial, r.At, r.Reason)
	}
	return Outcome{}
}

// SSHCARevocation returns the revocation or hold that puts an SSH CA's public key on the revocation
// list, or nil. It covers every certificate of that key, although their rows do not change.
func (r rows) SSHCARevocation(kid string) *lifecycle.Revocation {
	row := get[KIDRow](r.hot, TableKIDs, kid)
	if row == nil {
		return nil
	}
	v := r.Version(row.Key, row.Version)
	if i := r.InstanceByKID(kid, row.Node); i != nil {
		return cmp.Or(i.KIDRevocation(v), v.Revocation)
	}
	return v.Revocation
}

// matchesSSH compares an SSH certificate with what was announced.
func matchesSSH(c *lifecycle.Certificate, blob []byte) (bool, error) {
	f, err := lifecycle.ReadSSHCertificate(blob)
	if err != nil {
		return false, err //nolint:wrapcheck // it says what is wrong
	}
	tbs, key := sha256.Sum256(f.TBS), sha256.Sum256(f.Key)
	return bytes.Equal(tbs[:], c.TBSHash) && bytes.Equal(key[:], c.SPKIHash) && c.MatchesSSH(&f), nil
}

// SSHKeyOf returns the instance that signs SSH certificates under a kid, nil if there is
// none.
func (v *View) SSHKeyOf(kid string) *lifecycle.Instance {
	r := get[KIDRow](v.hot, TableKIDs, kid)
	if r == nil {
		return nil
	}
	if k := v.Key(r.Key); k == nil || k.Purpose != lifecycle.ForSSH {
		return nil
	}
	return v.Instance(r.Key, r.Version, r.Node)
}
