package authority

import (
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// checkCopyable rejects an EdDSA or ML-DSA key that would have to be copied into AWS KMS, before any
// node starts to receive it.
func checkCopyable(v *state.View, k *command.CreateKey) (warning string, err error) {
	if k.Sharing == nil || k.Sharing.Provenance == lifecycle.Adopted {
		return "", nil
	}
	if k.Alg != lifecycle.EdDSA && !k.Alg.IsMLDSA() {
		return "", nil
	}
	var unable []string
	for _, in := range k.Instances {
		if n := v.Node(in.Node); n != nil && n.Driver == hsm.DriverAWSKMS {
			unable = append(unable, n.Name)
		}
	}
	if len(unable) == 0 {
		return "", nil
	}
	slices.Sort(unable)
	hint := "use an ECDSA or RSA key, or create the key in AWS KMS and run chancery key adopt NAME --object ARN --public-key FILE"
	if len(unable) < len(k.Instances) {
		hint = "select other nodes with --node"
	}
	return "", Refuse(state.Unsupported, hint, "cannot copy or import an %s key into AWS KMS, the key store of %s", k.Alg, strings.Join(unable, ", "))
}

// kmsImportRequirements is what a dealt key needs in AWS KMS. The leader cannot check it.
const kmsImportRequirements = "the nodes can import keys into AWS KMS, which needs keystore.generate_in_memory " +
	"and the IAM permissions kms:GetParametersForImport and kms:ImportKeyMaterial"

// isFirstKMSImport reports whether the next version of the shared key k goes only to AWS KMS, and no
// earlier version was dealt there. Its nodes may then lack kmsImportRequirements.
func isFirstKMSImport(v *state.View, k *lifecycle.Key, intents []command.Intent) bool {
	for _, in := range intents {
		if n := v.Node(in.Node); n != nil && n.Driver != hsm.DriverAWSKMS {
			return false
		}
		for _, version := range v.Versions(k.ID) {
			held := v.Instance(k.ID, version.Number, in.Node)
			if version.Provenance() == lifecycle.Dealt && held != nil && held.KID != "" {
				return false
			}
		}
	}
	return true
}
