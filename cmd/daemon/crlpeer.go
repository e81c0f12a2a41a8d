package daemon

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/peer"
)

// verbCRL copies a CRL over the node port. On the public port, anonymous downloads could keep a
// revocation from reaching the other nodes.
const verbCRL = "read-crl"

type crlRequest struct {
	KID   string `json:"kid"`
	Shard uint64 `json:"shard"`
	ETag  string `json:"etag,omitempty"` // if set, only this version is sent
}

// serveCRLs also sends outdated CRLs, because the caller compares them with the log.
func serveCRLs(s *peer.Server, store *crl.Store) {
	peer.HandleStream(s, verbCRL, func(_ context.Context, _ peer.From, req crlRequest) (io.ReadCloser, error) {
		if p := store.Get(req.KID, req.Shard); p == nil || req.ETag != "" && req.ETag != p.ETag {
			return nil, fmt.Errorf("this node does not have that CRL of %.64q", req.KID)
		}
		_, file, err := store.Open(req.KID, req.Shard)
		return file, err
	})
}

func (d *Daemon) readPeerCRL(ctx context.Context, node lifecycle.NodeID, req crlRequest) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	unreachable := time.AfterFunc(dialTimeout, cancel)
	body, err := peer.CallStream(ctx, d.client, node, verbCRL, req)
	unreachable.Stop()
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return io.ReadAll(io.LimitReader(body, maxFetchCRLBytes))
}
