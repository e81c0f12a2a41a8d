package lifecycle

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// VerifierState is what is known about one machine of a consumer and one revocation.
type VerifierState string

const (
	VerifierTrusts  VerifierState = "trusts"  // it has the key or an older list, or it accepted a sample
	VerifierSilent  VerifierState = "silent"  // unknown: it has not reported, or its probe was inconclusive
	VerifierExcused VerifierState = "excused" // it was retired before it dropped the key
	VerifierLoaded  VerifierState = "loaded"  // its files are correct
	VerifierTested  VerifierState = "tested"  // the running service rejected a sample
)

// VerifierStates lists every state, the least safe first.
var VerifierStates = []VerifierState{VerifierTrusts, VerifierSilent, VerifierExcused, VerifierLoaded, VerifierTested}

// AtLeast reports whether s is as safe as floor. An unknown state never is.
func (s VerifierState) AtLeast(floor VerifierState) bool {
	n := slices.Index(VerifierStates, floor)
	return n >= 0 && slices.Index(VerifierStates, s) >= n
}

// VerifierFiles specifies which files a machine reports.
type VerifierFiles string

const (
	KeyFiles VerifierFiles = ""     // the public keys in the confirmation, and possibly a KRL
	CRLFiles VerifierFiles = "crl"  // roots and CRLs; the confirmation lists the CAs whose CRL it has
	NoFiles  VerifierFiles = "none" // it only runs a probe; the confirmation lists the accepted controls
)

// MaxReportItems limits each list in a VerifierReport.
const MaxReportItems = 256

// VerifierReport is what a machine has reported besides its public keys. From Format 7 on.
type VerifierReport struct {
	Files       VerifierFiles `cbor:"1,keyasint,omitempty"`
	Lists       []LoadedList  `cbor:"2,keyasint,omitempty"`
	RejectedCAs []string      `cbor:"3,keyasint,omitempty"` // kids that have no valid chain with its roots and CRLs
	Probe       *ProbeResult  `cbor:"4,keyasint,omitempty"`

	// CoversSiblings means that RejectedCAs also covers the other revoked CAs under the same root. From Format 8 on.
	CoversSiblings bool `cbor:"5,keyasint,omitempty" json:",omitempty"`

	// Endpoints has the result for each probed address or command. Probe then summarizes them, without the
	// rejections. From Format 9 on.
	Endpoints []ProbedEndpoint `cbor:"6,keyasint,omitempty" json:",omitempty"`
}

// MaxEndpoints limits the endpoints that one agent probes. VerifierReport.Endpoints can have one more, for
// those that were removed.
const MaxEndpoints = 64

// MaxEndpointItems limits each list of a ProbedEndpoint in a report with n endpoints, so that the report
// fits into one log entry.
func MaxEndpointItems(n int) int { return min(MaxReportItems, 3*MaxReportItems/max(n, 1)) }

// A ProbedEndpoint is the record of one address or command that a machine probes.
type ProbedEndpoint struct {
	Target string      `cbor:"1,keyasint"` // without any password
	Result ProbeResult `cbor:"2,keyasint"`

	// Valid lists the newest certificates that the service took for valid, and whose later rejection
	// therefore shows that it has updated its statuses. Their Index is 0.
	Valid []ProbedSample `cbor:"3,keyasint,omitempty" json:",omitempty"`

	// AcceptsForgery is set from the acceptance of a forgery until the next conclusive round.
	AcceptsForgery bool `cbor:"4,keyasint,omitempty" json:",omitempty"`
	// HasControl means that the service accepted a valid key or certificate in the last finished round.
	HasControl bool `cbor:"5,keyasint,omitempty" json:",omitempty"`

	// These are the last log entries before the agent began and stopped probing it. A removed endpoint
	// stays on record only while it has accepted samples.
	AddedIndex   uint64 `cbor:"6,keyasint,omitempty" json:",omitempty"`
	RemovedIndex uint64 `cbor:"7,keyasint,omitempty" json:",omitempty"`
	// WasAlone means that the machine probed nothing else when this endpoint was removed.
	WasAlone bool `cbor:"8,keyasint,omitempty" json:",omitempty"`

	// Untestable lists the revoked kids for which the last conclusive round needed a test JWT, and had none.
	// It shares the limit of Valid, which only a CA uses.
	Untestable []string `cbor:"9,keyasint,omitempty" json:",omitempty"`

	// Resumption is from the last round that was conclusive or resumed a revoked session. From Format 10 on.
	Resumption Resumption `cbor:"10,keyasint,omitempty" json:",omitempty"`
}

