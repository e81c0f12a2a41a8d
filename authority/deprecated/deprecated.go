// Package deprecated records the requests that a node still serves, but will refuse or change once the
// cluster's format is raised, so that status can name their callers beforehand.
//
// The records are in memory, and are lost when the node restarts.
package deprecated

import (
	"slices"
	"sync"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Allowed reports whether the cluster still serves deprecated requests.
func Allowed(v *state.View) bool { return v.Cluster().Format < command.Format10 }

// Kind is what is deprecated about a request.
type Kind string

// The kinds of deprecated requests, with the meaning of their Name.
const (
	UnknownSSHRole Kind = "unknown_ssh_role" // the Vault role that has no profile
	ClaimName      Kind = "claim_name"       // the claim that differs from a registered one only by case
	ClaimType      Kind = "claim_type"       // the registered claim that is not a string
	LaterExpiry    Kind = "later_expiry"     // exp, which is later than the request's TTL allows
)

// A Request stands for all deprecated requests with the same values. Its fields must be validated names,
// which are short.
type Request struct {
	Kind   Kind            `json:"kind"`
	Key    lifecycle.KeyID `json:"key"`
	Name   string          `json:"name"`
	Caller string          `json:"caller"`
}

// A Record has the time of the latest such request.
type Record struct {
	Request
	LastAt lifecycle.Instant `json:"last_at"`
}

// A Report is the content of a Log.
type Report struct {
	Records    []Record `json:"records"`
	Incomplete bool     `json:"incomplete"` // further requests did not fit
}

// Limits of a Log. The second keeps one caller from hiding the others.
const (
	maxRecords          = 256
	maxRecordsPerCaller = 16
)

// A Log collects deprecated requests. The zero value is ready for use, and a nil Log discards them.
type Log struct {
	mu     sync.Mutex // guards report against concurrent requests
	report Report
}

// Add records a request that the node has served.
func (l *Log) Add(r Request, now lifecycle.Instant) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	ofCaller := 0
	for i := range l.report.Records {
		record := &l.report.Records[i]
		if record.Request == r {
			record.LastAt = now
			return
		}
		if record.Caller == r.Caller {
			ofCaller++
		}
	}
	if len(l.report.Records) == maxRecords || ofCaller == maxRecordsPerCaller {
		l.report.Incomplete = true
		return
	}
	l.report.Records = append(l.report.Records, Record{Request: r, LastAt: now})
}

// Report returns a copy of the records.
func (l *Log) Report() Report {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Report{Records: slices.Clone(l.report.Records), Incomplete: l.report.Incomplete}
}
