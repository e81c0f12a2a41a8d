package command

import (
	"cmp"
	"errors"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// RecordLogin records that a node has verified a person's ID token with a name that the state does not
// have for that person.
type RecordLogin struct {
	Node      lifecycle.NodeID    `cbor:"1,keyasint"`
	Person    lifecycle.PersonID  `cbor:"2,keyasint"`
	PersonSub lifecycle.PersonSub `cbor:"3,keyasint"`
}

// Kind implements Body.
func (*RecordLogin) Kind() Kind { return KindRecordLogin }

// Check implements Body.
func (c *RecordLogin) Check() error {
	if c.PersonSub == "" {
		return errors.New("a login requires the person's sub")
	}
	return cmp.Or(lifecycle.CheckNodeID(c.Node), checkPerson(c.Person, c.PersonSub))
}

// checkPerson validates an optional name, and the optional sub that goes with it.
func checkPerson(person lifecycle.PersonID, sub lifecycle.PersonSub) error {
	if sub != "" && sub.Provider() != person.Provider() {
		return errors.New("a person's sub requires a name at the same identity provider")
	}
	return cmp.Or(person.Check(), sub.Check())
}