// Resumption is what a probe has observed about the TLS sessions of revoked certificates.
type Resumption string

// Values of Resumption.
const (
	ResumptionUntested Resumption = ""         // the probe does not log in over TLS by itself, or its agent is older
	ResumptionRefused  Resumption = "refused"  // the service admitted no revoked certificate through a session
	ResumptionAccepted Resumption = "accepted" // it rejected one on new connections, but resumed its session
	// ResumptionUndecided means that the service resumes sessions, and that the probe had no recent session
	// of a revoked certificate. The rejection of that certificate does not count.
	ResumptionUndecided Resumption = "undecided"
)

// Check fails for an unknown value.
func (r Resumption) Check() error {
	switch r {
	case ResumptionUntested, ResumptionRefused, ResumptionAccepted, ResumptionUndecided:
		return nil
	}
	return fmt.Errorf("unknown result %q for the resumption of sessions", short(string(r)))
}

// IsRemoved reports whether the agent no longer probes the endpoint.
func (e *ProbedEndpoint) IsRemoved() bool { return e.RemovedIndex != 0 }

// HasAccepted reports whether the service was seen to accept a certificate before its revocation.
func (e *ProbedEndpoint) HasAccepted(serial Serial) bool {
	text := serial.String()
	return slices.ContainsFunc(e.Valid, func(s ProbedSample) bool { return s.Serial == text })
}

// LoadedList is a CRL or KRL that a machine has loaded.
type LoadedList struct {
	KID    string `cbor:"1,keyasint,omitempty"` // of the CA that signed the CRL; "" for a KRL
	Number uint64 `cbor:"2,keyasint"`           // the CRL number or KRL version
	Index  uint64 `cbor:"3,keyasint,omitempty"` // it has all revocations up to this log entry
}

// ProbeResult is the response of a running service to samples of revoked keys and certificates.
type ProbeResult struct {
	Inconclusive string         `cbor:"1,keyasint,omitempty"` // the cause; "" if the probe was conclusive
	Accepted     []ProbedSample `cbor:"2,keyasint,omitempty"`
	Rejected     []ProbedSample `cbor:"3,keyasint,omitempty"`

	// From Format 8 on.
	RefusedKeys []string `cbor:"4,keyasint,omitempty" json:",omitempty"` // current or next kids that it refused while it accepted another
	Withdrawn   []string `cbor:"5,keyasint,omitempty" json:",omitempty"` // withdrawn kids that it still accepts
	HasRejected bool     `cbor:"6,keyasint,omitempty" json:",omitempty"` // it has rejected a revoked or withdrawn sample at some time
}

// Failed reports whether a sample was accepted or the probe was inconclusive. p may be nil.
func (p *ProbeResult) Failed() bool { return p != nil && (p.Inconclusive != "" || len(p.Accepted) > 0) }

// ProbedSample is a sample of a revoked key, or a revoked certificate of a trusted one.
type ProbedSample struct {
	KID   string `cbor:"1,keyasint"`
	Index uint64 `cbor:"2,keyasint,omitempty"` // the entry that revoked the certificate; 0 if the key is revoked

	NotAfter Instant `cbor:"3,keyasint,omitempty"` // of an accepted certificate

	// From Format 8 on.
	Serial string  `cbor:"4,keyasint,omitempty" json:",omitempty"` // of the certificate that was offered
	At     Instant `cbor:"5,keyasint,omitempty" json:",omitempty"` // of the first acceptance, or the last recorded rejection

	// The following fields exist from Format 9 on.

	// Test marks a test certificate.
	Test bool `cbor:"6,keyasint,omitempty" json:",omitempty"`
	// CoversBefore is the certificate's UnusedBefore. The rejection of an X.509 certificate stands for the
	// revocations before that entry. It is 0 if the service was never seen to accept the certificate.
	CoversBefore uint64 `cbor:"7,keyasint,omitempty" json:",omitempty"`
	// MissingSince is the time from which the rejection of a certificate no longer counts, because the probe
	// has not repeated it; 0 = the last round did. After an inconclusive round, it can be in the future.
	MissingSince Instant `cbor:"8,keyasint,omitempty" json:",omitempty"`
}

