package api

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
	"github.com/chancery-project/chancery/transport/wire/translate"
)

func init() {
	declare(changing("consumer.register", wire.PathConsumers, "Register a verifier; its enrolment token is in the answer and nowhere else", (*call).registerConsumer,
		effects(func(p *planned, c *command.RegisterConsumer) {
			p.say("consumer %s (%s, owner %s) would be registered for %s, with a service principal of that name", c.Consumer.Name, c.Consumer.Class, c.Consumer.Owner, keyNames(c.Consumer.Keys))
			if t := c.Consumer.TestIdentity; t != nil {
				p.say("its probe would get real certificates and JWTs for the test identity %s", t)
			}
		})).
		answers(of[wire.ConsumerRegistration]()))
	declare(reading[wire.ConsumerList]("consumer.list", wire.PathConsumers, "Registered verifiers, and who else fetches keys", (*call).listConsumers, with(paged, wire.QueryKey)...).forConsole().
		omits("consumers and their keys", permission.ConsumerRead))
	declare(reading[wire.ConsumerView]("consumer.show", wire.PathConsumer, "A verifier and what its instances have confirmed", (*call).showConsumer).scoped().forConsole())
	declare(changing("consumer.change", wire.PathConsumer, "Replace what is registered of a verifier", (*call).changeConsumer,
		effects(func(p *planned, c *command.UpdateConsumer) { consumerEffects(p.say, p.v.Consumer(c.Consumer.Name), c) })).put().answers(of[wire.ConsumerRegistration]()))
	declare(changing("consumer.retire", wire.PathRetireConsumer, "End a verifier: nothing waits for it any more", (*call).retireConsumer,
		effects(func(p *planned, c *command.RetireConsumer) {
			if c.Instance != "" {
				p.say("revocations would no longer wait for machine %s of consumer %s, unless it reports again", c.Instance, c.Name)
				return
			}
			p.say("nothing would wait for consumer %s any more, and it could not confirm: its principal and tokens end, and the name never comes back", c.Name)
		})))
	declare(changing("consumer.waive", wire.PathWaiveConsumer, "Let one gate of one version pass without a verifier", (*call).waiveConsumer,
		effects(func(p *planned, c *command.WaiveConsumer) {
			p.say("gate %s of %s version %d would pass without consumer %s until %s", c.Gate, c.Key, c.Version, c.Consumer, c.Until)
		})))
	declare(posting("consumer.enrol", wire.PathEnrolConsumer, "Trade an enrolment token for a bearer token", (*call).enrolConsumer).ofKind(entry, wire.MaxLoginBytes).answers(of[wire.Enrolled]()))
}

func (c *call) registerConsumer(req authority.Request, in *wire.RegisterConsumer) (any, error) {
	if in.Enrol {
		return nil, wire.Errorf(wire.Invalid, "enrol is for a consumer that is registered: a new one gets its enrolment token anyway")
	}
	if len(in.AcceptEnrolment) > 0 {
		return nil, wire.Errorf(wire.Invalid, "accept_enrolment is for a consumer that is registered and has enrolled")
	}
	if in.NewTestIdentity {
		return nil, wire.Errorf(wire.Invalid, "new_test_identity is for a consumer that is registered: omit it")
	}
	rec := translate.Consumer(in.Name, in)
	if in.NoToken {
		r, err := c.Service.RegisterConsumerWithoutToken(c.r.Context(), req, rec)
		return c.registration(requested{subject: rec.Name}, r, "", 0, err)
	}
	r, secret, expires, err := c.Service.RegisterConsumer(c.r.Context(), req, rec)
	return c.registration(requested{subject: rec.Name}, r, secret, expires, err)
}

func (c *call) changeConsumer(req authority.Request, in *wire.RegisterConsumer) (any, error) {
	revision, err := c.ifMatch()
	if err != nil {
		return nil, err
	}
	if in.Name != "" && in.Name != c.name() {
		return nil, wire.Errorf(wire.Invalid, "the path names consumer %.80q, the body %.80q: a consumer keeps its name", c.name(), in.Name)
	}
	if in.NoToken {
		return nil, wire.Errorf(wire.Invalid, "no_token is only for a new consumer: omit it, because an update creates a token only with enrol")
	}
	rec := translate.Consumer(c.name(), in)
	opts := authority.ConsumerOptions{Enrol: in.Enrol, AcceptEnrolment: in.AcceptEnrolment, NewTestIdentity: in.NewTestIdentity}
	r, secret, expires, err := c.Service.UpdateConsumerWith(c.r.Context(), req, revision, rec, opts)
	return c.registration(requested{subject: rec.Name}, r, secret, expires, err)
}

