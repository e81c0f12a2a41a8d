// Package epoch verifies the statement with which an admin authorizes a recovery to start a new
// epoch.
//
// Under signed_changes=required the signature is an SSH signature, which Apply verifies too.
// Otherwise it is a bare signature, which earlier releases can verify and which supports RSA.
package epoch

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Admin returns the name of the cluster-wide admin whose client certificate has the public key.
func Admin(v *state.View, spki []byte) (string, error) {
	hash := sha256.Sum256(spki)
	p := v.PrincipalByCert(hex.EncodeToString(hash[:]))
	if p == nil || p.RevokedAt != 0 || !slices.ContainsFunc(p.Grants, func(g lifecycle.Grant) bool { return g.Role == lifecycle.Admin && g.Keys == "*" }) {
		return "", errors.New("this is not the key of an admin's client certificate")
	}
	return p.Name, nil
}

// Verify checks that an admin of v signed r's statement, and that it starts the given epoch of
// v's cluster.
func Verify(v *state.View, epoch uint64, r *lifecycle.Recovery) error {
	if r == nil || len(r.Signature) == 0 {
		return errors.New("no admin signed the recovery")
	}
	if !strings.HasPrefix(r.Statement, command.EpochStatementPrefix(v.Cluster().ID, epoch)) {
		return errors.New("the statement is for another cluster or epoch")
	}
	if bytes.HasPrefix(r.Signature, []byte("-----BEGIN SSH SIGNATURE-----")) {
		_, err := v.EpochSigner(r.Statement, r.SPKI, r.Signature)
		return err
	}
	if _, err := Admin(v, r.SPKI); err != nil {
		return err
	}
	public, err := x509.ParsePKIXPublicKey(r.SPKI)
	if err != nil {
		return fmt.Errorf("read the public key of an admin: %w", err)
	}
	sum, ok := sha256.Sum256([]byte(r.Statement)), false
	switch k := public.(type) {
	case *ecdsa.PublicKey:
		ok = ecdsa.VerifyASN1(k, sum[:], r.Signature)
	case *rsa.PublicKey:
		ok = rsa.VerifyPKCS1v15(k, crypto.SHA256, sum[:], r.Signature) == nil
	case ed25519.PublicKey:
		ok = ed25519.Verify(k, []byte(r.Statement), r.Signature)
	}
	if !ok {
		return errors.New("the signature of the statement does not verify")
	}
	return nil
}
