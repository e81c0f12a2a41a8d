package client

import (
	"testing"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

// A second signature with another identity would let a leader apply one request twice.
func TestNewBaseIsSignedOnlyWithSameIdentity(t *testing.T) {
	signed := &translate.Signable{Change: &command.Change{Actor: "alice", Epoch: 1}}
	tests := map[string]struct {
		inputs wire.SigningInputs
		want   bool
	}{
		"same identity":  {wire.SigningInputs{Actor: "alice", Epoch: 1}, true},
		"another actor":  {wire.SigningInputs{Actor: "bob", Epoch: 1}, false},
		"another epoch":  {wire.SigningInputs{Actor: "alice", Epoch: 2}, false},
		"another person": {wire.SigningInputs{Actor: "alice", Epoch: 1, Person: "bob"}, false},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			test.inputs.BaseRevision = 7
			if got := new(Client).isOutdated(&call{}, signed, &test.inputs); got != test.want {
				t.Errorf("isOutdated = %t, want %t", got, test.want)
			}
		})
	}
}
