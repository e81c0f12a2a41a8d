package api

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/sample"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(reading[wire.List[wire.KeyRevocation]]("report.revocations", wire.PathRevocationReport, "Every revocation of versions or of one node's key pairs, newest first, and who still trusts them", (*call).listRevocations, with(paged, wire.QueryKey, wire.QueryCertificate)...).scoped().forConsole().
		omits("revocations and the names of consumers", permission.KeyRead))
}

// A page lists at most maxListedVerifiers machines, but at least minListedVerifiers for each revocation.
const (
	maxListedVerifiers = 25_000
	minListedVerifiers = 100
)

// maxWarnedCAs limits how many CAs get a warning that names their consumers.
const maxWarnedCAs = 20

// listRevocations returns all revocations, newest first. It reads them from the keys, because
// operations are forgotten after a day.
func (c *call) listRevocations() (any, error) {
	limit, err := c.limit()
	if err != nil {
		return nil, err
	}
	before, err := c.number(wire.QueryCursor, 0)
	if err != nil {
		return nil, err
	}
	var found []state.KeyRevocation
	var serial lifecycle.RawSerial
	var keys []lifecycle.KeyID // those that the report covers
	only := lifecycle.KeyID(c.query.Get(wire.QueryKey))
	switch {
	case c.query.Has(wire.QueryCertificate) && only != "":
		return nil, wire.Errorf(wire.Invalid, "specify either key or certificate")
	case c.query.Has(wire.QueryCertificate):
		if found, serial, err = c.certificateRevocations(c.query.Get(wire.QueryCertificate)); err != nil {
			return nil, err
		}
		var own *state.Revoked
		if serial != "" && len(found) > 0 {
			own = &found[0].Revoked
		}
		testability := sample.TestabilityOfCertificate(c.snap.View, c.query.Get(wire.QueryCertificate), own)
		for n := range found {
			found[n].Untestable, found[n].URLGroups = testability.Untestable, testability.URLGroups
		}
	default:
		c.snap.EachKey("", func(k *lifecycle.Key) bool {
			if (only == "" || k.ID == only) && c.readsKey(k.ID) {
				keys = append(keys, k.ID)
				found = append(found, c.snap.KeyRevocations(k.ID)...)
			}
			return true
		})
	}
	found = slices.DeleteFunc(found, func(r state.KeyRevocation) bool { return before != 0 && r.Record.Index >= before })
	slices.SortStableFunc(found, func(a, b state.KeyRevocation) int { return cmp.Compare(b.Record.Index, a.Record.Index) })
	next := wire.Text("")
	for limit < len(found) && found[limit].Record.Index == found[limit-1].Record.Index {
		limit++ // the cursor cannot point into an entry that revokes several keys
	}
	if len(found) > limit {
		found, next = found[:limit], wire.Text(strconv.FormatUint(found[limit-1].Record.Index, 10))
	}
	items := make([]wire.KeyRevocation, len(found))
	machines := max(minListedVerifiers, maxListedVerifiers/max(len(found), 1))
	for i, r := range found {
		if items[i], err = c.describeRevoked(r, serial, machines); err != nil {
			return nil, err
		}
	}
	l := listOf(c, items, next)
	if before == 0 {
		l.Warnings = append(l.Warnings, c.omittedCertificateWarnings(keys)...)
	}
	if slices.ContainsFunc(items, func(r wire.KeyRevocation) bool { return len(r.Verifiers) == machines }) {
		l.Warnings = append(l.Warnings, fmt.Sprintf("only the %d least safe machines of each revocation are listed: for more, use --key or --limit", machines))
	}
	switch {
	case len(items) == 0:
		return l, nil
	case c.readsConsumers():
		l.Warnings = append(l.Warnings, c.unregisteredWarnings()...)
	default:
		l.Warnings = append(l.Warnings, "machine names and unregistered clients are omitted, because you lack the permission "+string(permission.ConsumerRead))
	}
	for _, r := range found {
		l.Warnings = c.addSiblingWarning(l.Warnings, c.snap.View, r.Revoked)
	}
	return l, nil
}

// omittedCertificateWarnings points out that a report on keys omits the certificates that were revoked under
// them, and names the consumers that may still accept one.
func (c *call) omittedCertificateWarnings(keys []lifecycle.KeyID) []string {
	accepting := c.stillAccepting()
	cas := slices.DeleteFunc(keys, func(key lifecycle.KeyID) bool { return !accepting.HasRevokedCertificates(key) })
	if len(cas) == 0 {
		return nil
	}
	warnings := []string{"this report omits revoked certificates: list them with chancery cert list --status revoked, " +
		"and those that have no record with chancery log list --kind " + state.EventCertRevoked}
	for _, ca := range cas {
		var names []string
		for _, h := range accepting.CertificateHoldouts(ca) {
			name := hiddenConsumer
			if c.seesConsumer(h.Consumer) {
				name = h.Consumer.Name
			}
			names = append(names, name)
		}
		if len(names) == 0 {
			continue
		}
		if len(warnings) > maxWarnedCAs {
			return append(warnings, "consumers may still accept revoked certificates of more CAs: chancery consumer list")
		}
		slices.Sort(names)
		warnings = append(warnings, fmt.Sprintf("%s may still accept a revoked certificate of %s: see chancery consumer list, or chancery report revocations --cert FILE --verifiers",
			strings.Join(slices.Compact(names), ", "), ca))
	}
	return warnings
}

