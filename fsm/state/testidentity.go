package state

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/sshsig"
)

// A test identity lets a consumer obtain certificates and JWTs without the role signer. A change that
// sets it or gives the consumer a credential is therefore a TestGrant: its caller must be allowed to
// request the same certificates and JWTs. The identity works only while that holds for all such callers.
//
// An identity never gains a name or a key, and never loses a grantor. Each of those starts a new identity.
// The probe key, the tokens and the enrolment token of the old one do not carry over, because their holders
// were authorized only for the old names and keys, and by the old grantors.

// The events of test identities.
const (
	EventTestIdentitySet   = "consumer.identity_set"
	EventTestIdentityEnded = "consumer.identity_ended"
)

func init() {
	eventRegistry[EventTestIdentitySet] = noWithdrawal
	eventRegistry[EventTestIdentityEnded] = lifecycle.TestIdentityEnded
}

// TestIdentity returns the identity for which the cluster may issue test certificates and JWTs to a
// consumer. It returns nil if the consumer has none, or it has ended. It reads only hot rows.
func (r rows) TestIdentity(consumer string) *lifecycle.TestIdentity {
	c := r.Consumer(consumer)
	if c == nil || c.RetiredAt != 0 {
		return nil
	}
	return c.TestIdentity
}

// A TestGrant is the access to test certificates and JWTs that a change gives.
type TestGrant struct {
	Consumer string
	Identity *command.TestIdentity
	Keys     []lifecycle.KeyID
}

// TestGrantOf returns nil if the change gives no access to a test identity.
func (r rows) TestGrantOf(body command.Body) *TestGrant {
	return declared(body).testGrantOf(r, body)
}

// testGrantOfUpdate returns a grant if the change starts a new identity, or concerns an enrolment. Before
// format 10, a new key extends the identity, and is a grant too.
func (r rows) testGrantOfUpdate(c *command.UpdateConsumer) *TestGrant {
	grant := requestedGrant(&c.Consumer)
	if grant == nil || !r.KeepsTestIdentity(c) {
		return grant
	}
	extends := r.Cluster().Format < command.Format10 && len(withoutKeys(c.Consumer.Keys, r.Consumer(c.Consumer.Name).Keys)) > 0
	if !extends && c.Enrolment == nil && len(c.AcceptEnrolment) == 0 {
		return nil
	}
	grant.Keys = withoutKeys(grant.Keys, r.ExcludedTestKeys(c))
	return grant
}

// KeepsTestIdentity reports whether the consumer has a test identity that the change neither removes nor
// replaces.
func (r rows) KeepsTestIdentity(c *command.UpdateConsumer) bool {
	old := r.TestIdentity(c.Consumer.Name)
	return old != nil && !c.NewTestIdentity && command.TestIdentityOf(old).Equal(c.Consumer.TestIdentity)
}

// ExcludedTestKeys returns the CAs and JWT keys that the test identity does not cover after the change.
func (r rows) ExcludedTestKeys(c *command.UpdateConsumer) []lifecycle.KeyID {
	if r.Cluster().Format < command.Format10 || !r.KeepsTestIdentity(c) {
		return nil
	}
	old := r.Consumer(c.Consumer.Name)
	var excluded []lifecycle.KeyID
	for _, id := range c.Consumer.Keys {
		if k := r.Key(id); k != nil && k.Purpose.HasTestIdentities() && !old.TestsWith(id) {
			excluded = append(excluded, id)
		}
	}
	return excluded
}

// testGrantOfPrincipal returns a grant if the change adds a way to log in as a consumer with a test identity.
func (r rows) testGrantOfPrincipal(c *command.AddPrincipal) *TestGrant {
	if old := get[lifecycle.Principal](r.hot, TablePrincipals, c.Principal.Name); old != nil && addsAccess(old, &c.Principal) {
		return r.storedGrant(old.Name)
	}
	return nil
}

// TestGrantReads returns the rows from which TestGrantOf decides about a new credential, for Header.Reads.
// Without them, a caller could obtain a test identity that is set while the request is planned.
func (r rows) TestGrantReads(body command.Body) []command.RowRef {
	var principal string
	switch c := body.(type) {
	case *command.AddToken:
		principal = c.Principal
	case *command.AddPrincipal:
		principal = c.Principal.Name
	}
	if c := r.Consumer(principal); c != nil {
		return []command.RowRef{RefConsumer(c)}
	}
	return nil
}

