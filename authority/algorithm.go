package authority

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// checkAlgorithmChange refuses a rotation after which a node that signs now could not sign.
func (s *Service) checkAlgorithmChange(v *state.View, k *lifecycle.Key, c *command.PrepareVersion, next *command.CreateKey) error {
	if err := c.Check(); err != nil {
		return Refuse(state.Invalid, "", "%v", err)
	}
	if err := k.CheckAlgorithmChange(c.Alg); err != nil {
		return Refuse(state.Invalid, "", "%v", err)
	}
	if err := checkDealing(v, k, *next); err != nil {
		return err
	}
	return s.requireAlgorithm(v, next)
}

// checkDealing is checkSharedMLDSA and checkAnyReceiver for the next version of k, which is dealt if k
// is shared, even if k was adopted.
func checkDealing(v *state.View, k *lifecycle.Key, next command.CreateKey) error {
	if next.Sharing == nil && k.Sharing != nil {
		next.Sharing = &command.Sharing{Sharing: *k.Sharing, Provenance: lifecycle.Dealt}
	}
	_, err := checkSharedMLDSA(v, &next)
	return cmp.Or(err, checkAnyReceiver(v, next))
}

// checkAnyReceiver refuses a shared version if none of its nodes has a key store that can receive it.
func checkAnyReceiver(v *state.View, next command.CreateKey) (err error) {
	for _, in := range next.Instances {
		one := next
		one.Instances = []command.Intent{in}
		_, mldsaErr := checkSharedMLDSA(v, &one)
		_, copyErr := checkCopyable(v, &one)
		if err = cmp.Or(mldsaErr, copyErr); err == nil {
			return nil
		}
	}
	return err
}

// successorWarnings reports a replacement whose new version cannot be dealt to any node. The
// replacement must still revoke the key.
func successorWarnings(v *state.View, k *lifecycle.Key, intents []command.Intent) []string {
	if k.Sharing == nil {
		return nil
	}
	next := command.CreateKey{Alg: k.Alg, Instances: intents, Sharing: &command.Sharing{Provenance: lifecycle.Dealt}}
	if err := checkAnyReceiver(v, next); err != nil {
		return []string{fmt.Sprintf("this only revokes %s, because no node can receive a new version (%v): create or adopt a key with another name", k.ID, err)}
	}
	if isFirstKMSImport(v, k, intents) {
		return []string{fmt.Sprintf("this only revokes %s, unless %s; otherwise, create or adopt a key with another name", k.ID, kmsImportRequirements)}
	}
	return nil
}

// algorithmChangeWarnings describes the verifiers and callers that the rotation cannot wait for.
func algorithmChangeWarnings(v *state.View, k *lifecycle.Key, alg lifecycle.Algorithm) (warnings []string) {
	if !slices.ContainsFunc(v.ConsumersOf(k.ID), func(c *lifecycle.Consumer) bool { return c.Class == lifecycle.Required }) {
		warnings = append(warnings, fmt.Sprintf("no required consumer is registered, so nothing checks that verifiers support %s; to stop the rotation: chancery rotation rollback %s --comment TEXT", alg, k.ID))
	}
	if k.Policy.Allows(lifecycle.InputDigest) && alg.SignsMessages() {
		warnings = append(warnings, fmt.Sprintf("%s cannot sign digests, so callers must send whole messages once the new version is active", alg))
	}
	return warnings
}

// checkSharedMLDSA refuses to deal or import an ML-DSA key to a token, whose driver cannot unwrap it.
func checkSharedMLDSA(v *state.View, k *command.CreateKey) (warning string, err error) {
	if !k.Alg.IsMLDSA() || k.Sharing == nil || k.Sharing.Provenance == lifecycle.Adopted {
		return "", nil
	}
	for _, in := range k.Instances {
		if n := v.Node(in.Node); n != nil && n.Driver == hsm.DriverPKCS11 {
			return "", Refuse(state.Unsupported, "create a key with --custody distributed, or adopt one",
				"an ML-DSA key cannot be shared or imported with PKCS#11, which %s uses", n.Name)
		}
	}
	return "", nil
}

// checkPublication warns about the shared key sets of an ML-DSA key.
func checkPublication(_ *state.View, k *command.CreateKey) (warning string, err error) {
	if k.Alg.IsMLDSA() && k.Policy.Publish {
		warning = "/.well-known/jwks.json omits ML-DSA keys, so verifiers must load the key's own JWKS or its token issuer's. " +
			"If other keys have the same token issuer, their verifiers must accept ML-DSA keys in that set too"
	}
	return warning, nil
}
