package cmdutil

import (
	"fmt"
	"strings"
)

// A Sentence states what a command did, such as "Added principal {name}". It starts with a verb in
// the past tense, and has no period.
//
// {name} stands for the object, which is the first argument unless the command passes another one.
// For an operation on a key, {versions} stands for a phrase such as "version 2".
type Sentence string

// infinitives lists the verbs that a Sentence may start with.
var infinitives = map[string]string{
	"Acknowledged": "acknowledge",
	"Activated":    "activate",
	"Added":        "add",
	"Adopted":      "adopt",
	"Applied":      "apply",
	"Approved":     "approve",
	"Canceled":     "cancel",
	"Changed":      "change",
	"Confirmed":    "confirm",
	"Copied":       "copy",
	"Created":      "create",
	"Cross-signed": "cross-sign",
	"Deactivated":  "deactivate",
	"Decrypted":    "decrypt",
	"Deleted":      "delete",
	"Delivered":    "deliver",
	"Demoted":      "demote",
	"Destroyed":    "destroy",
	"Drained":      "drain",
	"Encrypted":    "encrypt",
	"Enrolled":     "enroll",
	"Exported":     "export",
	"Granted":      "grant",
	"Imported":     "import",
	"Issued":       "issue",
	"Joined":       "join",
	"Killed":       "kill",
	"Lifted":       "lift",
	"Logged":       "log",
	"Moved":        "move",
	"Opened":       "open",
	"Paused":       "pause",
	"Promoted":     "promote",
	"Quarantined":  "quarantine",
	"Raised":       "raise",
	"Reapplied":    "reapply",
	"Reassigned":   "reassign",
	"Recovered":    "recover",
	"Registered":   "register",
	"Reinstated":   "reinstate",
	"Rejected":     "reject",
	"Released":     "release",
	"Removed":      "remove",
	"Renewed":      "renew",
	"Replaced":     "replace",
	"Reported":     "report",
	"Requested":    "request",
	"Reset":        "reset",
	"Restored":     "restore",
	"Resumed":      "resume",
	"Retired":      "retire",
	"Returned":     "return",
	"Revoked":      "revoke",
	"Rotated":      "rotate",
	"Saved":        "save",
	"Scheduled":    "schedule",
	"Sealed":       "seal",
	"Signed":       "sign",
	"Started":      "start",
	"Stopped":      "stop",
	"Suspended":    "suspend",
	"Switched":     "switch",
	"Transferred":  "transfer",
	"Updated":      "update",
	"Waived":       "waive",
	"Withdrew":     "withdraw",
	"Wrote":        "write",
}

// Check reports why the sentence cannot be used.
func (s Sentence) Check() error {
	verb, _, _ := strings.Cut(string(s), " ")
	rest := strings.NewReplacer("{name}", "", "{versions}", "").Replace(string(s))
	switch {
	case infinitives[verb] == "":
		return fmt.Errorf("%q must start with a verb that is listed in infinitives", s)
	case strings.ContainsAny(rest, "{}%"):
		return fmt.Errorf("%q has an unknown placeholder", s)
	case strings.HasSuffix(rest, "."):
		return fmt.Errorf("%q must not end with a period", s)
	}
	return nil
}

// WithVersions replaces {versions}.
func (s Sentence) WithVersions(phrase string) Sentence {
	return Sentence(strings.ReplaceAll(string(s), "{versions}", phrase))
}

// Past returns the complete sentence, such as "Added principal web."
func (s Sentence) Past(name string) string {
	return strings.ReplaceAll(string(s), "{name}", name) + "."
}

// Infinitive returns a phrase such as "add principal web", for a change that has not happened.
func (s Sentence) Infinitive(name string) string {
	verb, rest, _ := strings.Cut(string(s), " ")
	return strings.TrimSpace(infinitives[verb] + " " + strings.ReplaceAll(rest, "{name}", name))
}
