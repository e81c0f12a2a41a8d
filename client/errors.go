package client

import (
	"errors"
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/transport/wire"
)

// Errors of the client itself. An error from a node is a *wire.Error.

// ErrLate is returned when a signature arrived after Config.SignDeadline. The client has
// discarded it, because its key may have been revoked meanwhile.
var ErrLate = errors.New("the signature came too late and was discarded")

// ErrWentBack is returned when a node answered from an older state than this client has seen.
var ErrWentBack = errors.New("the node answered from an older state than was seen before")

// Reasons why a signed answer is refused. The caller then knows nothing about the key and
// must not trust it.
var (
	// ErrUnsigned is returned when a node answered without a signature.
	ErrUnsigned = errors.New("the node's answer is not signed")
	// ErrForged is returned when a statement was not signed with a status key of the cluster:
	// its form, algorithm, certificate or signature is wrong.
	ErrForged = errors.New("the statement is not by a node of this cluster")
	// ErrExpired is returned when a statement or its certificate is not valid at this time. A
	// wrong clock on either side has the same effect.
	ErrExpired = errors.New("the statement is outside its time")
	// ErrOtherQuestion is returned when a statement is about another subject or has another
	// nonce.
	ErrOtherQuestion = errors.New("the statement answers another question")
	// ErrEpoch matches *EpochChanged with errors.Is.
	ErrEpoch = errors.New("the cluster's epoch has changed")
)

// OutcomeUnknown is returned when a change may or may not have happened. It is safe to repeat
// the call with WithRequestID(RequestID): the change happens at most once.
type OutcomeUnknown struct {
	RequestID string
	Err       error
}

func (e *OutcomeUnknown) Error() string {
	return fmt.Sprintf("the outcome is not known (request %s): %v", e.RequestID, e.Err)
}

func (e *OutcomeUnknown) Unwrap() error { return e.Err }

// Unavailable is returned when no node carried out the request. Nothing was changed.
type Unavailable struct {
	Tried []string // "host:port: why" of the last attempt at each node
	Err   error    // the last error of a node, or of the last attempt if no node answered

	// UntrustedCertificate is set if the last attempt at any node failed because no known CA of the
	// cluster had issued the node's certificate.
	UntrustedCertificate bool

	// DifferentCluster is set if a server presented the certificate of a cluster that is not in Config.CAFile.
	DifferentCluster bool

	// OutsideValidity is set if a server's certificate or its CA had expired or was not yet valid by
	// this host's clock.
	OutsideValidity bool

	// RequestID finds the call in the nodes' logs and audit journals. It is empty for a read.
	RequestID string

	positionRefused bool // a node has not reached the position that the client has seen
	mayNeedProxy    bool // no node was reached, and the client ignored https_proxy
}

func (e *Unavailable) Error() string {
	text := "no node could do it: " + strings.Join(e.Tried, "; ")
	if e.mayNeedProxy {
		text += " (https_proxy is ignored; to reach the cluster through a proxy, set CHANCERY_PROXY to its URL)"
	}
	return text
}

func (e *Unavailable) Unwrap() error { return e.Err }

// EpochChanged is returned when the cluster has a new epoch: it was restored or recovered,
// and changes that this client has seen may be lost.
type EpochChanged struct{ Was, Now uint64 }

func (e *EpochChanged) Error() string {
	if e.Now < e.Was {
		return fmt.Sprintf("the node is still in epoch %d, but a recovery has started epoch %d", e.Now, e.Was)
	}
	return fmt.Sprintf("the cluster is in epoch %d, this client knows epoch %d: it was recovered or restored, and recent changes may be lost", e.Now, e.Was)
}

// Is makes errors.Is(err, ErrEpoch) true.
func (e *EpochChanged) Is(target error) bool { return target == ErrEpoch } //nolint:errorlint // Is compares

// RequestIDOf returns the request id in an error, "" if there is none.
func RequestIDOf(err error) string {
	if unknown, ok := errors.AsType[*OutcomeUnknown](err); ok {
		return unknown.RequestID
	}
	if gone, ok := errors.AsType[*Unavailable](err); ok && gone.RequestID != "" {
		return gone.RequestID
	}
	if refused, ok := errors.AsType[*wire.Error](err); ok {
		return refused.RequestID
	}
	return ""
}