// Check validates the report's size and values.
func (r *VerifierReport) Check() error {
	if r.Files != KeyFiles && r.Files != CRLFiles && r.Files != NoFiles {
		return fmt.Errorf("unknown kind of files %q", short(string(r.Files)))
	}
	if err := checkItemCount(max(len(r.Lists), len(r.RejectedCAs)), MaxReportItems); err != nil {
		return err
	}
	if r.Probe != nil {
		if err := r.Probe.check(MaxReportItems); err != nil {
			return err
		}
	}
	return r.checkEndpoints()
}

func (r *VerifierReport) checkEndpoints() error {
	if len(r.Endpoints) > MaxEndpoints+1 {
		return fmt.Errorf("the report has %d endpoints: at most %d are allowed", len(r.Endpoints), MaxEndpoints)
	}
	if len(r.Endpoints) > 0 && r.Probe == nil {
		return errors.New("the report has endpoints, but no summary of them")
	}
	limit, seen := MaxEndpointItems(len(r.Endpoints)), map[string]bool{}
	for _, e := range r.Endpoints {
		if err := cmp.Or(CheckProbeTarget(e.Target), e.Result.check(limit), checkItemCount(len(e.Valid)+len(e.Untestable), limit), checkSerials(e.Valid), e.Resumption.Check()); err != nil {
			return err
		}
		if seen[e.Target] {
			return fmt.Errorf("the report has the endpoint %q twice", short(e.Target))
		}
		seen[e.Target] = true
	}
	return nil
}

// CheckProbeTarget validates the address or command of an endpoint.
func CheckProbeTarget(target string) error {
	if target == "" || len(target) > MaxNameTextBytes || !Printable(target) {
		return fmt.Errorf("the target of a probe must have 1 to %d bytes, and no control character", MaxNameTextBytes)
	}
	return nil
}

func (p *ProbeResult) check(limit int) error {
	if len(p.Inconclusive) > MaxNameTextBytes || !Printable(p.Inconclusive) {
		return fmt.Errorf("the cause of an inconclusive probe is longer than %d bytes, or has a control character", MaxNameTextBytes)
	}
	longest := max(len(p.Accepted), len(p.Rejected), len(p.RefusedKeys), len(p.Withdrawn))
	return cmp.Or(checkSerials(p.Accepted), checkSerials(p.Rejected), checkItemCount(longest, limit))
}

func checkSerials(samples []ProbedSample) error {
	for _, s := range samples {
		if s.Serial == "" {
			continue
		}
		if serial, err := ParseSerial(s.Serial); err != nil || serial.String() != s.Serial {
			return fmt.Errorf("a sample has the invalid serial number %q", short(s.Serial))
		}
	}
	return nil
}

func checkItemCount(n, limit int) error {
	if n > limit {
		return fmt.Errorf("a list in the report has %d items: at most %d are allowed", n, limit)
	}
	return nil
}

// ProbeContradictsFiles reports whether the probe's result overrides what correct files would show. An
// inconclusive round does so only if the agent reports no endpoints.
func (r VerifierReport) ProbeContradictsFiles() bool {
	if len(r.Endpoints) == 0 {
		return r.Probe.Failed()
	}
	return slices.ContainsFunc(r.Endpoints, func(e ProbedEndpoint) bool { return e.AcceptsForgery || len(e.Result.Accepted) > 0 })
}

// List returns the CRL of a CA, or the KRL if kid is empty. It returns nil if the machine has not
// reported one. r may be nil.
func (r *VerifierReport) List(kid string) *LoadedList {
	if r == nil {
		return nil
	}
	return find(r.Lists, func(l *LoadedList) bool { return l.KID == kid })
}

// Reported returns the confirmation's report, which is empty if it only lists public keys.
func (c *Confirmation) Reported() VerifierReport {
	if c.Report == nil {
		return VerifierReport{}
	}
	return *c.Report
}

// EarlierCRL records which revocations a superseded CRL contains.
type EarlierCRL struct {
	Number  uint64 `cbor:"1,keyasint"`
	AtIndex uint64 `cbor:"2,keyasint"`
}

// MaxEarlierCRLs limits CRLState.Earlier. During a mass revocation, it leaves a verifier at least 16
// seconds to report a CRL.
const MaxEarlierCRLs = 16
