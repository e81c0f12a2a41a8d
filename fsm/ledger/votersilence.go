package ledger

import "time"

// MaxVoterSilence is how long a voter must be unreachable before a spare takes its vote.
const MaxVoterSilence = 15 * time.Minute
