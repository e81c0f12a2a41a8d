package api

import (
	"bytes"

	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// redactComments removes tokens from the comments of an unsigned change, so that quoting a leaked token
// does not stop the response to the leak. A signature covers the original text, so a client that signs
// removes them itself.
func (c *call) redactComments() {
	if c.route.kind != change || !bytes.Contains(c.body, []byte("chy")) {
		return
	}
	if signature := c.r.Header.Get(wire.HeaderSignature); signature != "" && signature != wire.SignatureOffer {
		return
	}
	c.body = userinput.RedactComments(c.body)
}

// checkNoSecret rejects a request that has a token outside its Authorization header, before a handler
// can copy it to a response or to the log. Logins take a secret, and signing requests any payload.
func (c *call) checkNoSecret() error {
	found := userinput.HasToken(c.r.URL.Path) || userinput.HasToken(c.r.URL.RawQuery)
	if !found && c.route.kind != entry && c.route.kind != sign && bytes.Contains(c.body, []byte("chy")) {
		found = userinput.HasToken(string(c.body))
	}
	if !found {
		return nil
	}
	return wire.Errorf(wire.Invalid, "the request's URL or body contains the secret of a token: nothing was done").
		WithHint("specify an API token by its ID, the 16 hex digits after %s", wire.TokenPrefix)
}
