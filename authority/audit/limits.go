package audit

import (
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// Limits of this package.
const (
	maxNodeBytes      = 64   // a label
	maxKindBytes      = 32   // names from this package
	maxPrincipalBytes = 256  // a principal's URI with room
	maxPersonBytes    = 320  // a provider's name and an email address
	maxVerbBytes      = 64   // our own words
	maxKeyBytes       = 63   // the grammar of key names
	maxKIDBytes       = 64   // 43 characters of thumbprint
	maxRequestIDBytes = 64   // a UUID is 36
	maxRemoteBytes    = 128  // an IPv6 address with zone and port
	maxCodeBytes      = 64   // our own words
	maxDetailBytes    = 1024 // longer details are cut, not refused: they may quote a caller
	maxDigestBytes    = 128  // SHA-512 in hex

	// An escaped byte takes at most six characters, so a line with every field
	// full of control characters still fits.
	maxLineBytes = 16 << 10

	// A waiting caller has one record. If more wait, the disk hangs, and an error is better
	// than waiting.
	maxQueuedRecords = 16 << 10
	// Records that nobody waits for may only use part of the queue, so that there is always
	// room for decisions.
	maxQueuedAsync  = 4 << 10
	maxBatchRecords = 1 << 10 // one AppendBatch
	// One write of the committer, unless a single batch of a caller is larger. It
	// bounds what a crash of the machine can leave half written, and so how much of a
	// damaged end may pass for that.
	maxCommitBytes = 256 << 10
	placeBytes     = 192 // seq, prev and hash of a line, with room
	sectorBytes    = 512 // what a disk writes whole or not at all
	// Space is reserved in steps of this size, for about 2,500 records.
	reserveBytes = 1 << 20
	// A buffer of the committer that became larger than this is not used again.
	maxIdleBufferBytes = 1 << 20

	// A segment is the unit that Open reads and rewrites: 16 MiB is about 40,000
	// records and well under a second.
	defaultSegmentBytes = 16 << 20
	maxSegmentBytes     = 1 << 30

	// Records that nobody waits for are written with the next sync, but after this time at
	// the latest.
	defaultFlushDelay = time.Second
)

// fit makes a detail storable. It may quote text from an attacker, so it is corrected and
// cut, while other fields are refused.
func (r *Record) fit() {
	r.Detail = userinput.Redact(r.Detail)
	if !utf8.ValidString(r.Detail) {
		r.Detail = strings.ToValidUTF8(r.Detail, "\uFFFD")
	}
	if len(r.Detail) <= maxDetailBytes {
		return
	}
	const mark = "…"
	end := maxDetailBytes - len(mark)
	for end > 0 && !utf8.RuneStart(r.Detail[end]) {
		end--
	}
	r.Detail = r.Detail[:end] + mark
}

// check refuses a record that the format cannot represent.
func (r *Record) check() error {
	for _, f := range [...]struct {
		name  string
		value string
		max   int
	}{
		{"principal", r.Principal, maxPrincipalBytes},
		{"person_id", r.Person, maxPersonBytes},
		{"verb", r.Verb, maxVerbBytes},
		{"key", r.Key, maxKeyBytes},
		{"kid", r.KID, maxKIDBytes},
		{"request_id", r.RequestID, maxRequestIDBytes},
		{"remote", r.Remote, maxRemoteBytes},
		{"code", r.Code, maxCodeBytes},
		{"detail", r.Detail, maxDetailBytes},
		{"digest", r.Digest, maxDigestBytes},
	} {
		if len(f.value) > f.max {
			return fmt.Errorf("%w: %s has %d bytes, at most %d are allowed", ErrInvalid, f.name, len(f.value), f.max)
		}
		if !utf8.ValidString(f.value) {
			return fmt.Errorf("%w: %s is not UTF-8", ErrInvalid, f.name)
		}
	}
	if !validKind(r.Kind) {
		return fmt.Errorf("%w: kind must be 1 to %d characters of a-z and dot", ErrInvalid, maxKindBytes)
	}
	for i := 0; i < len(r.Digest); i++ {
		if c := r.Digest[i]; (c < '0' || c > '9') && (c < 'a' || c > 'f') {
			return fmt.Errorf("%w: digest is not lower-case hex", ErrInvalid)
		}
	}
	if !validInstant(r.At) {
		return fmt.Errorf("%w: at lies outside the years 1970 to 9999", ErrInvalid)
	}
	return nil
}

func validKind(k Kind) bool {
	if k == "" || len(k) > maxKindBytes {
		return false
	}
	for i := 0; i < len(k); i++ {
		if c := k[i]; (c < 'a' || c > 'z') && c != '.' {
			return false
		}
	}
	return true
}

// validInstant reports whether RFC 3339 can represent the time.
func validInstant(at time.Time) bool {
	year := at.UTC().Year()
	return year >= 1970 && year <= 9999
}
