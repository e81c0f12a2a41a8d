// Package consolelink lets a console link use a host name that leads to every node.
//
// Only the node that created a login code can redeem it, which keeps the code single-use. The link
// therefore ends with that node's tag, and any other node relays the browser's request to it.
package consolelink

import (
	"crypto/sha256"
	"encoding/base32"
)

// Tag returns what to append to a login code from the node with this name. It uses the alphabet of
// the codes, which is all that the console's page accepts.
func Tag(node string) string {
	sum := sha256.Sum256([]byte(node))
	return base32.StdEncoding.EncodeToString(sum[:10])
}
