package wire

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// QueryCertificate selects a certificate by its serial number, or by its PEM or OpenSSH text.
const QueryCertificate = "certificate"

// LoadedCRLs describes the files of an X.509 verifier. A CA is identified by the RFC 7638 thumbprint
// of its public key, also if it is outside the cluster.
type LoadedCRLs struct {
	Roots []string    `json:"roots"` // every certificate that the verifier uses as a trust anchor
	CRLs  []LoadedCRL `json:"crls"`
}

// LoadedCRL is a full CRL whose signature was verified.
type LoadedCRL struct {
	KID    string `json:"kid"` // of the CA that signed it
	Number uint64 `json:"number"`
}

// ProbeReport is how a running service responded to samples of revoked keys and certificates.
type ProbeReport struct {
	// Inconclusive is the reason why the probe shows nothing, in at most 256 bytes. If it is set,
	// Rejected and Controls are ignored.
	Inconclusive string `json:"inconclusive,omitempty"`

	Accepted []SampleID `json:"accepted,omitempty"`
	Rejected []SampleID `json:"rejected,omitempty"`
	Controls []string   `json:"controls,omitempty"` // trusted kids whose control was accepted; without one, Rejected is ignored

	Details *ProbeDetails `json:"details,omitempty"`

	// Endpoints has the result for each probed address or command, and the other fields then combine them.
	Endpoints []EndpointReport `json:"endpoints,omitempty"`
}

// EndpointReport is the result of probing one address or command.
type EndpointReport struct {
	Target string      `json:"target"` // unique in the report, without any password, and at most 256 bytes
	Result ProbeReport `json:"result"` // without Endpoints

	// AcceptedControls are the certificates among Samples.Controls that the service accepted.
	AcceptedControls []SampleID `json:"accepted_controls,omitempty"`
	// AcceptsForgery means that the service accepted a forged signature or a self-signed certificate.
	AcceptsForgery bool `json:"accepts_forgery,omitempty"`
	// Untestable are revoked kids that only a test JWT could decide, and of which no accepted one is left.
	Untestable []string `json:"untestable,omitempty"`
	// Resumption is how the service treats the TLS sessions of revoked certificates. An agent sends it only if
	// Samples.TakesResumption was set. A certificate whose session was resumed is also in Result.Accepted.
	Resumption lifecycle.Resumption `json:"resumption,omitempty"`
	// WithoutSession are the samples in Result.Rejected that the probe could not also offer in a recent session,
	// although the service resumes sessions. Their rejection only ends acceptances. It also needs TakesResumption.
	WithoutSession []SampleID `json:"without_session,omitempty"`

	// Pending means that the probe of the reported files is still running, or is paused. Result then has at
	// most Inconclusive and Accepted. Earlier results stand, and the probe has not failed.
	Pending bool `json:"pending,omitempty"`
}

// ProbeDetails has the age of a ProbeReport, and its results other than those for revoked samples.
type ProbeDetails struct {
	AgeMS uint32 `json:"age_ms,omitempty"` // since the probe ended

	// Refused are samples that the service refused, possibly for their names. That only ends their acceptance.
	Refused []SampleID `json:"refused,omitempty"`
	// RefusedKeys are trusted kids whose controls it refused. A rotation to one of them waits.
	RefusedKeys []string `json:"refused_keys,omitempty"`

	WithdrawnAccepted []string `json:"withdrawn_accepted,omitempty"` // kids of Samples.Withdrawn
	WithdrawnRejected []string `json:"withdrawn_rejected,omitempty"`
}

// SampleID identifies a sample.
type SampleID struct {
	KID    string `json:"kid"`              // thumbprint of the key that signed it
	Serial string `json:"serial,omitempty"` // set if it is a certificate
}

// Verifier is the state of one machine of a consumer with respect to a revocation.
type Verifier struct {
	Consumer string                  `json:"consumer"` // "(another team)" if the caller may read none of its keys
	Instance string                  `json:"instance"` // "" for expected machines that have never reported
	State    lifecycle.VerifierState `json:"state"`
	At       Time                    `json:"at"`  // of its last report
	Key      string                  `json:"key"` // that it is registered for: the revoked key, or a CA under the same root
	Detail   string                  `json:"detail,omitempty"`
	TestedAt Time                    `json:"tested_at,omitzero"` // when its service rejected the sample

	// Endpoints has each address or command that it probes. State is the least safe of theirs.
	// It is a pointer so that programs can compare a Verifier; read it with EndpointList.
	Endpoints *[]VerifierEndpoint `json:"endpoints,omitempty"`
}

// EndpointList returns the value of Endpoints, or nil if there are none.
func (v Verifier) EndpointList() []VerifierEndpoint {
	if v.Endpoints == nil {
		return nil
	}
	return *v.Endpoints
}

// VerifierEndpoint is the state of one probed address or command with respect to a revocation.
type VerifierEndpoint struct {
	Target   string                  `json:"target"`
	State    lifecycle.VerifierState `json:"state"`
	Detail   string                  `json:"detail,omitempty"`
	TestedAt Time                    `json:"tested_at,omitzero"`
}

// ProbedEndpoint is the last result of one address or command that a machine probes.
type ProbedEndpoint struct {
	Target  string `json:"target"`
	Result  string `json:"result"`
	Removed bool   `json:"removed,omitempty"` // it is no longer probed, but accepted something that is revoked
	Failing bool   `json:"failing,omitempty"` // Result is a fault of the endpoint, or the probe was inconclusive
}

// VerifierCounts is the number of machines in each state.
type VerifierCounts map[lifecycle.VerifierState]int

// String lists the counts, the least safe first.
func (c VerifierCounts) String() string {
	var parts []string
	for _, state := range lifecycle.VerifierStates {
		if c[state] > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", c[state], state))
		}
	}
	return cmp.Or(strings.Join(parts, ", "), "none")
}

// AwaitsVerifiers reports whether a revocation can still reach the level AllConfirmed, although it
// may be Complete.
func (o *Operation) AwaitsVerifiers() bool {
	return o.Confirmed != nil && o.Confirmed.At == 0 && o.NewVersion == 0
}
