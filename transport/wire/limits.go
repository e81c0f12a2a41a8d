package wire

import "time"

// Limits of the HTTP API, each with its reason.
const (
	MaxRequestHeaderBytes = 40 << 10 // request headers, with room for an identity provider's JWT of 32 KiB
	MaxMessageBytes       = 64 << 10 // a message to sign; sign the digest of anything larger
	MaxBatchBytes         = 1 << 20  // the body of a batch signing request
	MaxBatchItems         = 1024     // items in a batch, which one HSM session signs in sequence
	MaxSignBytes          = 96 << 10 // the body of a single signing request, with room for a 64 KiB message in base64
	MaxJWSBytes           = 68 << 10 // a compact JWS or JWT to verify, with room for the largest that a node signs
	MaxLoginBytes         = 16 << 10 // a login challenge with its SSH signature
	MaxAdminBytes         = 1 << 20  // any other request body
	MaxAnswerBytes        = 16 << 20 // a response read by the SDK, except streams
	MaxDepth              = 16       // nesting of arrays and objects in a body
	MaxListLimit          = 1000     // items per page
	MaxSerials            = 128      // serial numbers per query, about 5 KiB of the request line
	DefaultLimit          = 100      // items per page if the request sets no limit
)

// Time limits of the HTTP API.
const (
	HeaderTimeout = 5 * time.Second  // reading the request line and headers
	BodyTimeout   = 10 * time.Second // reading the request body
	IdleTimeout   = 60 * time.Second // an idle connection
	MaxHold       = 60 * time.Second // how long a node keeps a request open to wait for an event, or for a change to take effect (the `wait` query parameter)
	DefaultHold   = 30 * time.Second // how long a node waits for a change to take effect, if the request sets the query parameter `wait` but not `within`
	ImplicitHold  = 6 * time.Second  // how long a node waits for a change to take effect, if the request sets neither `wait` nor `within`; this is shorter than the SDK's timeout for one attempt
	MaxBound      = time.Minute      // AGE in the header `Chancery-Consistency: bounded=AGE`, with which a client accepts data that is up to AGE out of date; a node that is further behind than this limit never reports a key or certificate as good
)
