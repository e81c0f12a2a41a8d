package api

import (
	"bytes"
	"regexp"

	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// jsonComment matches the members of a JSON object that explain a change. Replacing them in place leaves a
// malformed body for the decoder to reject.
var jsonComment = regexp.MustCompile(`"(?:comment|reason|business_reason)"\s*:\s*"(?:[^"\\]|\\.)*"`)

// redactComments removes tokens from the comments of an unsigned change, so that quoting a leaked token
// does not stop the response to the leak. A signature covers the original text.
func (c *call) redactComments() {
	if c.route.kind != change || !bytes.Contains(c.body, []byte("chy")) {
		return
	}
	if signature := c.r.Header.Get(wire.HeaderSignature); signature != "" && signature != wire.SignatureOffer {
		return
	}
	c.body = jsonComment.ReplaceAllFunc(c.body, func(member []byte) []byte {
		if !userinput.HasToken(string(member)) {
			return member
		}
		return []byte(userinput.Redact(string(member)))
	})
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
