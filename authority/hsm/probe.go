package hsm

import (
	"context"
	"fmt"
	"time"
)

// Prober is implemented by drivers that can examine their device for `chancery keystore
// check`.
type Prober interface {
	// Probe uses the device and reports its properties. It leaves no object behind: it makes
	// a test signature with an existing key, or with a key pair that exists only during the
	// session. The error says which step failed, and the report then has the results so far.
	Probe(ctx context.Context) (Report, error)
}

// SignatureTimer is implemented by drivers that can measure their device without using a stored key,
// and without creating one.
type SignatureTimer interface {
	// TimeSignature returns how long the device took for one ECDSA signature with a temporary key.
	TimeSignature(ctx context.Context) (time.Duration, error)
}

// TimeSignature measures s if it is a SignatureTimer, and otherwise returns ErrUnsupported.
func TimeSignature(ctx context.Context, s KeyStore) (time.Duration, error) {
	timer, ok := s.(SignatureTimer)
	if !ok {
		return 0, fmt.Errorf("%w: it has no temporary keys", ErrUnsupported)
	}
	return timer.TimeSignature(ctx)
}

// Report is the result of Probe.
type Report struct {
	Driver      string      `json:"driver"`
	Module      string      `json:"module,omitempty"`  // path of the library
	Library     string      `json:"library,omitempty"` // maker, description, version
	Cryptoki    string      `json:"cryptoki,omitempty"`
	Token       string      `json:"token"` // label, or directory for soft
	Serial      string      `json:"serial,omitempty"`
	Model       string      `json:"model,omitempty"`
	Firmware    string      `json:"firmware,omitempty"`
	Flags       []string    `json:"flags,omitempty"`
	Mechanisms  []Mechanism `json:"mechanisms,omitempty"`
	MaxSessions string      `json:"max_sessions,omitempty"` // a number, "no limit" or "unknown"
	Concurrency int         `json:"concurrency"`
	LoggedIn    bool        `json:"logged_in"`
	KeyPairs    int         `json:"key_pairs"`
	Algorithms  []string    `json:"algorithms"`            // the JOSE names usable here
	Signed      string      `json:"signed,omitempty"`      // which key made the test signature
	Verified    bool        `json:"verified"`              // whether the test signature verifies
	Notes       bool        `json:"notes"`                 // whether the device can store a note, see NoteKeeper
	Warnings    []string    `json:"warnings,omitempty"`    // what needs attention
	Wrappable   bool        `json:"wraps_non_extractable"` // see Attributes.Wrappable
	IdentityKey bool        `json:"identity_key"`          // whether the device can hold an identity encryption key

	IdentityKeyWhy string `json:"identity_key_why,omitempty"` // why it cannot
}

// Mechanism is one PKCS#11 mechanism of a token.
type Mechanism struct {
	Name    string `json:"name"` // CKM_ name, or a hexadecimal number for an unknown one
	MinBits uint   `json:"min_bits,omitempty"`
	MaxBits uint   `json:"max_bits,omitempty"`
}