func requestedGrant(c *command.ConsumerRecord) *TestGrant {
	if c.TestIdentity == nil {
		return nil
	}
	return &TestGrant{Consumer: c.Name, Identity: c.TestIdentity, Keys: c.Keys}
}

func (r rows) storedGrant(consumer string) *TestGrant {
	t := r.TestIdentity(consumer)
	if t == nil {
		return nil
	}
	return &TestGrant{Consumer: consumer, Identity: command.TestIdentityOf(t), Keys: withoutKeys(r.Consumer(consumer).Keys, t.ExcludedKeys)}
}

func withoutKeys(keys, excluded []lifecycle.KeyID) []lifecycle.KeyID {
	return slices.DeleteFunc(slices.Clone(keys), func(k lifecycle.KeyID) bool { return slices.Contains(excluded, k) })
}

// WhyGrantorMayNotSign explains why a grantor of a test identity may not sign with a key. It returns "" if
// all of them may.
func (r rows) WhyGrantorMayNotSign(t *lifecycle.TestIdentity, k *lifecycle.Key) string {
	for _, g := range t.GrantedBy {
		switch p := get[lifecycle.Principal](r.hot, TablePrincipals, g.By); {
		case p == nil || p.RevokedAt != 0:
			return fmt.Sprintf("its grantor %s was revoked", g.By)
		case !p.SignsWith(k.ID):
			return fmt.Sprintf("its grantor %s does not have the role signer on %s", g.By, k.ID)
		case !k.Policy.AllowsCaller(g.By):
			return fmt.Sprintf("its grantor %s is not among the allowed_callers of %s", g.By, k.ID)
		}
	}
	return ""
}

// testGrantDenial explains why p may not make a change that is a TestGrant, or returns "". The leader
// also checks the name rules of profiles, which Apply never evaluates.
func testGrantDenial[C command.Body](r rows, p *lifecycle.Principal, c C) string {
	grant := r.TestGrantOf(c)
	if grant == nil {
		return ""
	}
	for _, id := range grant.Keys {
		k := r.Key(id)
		if k == nil || !k.Purpose.HasTestIdentities() {
			continue
		}
		required := fmt.Sprintf("the test identity of consumer %s requires the permission to sign with %s", grant.Consumer, id)
		if denial(p, permission.KeySign, id) != "" {
			return fmt.Sprintf("%s: an admin can grant it with `chancery principal grant %s --role signer:%s`", required, p.Name, id)
		}
		if !k.Policy.AllowsCaller(p.Name) {
			return fmt.Sprintf("%s, and %s is not among its allowed_callers: see `chancery key policy get %s`", required, p.Name, id)
		}
	}
	return ""
}

// testGrantRule returns the rule for new credentials if the change is a TestGrant.
func testGrantRule[C command.Body](x *tx, c C) *lifecycle.ApprovalRule {
	if x.TestGrantOf(c) == nil {
		return nil
	}
	return x.clusterRule(lifecycle.ApprovePrincipals)
}

// checkTestGrant checks the names against the principals, and against the policies of JWT keys.
func (x *tx) checkTestGrant(g *TestGrant) Outcome {
	t := g.Identity
	if name := strings.ToLower(t.Name); name == g.Consumer || get[lifecycle.Principal](x.hot, TablePrincipals, name) != nil {
		return refuse(Invalid, g.Consumer, "a test identity cannot have the name of the principal %s: choose a name without privileges, such as chancery-probe", name)
	}
	for _, id := range g.Keys {
		if o := CheckTestClaims(g.Consumer, t, x.Key(id)); !o.OK() {
			return o
		}
	}
	return Outcome{}
}

// CheckTestClaims checks the JWTs of a consumer's test identity against the policy of a key. It accepts a
// key that is nil or signs no JWTs.
func CheckTestClaims(consumer string, t *command.TestIdentity, k *lifecycle.Key) Outcome {
	switch {
	case k == nil || k.Purpose != lifecycle.ForToken:
	case t.Audience == "":
		return refuse(Invalid, consumer, "the key %s signs JWTs, so the test identity requires an audience: add --probe-audience", k.ID)
	case !k.Policy.Allows(lifecycle.InputJWS):
		return refuse(Denied, consumer, "the policy of %s does not allow JWTs", k.ID)
	case len(k.Policy.Audiences) > 0 && !slices.Contains(k.Policy.Audiences, t.Audience):
		return refuse(Denied, consumer, "the policy of %s allows only these audiences: %s", k.ID, strings.Join(k.Policy.Audiences, ", "))
	case t.Issuer != "" && k.Policy.Issuer != "" && t.Issuer != k.Policy.Issuer:
		return refuse(Denied, consumer, "the policy of %s allows only the issuer %s: omit --probe-issuer", k.ID, k.Policy.Issuer)
	}
	return Outcome{}
}

