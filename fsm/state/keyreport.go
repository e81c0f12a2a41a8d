package state

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// HasOneKeyPair reports whether revoking one key pair of a version means revoking the version.
func (r rows) HasOneKeyPair(v *lifecycle.Version) bool {
	return v.Shared != nil || len(r.Instances(v.Key, v.Number)) == 1
}

// UnrevokedKeyPair returns the instance that represents a kid. It returns nil if there is none, or if the
// key pair is destroyed or was revoked as compromised, so that another revocation would add nothing.
func (r rows) UnrevokedKeyPair(kid string) *lifecycle.Instance {
	row := get[KIDRow](r.hot, TableKIDs, kid)
	if row == nil {
		return nil
	}
	v, i := r.Version(row.Key, row.Version), r.representative(row)
	if v == nil || i == nil || v.State.Terminal() {
		return nil
	}
	erased := i.Condition == lifecycle.Erased && !i.VerifyOnly(v)
	if i.Condition == lifecycle.InstanceBad || (erased && !r.HasOneKeyPair(v)) {
		return nil
	}
	return i
}

// A KeyReport says how the public key of one of the cluster's key pairs was reported as compromised.
type KeyReport struct {
	Serial lifecycle.RawSerial // of the revoked certificate; "" if that is unknown, or a credential was reported
	Reason lifecycle.Reason    // set with Serial

	// Own is set if the certificate is the key pair's own CA, code or timestamp certificate. Any other
	// report proves nothing, because anyone can get a public key certified.
	Own bool
}

// KeyReports finds the reports about the key pairs of one state.
type KeyReports struct {
	view        *View
	credentials keySet
	importedCAs []lifecycle.KeyID // outside the cluster, they can certify any public key without a record
}

// KeyReports reads the reported credentials, once for any number of key pairs.
func (v *View) KeyReports() KeyReports {
	reports := KeyReports{view: v, credentials: v.reportedKeySet()}
	for _, ca := range v.ImportedCAs() {
		reports.importedCAs = append(reports.importedCAs, ca.Issuer)
	}
	return reports
}

// Of returns a report about a key pair, preferably of its own certificate, or nil if there is none.
// sshHash is the SHA-256 of the public key in SSH's encoding, or nil. It reads only the certificates
// that have this public key.
func (k KeyReports) Of(i *lifecycle.Instance, sshHash []byte) (*KeyReport, error) {
	switch own, err := k.view.OwnReport(i); {
	case err != nil:
		return nil, err
	case own != nil:
		return &KeyReport{Serial: own.Serial, Reason: own.Revocation.Reason, Own: true}, nil
	}
	spkiHash := sha256.Sum256(i.SPKI)
	hashes, login := [][]byte{spkiHash[:]}, keyFromHash(hashSPKI(i.SPKI))
	if sshHash != nil {
		hashes = append(hashes, sshHash)
		login.source = lifecycle.FromSSHKey.Of("SHA256:" + base64.RawStdEncoding.EncodeToString(sshHash))
	}
	marked := slices.Clone(hashes) // the marks cover certificates without a record
	for _, issuer := range slices.Concat(k.view.certifiersOfKeyPair(i), k.importedCAs) {
		marked = append(marked, scopedKeyHash(lifecycle.ScopeIssuer, spkiHash[:], lifecycle.Owner{}, issuer))
	}
	var report *KeyReport
	if k.credentials.has(login) {
		report = new(KeyReport)
	}
	err := k.view.cold(func(r Reader) error {
		for _, hash := range marked {
			if mark := r.Get(TableCertKeys, keyMark(hash)); len(mark) > 0 && mark[0] == keyCompromised {
				report = new(KeyReport)
			}
		}
		for _, hash := range hashes {
			_, serials := keyRows(r, hash, maxKeyCerts)
			for _, serial := range serials {
				c, err := k.view.readCertificate(r, serial)
				if err != nil {
					return err
				}
				if c == nil || c.Revocation == nil || !k.view.BlocksKey(c, c.Revocation.Reason) {
					continue
				}
				report = &KeyReport{Serial: lifecycle.NewRawSerial(serial[:]), Reason: c.Revocation.Reason}
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the certificates of key pair %s: %w", i.KID, err)
	}
	return report, nil
}

// certifiersOfKeyPair returns the issuers that may have signed the code or timestamp certificate of i.
func (r rows) certifiersOfKeyPair(i *lifecycle.Instance) (issuers []lifecycle.KeyID) {
	switch {
	case i.Certificate == nil:
	case !i.Certificate.Imported():
		issuers = append(issuers, r.Key(i.Key).Issuer)
	default:
		for _, is := range list[lifecycle.Issuer](r.hot, TableIssuers, "") {
			issuers = append(issuers, is.Name)
		}
	}
	return issuers
}
