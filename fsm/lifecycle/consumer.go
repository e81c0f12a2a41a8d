package lifecycle

import (
	"fmt"
	"slices"
	"strings"
)

// ConsumerClass says whether a rotation waits for a consumer.
type ConsumerClass string

const (
	Required ConsumerClass = "required" // the gates of a rotation wait for it
	Advisory ConsumerClass = "advisory" // reported if it is late, without a wait
	Observer ConsumerClass = "observer" // only listed as a dependent
)

// ConsumerClasses lists every class, the strictest first.
var ConsumerClasses = []ConsumerClass{Required, Advisory, Observer}

// Limits of consumers, each with its reason.
const (
	MaxExpect           = 10_000    // instances of one consumer; each has a row of some hundred bytes for each key
	MaxConsumerKeys     = 256       // keys of one consumer; register several consumers for more
	MaxLabelOfInstance  = 63        // a pod or host name
	minConfirmationLife = Minute    // in a shorter time nobody can renew it
	maxConfirmationLife = 366 * Day // an older statement says nothing about today
	DefaultConfirmation = Day       // lifetime of a confirmation by default
	DefaultEnrolment    = Day       // lifetime of an enrolment token
	spareInstances      = 64        // remembered instance names beyond the expected number, because new instances often get new names
	MaxWaivers          = 64        // valid waivers of one consumer; for more, choose another class
	MaxWaiver           = 30 * Day  // for a longer waiver, choose another class
	keepLapsed          = 30 * Day  // an expired confirmation is deleted after this time
)

// Consumer is a registered verifier of one or more keys. The service principal with which it
// confirms has the same name, and the role consumer for exactly its keys.
type Consumer struct {
	Rev            uint64        `cbor:"1,keyasint"`
	Name           string        `cbor:"2,keyasint"`
	Owner          string        `cbor:"3,keyasint"`
	Contact        string        `cbor:"4,keyasint,omitempty"` // whom to ask if it is late
	Class          ConsumerClass `cbor:"5,keyasint"`
	Expect         int           `cbor:"6,keyasint"`           // number of instances that must confirm
	Keys           []KeyID       `cbor:"7,keyasint"`           // sorted
	Lifetime       Milliseconds  `cbor:"8,keyasint"`           // of a confirmation
	EnrolHash      []byte        `cbor:"9,keyasint,omitempty"` // SHA-256 of the enrolment secret; empty = it was used
	EnrolExpiresAt Instant       `cbor:"10,keyasint,omitempty"`
	EnrolledAt     Instant       `cbor:"11,keyasint,omitempty"` // last time; 0 = never
	Waivers        []Waiver      `cbor:"12,keyasint,omitempty"`
	Created        Origin        `cbor:"13,keyasint"`
	RetiredAt      Instant       `cbor:"14,keyasint,omitempty"`
	RetiredBy      string        `cbor:"15,keyasint,omitempty"`

	// Ephemeral excuses machines whose confirmation has expired. From Format 7 on.
	Ephemeral bool `cbor:"16,keyasint,omitempty"`

	// From Format 9 on.
	TestIdentity *TestIdentity `cbor:"17,keyasint,omitempty" json:",omitempty"` // read it with state.View.TestIdentity
	ClientsOnly  bool          `cbor:"18,keyasint,omitempty" json:",omitempty"` // it verifies the certificates of clients, and never those of servers
	NoProbe      bool          `cbor:"19,keyasint,omitempty" json:",omitempty"` // no probe exists for this kind of verifier
}

// Waiver lets one version pass one gate without this consumer.
type Waiver struct {
	Key     KeyID   `cbor:"1,keyasint" json:"key"`
	Version uint64  `cbor:"2,keyasint" json:"version"`
	Gate    Gate    `cbor:"3,keyasint" json:"gate"`
	Until   Instant `cbor:"4,keyasint" json:"until"`
	By      string  `cbor:"5,keyasint" json:"by"`
	At      Instant `cbor:"6,keyasint" json:"at"`
	Comment string  `cbor:"7,keyasint" json:"comment"`
}

