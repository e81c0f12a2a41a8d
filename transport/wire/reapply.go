package wire

// MaxReappliedLines limits each list of Reapplied.
const MaxReappliedLines = 1000

// Reapply requests that the cluster reapply the withdrawals that only one node still has.
type Reapply struct{}

// Reapplied lists the withdrawals that the cluster had lost.
type Reapplied struct {
	Node        string   `json:"node"`
	Plan        bool     `json:"plan"`
	Count       int      `json:"count"`
	Withdrawals []string `json:"withdrawals"`
	ReviewCount int      `json:"review_count"`
	Review      []string `json:"review"` // what an admin must still do
	Fenced      bool     `json:"fenced"`
	Position    Position `json:"position"`
}
