package health

import (
	"crypto/sha256"
	"crypto/x509"
	"fmt"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/internal/hint"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// RevokeCompromisedHint returns the command that revokes one key pair as compromised.
func RevokeCompromisedHint(v *state.View, i *lifecycle.Instance) string {
	return hint.RevokeKeyPair(v, v.Version(i.Key, i.Version), i.KID) + " --reason keyCompromise"
}

// KeyPairName returns "version 2 of ci", with the node if the version has several key pairs.
func KeyPairName(v *state.View, i *lifecycle.Instance) string {
	name := fmt.Sprintf("version %d of %s", i.Version, i.Key)
	if v.HasOneKeyPair(v.Version(i.Key, i.Version)) {
		return name
	}
	return name + " on " + v.Node(i.Node).Name
}

// StillSigns reports whether a key pair signs for callers, although a certificate for it may be revoked.
// That stops a CA key and a timestamp key only if it is their current one.
func StillSigns(v *state.View, i *lifecycle.Instance) bool {
	if ca := v.CACertByKID(i.KID); ca != nil && v.CADistrustedAt(ca) != 0 {
		return false
	}
	if v.Key(i.Key).Purpose == lifecycle.ForTimestamp && !i.Certified(v.Clock()) {
		return false
	}
	return i.MaySign(v.Version(i.Key, i.Version))
}

// ReportedKeyPairs returns the unrevoked key pairs of a version whose own certificate was revoked as
// compromised. There are none from format 10 on, because Apply revokes them.
func ReportedKeyPairs(v *state.View, ver *lifecycle.Version) (reported []*lifecycle.Instance, err error) {
	if ver == nil || ver.Distrusts() {
		return nil, nil
	}
	for _, i := range v.PublicKeys(ver) {
		if v.UnrevokedKeyPair(i.KID) == nil {
			continue
		}
		report, err := v.OwnReport(i)
		if err != nil {
			return reported, err
		}
		if report != nil {
			reported = append(reported, i)
		}
	}
	return reported, nil
}

// reportedActiveKeyPair returns one of the ReportedKeyPairs of a key's active version, or nil.
func reportedActiveKeyPair(v *state.View, k *lifecycle.Key) *lifecycle.Instance {
	reported, _ := ReportedKeyPairs(v, v.Version(k.ID, k.Active)) // key_reported_compromised reports an error
	if len(reported) == 0 {
		return nil
	}
	return reported[0]
}

// orRetire adds to a hint how to retire a key instead. A reported key must be revoked, because verifiers
// keep accepting the signatures of a deactivated one.
func (c Cluster) orRetire(next string, k *lifecycle.Key) string {
	retire := "chancery key deactivate " + string(k.ID)
	if reportedActiveKeyPair(c.View, k) != nil {
		retire = fmt.Sprintf("chancery key revoke %s --version %d --reason keyCompromise", k.ID, k.Active)
	}
	return next + "; if it is no longer needed: " + retire
}

// keyPairFindings are the findings about the key pairs of one key.
type keyPairFindings struct{ problems, notices []Finding }

// reportedKeyPairs finds the key pairs that were reported as compromised, but are not revoked.
func (c Cluster) reportedKeyPairs(reports state.KeyReports, k *lifecycle.Key) (found keyPairFindings) {
	for _, ver := range c.View.Versions(k.ID) {
		if ver.Distrusts() {
			continue
		}
		for _, i := range c.View.PublicKeys(ver) {
			if c.View.UnrevokedKeyPair(i.KID) != nil {
				found.add(c, reports, i)
			}
		}
	}
	return found
}

// add reports a problem only for a key pair's own certificate. Otherwise anyone who may request a
// certificate could make every check of the cluster fail until its root is replaced.
func (found *keyPairFindings) add(c Cluster, reports state.KeyReports, i *lifecycle.Instance) {
	report, err := reports.Of(i, sshKeyHash(i.SPKI))
	if report == nil && err == nil {
		return
	}
	name := KeyPairName(c.View, i)
	f := Finding{Topic: AboutKey, Subject: string(i.Key), Problem: Problem{Code: codeKeyReported, Hint: RevokeCompromisedHint(c.View, i)}}
	switch {
	case err != nil:
		f.Message, f.Hint = fmt.Sprintf("cannot tell whether %s was reported as compromised: %v", name, err), "check this node's disk"
		found.problems = append(found.problems, f)
	case !report.Own:
		what := "a certificate or credential"
		if report.Serial != "" {
			what = "certificate " + string(report.Serial)
		}
		f.Message = fmt.Sprintf("%s with the public key of %s was reported as compromised; that does not prove a leak, so the key is not revoked", what, name)
		f.Hint = "only if its private key has leaked: " + f.Hint
		found.notices = append(found.notices, f)
	default:
		f.Message = fmt.Sprintf("the certificate %s of %s was revoked for %s, but the key is not revoked", report.Serial, name, report.Reason)
		f.Critical = StillSigns(c.View, i)
		if f.Critical {
			f.Message += " and still signs"
		}
		f.Message += "; it will be revoked " + atFormatRaise
		ca := c.View.CACertByKID(i.KID)
		rejectedByVerifiers := ca != nil && !c.View.HasValidChain(ca, c.Now)
		if replaced := c.View.Key(i.Key).Active != i.Version; replaced && rejectedByVerifiers {
			found.notices = append(found.notices, f)
		} else {
			found.problems = append(found.problems, f)
		}
	}
}

// revokedWithCertificate reports a key that cannot sign because its last version and that version's
// certificate were revoked as compromised. Whoever reported the certificate may not have meant to end the key.
func (p *problems) revokedWithCertificate(k *lifecycle.Key) {
	newest := p.View.Version(k.ID, k.Newest)
	if k.Active != 0 || newest == nil || newest.State != lifecycle.Compromised || newest.Revocation == nil {
		return
	}
	for _, i := range p.View.PublicKeys(newest) {
		var own *lifecycle.CertRevocation
		if ca := p.View.CACertByKID(i.KID); ca != nil {
			own = ca.Revocation
		} else if i.Certificate != nil {
			own = i.Certificate.Revocation
		}
		if own != nil && own.Reason.IsCompromise() && own.Index <= newest.Revocation.Index && !p.revokedAgain(newest) {
			p.add(warning, codeNoActiveVersion, string(k.ID), "if you still need it: "+RevocationHint(p.View, k.ID, newest.Revocation.Reason),
				"%s cannot sign: version %d and its certificate were revoked as compromised", k.ID, k.Newest)
			return
		}
	}
}

// sshKeyHash returns the SHA-256 of a public key in SSH's encoding, or nil if SSH has none for it.
func sshKeyHash(spki []byte) []byte {
	public, err := x509.ParsePKIXPublicKey(spki)
	if err != nil {
		return nil
	}
	key, err := ssh.NewPublicKey(public)
	if err != nil {
		return nil
	}
	hash := sha256.Sum256(key.Marshal())
	return hash[:]
}
