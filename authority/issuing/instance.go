package issuing

import (
	"context"
	"crypto/x509"
	"fmt"

	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// TaskInstance is the kind of a Task for the certificate of a key that signs code or
// timestamps.
const TaskInstance = "instance"

// instanceTasks lists the missing certificates of the keys that name an issuer.
func instanceTasks(v *state.View, self lifecycle.NodeID, now lifecycle.Instant) (tasks []Task) {
	for _, is := range v.Issuers() {
		for _, key := range is.Certifies {
			for _, ver := range v.Versions(key) {
				if ver.State != lifecycle.PreActivation && ver.State != lifecycle.Active || !ver.InTrustSet() {
					continue
				}
				for _, i := range v.PublicKeys(ver) {
					parent, rank := certifier(v, is.Name, i, self, now)
					if parent != nil && i.InTrustSet(ver) && i.Condition == lifecycle.Ready && needsCertificate(v, i.Certificate, parent, now) {
						tasks = append(tasks, Task{Kind: TaskInstance, Issuer: is, Instance: i, Parent: parent, Rank: rank})
					}
				}
			}
		}
	}
	return tasks
}

// needsCertificate reports whether an instance needs its first certificate or another one:
// half of the lifetime is over and the next one ends later, or verifiers stop trusting the
// issuer's instance that signed it. After a revocation there is no other.
func needsCertificate(v *state.View, have *lifecycle.InstanceCertificate, parent *lifecycle.CACert, now lifecycle.Instant) bool {
	if have == nil {
		return true
	}
	if have.Revocation != nil || have.Imported() {
		return false
	}
	ca := v.CACertByKID(have.IssuerKID)
	return ca == nil || v.RevokedInChain(ca) != nil || now > have.NotBefore+(have.NotAfter-have.NotBefore)/2 && parent.NotAfter > have.NotAfter
}

// issueInstance makes the certificate of an instance.
func (s *Service) issueInstance(ctx context.Context, v *state.View, i *lifecycle.Instance, parent *lifecycle.CACert) error {
	key, err := x509.ParsePKIXPublicKey(i.SPKI)
	if err != nil {
		return fmt.Errorf("read the public key of %s: %w", i.KID, err)
	}
	kind, err := pki.KeyType(key)
	if err != nil {
		return fmt.Errorf("the public key of %s: %w", i.KID, err)
	}
	profile, err := Profile(v, v.Key(i.Key).Purpose.CertificateProfile())
	if err != nil {
		return err
	}
	return s.issueOwn(ctx, v, ownCertificate{parent: parent, profile: profile.Name, hash: profile.Hash, instance: i.KID,
		draft: func(ca *pki.CA, serial lifecycle.Serial) (*pki.Draft, error) {
			return ca.Draft(pki.Order{Request: &pki.Request{Key: key, KeyType: kind, SPKI: i.SPKI, CommonName: instanceSubject(i)},
				Requester: pki.Requester{Roles: []lifecycle.Role{lifecycle.Admin}}, Profile: profile.ForOwnKey(), Serial: serial, Now: s.now()})
		}})
}

// instanceSubject is the common name of an instance's certificate.
func instanceSubject(i *lifecycle.Instance) string {
	suffix := " " + lifecycle.ShortKID(i.KID)
	return string(i.Key)[:min(len(i.Key), lifecycle.MaxSubjectBytes-len(suffix))] + suffix
}
