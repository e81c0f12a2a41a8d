package certcmd

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/transport/wire"
)

// stopped lists the key pairs and the logins that stop because their certificates are compromised.
type stopped struct {
	RevokedKeyPairs []wire.RevokedKeyPair `json:"revoked_key_pairs,omitempty"`
	BlockedLogins   []string              `json:"blocked_logins,omitempty"`
}

func (st *stopped) add(op *wire.Operation) {
	for _, pair := range op.RevokedKeyPairs {
		if !slices.Contains(st.RevokedKeyPairs, pair) {
			st.RevokedKeyPairs = append(st.RevokedKeyPairs, pair)
		}
	}
	for _, principal := range op.BlockedLogins {
		if !slices.Contains(st.BlockedLogins, principal) {
			st.BlockedLogins = append(st.BlockedLogins, principal)
		}
	}
}

// noteWhatStops prints the key pairs and logins that a compromise will stop, before the caller confirms it.
// A failed plan does not prevent the report.
func noteWhatStops(s *cmdutil.Session, c *client.Client, in wire.RevokeCertificates, b *bulk) {
	if !in.Reason.IsCompromise() || s.Bool("yes") {
		return
	}
	var planned stopped
	for _, issuer := range output.SortedKeys(b.serials) {
		for batch := range slices.Chunk(b.serials[issuer], revokeBatch) {
			in.Issuer, in.Serials = issuer, batch
			op, err := cmdutil.RevokeCertificates(s.Ctx, c, in, client.Plan())
			if err != nil {
				s.Notef("cannot tell which keys and logins the certificates of %s will stop: %v", issuer, err)
				break
			}
			planned.add(op)
		}
	}
	for _, pair := range planned.RevokedKeyPairs {
		name := fmt.Sprintf("version %d of the key %s", pair.Version, pair.Key)
		if pair.Node != "" {
			name += " on " + pair.Node
		}
		s.Notef("this also revokes %s", name)
	}
	for _, principal := range planned.BlockedLogins {
		s.Notef("this also stops %s from logging in with its certificate", principal)
	}
}
