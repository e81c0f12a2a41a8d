package issuing

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"slices"
	"sync"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/audit"
	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/authority/internal/rehearsal"
	"github.com/chancery-project/chancery/authority/internal/testgrant"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// maxRefusalPause is the longest pause after a test certificate was refused, as for a name constraint.
const maxRefusalPause = time.Hour

// A testTask is one missing test certificate that this node can sign.
type testTask struct {
	Consumer string
	Key      lifecycle.KeyID
	KID      string
	Use      lifecycle.TestUse
	Rank     int // how many holders of a shared key should try before this node
}

// planTests lists the missing test certificates that a node can sign. Controls come first and reserves last,
// so that many new consumers do not delay the spare that a test has used up.
func planTests(v *state.View, self lifecycle.NodeID, now lifecycle.Instant) (tasks []testTask) {
	for _, c := range v.Consumers() {
		if v.TestIdentity(c.Name) == nil || awaitsFirstEnrolment(v, c) {
			continue
		}
		for _, name := range c.Keys {
			kid, rank := testSigner(v, self, name)
			if rank < 0 {
				continue
			}
			uses := rehearsal.Missing(v, v.TestSeries(name, c.Name, kid), now)
			if len(uses) == 0 || testgrant.Active(v, c.Name, name) == nil {
				continue
			}
			if why, err := v.WhyProbeKeyRefused(c.Name, name); why != "" || err != nil {
				continue // reports give the reason, and the next pass reads again
			}
			for _, use := range uses {
				tasks = append(tasks, testTask{Consumer: c.Name, Key: name, KID: kid, Use: use, Rank: rank})
			}
		}
	}
	slices.SortStableFunc(tasks, func(a, b testTask) int { return int(a.Use) - int(b.Use) })
	return tasks
}

// awaitsFirstEnrolment reports whether a consumer may be about to register its probe key, which would
// revoke the certificates that it has by then.
func awaitsFirstEnrolment(v *state.View, c *lifecycle.Consumer) bool {
	return len(c.EnrolHash) > 0 && len(v.Confirmations(c.Name)) == 0
}

// testSigner returns a node's active key pair of a CA, and the node's rank among those that can sign with
// it. The rank is negative if it cannot.
func testSigner(v *state.View, self lifecycle.NodeID, name lifecycle.KeyID) (kid string, rank int) {
	k := v.Key(name)
	if k == nil || (k.Purpose != lifecycle.ForCertificate && k.Purpose != lifecycle.ForSSH) {
		return "", -1
	}
	own := v.Instance(name, k.Active, self)
	if own == nil {
		return "", -1
	}
	holders := slices.DeleteFunc(slices.Clone(v.InstancesByKID(own.KID)), func(i *lifecycle.Instance) bool { return !rehearsal.Issues(v, i.Node, name, own.KID) })
	return own.KID, slices.IndexFunc(holders, func(i *lifecycle.Instance) bool { return i.Node == self })
}

// issueTest signs and records one test certificate.
func (s *Service) issueTest(ctx context.Context, t testTask) error {
	caller := authority.Caller{Principal: t.Consumer, Shown: "test certificate, issued by the cluster"}
	j := &issuance{Order: Order{Caller: caller, Issuer: string(t.Key), Profile: lifecycle.ProfileTest, ReceivedAt: s.Elapsed()}, verb: audit.TestCertificateVerb}
	key, err := authority.FindKey(s.Ledger.View(), j.Issuer)
	if err != nil {
		return err
	}
	var identity *lifecycle.TestIdentity
	checkIdentity := func(v *state.View) error {
		if now := testgrant.Active(v, t.Consumer, t.Key); now == nil || (identity != nil && now.Index != identity.Index) {
			return authority.Refuse(state.Denied, "", "the test identity of %s has ended, changed or been suspended", t.Consumer)
		}
		return nil
	}
	st := signing.Structure{Verb: j.verb, Purpose: key.Purpose, CheckRelease: checkIdentity, Make: func(m signing.Authorization) (tbs []byte, err error) {
		if err := checkIdentity(m.View); err != nil {
			return nil, err
		}
		identity = m.View.TestIdentity(t.Consumer)
		profile := pki.TestProfile(key.Purpose, t.Use)
		profile.Terms.DefaultValidity = testgrant.Lifetime(m.View, t.Consumer, t.Key, t.Use)
		j.item = command.IssueItem{Serial: s.newSerial().TaggedAsTest(t.Consumer), Profile: profile.Name, Requester: t.Consumer, Test: t.Use}
		if j.draft, err = s.draftTest(m, identity, profile, &j.item); err != nil {
			return nil, refuseDraft(j.Issuer, err)
		}
		j.completeItem(m, profile)
		return j.draft.TBS, nil
	}}
	sig, err := s.sign(ctx, j, st, func(st signing.Structure) (signing.Signature, error) {
		return s.Signer.SignTestCertificate(ctx, j.signingRequest(), st)
	})
	if err != nil {
		return err
	}
	return s.waitApplied(ctx, sig.RecordIndex) // or a follower would find it missing, and issue another
}

