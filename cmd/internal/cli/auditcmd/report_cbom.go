package auditcmd

import (
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cbom"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

const formatCycloneDX = "cyclonedx"

// printCBOM reads the list of keys, which a node filters for the caller. The inventory route would
// require a role for all keys.
func printCBOM(s *cmdutil.Session) error {
	keys, err := cmdutil.ListAll(s, (*client.Client).Keys)
	if err != nil {
		return err
	}
	bom := cbom.New(time.Now())
	for _, summary := range keys.Items {
		// The default timeout applies to each key, because a cluster may have thousands.
		s.RestartTimeout()
		k, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Key, summary.Name))
		if err != nil {
			return err
		}
		if err := bom.AddKey(k); err != nil {
			return err
		}
		if k.Purpose != lifecycle.ForCertificate {
			continue
		}
		issuer, err := cmdutil.Call(s, cmdutil.WithArg((*client.Client).Issuer, k.Name))
		if wire.CodeOf(err) == wire.IssuerNotFound {
			continue
		} else if err != nil {
			return err
		}
		if err := bom.AddIssuer(issuer); err != nil {
			return err
		}
	}
	if keys.Next != "" {
		s.Notef("%s", cmdutil.MoreResults(keys.Next))
	}
	return output.WriteJSON(s.Out, bom)
}