// checkNotTestName refuses a new principal whose certificates a service could not tell from those of a
// test identity.
func (x *tx) checkNotTestName(name string) (o Outcome) {
	if x.Cluster().Format < command.Format9 {
		return o
	}
	ascend(x.freeze(), TableConsumers, "", func(c *lifecycle.Consumer) bool {
		if c.TestIdentity != nil && strings.EqualFold(c.TestIdentity.Name, name) {
			o = refuse(AlreadyExists, name, "consumer %s has a test identity of this name: choose another name, or run chancery consumer register %[1]s --replace --probe-as OTHER", c.Name)
		}
		return o.OK()
	})
	return o
}

// applyTestGrant records a grant after the rows of the consumer and its principal are written. enrolment
// is the enrolment token that the same entry creates, or nil.
func (x *tx) applyTestGrant(g *TestGrant, enrolment *command.Enrolment) Outcome {
	if x.principal(g.Consumer) == nil {
		return refuse(IllegalTransition, g.Consumer, "the consumer's principal was revoked, so it cannot have a test identity: register another consumer")
	}
	if o := x.checkTestGrant(g); !o.OK() {
		return o
	}
	names := g.Identity
	t := lifecycle.TestIdentity{Name: names.Name, DNS: names.DNS, URIs: names.URIs, Audience: names.Audience, Issuer: names.Issuer, Index: x.index}
	if old := x.TestIdentity(g.Consumer); old != nil {
		t = *old
	} else {
		x.record(Leaf{Kind: EventTestIdentitySet, Consumer: g.Consumer, After: t.Name, Detail: names.String()})
	}
	if enrolment != nil {
		t.Enrolment = enrolment.Hash
		t.EnrolmentKey = enrolment.SigningKey
	}
	if caller := x.registration(""); !slices.Contains(t.GrantedBy, caller) {
		if len(t.GrantedBy) == lifecycle.MaxTestGrants {
			return refuse(LimitReached, g.Consumer, "%d credentials have given access to the test identity: remove it with chancery consumer register %s --replace --probe-as '', and set it again", len(t.GrantedBy), g.Consumer)
		}
		t.GrantedBy = append(slices.Clone(t.GrantedBy), caller)
	}
	x.putTestIdentity(g.Consumer, &t)
	return Outcome{Subject: g.Consumer}
}

func (x *tx) putTestIdentity(consumer string, t *lifecycle.TestIdentity) {
	c := *x.Consumer(consumer)
	c.TestIdentity = t
	put(x, TableConsumers, consumer, &c)
}

// grantTestToken lets a token that was just added obtain test JWTs, unless it is unsigned or the consumer
// created it with another of its tokens.
func (x *tx) grantTestToken(c *command.AddToken) Outcome {
	g := x.TestGrantOf(c)
	if g == nil || c.Principal == x.head.Actor || get[lifecycle.Token](x.hot, TableTokens, c.ID).Unsigned {
		return Outcome{}
	}
	if o := x.applyTestGrant(g, nil); !o.OK() {
		return o
	}
	return x.bindCredentials(c.Principal, lifecycle.TestEnrolment{TokenID: c.ID})
}

// classifyEnrolment lets an enrolment without a signature through. Its token is marked as unsigned.
func classifyEnrolment(x *tx, _ *command.EnrolConsumer) Class {
	if len(x.head.Signatures) == 0 || x.Cluster().Format < command.Format10 {
		return ClassFree
	}
	return ClassCaller
}

// isEnrolmentKey reports whether key came with the unused enrolment token of a consumer's test identity.
func (r rows) isEnrolmentKey(consumer string, key sshsig.Key) bool {
	t := r.TestIdentity(consumer)
	return t != nil && t.EnrolmentKey == key.String()
}