// registration returns an operation with the enrolment token that it made.
func (c *call) registration(a requested, r authority.Result, secret string, expires lifecycle.Instant, err error) (any, error) {
	out, err := c.operation(a, r, err)
	if err != nil {
		return nil, err
	}
	reg := wire.ConsumerRegistration{Operation: *out.(*wire.Operation), EnrolmentToken: secret, EnrolmentExpiresAt: wire.Time(expires)}
	if secret != "" {
		reg.EnrolmentKey = enrolmentKeyOf(r.Change)
	}
	return reg, nil
}

// enrolmentKeyOf returns the signing key of the enrolment that a change creates, or "".
func enrolmentKeyOf(change command.Body) string {
	switch c := change.(type) {
	case *command.RegisterConsumer:
		return c.Enrolment.SigningKey
	case *command.UpdateConsumer:
		if c.Enrolment != nil {
			return c.Enrolment.SigningKey
		}
	}
	return ""
}

func (c *call) retireConsumer(req authority.Request, in *wire.RetireConsumer) (any, error) {
	if in.Instance != nil {
		r, err := c.Service.RetireConsumerInstance(c.r.Context(), req, c.name(), *in.Instance, in.Comment)
		return c.operation(requested{subject: c.name(), comment: in.Comment, final: true}, r, err)
	}
	r, err := c.Service.RetireConsumer(c.r.Context(), req, c.name(), in.Comment)
	return c.operation(requested{subject: c.name(), comment: in.Comment, final: true}, r, err)
}

func (c *call) waiveConsumer(req authority.Request, in *wire.WaiveConsumer) (any, error) {
	if in.Until != 0 && in.For != 0 {
		return nil, wire.Errorf(wire.Invalid, "say either until or for")
	}
	until := in.Until.Instant()
	if until == 0 {
		until = req.SignedTime(c.now().Add(cmp.Or(in.For, compose.WaiverTTL)))
	}
	w := command.WaiveConsumer{Consumer: c.name(), Key: lifecycle.KeyID(in.Key), Version: in.Version, Gate: in.Gate, Until: until, Comment: in.Comment}
	r, err := c.Service.WaiveConsumer(c.r.Context(), req, w)
	return c.operation(requested{key: in.Key, subject: c.name(), comment: in.Comment, final: true}, r, err)
}

func (c *call) enrolConsumer(in *wire.Enrol) (any, error) {
	if err := c.takeRequestID(); err != nil {
		return nil, err
	}
	req, err := c.request(in)
	if err != nil {
		return nil, err
	}
	req.Caller = authority.Caller{Remote: c.r.RemoteAddr}
	probeKey, err := base64.StdEncoding.DecodeString(in.ProbeKey)
	if err != nil {
		return nil, wire.Errorf(wire.Invalid, "probe_key is not base64: %v", err)
	}
	before := c.Service.View().TestIdentity(c.name())
	r, e, err := c.Service.EnrolConsumerWithKey(c.r.Context(), req, c.name(), in.EnrolmentToken, in.Label, probeKey)
	if err != nil {
		if f := transport.Failure(err); f.Code == wire.Unauthenticated {
			f.Code = wire.LoginFailed
			return nil, f.WithHint("unless it waits for approval, an operator makes another enrolment token: chancery consumer register %.60s --again", c.name())
		}
		return nil, err
	}
	c.markReplay(r.Outcome.Replayed)
	out := wire.Enrolled{Consumer: c.name(), Keys: []string{}, TokenID: e.TokenID, Token: e.Token, ExpiresAt: wire.Time(e.ExpiresAt), Position: c.newPosition()}
	if con := c.snap.Consumer(c.name()); con != nil {
		for _, k := range con.Keys {
			out.Keys = append(out.Keys, string(k))
		}
	}
	if t := c.Service.View().TestIdentity(c.name()); t != nil && e.TokenID != "" {
		describeTestEnrolment(&out, before, t, len(probeKey) > 0)
	}
	return out, nil
}

func (c *call) listConsumers() (any, error) {
	key := lifecycle.KeyID(c.query.Get(wire.QueryKey))
	stored := c.snap.Consumers()
	if key != "" {
		stored = c.snap.ConsumersOf(key)
	}
	var all []*lifecycle.Consumer
	for _, con := range stored {
		if part := c.reads().consumer(con); part != nil && (key == "" || part.Lists(key)) {
			all = append(all, part)
		}
	}
	rows, next, err := page(c, all, func(p *lifecycle.Consumer) string { return p.Name })
	if err != nil {
		return nil, err
	}
	items, accepting := []wire.ConsumerView{}, c.stillAccepting()
	for _, r := range rows {
		w, err := c.consumerView(r, accepting, false)
		if err != nil {
			return nil, err
		}
		items = append(items, w)
	}
	l := listOf(c, items, next)
	out := wire.ConsumerList{Items: l.Items, Next: l.Next, Shadow: []wire.ShadowConsumer{}, Position: l.Position, AsOf: l.AsOf}
	for _, s := range c.unregistered() {
		fetched := cmp.Or(lifecycle.KeyID(s.Key), allKeys) // without a key, it has fetched the keys of all
		if (key == "" || s.Key == string(key)) && c.reads().consumersOf(fetched) {
			out.Shadow = append(out.Shadow, s)
		}
	}
	out.Warnings = slices.Concat(l.Warnings, c.unregisteredWarnings(), accepting.Uncounted(rows))
	out.NothingRevoked = len(all) == 0 && !c.readsRevocation(accepting)
	return out, nil
}