func (c *call) readsConsumers() bool {
	return access.Decide(c.snap.Principal(c.caller.Principal), permission.ConsumerRead, "").Allowed
}

func (c *call) readsKey(key lifecycle.KeyID) bool {
	return access.Decide(c.snap.Principal(c.caller.Principal), permission.KeyRead, key).Allowed
}

// certificateRevocations returns the revocation of a certificate, or else those of the CAs above it.
// text is a serial number, or an X.509 or SSH certificate.
func (c *call) certificateRevocations(text string) ([]state.KeyRevocation, lifecycle.RawSerial, error) {
	id, record, err := c.findRevocation(text)
	if err != nil {
		return nil, "", err
	}
	ver := c.snap.VersionByKID(id.KID)
	if ver == nil || !c.readsKey(ver.Key) {
		return nil, "", wire.Errorf(wire.CertificateNotFound, "no CA that you may read has issued this certificate").WithHint("chancery cert list")
	}
	var serial lifecycle.RawSerial
	if record != nil {
		serial = id.Serial
	}
	found, err := c.validity().RevocationsOf(id, record)
	return slices.DeleteFunc(found, func(r state.KeyRevocation) bool { return !c.readsKey(r.Key) }), serial, err
}

// findRevocation identifies a certificate, and returns its revocation if it has one.
func (c *call) findRevocation(text string) (id lifecycle.UntrackedID, r *lifecycle.CertRevocation, err error) {
	serial, err := lifecycle.ParseSerial(text)
	if err != nil {
		p, err := c.identifyCertificate(text)
		if err != nil {
			return id, nil, err
		}
		id = p.ID
		serial, _ = lifecycle.SerialOf(id.Serial.Bytes()) // no row has the zero serial
	}
	row, err := c.snap.CertificateOrArchived(serial)
	if err != nil {
		return id, nil, err
	}
	if row != nil && (id.KID == "" || id.KID == row.IssuerKID) {
		if id = (lifecycle.UntrackedID{KID: row.IssuerKID, Serial: lifecycle.NewRawSerial(serial[:])}); row.Revocation != nil {
			return id, row.Revocation, nil
		}
	}
	untracked, err := c.snap.Untracked(id)
	if untracked == nil {
		return id, nil, err
	}
	return id, &untracked.CertRevocation, nil
}

// describeRevoked adds what the log knows about a revocation, and who still trusts what it revoked.
// It lists at most limit machines.
func (c *call) describeRevoked(r state.KeyRevocation, serial lifecycle.RawSerial, limit int) (wire.KeyRevocation, error) {
	w := wire.KeyRevocation{Key: string(r.Key), Versions: r.Versions, Revocation: *revocation(r.Record), Serial: string(serial), NothingToDrop: len(r.KIDs) == 0,
		StillTrusting: c.dependents(c.snap.Holdouts(r.Revoked, c.now())), Verifiers: []wire.Verifier{}, Unregistered: []wire.ShadowConsumer{}}
	if r.Node != "" {
		w.Node = wire.Text(nodeName(c.snap.View, r.Node))
	}
	machines := c.snap.Verifiers(r.Revoked, c.now())
	w.VerifierCounts = verifierCounts(machines)
	slices.SortStableFunc(machines, func(a, b state.Verifier) int {
		return slices.Index(lifecycle.VerifierStates, a.State) - slices.Index(lifecycle.VerifierStates, b.State)
	})
	visible := map[*lifecycle.Consumer]bool{}
	machines = machines[:min(len(machines), limit)]
	endpoints := c.snap.EndpointStates(r.Revoked, machines, c.now())
	for n, m := range machines {
		if _, known := visible[m.Consumer]; !known {
			visible[m.Consumer] = c.seesConsumer(m.Consumer)
		}
		item := wire.Verifier{Consumer: hiddenConsumer, State: m.State}
		if visible[m.Consumer] && c.readsKey(m.Key) {
			item.Consumer, item.At, item.Key = m.Consumer.Name, wire.Time(m.At), string(m.Key)
			item.TestedAt = wire.Time(m.TestedAt)
			if c.reads().consumersOf(m.Key) || m.Consumer.Name == c.caller.Principal {
				item.Instance, item.Detail, item.Endpoints = m.Instance, m.Detail, verifierEndpoints(endpoints[n])
			}
		}
		w.Verifiers = append(w.Verifiers, item)
	}
	if isToken := c.snap.Key(r.Key).Purpose == lifecycle.ForToken; c.reads().consumersOf(r.Key) {
		for _, u := range c.unregistered() {
			if u.Key == w.Key || u.Key == "" && isToken {
				w.Unregistered = append(w.Unregistered, u)
			}
		}
	}
	return w, c.snap.EachLeafOf(r.Record.Index, func(l *state.Leaf) {
		if l.Key != r.Key {
			return
		}
		switch l.Kind {
		case state.EventKeyReplaced:
			w.NewVersion, w.RequestID = wire.Number(l.Version), wire.Text(l.RequestID)
		case state.EventKeyRevoked, state.EventInstanceCompromised, state.EventInstanceLost:
			w.RequestID = wire.Text(l.RequestID)
		case state.EventCertRevoked:
			if slices.Contains(l.Untracked, serial) || slices.ContainsFunc(l.Serials, func(s lifecycle.Serial) bool { return s.String() == string(serial) }) {
				w.RequestID = wire.Text(l.RequestID)
			}
		}
	})
}
