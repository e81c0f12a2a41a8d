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
