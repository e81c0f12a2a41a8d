package wire

// Finding is a problem of a key, with the controls of the standards that it concerns.
type Finding struct {
	Code     string   `json:"code"`
	Severity string   `json:"severity"` // warning or notice
	Message  string   `json:"message"`
	Hint     string   `json:"hint"`
	Controls []string `json:"controls"`
}

// RotationReport says which keys comply with their policy. Only the first page has the
// totals, which are of all keys. The items are the keys with findings.
type RotationReport struct {
	Totals   *RotationTotals `json:"totals"`
	Items    []KeyFindings   `json:"items"` // never nil
	Next     Text            `json:"next"`
	Position *Position       `json:"position,omitempty"`
	AsOf     Time            `json:"as_of,omitzero"`

	Warnings []string `json:"warnings,omitempty"` // what the result does not cover
}

// RotationTotals counts keys. Retired keys are counted only in Ended.
type RotationTotals struct {
	Keys             int            `json:"keys"`
	Ended            int            `json:"ended"`
	WithinPolicy     int            `json:"within_policy"` // without a warning
	WithinPolicyPerc float64        `json:"within_policy_percent"`
	Findings         map[string]int `json:"findings"` // by code
}

// KeyFindings is one key with its findings.
type KeyFindings struct {
	Key           string    `json:"key"`
	Owner         string    `json:"owner"`
	Purpose       string    `json:"purpose"`
	ActiveVersion uint64    `json:"active_version"`
	ActivatedAt   Time      `json:"activated_at"`
	DueAt         Time      `json:"due_at"`
	ConfirmBy     Time      `json:"business_reason_confirm_by"`
	Signatures    uint64    `json:"signatures"`
	LastUsedAt    Time      `json:"last_used_at"`
	Findings      []Finding `json:"findings"`
}

// DependentOf is somebody or something that the end of a key would affect.
type DependentOf struct {
	Kind       string    `json:"kind"` // consumer, caller, certificate, timestamp or issuer
	Name       string    `json:"name"`
	Class      string    `json:"class,omitempty"`
	Owner      string    `json:"owner,omitempty"`
	Contact    string    `json:"contact,omitempty"`
	Expect     int       `json:"expect,omitempty"`
	Have       int       `json:"have,omitempty"`
	Count      uint64    `json:"count,omitempty"`
	LastSeenAt Time      `json:"last_seen_at"`
	Effect     string    `json:"effect"`
	Findings   []Finding `json:"findings"`
}

// KeyRevocation is one revocation: of versions of a key, or of one node's key pairs of them.
// Since fenced_at no node can sign with them.
type KeyRevocation struct {
	Key        string   `json:"key"`
	Versions   []uint64 `json:"versions"`
	Node       Text     `json:"node"`        // whose key pairs were revoked; null = those of all nodes
	NewVersion Number   `json:"new_version"` // the version that `key replace` made instead
	Revocation
	RequestID     Text        `json:"request_id"`
	StillTrusting []Dependent `json:"consumers_still_trusting"`

	Verifiers      []Verifier       `json:"verifiers"` // the least safe first; a large page omits the safest
	VerifierCounts VerifierCounts   `json:"verifier_counts"`
	Unregistered   []ShadowConsumer `json:"unregistered"`     // clients that fetched the key's trust set
	Serial         string           `json:"serial,omitempty"` // set if a certificate of Key is revoked, not the key

	// NothingToDrop is set if it revoked only an unpublished version, or one node's copy of a shared key.
	NothingToDrop bool `json:"nothing_to_drop,omitempty"`
}

// DueRenewal is something that expires unless a person acts.
type DueRenewal struct {
	Due    Time   `json:"due"`
	Kind   string `json:"kind"` // root, ca, crl, certificate, token or confirmation
	Name   string `json:"name"`
	ID     Text   `json:"id"` // a kid, serial number or token ID, or the subject of a CA outside the cluster
	Owner  string `json:"owner"`
	Action string `json:"action"`
	Late   bool   `json:"late"` // its regular renewal was missed, so a person has to act
}
