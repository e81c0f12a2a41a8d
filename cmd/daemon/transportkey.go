package daemon

import "github.com/chancery-project/chancery/authority"

func init() {
	nodeProposals = append(nodeProposals, proposalBy("register-transport-key", (*authority.Peer).RegisterTransportKey))
}