// draftTest certifies the probe key, or else a new key whose private half it discards.
func (s *Service) draftTest(m signing.Authorization, id *lifecycle.TestIdentity, profile *pki.Profile, it *command.IssueItem) (*pki.Draft, error) {
	if m.Key.Purpose == lifecycle.ForSSH {
		public, _, err := ed25519.GenerateKey(rand.Reader)
		if err != nil {
			return nil, err
		}
		key, err := ssh.NewPublicKey(public)
		if err != nil {
			return nil, err
		}
		return pki.DraftTestSSH(it.Requester, id, key, m.Instance.SPKI, profile, it.Serial)
	}
	row := m.View.CACert(m.Key.ID, m.Version.Number, m.Instance.Node)
	if row == nil {
		return nil, noCACertificate(m.View, m.Key.ID)
	}
	ca, err := s.prepareCA(m.View, row)
	if err != nil {
		return nil, err
	}
	return ca.DraftTest(id, profile, it.Serial)
}

// testAttempt delays the certificates of one series.
type testAttempt struct {
	notBefore time.Duration // a reading of Config.Elapsed
	pause     time.Duration // after the last failure
}

type testSeriesID struct {
	consumer, kid string
	identity      uint64 // so that a corrected identity does not wait
}

// KeepTestCertificates issues the missing test certificates until ctx ends. While this node is the leader,
// it also offers and revokes them, with proposals to audited.
func (s *Service) KeepTestCertificates(ctx context.Context, audited ledger.Ledger) {
	var leader sync.WaitGroup
	defer leader.Wait()
	loop := &rehearsal.Loop{Ledger: audited, Clock: s.Clock, Log: s.Logger}
	leader.Go(func() { loop.Run(ctx) })

	attempts := map[testSeriesID]*testAttempt{}
	for ctx.Err() == nil {
		v := s.Ledger.View()
		var rest time.Duration
		attempts, rest = s.issueMissingTests(ctx, v, attempts)
		background.Wait(ctx, minRest)
		background.Wait(ctx, rest, s.Ledger.Changed(v.Position().Index))
	}
}

// issueMissingTests returns the series that lacked a certificate, and the time until the next attempt. Each
// series has its own backoff, so that a name that one CA cannot certify delays nothing else.
func (s *Service) issueMissingTests(ctx context.Context, v *state.View, previous map[testSeriesID]*testAttempt) (open map[testSeriesID]*testAttempt, rest time.Duration) {
	open, rest = map[testSeriesID]*testAttempt{}, maxRest
	for _, t := range planTests(v, s.Ledger.NodeID(), s.now()) {
		id := testSeriesID{t.Consumer, t.KID, v.TestIdentity(t.Consumer).Index}
		if open[id] == nil {
			open[id] = cmp.Or(previous[id], &testAttempt{notBefore: s.Elapsed() + time.Duration(t.Rank)*takeoverDelay})
		}
		a := open[id]
		if s.Elapsed() >= a.notBefore {
			if ctx.Err() != nil || !s.isStillMissing(t) {
				continue
			}
			err := s.issueTest(ctx, t)
			if err == nil {
				continue
			}
			s.noteTestFailure(ctx, t, a, err)
		}
		rest = min(rest, a.notBefore-s.Elapsed())
	}
	return open, rest
}

// isStillMissing reports whether no other holder of a shared key has issued the certificate meanwhile.
func (s *Service) isStillMissing(t testTask) bool {
	v := s.Ledger.View()
	return testgrant.Active(v, t.Consumer, t.Key) != nil && slices.Contains(rehearsal.Missing(v, v.TestSeries(t.Key, t.Consumer, t.KID), s.now()), t.Use)
}

func (s *Service) noteTestFailure(ctx context.Context, t testTask, a *testAttempt, err error) {
	longest := maxPause
	if authority.CodeOf(err) == state.CertificateRefused {
		longest = maxRefusalPause
	}
	a.pause = min(max(2*a.pause, firstPause), longest)
	a.notBefore = s.Elapsed() + a.pause
	if ctx.Err() == nil {
		s.Logger.Warn("cannot issue a test certificate", "consumer", t.Consumer, "key", t.Key, "retry_in", a.pause, "err", err)
	}
}
