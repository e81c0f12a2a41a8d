package probe

import (
	"context"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Most servers skip the revocation check when a client resumes a TLS session. A probe that logs in therefore
// acts like the holder of a certificate: it stores sessions while the service accepts the certificate, and
// offers them once the service rejects it on new connections.

const (
	// SessionInterval is how often a service that resumes sessions must be probed, so that the stored
	// sessions are recent when their certificate is revoked.
	SessionInterval = 2 * time.Minute
	// maxSessionAge is less than the five minutes after which OpenSSL, nginx and Apache drop a session by
	// default. The refusal of an older session shows nothing about the holder's newer ones.
	maxSessionAge = 270 * time.Second
)

// A sessionKind is one way to resume a session. Servers enable each one separately.
type sessionKind string

// The values are stored in the agent's file of sessions.
const (
	newestTicket sessionKind = "ticket" // with the newest version of TLS that the server supports
	tls12Ticket  sessionKind = "tls12-ticket"
	tls12ID      sessionKind = "tls12-id"
)

var sessionKinds = []sessionKind{newestTicket, tls12Ticket, tls12ID}

// A session is a credential: it lets a client log in without the certificate's private key.
type session struct {
	Handle []byte `json:"handle"` // the ticket or session ID
	State  []byte `json:"state"`  // an encoded tls.SessionState
}

// A loginResult is the outcome of a login that can create or resume a session.
type loginResult struct {
	admitted bool
	resumed  bool
	session  *session // nil unless the service has issued a new one
}

// A sessionLogin logs in with a certificate on a new connection. It offers to resume a session, unless
// offered is nil. A refusal is not an error.
type sessionLogin func(ctx context.Context, it *item, kind sessionKind, offered *session) (loginResult, error)

// ResumesSessions reports whether the service resumed a session in the last round. It must not be called
// during a round.
func (p *Prober) ResumesSessions() bool { return p.resumes }

// storeSessions obtains a session of each kind for a certificate that the service has just accepted, and finds
// out whether the service resumes them. It does so once in each round.
func (r *round) storeSessions(ctx context.Context, it *item) error {
	if r.sessionLogin == nil || it.hasSessions {
		return nil
	}
	stored := storedSessions{Sessions: map[sessionKind]*session{}, At: time.Now()}
	earlier := r.sessions.get(r.Target(), it.Serial)
	for _, kind := range sessionKinds {
		first, err := r.sessionLogin(ctx, it, kind, nil)
		if err != nil {
			return err
		}
		if !first.admitted && kind == newestTicket {
			return nil // the service has just loaded a revocation, so the earlier sessions are the last ones
		}
		if !first.admitted && earlier.Sessions[kind] != nil {
			stored.Sessions[kind] = earlier.Sessions[kind]
		}
		if !first.admitted || first.session == nil {
			continue
		}
		second, err := r.sessionLogin(ctx, it, kind, first.session)
		if err != nil {
			return err
		}
		r.sawResumption = r.sawResumption || (second.admitted && second.resumed)
		stored.Sessions[kind] = first.session
		if second.admitted && second.session != nil { // a ticket may work only once
			stored.Sessions[kind] = second.session
		}
	}
	it.hasSessions = true
	r.sessions.put(r.Target(), it.Serial, stored)
	return nil
}

// resumeSessions offers the stored sessions of each sample that the service rejects on new connections.
func (r *round) resumeSessions(ctx context.Context, samples []*item) error {
	if r.sessionLogin == nil {
		return nil
	}
	for _, sample := range samples {
		if !r.verdicts[sample].isRejection() {
			continue
		}
		v, err := r.resumeSessionsOf(ctx, sample)
		if err != nil {
			return err
		}
		if v.isAcceptance() {
			r.verdicts[sample] = v
			r.report.Accepted = append(r.report.Accepted, sample.SampleID)
			r.reportAcceptances()
		}
	}
	return nil
}

// resumeSessionsOf returns an acceptance if the service admits a sample. Otherwise it records whether that
// shows anything.
func (r *round) resumeSessionsOf(ctx context.Context, sample *item) (verdict, error) {
	stored := r.sessions.get(r.Target(), sample.Serial)
	isRecent := time.Since(stored.At) < maxSessionAge
	attempts := repeats // each worker may have its own cache
	if stored.Refused {
		attempts = 1
	}
	for _, kind := range sessionKinds {
		if stored.Sessions[kind] == nil {
			continue
		}
		for range attempts {
			result, err := r.sessionLogin(ctx, sample, kind, stored.Sessions[kind])
			if err != nil {
				return verdict{}, err
			}
			if !result.admitted {
				continue
			}
			if result.session != nil { // the holder can extend its session in the same way
				stored.Sessions[kind] = result.session
			}
			stored.At, stored.Refused = time.Now(), false
			r.sessions.put(r.Target(), sample.Serial, stored)
			if result.resumed {
				r.sawResumption, r.resumedRevoked = true, true
			}
			return verdict{accepted, "accepted"}, nil
		}
	}
	if isRecent && !stored.Refused {
		stored.Refused = true
		r.sessions.put(r.Target(), sample.Serial, stored)
	}
	sample.sessionsRefused = stored.Refused
	return verdict{}, nil
}

// mayBeResumed reports whether the holder of a rejected sample could still have a session that works.
func (r *round) mayBeResumed(sample *item) bool { return r.sawResumption && !sample.sessionsRefused }

// resumption summarizes the round for wire.EndpointReport.
func (r *round) resumption() lifecycle.Resumption {
	switch {
	case r.sessionLogin == nil || !r.takesResumption:
		return lifecycle.ResumptionUntested
	case r.resumedRevoked:
		return lifecycle.ResumptionAccepted
	case len(r.withoutSession) > 0:
		return lifecycle.ResumptionUndecided
	}
	return lifecycle.ResumptionRefused
}

// simulatedLogin is the sessionLogin for Config.SimulateSession.
func (p *Prober) simulatedLogin(ctx context.Context, it *item, kind sessionKind, offered *session) (loginResult, error) {
	if kind != newestTicket {
		return loginResult{}, nil
	}
	_, done, err := p.dial(ctx)
	if err != nil {
		return loginResult{}, err
	}
	defer done()
	var ticket []byte
	if offered != nil {
		ticket = offered.Handle
	}
	var result loginResult
	result.admitted, result.resumed, ticket = p.config.SimulateSession(it.Sample, ticket)
	if ticket != nil {
		result.session = &session{Handle: ticket}
	}
	return result, nil
}
