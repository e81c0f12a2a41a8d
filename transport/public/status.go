package public

import (
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// keepRevoked is how long a "revoked" may be cached. It never changes back.
const keepRevoked = 5 * time.Minute

// keepNothing is for answers without a result, which are useful only to the one who asked.
const keepNothing = time.Second

// keyStatus serves the answer to whether a key may be trusted now.
func (c *call) keyStatus() error {
	key, err := keyName(c.r)
	if err != nil {
		return err
	}
	subject, unconfirmed := wire.KeySubject(string(key)), func(v *state.View) bool { return v.KeyAwaitsConfirmation(key) }
	return c.answerStatus(subject, unconfirmed, func(a *statement) (*answer, error) {
		snap := a.snap
		s := publish.KeyStatus(snap.View, key, snap.Fresh)
		out := c.statusView(snap, s)
		for _, v := range snap.Versions(s.Key) {
			out.Versions = append(out.Versions, versionView(snap, v))
		}
		return a.status(subject, s, out)
	})
}

func keyName(r *http.Request) (lifecycle.KeyID, error) {
	name := r.PathValue("name")
	if err := lifecycle.CheckName("key", name); err != nil {
		return "", wire.Errorf(wire.Invalid, "%v", err)
	}
	return lifecycle.KeyID(name), nil
}

func instant(t time.Time) lifecycle.Instant { return lifecycle.Instant(t.UnixMilli()) }

// kidStatus serves the answer to whether one public key may be trusted now.
func (c *call) kidStatus() error {
	kid := c.r.PathValue("kid")
	if len(kid) > lifecycle.MaxKIDBytes {
		return wire.Errorf(wire.Invalid, "a kid has at most %d characters, got %d", lifecycle.MaxKIDBytes, len(kid))
	}
	subject, unconfirmed := wire.KIDSubject(kid), func(v *state.View) bool { return v.KeyAwaitsConfirmation(publish.KIDStatus(v, kid, false).Key) }
	return c.answerStatus(subject, unconfirmed, func(a *statement) (*answer, error) {
		snap := a.snap
		s := publish.KIDStatus(snap.View, kid, snap.Fresh)
		out := c.statusView(snap, s)
		out.KID = wire.Text(kid)
		if v := snap.Version(s.Key, s.Version); v != nil {
			one := versionView(snap, v)
			one.Status, one.InTrustSet, one.KIDs, one.RevokedKIDs = string(s.Answer), s.InTrustSet, []string{kid}, nil
			if one.Revocation == nil && s.Answer == publish.Revoked {
				one.Revocation = &wire.Revocation{Reason: s.Reason, At: wire.Time(s.SinceAt), CompromisedSince: wire.Time(s.CompromisedSince)}
			}
			out.Versions = append(out.Versions, one)
		}
		return a.status(subject, s, out)
	})
}

func (c *call) statusView(snap ledger.Snapshot, s publish.Status) *wire.KeyStatus {
	out := &wire.KeyStatus{Key: wire.Text(s.Key), Status: string(s.Answer), Versions: []wire.VersionStatus{}}
	if k := snap.Key(s.Key); k != nil {
		out.ActiveVersion = k.Active
	}
	return out
}

func (c *call) trustSet(snap ledger.Snapshot, out *wire.KeyStatus, key lifecycle.KeyID) error {
	if snap.Key(key) == nil {
		return nil
	}
	set, err := c.Sets.Set(snap.View, key)
	if err != nil {
		return err
	}
	out.TrustSet = wire.TrustSet{Digest: set.Digest, URL: publish.KeyBase(snap.View, c.PublicURL) + wire.Path(wire.PathKeyJWKS, string(key)),
		MaxAgeSeconds: int64(set.MaxAge(instant(c.Clock())) / time.Second)}
	return nil
}

func versionView(snap ledger.Snapshot, v *lifecycle.Version) wire.VersionStatus {
	s := publish.VersionStatus(snap.View, v.Key, v.Number, snap.Fresh)
	out := wire.VersionStatus{Version: v.Number, State: v.State, Status: string(s.Answer), Since: wire.Time(v.SinceAt), InTrustSet: s.InTrustSet, KIDs: []string{}}
	if r := v.Revocation; r != nil {
		out.Revocation = &wire.Revocation{Reason: r.Reason, At: wire.Time(r.At), CompromisedSince: wire.Time(r.CompromisedSince), Index: r.Index}
	}
	for _, i := range snap.PublicKeys(v) {
		if i.PublishedAt == 0 {
			continue
		}
		out.KIDs = append(out.KIDs, v.VerifierKID(i.KID))
		if i.Condition == lifecycle.InstanceBad && s.Answer != publish.Revoked {
			out.RevokedKIDs = append(out.RevokedKIDs, v.VerifierKID(i.KID))
		}
	}
	return out
}

var jsonType = []string{wire.TypeJSON}

// answerStatus also answers from an old state, because "revoked" is true at any age. Every
// other status then becomes "indeterminate".
func (c *call) answerStatus(subject string, unconfirmed func(*state.View) bool, make func(*statement) (*answer, error)) error {
	snap, f, err := c.readAny(unconfirmed)
	if err != nil {
		return err
	}
	s, err := c.newStatement(snap, f)
	if err != nil {
		return err
	}
	a, err := c.answers.get(subject, s, func() (*answer, error) { return make(s) })
	if err != nil {
		return err
	}
	s.write(jsonType, a)
	return nil
}

// status completes a status answer with its dates, the trust set and the signature.
func (s *statement) status(subject string, status publish.Status, out *wire.KeyStatus) (*answer, error) {
	expires := s.expires(status.Answer)
	out.MaxAgeSeconds = s.maxAge(status.Answer, expires)
	out.Position, out.AsOf, out.Freshness = transport.Position(s.snap.Position()), wire.AsTime(s.snap.AsOf), transport.FreshnessOf(s.snap)
	if err := s.trustSet(s.snap, out, status.Key); err != nil {
		return nil, err
	}
	return s.finish(wire.TypStatus, func(notAfter time.Time, node string) any {
		return statusClaims(s.commonFields(subject, expires, notAfter, node), status, out)
	}, out, &out.Signed, &out.JWS)
}

// maxAge returns for how many seconds an answer may be cached, 0 = not at all.
func (s *statement) maxAge(a publish.Answer, expires time.Time) int64 {
	if !s.snap.Fresh && a != publish.Revoked {
		return 0
	}
	return max(0, int64(expires.Sub(s.now)/time.Second))
}

// finish signs the claims that fill makes, if this node can sign, and encodes out. It sets
// signed and jws, which are fields of out.
func (s *statement) finish(typ string, fill func(notAfter time.Time, node string) any, out any, signed *bool, jws *string) (*answer, error) {
	var err error
	if *jws, err = s.sign(typ, fill); err != nil && !unsigned(err) {
		return nil, err
	}
	*signed = err == nil
	body, err := json.Marshal(out)
	if err != nil {
		return nil, fmt.Errorf("encode the answer: %w", err)
	}
	return &answer{control: s.control(s.expires(publish.Good)), body: append(body, '\n')}, nil
}

// expires returns until when an answer may be trusted. A revocation never changes back. Every
// other answer ends when the state is older than the caller accepts.
func (s *statement) expires(a publish.Answer) time.Time {
	switch {
	case a == publish.Revoked:
		return s.now.Add(keepRevoked)
	case s.snap.Fresh && !s.snap.AsOf.IsZero():
		return s.snap.AsOf.Add(s.bound)
	}
	return s.now.Add(keepNothing)
}

func statusClaims(about wire.Statement, s publish.Status, out *wire.KeyStatus) *wire.StatusClaims {
	c := &wire.StatusClaims{Statement: about, Status: string(s.Answer), ActiveVersion: out.ActiveVersion,
		TrustSetDigest: wire.Text(out.TrustSet.Digest), Versions: make([]wire.VersionClaims, 0, len(out.Versions))}
	if s.Answer == publish.Revoked || about.Freshness != wire.Stale {
		c.Reason, c.CompromisedSince = wire.Text(s.Reason), wire.Time(s.CompromisedSince)
	}
	if about.Freshness == wire.Stale { // another version may sign by now, and other keys may be trusted
		c.ActiveVersion, c.TrustSetDigest = 0, ""
	}
	for _, v := range out.Versions {
		c.Versions = append(c.Versions, wire.VersionClaims{Version: v.Version, Status: v.Status, KIDs: v.KIDs, RevokedKIDs: v.RevokedKIDs})
	}
	return c
}
