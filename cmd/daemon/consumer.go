package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"sync"

	"github.com/chancery-project/chancery/authority/batch"
	"github.com/chancery-project/chancery/authority/consumer"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/peer"
)

// Requests about consumers. A node never trusts another node instead of a consumer: the node
// that asked for canaries checks them itself, a node judges only challenges that it has made,
// and fetches are weak evidence.
const (
	verbCanaries   = "sign-canaries"
	verbChallenges = "answer-challenges"
	verbFetches    = "report-fetches"

	verbUnregistered = "list-unregistered"
)

type canariesReq struct {
	Canary signing.Canary `json:"canary"`
	Items  []int          `json:"items"`
}

// serveConsumers registers the handlers of these requests.
func serveConsumers(s *peer.Server, signer *signing.Signer, service *consumer.Service) {
	peer.Handle(s, verbCanaries, func(ctx context.Context, _ peer.From, req canariesReq) ([][]byte, error) {
		return signer.SignCanaries(ctx, req.Canary, req.Items)
	})
	peer.Handle(s, verbChallenges, func(_ context.Context, _ peer.From, answers []consumer.Answer) ([]consumer.Verdict, error) {
		verdicts := make([]consumer.Verdict, len(answers))
		for n, a := range answers {
			verdicts[n] = service.Judge(a)
		}
		return verdicts, nil
	})
	peer.Handle(s, verbFetches, func(_ context.Context, _ peer.From, list []consumer.Fetch) (empty, error) {
		return empty{}, service.RecordFetches(list)
	})
	// A full list can exceed the size of a peer message.
	peer.HandleStream(s, verbUnregistered, func(context.Context, peer.From, empty) (io.ReadCloser, error) {
		list, err := json.Marshal(service.UnregisteredFetchers())
		return io.NopCloser(bytes.NewReader(list)), err
	})
}

func (d *Daemon) readUnregistered(ctx context.Context, node lifecycle.NodeID) ([]consumer.Unregistered, error) {
	body, err := peer.CallStream(ctx, d.client, node, verbUnregistered, empty{})
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return consumer.DecodeUnregistered(body)
}

// consumerPeers sends requests of the consumer service to other nodes.
type consumerPeers struct {
	client  *peer.Client
	answers sync.Map // lifecycle.NodeID to *answerQueue
}

// answerQueue batches the answers for one node. A fleet confirms all at once, and a call for each
// machine would open thousands of TLS connections to the port that carries Raft and the leases.
type answerQueue = batch.Batcher[consumer.Answer, consumer.Verdict]

// maxAnswerBatchBytes is half of the limit of a peer message.
const maxAnswerBatchBytes = 128 << 10

// answerBytes is the size of an answer, with room for the reason in its verdict.
func answerBytes(a consumer.Answer) int {
	encoded, _ := json.Marshal(a) // strings and integers always encode
	return len(encoded) + 256
}

func (p *consumerPeers) SignCanaries(ctx context.Context, node lifecycle.NodeID, c signing.Canary, items []int) ([][]byte, error) {
	return peer.Call[canariesReq, [][]byte](ctx, p.client, node, verbCanaries, canariesReq{c, items})
}

func (p *consumerPeers) AnswerChallenge(ctx context.Context, node lifecycle.NodeID, a consumer.Answer) (consumer.Verdict, error) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	queue, _ := p.answers.LoadOrStore(node, &answerQueue{InFlight: 2, MaxWeight: maxAnswerBatchBytes, Weigh: answerBytes,
		Process: func(ctx context.Context, answers []consumer.Answer) ([]consumer.Verdict, error) {
			return peer.Call[[]consumer.Answer, []consumer.Verdict](ctx, p.client, node, verbChallenges, answers)
		}})
	return queue.(*answerQueue).Do(ctx, a)
}

func (p *consumerPeers) ReportFetches(ctx context.Context, leader lifecycle.NodeID, list []consumer.Fetch) error {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	_, err := peer.Call[[]consumer.Fetch, empty](ctx, p.client, leader, verbFetches, list)
	return err
}