// Confirmation records which public keys of one key an instance of a consumer has loaded.
type Confirmation struct {
	Rev       uint64   `cbor:"1,keyasint"`
	Consumer  string   `cbor:"2,keyasint"`
	Key       KeyID    `cbor:"3,keyasint"`
	Instance  string   `cbor:"4,keyasint"`           // the host or pod
	Digest    string   `cbor:"5,keyasint"`           // "sha256:" and hex, over the canonical JWK Set of KIDs
	KIDs      []string `cbor:"6,keyasint,omitempty"` // all keys whose signatures it accepts, sorted
	Proven    []string `cbor:"7,keyasint,omitempty"` // those of them for which it has verified test signatures, sorted
	FirstAt   Instant  `cbor:"8,keyasint"`           // first confirmation of this digest
	At        Instant  `cbor:"9,keyasint"`           // last confirmation
	ExpiresAt Instant  `cbor:"10,keyasint"`
	LapsedAt  Instant  `cbor:"11,keyasint,omitempty"` // 0 = it was not found to be expired
	Weak      bool     `cbor:"12,keyasint,omitempty"` // it only fetched the keys and found them unchanged; nobody has confirmed that they are loaded

	// AlgorithmOf is the last version whose new algorithm the instance has proven to verify. From Format 6 on.
	AlgorithmOf uint64 `cbor:"13,keyasint,omitempty"`

	// From Format 7 on.
	Report    *VerifierReport `cbor:"14,keyasint,omitempty"`
	RetiredAt Instant         `cbor:"15,keyasint,omitempty"` // an operator declared the machine gone; its next confirmation clears that

	// From Format 8 on.
	ExposureLoggedAt Instant `cbor:"16,keyasint,omitempty" json:",omitempty"` // of the first of Exposures
	ExposureOpen     bool    `cbor:"17,keyasint,omitempty" json:",omitempty"` // no event has ended the last exposure yet
	Exposures        int     `cbor:"18,keyasint,omitempty" json:",omitempty"` // its events consumer.exposed within an hour
}

// Lists reports whether the consumer is registered for the key.
func (c *Consumer) Lists(key KeyID) bool { return slices.Contains(c.Keys, key) }

// MaxInstances returns how many instances of the consumer are remembered for a key.
func (c *Consumer) MaxInstances() int { return 2*c.Expect + spareInstances }

// Waiver returns the waiver that is valid for a gate at an instant, nil if there is none.
func (c *Consumer) Waiver(key KeyID, version uint64, gate Gate, now Instant) *Waiver {
	return find(c.Waivers, func(w *Waiver) bool { return w.Key == key && w.Version == version && w.Gate == gate && now < w.Until })
}

// Eases reports whether a rotation would wait less for the consumer than before, if its
// registration changed to these values. New credentials count too, because their owner can
// confirm in its name.
func (c *Consumer) Eases(class ConsumerClass, expect int, keys []KeyID, lifetime Milliseconds, enrolment bool) bool {
	if c.Class != Required || c.RetiredAt != 0 {
		return false
	}
	return !within(c.Keys, keys) || class != Required || expect < c.Expect || lifetime > c.Lifetime || enrolment
}

// Standing reports whether the confirmation is valid at an instant.
func (c *Confirmation) Standing(now Instant) bool { return c.LapsedAt == 0 && now < c.ExpiresAt }

// Forgettable reports whether an expired confirmation can be deleted.
func (c *Confirmation) Forgettable(now Instant) bool {
	return c.LapsedAt != 0 && now >= c.LapsedAt.Add(keepLapsed)
}

// Check validates the class.
func (c ConsumerClass) Check() error {
	if !slices.Contains(ConsumerClasses, c) {
		return fmt.Errorf("unknown consumer class %q: choose one of %v", short(string(c)), ConsumerClasses)
	}
	return nil
}

// CheckConfirmationLife validates the lifetime of confirmations.
func CheckConfirmationLife(d Milliseconds) error {
	if d < minConfirmationLife || d > maxConfirmationLife {
		return fmt.Errorf("confirmations that live %s: allowed are %s to %s", d, minConfirmationLife, maxConfirmationLife)
	}
	return nil
}

// CheckInstanceLabel validates the name of a consumer's instance: 1 to 63 letters, digits,
// '.', '_', ':' and '-', beginning with a letter or digit.
func CheckInstanceLabel(s string) error {
	if s == "" || len(s) > MaxLabelOfInstance {
		return fmt.Errorf("an instance label of %d characters: 1 to %d are needed, for example the host name", len(s), MaxLabelOfInstance)
	}
	if strings.ContainsAny(s[:1], "._:-") || strings.Trim(s, nameCharacters+upperCase+"._:") != "" {
		return fmt.Errorf("instance label %q: use letters, digits, '.', '_', ':' and '-', beginning with a letter or digit", short(s))
	}
	return nil
}

// CheckTrustSetDigest requires "sha256:" and 64 lower-case hex digits.
func CheckTrustSetDigest(s string) error {
	if sum, ok := strings.CutPrefix(s, "sha256:"); !ok || len(sum) != 64 || strings.Trim(sum, hexDigits) != "" {
		return fmt.Errorf("trust-set digest %q: it is sha256: and 64 hex digits, the ETag of the JWK Set without its quotes", short(s))
	}
	return nil
}
