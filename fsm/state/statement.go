package state

import (
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// TableStatements has the signed changes that were accepted, by request id and actor. They are kept
// forever, except that the statement of a login is collected with its token.
const TableStatements Table = "statements"

// SignedStatement is the evidence of who ordered a change.
type SignedStatement struct {
	Index     uint64            `cbor:"1,keyasint"`
	At        lifecycle.Instant `cbor:"2,keyasint"`
	Actor     string            `cbor:"3,keyasint"`
	Text      []byte            `cbor:"4,keyasint"`
	Signature []byte            `cbor:"5,keyasint"` // armored, in command.ChangeNamespace
}

// storeStatement keeps the statement that checkCaller has verified, if any.
func (x *tx) storeStatement() {
	if x.statement != nil {
		row := SignedStatement{Index: x.index, At: x.now(), Actor: x.head.Actor, Text: x.statement, Signature: x.head.Signatures[0]}
		x.coldPut(TableStatements, operationKey(x.head.Actor, x.head.RequestID), command.Marshal(&row))
	}
}

// SignedStatements returns the statements with a request id. There are several only if different
// principals used the same id.
func (v *View) SignedStatements(requestID string) (found []*SignedStatement, err error) {
	prefix := operationKey("", requestID)
	err = v.cold(func(r Reader) (err error) {
		r.Ascend(TableStatements, prefix, func(key string, b []byte) bool {
			if !strings.HasPrefix(key, prefix) {
				return false
			}
			row := new(SignedStatement)
			err = command.Unmarshal(b, row)
			found = append(found, row)
			return err == nil
		})
		return err
	})
	return found, err
}
