package wire

// PathLogHead returns a LogHead for the number of events in QuerySize.
const (
	PathLogHead = "/v1/log/head"
	QuerySize   = "size"
)

// LogHead is one node's signed statement of the log's size and root, and of the time until which those
// events are complete. fsm/FORMATS.md describes it.
type LogHead struct {
	Statement string `json:"statement"`
	Signature string `json:"signature"`  // an SSH signature in the namespace chancery-log
	PublicKey string `json:"public_key"` // the node's identity key, as in authorized_keys
}
