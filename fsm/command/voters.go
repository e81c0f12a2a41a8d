package command

import (
	"fmt"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Voters sign the statements in this file in NodeNamespace. See fsm/FORMATS.md.

func voterStatement(title string, c *lifecycle.Cluster, format string, args ...any) []byte {
	return fmt.Appendf(fmt.Appendf(nil, "%s\ncluster: %s\nepoch: %d\n", title, c.ID, c.Epoch), format, args...)
}

// Statement returns the text that the reading's node signs. A replayed reading is harmless,
// because the state's clock never moves backward.
func (r ClockReading) Statement(c *lifecycle.Cluster) []byte {
	return voterStatement("chancery-clock/1", c, "node: %s\ntime: %d\n", r.Node, int64(r.At))
}

// VoteMoveStatement returns the text with which a voter agrees that a spare takes the vote of a
// silent voter. The move changes both revisions, so a signature works only once.
func VoteMoveStatement(c *lifecycle.Cluster, silent, spare *lifecycle.Node) []byte {
	return voterStatement("chancery-vote/1", c, "from: %s revision %d\nto: %s revision %d\n", silent.ID, silent.Rev, spare.ID, spare.Rev)
}

// RescueTTL is how long after its start a rescue can create the admin.
const RescueTTL = 15 * lifecycle.Minute

// Rescue describes the admin that a majority of the voters creates.
type Rescue struct {
	Name string            `json:"name"`
	Cert string            `json:"cert"` // hex SHA-256 of the admin's public key
	At   lifecycle.Instant `json:"at"`   // when the rescue started; the entry's header has the same time
}

// Statement returns the text that each confirming voter signs. A signature works only once,
// because a principal's name is never reused.
func (r Rescue) Statement(c *lifecycle.Cluster) []byte {
	return voterStatement("chancery-rescue/1", c, "admin: %s\nkey: %s\nexpires: %d\n", r.Name, r.Cert, int64(r.At.Add(RescueTTL)))
}

// Command returns the only command that the voters' signatures authorize.
func (r Rescue) Command() *AddPrincipal {
	return &AddPrincipal{Principal: PrincipalRecord{Name: r.Name, Kind: lifecycle.Person, Certs: []string{r.Cert},
		Grants: []lifecycle.Grant{{Role: lifecycle.Admin, Keys: "*"}}}}
}
