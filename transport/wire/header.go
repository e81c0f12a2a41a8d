package wire

import (
	"strconv"
	"strings"
	"time"
)

// Header names, in the canonical form of net/http.
const (
	HeaderRequestID   = "Chancery-Request-Id"  // UUIDv7 of a change, chosen by the caller
	HeaderReplayed    = "Chancery-Replayed"    // "true": this is the stored outcome of an earlier request
	HeaderConsistency = "Chancery-Consistency" // requested level: stale, bounded, bounded=2s or linearizable
	HeaderMinIndex    = "Chancery-Min-Index"   // do not answer from an older state
	HeaderMinEpoch    = "Chancery-Min-Epoch"   // the epoch that Min-Index belongs to
	HeaderTimeoutMS   = "Chancery-Timeout-Ms"  // how long the caller waits for a signature or certificate
	HeaderIndex       = "Chancery-Index"       // of the state that the answer comes from
	HeaderEpoch       = "Chancery-Epoch"
	HeaderFormer      = "Chancery-Former-Epoch" // after a recovery: the epoch before and its last entry that is in this history, "1-1200"
	HeaderAsOf        = "Chancery-As-Of"        // time at which this state was certainly current, RFC 3339
	HeaderFreshness   = "Chancery-Freshness"    // the level that was met: stale, bounded or linearizable
	HeaderNode        = "Chancery-Node"         // the node that answered
)

// Headers of an upload, which is a request to sign or verify with the message as its body.
const (
	// HeaderMessageSignature is the signature to verify, in base64.
	HeaderMessageSignature = "Chancery-Message-Signature"
	// HeaderProgress, with the value "true", requests informational responses with HeaderReceived:
	// status 100 when the node accepts the upload, and 102 after each UploadStepBytes and before the
	// last byte.
	HeaderProgress = "Chancery-Progress"
	// HeaderReceived is the number of bytes of the body that the node has read.
	HeaderReceived = "Chancery-Received"
)

// Consistency levels of a read.
const (
	Stale        = "stale"
	Bounded      = "bounded"
	Linearizable = "linearizable"
)

// BoundedBy returns the consistency level "a state of at most this age" for
// HeaderConsistency. It accepts 1 ms to MaxBound.
func BoundedBy(d time.Duration) string { return Bounded + "=" + d.String() }

// Media types.
const (
	TypeJSON = "application/json"
	TypeJOSE = "application/jose" // a compact JWS (RFC 7515 section 9.2.1)

	TypeCertificate  = "application/pkix-cert" // RFC 2585 section 4
	TypeCRL          = "application/pkix-crl"
	TypeOCSPRequest  = "application/ocsp-request" // RFC 6960 appendix C
	TypeOCSPResponse = "application/ocsp-response"

	TypeTimestampQuery = "application/timestamp-query" // RFC 3161 section 3.4
	TypeTimestampReply = "application/timestamp-reply"

	TypeEvents = "text/event-stream"
	TypeJWKS   = "application/jwk-set+json"
	TypePEM    = "application/x-pem-file"
	TypeText   = "text/plain; charset=utf-8"
	TypeBinary = "application/octet-stream"
)

// HeaderPrincipal selects one of the principals that a person's ID token matches. With any other
// credential, it must be absent or specify that credential's principal.
const HeaderPrincipal = "Chancery-Principal"

// HeaderFormat carries the newest state format whose fields the client knows. The cluster refuses a
// change that replaces an object if the client could thereby remove a field that it does not know.
const HeaderFormat = "Chancery-Format"

// BearerScheme precedes the token in the Authorization header. TokenPrefix begins every
// token, so that secret scanners find leaked ones.
const (
	BearerScheme = "Bearer "
	TokenPrefix  = "chy_"
)

// ETag formats a revision as an entity tag, for policies and settings.
func ETag(revision uint64) string { return `"` + strconv.FormatUint(revision, 10) + `"` }

// ParseETag reads an entity tag of ETag. It also accepts the weak form W/"7" of compressing
// proxies, and a plain 7 as people type it. ok is false for anything else, including "*",
// because a change must name the revision that it is based on.
func ParseETag(s string) (revision uint64, ok bool) {
	s = strings.TrimPrefix(strings.TrimSpace(s), "W/")
	if n := len(s); n > 1 && s[0] == '"' && s[n-1] == '"' {
		s = s[1 : n-1]
	}
	revision, err := strconv.ParseUint(s, 10, 64)
	return revision, err == nil
}