func (c *call) showConsumer() (any, error) {
	if c.name() != c.caller.Principal { // a consumer may read its own registration
		if err := c.may(permission.ConsumerRead, ""); err != nil {
			return nil, err
		}
	}
	stored, err := authority.FindConsumer(c.snap.View, c.name())
	if err != nil {
		return nil, err
	}
	con := c.reads().consumer(stored)
	if con == nil { // the error of a permission would contain the name of a key
		return nil, &authority.Denied{Why: fmt.Sprintf("%s has the permission %s on none of the keys of consumer %s: ask its team, or an admin", c.caller.Principal, permission.ConsumerRead, stored.Name)}
	}
	c.w.Header()["Etag"] = []string{wire.ETag(con.Rev)}
	accepting := c.stillAccepting()
	w, err := c.consumerView(con, accepting, true)
	if err != nil {
		return nil, err
	}
	w.Warnings = accepting.Uncounted([]*lifecycle.Consumer{con})
	w.Position, w.AsOf = new(transport.Position(c.snap.Position())), wire.AsTime(c.snap.AsOf)
	return w, nil
}

// consumerView returns a consumer, with its instances if requested.
func (c *call) consumerView(con *lifecycle.Consumer, accepting *health.Acceptance, instances bool) (wire.ConsumerView, error) {
	now := c.now()
	w := wire.ConsumerView{Name: con.Name, Owner: con.Owner, Contact: con.Contact, Class: con.Class, Expect: con.Expect, Lifetime: con.Lifetime,
		Keys: []wire.ConsumerKey{}, Waivers: []wire.Waiver{}, Created: origin(con.Created), EnrolledAt: wire.Time(con.EnrolledAt),
		RetiredAt: wire.Time(con.RetiredAt), RetiredBy: wire.Text(con.RetiredBy), Revision: con.Rev, Ephemeral: con.Ephemeral,
		ClientsOnly: con.ClientsOnly, NoProbe: con.NoProbe}
	w.HiddenKeys = len(c.snap.Consumer(con.Name).Keys) - len(con.Keys)
	if t := c.snap.TestIdentity(con.Name); t != nil {
		w.TestIdentity, w.TestCredentials = (*wire.TestIdentity)(command.TestIdentityOf(t)), testCredentials(c.snap.View, con)
	}
	if len(con.EnrolHash) > 0 && now < con.EnrolExpiresAt {
		w.EnrolmentExpiresAt = wire.Time(con.EnrolExpiresAt)
	}
	for _, x := range con.Waivers {
		if now < x.Until && (con.Lists(x.Key) || c.reads().consumersOf(x.Key)) {
			w.Waivers = append(w.Waivers, wire.Waiver{Key: string(x.Key), Version: x.Version, Gate: x.Gate, Until: wire.Time(x.Until), By: x.By, At: wire.Time(x.At), Comment: x.Comment})
		}
	}
	digests := map[lifecycle.KeyID]string{}
	for _, k := range con.Keys {
		set, err := c.Sets.Set(c.snap.View, k)
		if err != nil {
			return w, err
		}
		digests[k] = set.Digest
		ck := consumerKey(c.snap.View, con, k, set.Digest, now, instances)
		w.Keys = append(w.Keys, ck)
		w.LastSeenAt = max(w.LastSeenAt, ck.LastSeenAt)
	}
	addTrust(&w, accepting.Consumer(con, digests))
	w.StillTrusts = c.trustedRevocations(accepting.StillTrusted(con))
	return w, nil
}

// addTrust sets the trust fields of a consumer, its keys and their instances.
func addTrust(w *wire.ConsumerView, trust health.ConsumerTrust) {
	w.Trust, w.TrustDetail, w.TrustingMachines = wire.TrustState(trust.State), trust.Detail, trust.Trusting
	for n := range w.Keys {
		key := &w.Keys[n]
		ofKey := trust.Keys[lifecycle.KeyID(key.Key)]
		key.Trust, key.TrustDetail = wire.TrustState(ofKey.State), ofKey.Detail
		key.State = w.StateOf(key)
		for m := range key.Instances {
			instance := &key.Instances[m]
			machine, counted := ofKey.Machines[instance.Instance]
			if ofKey.Machines == nil { // the consumer is retired, or the key is hidden
				machine = ofKey.Trust
			} else if !counted {
				machine = health.Trust{State: health.TrustUnknown, Detail: "it is retired or deleted, so it is not counted"}
			}
			instance.Trust, instance.TrustDetail = wire.TrustState(machine.State), machine.Detail
		}
	}
}

