//go:build cgo && !nopkcs11

package pkcs11

import (
	"fmt"

	"github.com/miekg/pkcs11"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// mechanismTable has the mechanisms of the token. It is immutable.
type mechanismTable struct {
	order []uint
	info  map[uint]pkcs11.MechanismInfo
}

// readMechanisms reads the mechanisms of the token. It also includes those for which the
// token returns no details.
func (s *Store) readMechanisms(slot uint) (*mechanismTable, error) {
	raw := s.module.raw
	list, err := raw.GetMechanismList(slot)
	if err != nil {
		return nil, fail("list mechanisms", err)
	}
	table := &mechanismTable{info: make(map[uint]pkcs11.MechanismInfo, len(list))}
	var mute []string
	var lastErr error
	for _, m := range list {
		info, err := raw.GetMechanismInfo(slot, []*pkcs11.Mechanism{m})
		if err != nil {
			mute, lastErr = append(mute, mechanismName(m.Mechanism)), err
		}
		table.order = append(table.order, m.Mechanism)
		table.info[m.Mechanism] = info
	}
	switch {
	case len(mute) > 0 && len(mute) == len(list):
		return nil, fail("read mechanisms", lastErr)
	case len(mute) > 0:
		s.log.Warn("token lists mechanisms and does not describe them", "node", s.cfg.NodeName, "mechanisms", mute, "err", readable(lastErr))
	}
	return table, nil
}

// generator returns the mechanism that makes key pairs for an algorithm. Some tokens in FIPS
// mode have a different one for RSA.
func (t *mechanismTable) generator(alg lifecycle.Algorithm) uint {
	usual := needs[alg][0]
	if _, ok := t.info[usual]; !ok && alg.IsRSA() {
		if _, ok := t.info[pkcs11.CKM_RSA_X9_31_KEY_PAIR_GEN]; ok {
			return pkcs11.CKM_RSA_X9_31_KEY_PAIR_GEN
		}
	}
	return usual
}

// needs lists the two mechanisms that an algorithm needs: to generate and to sign.
var needs = map[lifecycle.Algorithm][2]uint{
	lifecycle.ES256: {pkcs11.CKM_EC_KEY_PAIR_GEN, pkcs11.CKM_ECDSA},
	lifecycle.ES384: {pkcs11.CKM_EC_KEY_PAIR_GEN, pkcs11.CKM_ECDSA},
	lifecycle.EdDSA: {ckmEdwardsKeyPairGen, ckmEdDSA},
	lifecycle.RS256: {pkcs11.CKM_RSA_PKCS_KEY_PAIR_GEN, pkcs11.CKM_RSA_PKCS},
	lifecycle.PS256: {pkcs11.CKM_RSA_PKCS_KEY_PAIR_GEN, pkcs11.CKM_RSA_PKCS_PSS},

	lifecycle.MLDSA44: {ckmMLDSAKeyPairGen, ckmMLDSA},
	lifecycle.MLDSA65: {ckmMLDSAKeyPairGen, ckmMLDSA},
	lifecycle.MLDSA87: {ckmMLDSAKeyPairGen, ckmMLDSA},
}

// check returns an error if the token does not support an algorithm with this size. It
// compares only RSA sizes, because tokens use different units for curves.
func (t *mechanismTable) check(alg lifecycle.Algorithm, bits int) error {
	if _, known := needs[alg]; !known {
		return fmt.Errorf("the PKCS#11 driver does not support %s: %w", alg, hsm.ErrUnsupported)
	}
	for _, mechanism := range []uint{t.generator(alg), needs[alg][1]} {
		info, ok := t.info[mechanism]
		if !ok {
			return fmt.Errorf("%s needs %s, which the token does not offer: %w", alg, describeMechanism(mechanism), hsm.ErrUnsupported)
		}
		// Some tokens report RSA sizes in bytes, and others not at all.
		if most := info.MaxKeySize; alg.IsRSA() && most >= lifecycle.MinRSABits && uint(bits) > most {
			return fmt.Errorf("%s with %d bits: the token's limit is %d: %w", alg, bits, most, hsm.ErrUnsupported)
		}
	}
	return nil
}

// algorithms returns the JOSE names of the supported algorithms.
func (t *mechanismTable) algorithms() []string {
	var names []string
	for _, alg := range lifecycle.Algorithms {
		bits := 0
		if alg.IsRSA() {
			bits = lifecycle.MinRSABits
		}
		if t.check(alg, bits) == nil {
			names = append(names, string(alg))
		}
	}
	return names
}

func (t *mechanismTable) report() []hsm.Mechanism {
	list := make([]hsm.Mechanism, 0, len(t.order))
	for _, m := range t.order {
		list = append(list, hsm.Mechanism{Name: mechanismName(m), MinBits: t.info[m].MinKeySize, MaxBits: t.info[m].MaxKeySize})
	}
	return list
}

func mechanismName(m uint) string {
	if name, ok := mechanismNames[m]; ok {
		return name
	}
	return fmt.Sprintf("%#x", m)
}

// describeMechanism is mechanismName for errors, which may name more mechanisms than a report.
func describeMechanism(m uint) string {
	switch m {
	case ckmMLDSAKeyPairGen:
		return "CKM_ML_DSA_KEY_PAIR_GEN (0x1c)"
	case ckmMLDSA:
		return "CKM_ML_DSA (0x1d)"
	}
	return mechanismName(m)
}

// mechanismNames has the mechanisms that matter to operators. Others are shown as numbers.
// Scripts match those numbers in the JSON of `keystore check`, so a new name would break them.
var mechanismNames = map[uint]string{
	pkcs11.CKM_RSA_PKCS_KEY_PAIR_GEN: "CKM_RSA_PKCS_KEY_PAIR_GEN",

	pkcs11.CKM_RSA_X9_31_KEY_PAIR_GEN: "CKM_RSA_X9_31_KEY_PAIR_GEN",

	pkcs11.CKM_RSA_PKCS:            "CKM_RSA_PKCS",
	pkcs11.CKM_RSA_X_509:           "CKM_RSA_X_509",
	pkcs11.CKM_RSA_PKCS_OAEP:       "CKM_RSA_PKCS_OAEP",
	pkcs11.CKM_RSA_PKCS_PSS:        "CKM_RSA_PKCS_PSS",
	pkcs11.CKM_SHA1_RSA_PKCS:       "CKM_SHA1_RSA_PKCS",
	pkcs11.CKM_SHA256_RSA_PKCS:     "CKM_SHA256_RSA_PKCS",
	pkcs11.CKM_SHA384_RSA_PKCS:     "CKM_SHA384_RSA_PKCS",
	pkcs11.CKM_SHA512_RSA_PKCS:     "CKM_SHA512_RSA_PKCS",
	pkcs11.CKM_SHA256_RSA_PKCS_PSS: "CKM_SHA256_RSA_PKCS_PSS",
	pkcs11.CKM_SHA384_RSA_PKCS_PSS: "CKM_SHA384_RSA_PKCS_PSS",
	pkcs11.CKM_SHA512_RSA_PKCS_PSS: "CKM_SHA512_RSA_PKCS_PSS",
	pkcs11.CKM_EC_KEY_PAIR_GEN:     "CKM_EC_KEY_PAIR_GEN",
	pkcs11.CKM_ECDSA:               "CKM_ECDSA",
	pkcs11.CKM_ECDSA_SHA256:        "CKM_ECDSA_SHA256",
	pkcs11.CKM_ECDSA_SHA384:        "CKM_ECDSA_SHA384",
	pkcs11.CKM_ECDH1_DERIVE:        "CKM_ECDH1_DERIVE",
	ckmEdwardsKeyPairGen:           "CKM_EC_EDWARDS_KEY_PAIR_GEN",
	ckmEdDSA:                       "CKM_EDDSA",
	pkcs11.CKM_SHA256:              "CKM_SHA256",
	pkcs11.CKM_SHA384:              "CKM_SHA384",
	pkcs11.CKM_SHA512:              "CKM_SHA512",
	pkcs11.CKM_SHA256_HMAC:         "CKM_SHA256_HMAC",
	pkcs11.CKM_AES_KEY_GEN:         "CKM_AES_KEY_GEN",
	pkcs11.CKM_AES_CBC_PAD:         "CKM_AES_CBC_PAD",
	pkcs11.CKM_AES_GCM:             "CKM_AES_GCM",
	pkcs11.CKM_AES_KEY_WRAP:        "CKM_AES_KEY_WRAP",
	pkcs11.CKM_AES_KEY_WRAP_PAD:    "CKM_AES_KEY_WRAP_PAD",
	ckmAESKeyWrapKWP:               "CKM_AES_KEY_WRAP_KWP",
}
