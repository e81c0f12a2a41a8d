package wire

// These lists are ordered newest first. A request searches a bounded range, so a page can be empty
// although more pages follow.
const (
	PathLogSearch = "/v1/log/search"    // a List of NumberedEvent
	PathDenials   = "/v1/audit/denials" // a List of AuditRecord
)

// Parameters of PathLogSearch.
const (
	QueryKinds  = "kinds"  // kinds or groups of events, separated by commas
	QueryExcept = "except" // kinds or groups to omit
	QueryManual = "manual" // true omits the events that no principal requested
)

// NumberedEvent is an event with its position in the log.
type NumberedEvent struct {
	Number uint64 `json:"number"`
	Event  Event  `json:"event"`

	// Consumers has the consumers whose test certificates a "testcert" event is about. It omits those whose
	// certificates have since been archived or deleted.
	Consumers []string `json:"consumers,omitempty"`
}
