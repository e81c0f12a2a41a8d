package client

import (
	"fmt"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// encode encodes the body of a request. It refuses text that is not UTF-8, because the cluster
// would otherwise store or sign another text than the caller's.
func encode(body any) ([]byte, error) {
	b, err := userinput.EncodeJSON(body)
	if err != nil {
		return nil, fmt.Errorf("encode the request: %w", err)
	}
	return b, nil
}
