package api

import (
	"fmt"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// revoked adds when verifiers will have learned of a revocation.
func (*call) revoked(op *wire.Operation, done applied) {
	v, id := done.v, done.outcome.Key
	op.Nodes, op.StillTrusting = []wire.NodeOutcome{}, []wire.Dependent{}
	k := v.Key(id)
	if k == nil {
		return
	}
	op.StillTrusting = dependents(v.StillTrusting(id, distrusted(v, id, op.Versions), v.Clock()))
	op.Published = publishedAt(k, done.at)
	switch {
	case k.Active == 0 && op.Reason.IsCompromise():
		op.Next = append(op.Next, fmt.Sprintf("chancery key replace %s --emergency --reason %s", id, op.Reason))
	case k.Active == 0:
		op.Next = append(op.Next, health.SuccessorHint(v, id))
	}
}

// publishedAt returns when a trust set was changed, and when every cache has the new one.
func publishedAt(k *lifecycle.Key, at lifecycle.Instant) *wire.PublishedAt {
	return &wire.PublishedAt{At: wire.Time(at), CachesExpireBy: map[string]wire.Time{"jwks": wire.Time(at.Add(k.Policy.LongestCached()))}}
}

// certsPublished adds when a change of certificates becomes visible. OCSP and status
// answers of a node show it as soon as it has applied the entry. For each channel, it also
// adds when the last older answer or CRL expires, because an older CRL is valid until then
// and may be the only one if its instance cannot be reached.
func (*call) certsPublished(op *wire.Operation, done applied) {
	v, at, is := done.v, done.at, done.v.Issuer(done.outcome.Key)
	if is == nil {
		return
	}
	lists := at.Add(is.CRLValid)
	for _, ca := range v.CACerts(is.Name) {
		if row := v.CRLState(ca.KID, 0); row != nil && row.AtIndex < done.outcome.Index {
			lists = max(lists, row.NextUpdate) // of longer settings that were changed since
		}
	}
	op.Published = &wire.PublishedAt{At: wire.Time(at), CachesExpireBy: map[string]wire.Time{"ocsp": wire.Time(at.Add(is.OCSPValid)), "crl": wire.Time(lists)}}
}
