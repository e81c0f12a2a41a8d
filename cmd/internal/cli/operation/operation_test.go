package operation

import (
	"testing"

	"github.com/chancery-project/chancery/transport/wire"
)

func TestConsumerText(t *testing.T) {
	for want, c := range map[string]*wire.Dependent{
		"web (required) of pki, never seen": {Name: "web", Class: "required", Owner: "pki"},
		"(another team) (required)":         {Name: "(another team)", Class: "required"},
	} {
		if got := consumerText(c); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