// enrolTestIdentity gives the test identity to the token and the probe key of an enrolment. A leader can
// forge that entry, so under signed_changes=required an unsigned one waits for acceptEnrolment.
func (x *tx) enrolTestIdentity(c *command.EnrolConsumer) Outcome {
	old := x.TestIdentity(c.Consumer)
	authorized := old != nil && bytes.Equal(old.Enrolment, c.Spent)
	switch {
	case len(c.ProbeKey) == 0 && !authorized:
		return Outcome{}
	case old == nil:
		return refuse(PreconditionFailed, c.Consumer, "the consumer has no test identity: omit --probe-key, or have an admin run chancery consumer register %s --again --probe-as NAME", c.Consumer)
	case !authorized:
		return refuse(Denied, c.Consumer, "the enrolment token is older than the test identity: have an admin run chancery consumer register %s --again", c.Consumer)
	}
	enrolment := lifecycle.TestEnrolment{TokenID: c.TokenID, PublicKey: c.ProbeKey}
	if o := x.checkProbeKey(c.Consumer, c.ProbeKey); !o.OK() {
		return o
	}
	t := *old
	t.Enrolment, t.EnrolmentKey, t.Pending = nil, "", nil
	unsigned := x.requiresSignatures() && x.statement == nil
	if unsigned && (len(c.ProbeKey) > 0 || t.Audience != "") {
		t.Pending = &enrolment
	}
	x.putTestIdentity(c.Consumer, &t)
	if unsigned {
		return Outcome{}
	}
	return x.bindCredentials(c.Consumer, enrolment)
}

// checkProbeKey refuses a key that is compromised, or that logs in to Chancery. spki may be empty.
func (x *tx) checkProbeKey(consumer string, spki []byte) Outcome {
	if len(spki) == 0 {
		return Outcome{}
	}
	if sum := sha256.Sum256(spki); get[NameRow](x.hot, TableCerts, hex.EncodeToString(sum[:])) != nil {
		return refuse(KeyReused, consumer, "the probe key belongs to a principal: generate a new key pair")
	}
	return x.checkNewSPKI(consumer, spki)
}

// acceptEnrolment completes the pending enrolment, if its token and probe key have the signed digest.
func (x *tx) acceptEnrolment(consumer string, digest []byte) Outcome {
	old := x.TestIdentity(consumer)
	if old == nil || old.Pending == nil {
		return refuse(PreconditionFailed, consumer, "no enrolment is waiting: it was accepted already, or the test identity has changed")
	}
	pending := *old.Pending
	token := get[lifecycle.Token](x.hot, TableTokens, pending.TokenID)
	if token == nil || token.RevokedAt != 0 || !bytes.Equal(digest, lifecycle.EnrolmentDigest(token.Hash, pending.PublicKey)) {
		return refuse(PreconditionFailed, consumer, "the last enrolment has another digest, or its token was revoked: enrol again after chancery consumer register %s --again", consumer)
	}
	if o := x.checkProbeKey(consumer, pending.PublicKey); !o.OK() {
		return o
	}
	signed := *token
	signed.Unsigned = false
	put(x, TableTokens, signed.ID, &signed)
	t := *old
	t.Pending = nil
	x.putTestIdentity(consumer, &t)
	return x.bindCredentials(consumer, pending)
}

// bindCredentials adds the token to the test identity, and replaces its probe key if e has one.
func (x *tx) bindCredentials(consumer string, e lifecycle.TestEnrolment) Outcome {
	t := *x.TestIdentity(consumer)
	if t.Audience != "" {
		t.Tokens = slices.DeleteFunc(slices.Clone(t.Tokens), func(id string) bool {
			token := get[lifecycle.Token](x.hot, TableTokens, id)
			return token == nil || token.RevokedAt != 0 || token.Ended(x.now())
		})
		if len(t.Tokens) == lifecycle.MaxTestGrants {
			return refuse(LimitReached, consumer, "%d tokens can use the test identity: revoke some with chancery token revoke", len(t.Tokens))
		}
		t.Tokens = append(t.Tokens, e.TokenID)
	}
	if len(e.PublicKey) > 0 && !bytes.Equal(e.PublicKey, t.PublicKey) {
		if len(t.PublicKey) > 0 {
			x.record(Leaf{Kind: EventTestIdentityEnded, Consumer: consumer, Before: t.Name, Reason: "its probe key was replaced"})
		}
		t.PublicKey, t.Index = e.PublicKey, x.index
		x.record(Leaf{Kind: EventTestIdentitySet, Consumer: consumer, After: t.Name, Detail: "probe key " + t.KeyFingerprint()})
	}
	x.putTestIdentity(consumer, &t)
	return Outcome{Subject: consumer}
}