func consumerKey(v *state.View, con *lifecycle.Consumer, key lifecycle.KeyID, digest string, now lifecycle.Instant, instances bool) wire.ConsumerKey {
	w := wire.ConsumerKey{Key: string(key), Digest: digest}
	w.Confirmed, w.Expect = v.ConfirmedBy(con, key, digest, now)
	counts := false
	rows := v.ConfirmationsOf(con.Name, key)
	for _, r := range rows {
		w.LastSeenAt = max(w.LastSeenAt, wire.Time(r.At))
		counts = counts || r.Standing(now)
		if r.Standing(now) && r.Reported().ProbeContradictsFiles() {
			w.FailedProbes++
		}
		if instances {
			w.Instances = append(w.Instances, wire.ConsumerInstance{Instance: r.Instance, Digest: r.Digest, KIDs: verifierKIDs(v, r.KIDs), Proven: verifierKIDs(v, r.Proven), Weak: r.Weak,
				FirstAt: wire.Time(r.FirstAt), At: wire.Time(r.At), ExpiresAt: wire.Time(r.ExpiresAt), LapsedAt: wire.Time(r.LapsedAt),
				RetiredAt: wire.Time(r.RetiredAt), Files: r.Reported().Files, Probe: health.ReportText(r.Reported()), Endpoints: probedEndpoints(r.Reported())})
		}
	}
	w.Lapsed = len(rows) > 0 && !counts
	if k := v.Key(key); k != nil && v.AlgorithmStatus(k, con, now) != nil {
		w.UnprovenAlgorithm = v.NextAlgorithm(k)
	}
	return w
}

// consumerCounts returns the number of required consumers of a key, and how many of them have
// the current trust set.
func consumerCounts(v *state.View, key lifecycle.KeyID, digest string, now lifecycle.Instant) wire.Consumers {
	w := wire.Consumers{Lapsed: []string{}}
	for _, con := range v.ConsumersOf(key) {
		k := consumerKey(v, con, key, digest, now, false)
		if con.Class == lifecycle.Required {
			w.Required++
			if k.Confirmed >= k.Expect && k.FailedProbes == 0 {
				w.Confirmed++
			}
		}
		if k.Lapsed && con.Class != lifecycle.Observer {
			w.Lapsed = append(w.Lapsed, con.Name)
		}
	}
	return w
}

func keyNames(keys []lifecycle.KeyID) string {
	names := make([]string, len(keys))
	for i, k := range keys {
		names[i] = string(k)
	}
	return strings.Join(names, ", ")
}

// consumerEffects describes what a change of a consumer would replace.
func consumerEffects(say func(string, ...any), old *lifecycle.Consumer, c *command.UpdateConsumer) {
	if old == nil {
		return
	}
	r := c.Consumer
	differ := func(what string, was, now any) {
		if was != now {
			say("the %s of consumer %s would be %v, now %v", what, r.Name, now, was)
		}
	}
	differ("owner", old.Owner, r.Owner)
	differ("contact", old.Contact, r.Contact)
	differ("class", old.Class, r.Class)
	differ("number of instances", old.Expect, r.Expect)
	differ("lifetime of confirmations", old.Lifetime, r.Lifetime)
	differ("ephemeral setting", old.Ephemeral, r.Ephemeral)
	differ("keys", keyNames(old.Keys), keyNames(r.Keys))
	differ("clients-only setting", old.ClientsOnly, r.ClientsOnly)
	differ("no-probe setting", old.NoProbe, r.NoProbe)
	differ("test identity", command.TestIdentityOf(old.TestIdentity).String(), r.TestIdentity.String())
	if c.NewTestIdentity {
		say("the test identity %s would be set again for %s, and the earlier tokens and probe key could not use it", r.TestIdentity, keyNames(r.Keys))
	}
	if r.TestIdentity != nil && c.Enrolment != nil {
		say("the holder of the new enrolment token could obtain real certificates and JWTs for %s", r.TestIdentity.Name)
	}
	if r.TestIdentity != nil && len(c.AcceptEnrolment) > 0 {
		say("the token and probe key of the last enrolment would get real certificates and JWTs for %s", r.TestIdentity.Name)
	}
	if c.Enrolment != nil {
		say("another enrolment token would be made: whoever has it can confirm as %s", r.Name)
	}
}
