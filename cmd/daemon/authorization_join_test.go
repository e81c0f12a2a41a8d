//go:build linux

package daemon

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/cmd/internal/bootstrap"
	"github.com/chancery-project/chancery/transport/wire"
)

// The join protocol has no TLS identity, so a caller is what it knows: the owner has a join
// token, the other tenant has a different one, and a node has the replicated state.
func (f *peerFixture) joinMatrix() matrix {
	const callers = asAnonymous | asOwner | asOtherTenant | asRevokedToken | asNonVoter | asQuarantined | asRemovedNode
	return matrix{entryPoints: slices.Sorted(maps.Keys(joinRoutes)), rejections: expect{unauthenticated: callers}, rows: []matrixRow{
		{"GET /standing/v1", asAnonymous, expect{allowed: asAnonymous}, func(t *testing.T, _ callerSet) response {
			status := must(caller{}.RemovalStatus(t.Context(), f.n1.id(), f.n1.config.Advertise.Node, f.nodes[asRemovedNode].id()))(t)
			return response{allowed, toJSON(t, status)}.showing(`"removed":true`)
		}},
		{"POST /bootstrap/v1", asAnonymous | asOwner, expect{allowed: asOwner}, func(t *testing.T, c callerSet) response {
			content := bootstrap.NewSecretFile()
			if c == asOwner {
				content = []byte(testClusterSecret)
			}
			secret := must(bootstrap.ParseSecret("secret", content))(t)
			r := bootstrap.Query(t.Context(), secret, bootstrap.Peers{canonical(f.n1.config.Advertise.Node)}, bootstrap.Request{})[0]
			if r.Err != nil {
				return errorMessages{unauthenticated: {"a different secret"}}.classify(r.Err.Error())
			}
			return response{allowed, toJSON(t, r.Status)}.showing(`"state":"member"`)
		}},
		{"POST /join/v1", callers, expect{allowed: asOwner, "spent": asRevokedToken}, func(t *testing.T, c callerSet) response {
			token := f.newJoinToken(t)
			key := authority.JoinMACKey([16]byte(token.Secret))
			switch c {
			case asOwner:
			case asAnonymous:
				key = [32]byte{}
			case asOtherTenant:
				key = authority.JoinMACKey([16]byte(f.newJoinToken(t).Secret))
			case asRevokedToken:
				fromJSON[joinResponse](t, f.requestJoin(t, token, key))
			default:
				row := f.view().JoinToken(token.ID)
				key = [32]byte(slices.Concat(row.MACKey, row.PublicKey))
			}
			return f.requestJoin(t, token, key)
		}},
	}}
}

func (f *peerFixture) newJoinToken(t *testing.T) authority.JoinToken {
	return must(authority.ParseJoinToken(fromJSON[wire.JoinToken](t, f.setup(t, "/v1/node-tokens", `{}`)).Token))(t)
}

// requestJoin sends the request of a new node, with a proof from key.
func (f *peerFixture) requestJoin(t *testing.T, token authority.JoinToken, key [32]byte) response {
	config := authzConfig(t, f.uniqueName())
	files := must(newNodeFiles(config, token.Cluster, time.Now()))(t)
	defer func() { noError(t, files.close()) }()
	record := files.record(config, "test")
	resp := must(joinOnce(t.Context(), token, f.n1.config.Advertise.Node,
		joinRequest{TokenID: token.ID, Node: record, SPKI: spkiOf(t, files.key.Signer()), Proof: authority.JoinProof(key, token.Cluster, record)}))(t)
	if f.view().Node(record.ID) != nil || len(resp.Bundle)+len(resp.GossipKeys) > 0 {
		return response{allowed, `{}`}
	}
	return errorMessages{unauthenticated: {"its proof is wrong"}, "spent": {"was used"}}.classify(resp.Error)
}