// endTestIdentity does nothing if the consumer has none.
func (x *tx) endTestIdentity(consumer, reason string) {
	c := x.Consumer(consumer)
	if c == nil || c.TestIdentity == nil {
		return
	}
	x.putTestIdentity(consumer, nil)
	x.record(Leaf{Kind: EventTestIdentityEnded, Consumer: consumer, Before: c.TestIdentity.Name, Reason: reason})
	if c.TestIdentity.Audience != "" { // nodes sign JWTs without a log entry
		x.openFence(EventTestIdentityEnded, "", nil, consumer)
	}
}

// TestIdentitiesEndedBy returns the consumers whose test identity ends if d.Sources are compromised.
func (r rows) TestIdentitiesEndedBy(d *Derived) (consumers []string) {
	for _, c := range list[lifecycle.Consumer](r.hot, TableConsumers, "") {
		if c.TestIdentity == nil {
			continue
		}
		granted := slices.ContainsFunc(c.TestIdentity.GrantedBy, func(g lifecycle.Registration) bool {
			if g.Source == "" && r.includesCredentialOf(d, g.By) { // a proposal does not record which one it was
				return true
			}
			return d.includesCaller(g.By, g.Source) || d.Includes(g.Root) || d.IncludesPerson(g.Person, g.PersonSub)
		})
		if granted || r.includesCredentialOf(d, c.Name) {
			consumers = append(consumers, c.Name)
		}
	}
	return consumers
}

// includesCredentialOf reports whether d has a current or former credential of a principal.
func (r rows) includesCredentialOf(d *Derived, principal string) bool {
	p := get[lifecycle.Principal](r.hot, TablePrincipals, principal)
	if p == nil {
		return false
	}
	return slices.ContainsFunc(d.Sources, func(s lifecycle.Source) bool {
		if t := get[lifecycle.Token](r.hot, TableTokens, s.Name()); t != nil && s.Kind() == lifecycle.FromToken {
			return t.Principal == principal
		}
		return s.Principal() == principal || s == lifecycle.FromPrincipal.Of(principal)
	}) || slices.ContainsFunc(r.credentialsEver(p), d.Includes)
}

// withdrawsTestIdentity reports whether a change of a consumer takes certificates or JWTs away from
// somebody.
func withdrawsTestIdentity(old, now *lifecycle.Consumer) bool {
	was, is := old.TestIdentity, now.TestIdentity
	if was == nil {
		return false
	}
	return !command.TestIdentityOf(was).Equal(command.TestIdentityOf(is)) ||
		(len(was.PublicKey) > 0 && !bytes.Equal(was.PublicKey, is.PublicKey)) ||
		(was.Index != is.Index && len(is.PublicKey) == 0) || // a new identity with the same names
		slices.ContainsFunc(old.Keys, func(k lifecycle.KeyID) bool { return old.TestsWith(k) && !now.Lists(k) })
}

// reapplyToTestIdentity ends the identity even if the lost entry only replaced its names or its key. A
// record needs no signature, so it must not install new ones.
func (x *tx) reapplyToTestIdentity(w *lifecycle.Withdrawal) Outcome {
	switch c := x.Consumer(w.Name); {
	case c == nil:
		return unknownSubject()
	case c.TestIdentity == nil:
		return unchanged()
	}
	x.endTestIdentity(w.Name, "reapplied from evidence")
	return Outcome{}
}

// keepTestIdentities requires that an ended test identity does not return. The other state must be of the
// same epoch, so that its indexes are comparable.
func (c *Continuity) keepTestIdentities(v *View) {
	for _, old := range v.Consumers() {
		c.add(old.Rev, finalRow{id: rowID{TableConsumers, old.Name}, holds: onDecoded(func(now *lifecycle.Consumer) bool {
			t := now.TestIdentity
			return t == nil || t.Index > old.Rev || (old.TestIdentity != nil && t.Index == old.TestIdentity.Index)
		})})
	}
}
