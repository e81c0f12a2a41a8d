package api

import (
	"cmp"
	"encoding/json"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

// renderKey encodes the answer of `key show`.
func (a *API) renderKey(snap ledger.Snapshot, k *lifecycle.Key) (r raw, err error) {
	now := a.Clock()
	r.body, r.tail, err = a.keys.Render(string(k.ID), snap, now, func() ([]byte, error) {
		show, err := a.keyView(snap.View, k, now)
		if err != nil {
			return nil, err
		}
		whole, err := json.Marshal(show)
		if err != nil {
			return nil, err
		}
		return transport.Open(whole), nil
	})
	return r, err
}

// keyView returns the answer without position and age.
func (a *API) keyView(v *state.View, k *lifecycle.Key, now time.Time) (*wire.Key, error) {
	at := lifecycle.Instant(now.UnixMilli())
	set, err := a.Sets.Set(v, k.ID)
	if err != nil {
		return nil, err
	}
	show := &wire.Key{
		Name: string(k.ID), Purpose: k.Purpose, Alg: k.Alg, Bits: k.Bits, Custody: k.Custody, Node: nodeName(v, k.Node),
		Issuer: string(k.Issuer), Owner: k.Owner, BusinessReason: k.Reason, ConfirmBy: wire.Time(k.ConfirmBy), Labels: labels(k.Labels),
		ActiveVersion: k.Active, Created: origin(k.Created), PolicyVersion: k.PolicyVersion, Policy: &k.Policy,
		TrustSet:  wire.TrustSet{Digest: set.Digest, URL: a.publicURL(v) + wire.Path(wire.PathKeyJWKS, string(k.ID)), MaxAgeSeconds: int64(set.MaxAge(at) / time.Second)},
		Versions:  a.versions(v, k),
		Rotation:  rotationView(v, k, at),
		Consumers: consumerCounts(v, k.ID, set.Digest, at),
	}
	for _, ver := range v.Versions(k.ID) {
		reported, err := health.ReportedKeyPairs(v, ver)
		if err != nil {
			return nil, err
		}
		for _, i := range reported {
			show.Reported = append(show.Reported, wire.ReportedKeyPair{Version: ver.Number, KID: ver.VerifierKID(i.KID), Hint: health.RevokeCompromisedHint(v, i)})
		}
	}
	return show, nil
}

// versions returns the versions of a key, newest first.
func (a *API) versions(v *state.View, k *lifecycle.Key) []wire.Version {
	list := v.Versions(k.ID)
	out := make([]wire.Version, 0, len(list))
	for n := len(list) - 1; n >= 0; n-- {
		ver := list[n]
		w := wire.Version{Version: ver.Number, State: ver.State, Since: wire.Time(ver.SinceAt), InTrustSet: ver.InTrustSet(),
			Revocation: revocation(ver.Revocation), Created: new(origin(ver.Created)), PublishedAt: wire.Time(ver.PublishedAt),
			ActivatedAt: wire.Time(ver.ActivatedAt), DeactivatedAt: wire.Time(ver.DeactivatedAt), WithdrawnAt: wire.Time(ver.LeftTrustSetAt()), DestroyAt: wire.Time(ver.DestroyAt), Emergency: ver.Emergency,
			Instances: []wire.Instance{}, Provenance: ver.Provenance(), Shared: sharedView(v, ver)}
		if k := v.Key(ver.Key); k.ForVersion(ver.Number) != k {
			w.Alg, w.Bits = k.ForVersion(ver.Number).Alg, k.ForVersion(ver.Number).Bits
		}
		w.EraseAt = wire.Time(cmp.Or(ver.VerifyOnlyAt, v.ErasureDueAt(k, ver)))
		if ver.State == lifecycle.Suspended {
			w.SuspendedFrom = wire.Text(ver.SuspendedFrom.String())
		}
		for _, i := range v.Instances(k.ID, ver.Number) {
			w.Instances = append(w.Instances, a.instance(v, ver, i))
		}
		out = append(out, w)
	}
	return out
}

func (a *API) instance(v *state.View, ver *lifecycle.Version, i *lifecycle.Instance) wire.Instance {
	w := wire.Instance{KID: wire.Text(i.KID), Node: nodeName(v, i.Node), NodeID: string(i.Node), Condition: i.Condition,
		CKAID: i.CKAID.String(), Driver: wire.Text(i.Driver), Attributes: i.Attributes, PublishedAt: wire.Time(i.PublishedAt),
		MaySign: i.MaySign(ver), Revocation: revocation(i.Revocation), Detail: i.Detail}
	if n := v.Node(i.Node); n == nil || !n.Signs() {
		w.MaySign = false
	}
	if len(i.SPKI) > 0 {
		w.SPKISHA256 = wire.Text(authority.SPKIHash(i.SPKI))
		// Released SDKs parse the public keys of all versions, and could no longer sign with a classical key.
		if k := v.Key(ver.Key); k.Alg.IsMLDSA() || !k.ForVersion(ver.Number).Alg.IsMLDSA() {
			w.PEM = string(publish.EncodePEM(i.SPKI))
		}
	}
	w.Certificate = instanceCert(v, i)
	count := a.signed(v, i)
	w.Signatures, w.LastUsedAt = count.Released, wire.Time(count.LastAt)
	return w
}

func instanceCert(v *state.View, i *lifecycle.Instance) *wire.InstanceCert {
	c := i.Certificate
	if c == nil {
		return nil
	}
	w := &wire.InstanceCert{Serial: c.Serial.String(), NotAfter: wire.Time(c.NotAfter), Revocation: certRevocation(c.Revocation),
		ChainPEM: pemOf(c.DER)}
	if facts, err := lifecycle.ReadCertificate(c.DER); err == nil && c.Imported() {
		w.Serial = string(lifecycle.NewRawSerial(facts.Serial))
	}
	for _, der := range issuing.InstancePath(v, i) {
		w.ChainPEM += pemOf(der)
	}
	return w
}

func origin(o lifecycle.Origin) wire.Origin {
	w := wire.Origin{At: wire.Time(o.At), By: o.By, RequestID: o.RequestID, Index: o.Index, Approvals: []wire.Approval{}}
	for _, a := range o.Approvals {
		w.Approvals = append(w.Approvals, wire.Approval{By: a.By, At: wire.Time(a.At)})
	}
	return w
}

func revocation(r *lifecycle.Revocation) *wire.Revocation {
	if r == nil {
		return nil
	}
	return &wire.Revocation{Reason: r.Reason, At: wire.Time(r.At), By: r.By, CompromisedSince: wire.Time(r.CompromisedSince), Comment: r.Comment, Index: r.Index,
		FencedAt: wire.Time(r.FencedAt), SettledAt: wire.Time(r.SettledAt)}
}

func labels(list []lifecycle.Label) map[string]string {
	m := make(map[string]string, len(list))
	for _, l := range list {
		m[l.Name] = l.Value
	}
	return m
}

func nodeName(v *state.View, id lifecycle.NodeID) string { return transport.NodeName(v, id) }
