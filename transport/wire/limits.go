package wire

import "time"

// Limits of the HTTP API, each with its reason.
const (
	MaxRequestHeaderBytes = 40 << 10  // request headers; an identity provider's JWT of 32 KiB fits within this limit
	MaxMessageBytes       = 64 << 10  // a message to sign; for a larger message, send its digest, or upload it if the key is ML-DSA
	MaxUploadBytes        = 48 << 20  // a message that is uploaded for an ML-DSA key to sign or verify
	UploadStepBytes       = 256 << 10 // the part of an upload that must arrive within each `BodyTimeout`
	MaxBatchBytes         = 1 << 20   // the body of a batch signing request
	MaxBatchItems         = 1024      // items in a batch signing request
	MaxSignBytes          = 96 << 10  // the body of a single signing request; a 64 KiB message in base64 fits within this limit
	MaxCompactJWSBytes    = 72 << 10  // a compact JWS or JWT to verify; every JWS that Chancery signs fits within this limit
	MaxLoginBytes         = 16 << 10  // a login challenge with its SSH signature
	MaxAdminBytes         = 1 << 20   // a request body that has no more specific limit
	MaxAnswerBytes        = 16 << 20  // a response that the SDK reads, unless the response is a stream
	MaxDepth              = 16        // nesting of arrays and objects in a body
	MaxListLimit          = 1000      // items per page
	MaxSerials            = 128       // serial numbers in one request to look up certificates
	DefaultLimit          = 100       // items per page if the request sets no limit
)

// Time limits of the HTTP API.
const (
	HeaderTimeout = 5 * time.Second  // reading the request line and headers
	BodyTimeout   = 10 * time.Second // reading the request body
	IdleTimeout   = 60 * time.Second // an idle connection
	MaxHold       = 60 * time.Second // a long-poll request, which waits for an event or for a change to take effect
	DefaultHold   = 30 * time.Second // how long a node waits for a change to take effect, if the query string sets `wait` but omits the timeout parameter `within`
	ImplicitHold  = 6 * time.Second  // how long a node waits for a change to take effect, if the request has neither the `wait` nor the `within` query parameter
	MaxBound      = time.Minute      // the value of AGE in the request header `Chancery-Consistency: bounded=AGE`. A client sends this header to accept slightly outdated data
)
