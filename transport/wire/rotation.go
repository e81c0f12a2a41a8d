package wire

import "github.com/chancery-project/chancery/fsm/lifecycle"

// Rotation says how far the versions of a key are: the signing or next one, and those that
// are being retired.
type Rotation struct {
	Step
	Paused      bool   `json:"paused"`
	PausedAt    Time   `json:"paused_at,omitzero"`
	PausedBy    Text   `json:"paused_by,omitzero"`
	PauseReason Text   `json:"pause_reason,omitzero"`
	Retiring    []Step `json:"retiring"` // oldest first

	// SkipsLead is set if the next version does not wait for the policy's lead, because the issuer cannot issue.
	SkipsLead bool `json:"skips_lead,omitempty"`
}

// Step is the phase of one version and its next step.
type Step struct {
	Phase      string    `json:"phase"` // prepared, published, idle, suspended, ended; of a retiring version: deactivated, withdrawn, destroying, erasing
	Version    uint64    `json:"version"`
	Next       string    `json:"next"` // publish, activate or prepare; withdraw, destroy or erase; "" = there is no automatic step
	EarliestAt Time      `json:"earliest_at"`
	WaitsFor   []Blocker `json:"waits_for"`
}

// Blocker is something that a rotation waits for.
type Blocker struct {
	Kind   string `json:"kind"` // instance, certificate, node, lead, window, consumer, operator
	Name   string `json:"name"`
	Owner  string `json:"owner,omitempty"`
	Since  Time   `json:"since"`
	Detail string `json:"detail,omitempty"`
	Hint   string `json:"hint,omitempty"`
}

// KeyRotation is the answer of `rotation show`, and a row of `rotation list`.
type KeyRotation struct {
	Key           string   `json:"key"`
	Owner         string   `json:"owner"`
	ActiveVersion uint64   `json:"active_version"` // 0 = none
	Overdue       bool     `json:"overdue"`
	Rotation      Rotation `json:"rotation"`
	Position      Position `json:"position,omitzero"` // only in an answer about one key
	AsOf          Time     `json:"as_of,omitzero"`
}

// Selections of `rotation list`.
const (
	RotationsGoing   = ""        // running or paused, or with versions that are being retired
	RotationsWaiting = "waiting" // for something other than time
	RotationsPaused  = "paused"
	RotationsSoon    = "soon" // whose next step has a date, the first one first
	RotationsAll     = "all"
)

// PauseRotation stops the automatic steps of a key.
type PauseRotation struct {
	Reason string `json:"reason"`
}

// ResumeRotation continues the automatic steps of a key.
type ResumeRotation struct {
	Comment string `json:"comment,omitempty"`
}

// SkipGate opens a gate before its conditions are met. Version 0 and gate "" select the only
// possible ones.
type SkipGate struct {
	Version uint64         `json:"version,omitempty"`
	Gate    lifecycle.Gate `json:"gate,omitempty"`
	Comment string         `json:"comment"`
}

// RollBack gives up a version that has not signed yet.
type RollBack struct {
	Version uint64 `json:"version,omitempty"`
	Comment string `json:"comment"`
}
