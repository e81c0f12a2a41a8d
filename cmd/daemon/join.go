package daemon

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/backup"
	"github.com/chancery-project/chancery/cluster"
	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/cluster/keyring"
	"github.com/chancery-project/chancery/cluster/nodecert"
	"github.com/chancery-project/chancery/cmd/internal/bootstrap"
	"github.com/chancery-project/chancery/cmd/internal/sudo"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/tlsmux"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	joinPath     = "/join/v1"
	maxJoinBytes = 256 << 10
	joinTimeout  = 30 * time.Second
)

// joinRequest is sent by a new node to any voter.
type joinRequest struct {
	TokenID string             `json:"token_id"`
	Node    command.NodeRecord `json:"node"`
	SPKI    []byte             `json:"spki"`  // DER, of the identity key; its hash is Node.ID
	Proof   []byte             `json:"proof"` // see authority.JoinProof
}

// joinResponse is the answer: what the new member needs, or the node to ask instead.
type joinResponse struct {
	Leader      string                            `json:"leader,omitempty"`     // node address to ask instead
	LeaderPin   string                            `json:"leader_pin,omitempty"` // of that node's CA, which may be newer than the token
	Error       string                            `json:"error,omitempty"`
	Retry       bool                              `json:"retry,omitempty"` // the error passes, such as an election
	ClusterName string                            `json:"cluster_name,omitempty"`
	Bundle      []byte                            `json:"bundle,omitempty"` // PEM
	Seeds       map[lifecycle.NodeID]cluster.Seed `json:"seeds,omitempty"`
	GossipKeys  [][]byte                          `json:"gossip_keys,omitempty"`
	Lineage     backup.Lineage                    `json:"lineage,omitempty"` // of the new member
	Welcome
}

// Welcome is what a node may do in the cluster that it joined.
type Welcome struct {
	Signer bool           `json:"signer,omitempty"`
	Vote   lifecycle.Vote `json:"vote,omitempty"` // that it waits for
}

// JoinRequest says how to join.
type JoinRequest struct {
	TokenFile string
	Adopt     bool // the node has the key store of the node that it replaces; the token must say so too
	Version   string
}

// Join makes this node a member, with an empty data directory and a token from a file. The
// node then starts with `chancery server`, at first without a vote.
func Join(ctx context.Context, c Config, r JoinRequest) (w Welcome, err error) {
	var text string
	err = sudo.AsCaller(func() (err error) {
		text, err = readTokenFile(r.TokenFile)
		return err
	})
	if err != nil {
		return w, err
	}
	t, err := authority.ParseJoinToken(text)
	if err != nil {
		return w, err
	}
	if r.Adopt && !t.Adopts {
		return w, errors.New("join: the token lets a new node in, and --adopt is for one that has the HSM of a node before it: make the token with `chancery node token --adopt NAME`")
	}
	if founded(c.DataDir) {
		return w, fmt.Errorf("join: the data directory %s belongs to a cluster already. If this node has just joined, start it. "+
			"To join again after a recovery or removal, stop the node, move the directory aside and retry with the same join token", c.DataDir)
	}
	return joinWithToken(ctx, c, t, r.Version)
}

func joinWithToken(ctx context.Context, c Config, t authority.JoinToken, version string) (w Welcome, err error) {
	p, err := newNodeFiles(c, t.Cluster, time.Now())
	if err != nil {
		return w, fmt.Errorf("join: %w", err)
	}
	defer func() { err = errors.Join(err, p.close()) }()
	spki, err := x509.MarshalPKIXPublicKey(p.key.Public())
	if err != nil {
		return w, fmt.Errorf("join: %w", err)
	}
	req := joinRequest{TokenID: t.ID, Node: p.record(c, version), SPKI: spki}
	req.Proof = t.Proof(req.Node)
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	resp, err := askToJoin(ctx, t.Addresses, func(addr string) (joinResponse, error) {
		resp, err := joinOnce(ctx, t, addr, req)
		if err == nil && resp.LeaderPin != "" && !slices.Contains(t.Pins, resp.LeaderPin) {
			t.Pins = append(slices.Clip(t.Pins), resp.LeaderPin) // a pinned node vouches for it
		}
		return resp, err
	})
	if err != nil {
		return w, fmt.Errorf("join: %w", err)
	}
	return resp.Welcome, p.enrol(resp, c, t)
}

func (p *nodeFiles) enrol(resp joinResponse, c Config, t authority.JoinToken) error {
	leaf, err := p.ca.IssueNode(p.key.Public(), c.hosts(), time.Now())
	if err != nil {
		return fmt.Errorf("join: issue the node's certificate: %w", err)
	}
	bundle, err := identity.ParseBundle(resp.Bundle)
	if err != nil {
		return fmt.Errorf("join: read the CA bundle: %w", err)
	}
	return p.finish(leaf, bundle, resp.GossipKeys, membership{ClusterID: t.Cluster, ClusterName: resp.ClusterName, NodeName: c.NodeName, Seeds: resp.Seeds, Anchor: t.Anchor, Lineage: resp.Lineage})
}

// maxJoinTokenFile is four times the longest token, which names every voter.
const maxJoinTokenFile = 64 << 10

// readTokenFile reads a join token, which mail programs may have split into lines.
func readTokenFile(path string) (string, error) {
	text, err := readText(path, maxJoinTokenFile)
	if err != nil {
		return "", fmt.Errorf("read the join token: %w", err)
	}
	return strings.Trim(strings.Join(strings.Fields(text), ""), `"'`), nil
}

// askToJoin asks one voter after the other until one lets the node join. It follows their
// answers to the leader, and waits while there is none. A request may be repeated: a node that
// is a member already gets the same answer.
func askToJoin(ctx context.Context, voters []string, ask func(addr string) (joinResponse, error)) (joinResponse, error) {
	errNoAddress := errors.New("no address in the token")
	last := errNoAddress
	for {
		for _, addr := range voters {
			for hops := 0; addr != "" && hops < 3; hops++ {
				resp, err := ask(addr)
				if err == nil && resp.Error != "" {
					err = fmt.Errorf("%s refuses: %s", addr, resp.Error)
				}
				switch {
				case err != nil && resp.Error != "" && !resp.Retry:
					return resp, err
				case err != nil && resp.Error == "" && ctx.Err() != nil && !errors.Is(last, errNoAddress):
					addr = "" // the deadline has cut this attempt short, so an earlier error explains more
				case err != nil:
					last, addr = err, ""
				case resp.Leader != "":
					addr = resp.Leader
				default:
					return resp, nil
				}
			}
		}
		select {
		case <-ctx.Done():
			return joinResponse{}, fmt.Errorf("no node let this one in: %w", last)
		case <-time.After(300 * time.Millisecond): // there may be an election
		}
	}
}

func joinOnce(ctx context.Context, t authority.JoinToken, addr string, req joinRequest) (resp joinResponse, err error) {
	answer, err := sendOver(ctx, func(ctx context.Context) (net.Conn, error) {
		return tlsmux.DialJoin(ctx, addr, func(chain []*x509.Certificate) error { return pinned(chain, t) })
	}, http.MethodPost, joinPath, req)
	if err != nil {
		return resp, err
	}
	defer answer.Body.Close()
	if answer.StatusCode == http.StatusServiceUnavailable {
		return resp, fmt.Errorf("%s: %w", addr, wire.ReadError(answer.StatusCode, answer.Body))
	}
	if err := json.NewDecoder(io.LimitReader(answer.Body, maxJoinBytes)).Decode(&resp); err != nil {
		return resp, fmt.Errorf("%s answers %s: %w", addr, answer.Status, err)
	}
	return resp, nil
}

// pinned checks that the server's certificate was issued by a CA instance in the token.
func pinned(chain []*x509.Certificate, t authority.JoinToken) error {
	for _, ca := range chain {
		if !slices.Contains(t.Pins, wire.CAFingerprint(ca.Raw)) {
			continue
		}
		bundle, err := identity.NewBundle(ca)
		if err != nil {
			return err
		}
		_, err = bundle.VerifyNode(chain, t.Cluster, time.Now())
		return err
	}
	return errors.New("whoever answers shows no CA instance that the token pins: this is not the cluster the token is for, or the token is old")
}

// joinHandler serves the join protocol.
type joinHandler struct {
	config  Config
	service *authority.Service
	node    *cluster.Node
	files   *nodeFiles
	ring    *keyring.Ring
	issuer  *nodecert.Issuer
	log     *slog.Logger
}

var joinRoutes = map[string]func(*joinHandler, http.ResponseWriter, *http.Request){
	"GET " + standingPath:    (*joinHandler).serveRemovalStatus,
	"POST " + joinPath:       (*joinHandler).serveJoin,
	"POST " + bootstrap.Path: (*joinHandler).serveBootstrap,
}

func newJoinServer(h http.Handler, log *slog.Logger) *http.Server {
	return &http.Server{Handler: transport.LimitAnonymous(h), ConnContext: bootstrap.ConnContext, ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 10 * time.Second,
		MaxHeaderBytes: 8 << 10, ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug)}
}

func (d *joinHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	serve, ok := joinRoutes[r.Method+" "+r.URL.Path]
	if !ok {
		serve = (*joinHandler).serveJoin // which rejects other paths in the protocol's format
	}
	serve(d, w, r)
}

func (d *joinHandler) serveJoin(w http.ResponseWriter, r *http.Request) {
	var req joinRequest
	dec := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxJoinBytes))
	dec.DisallowUnknownFields()
	resp := joinResponse{}
	if err := dec.Decode(&req); err != nil || r.URL.Path != joinPath || r.Method != http.MethodPost {
		w.WriteHeader(http.StatusBadRequest)
		resp.Error = "this is no join request"
	} else {
		resp = d.handleJoin(r.Context(), req, r.RemoteAddr)
	}
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(resp); err != nil {
		d.log.Debug("answer a joiner", "err", err)
	}
}

func (d *joinHandler) handleJoin(ctx context.Context, req joinRequest, remote string) joinResponse {
	sum := sha256.Sum256(req.SPKI)
	_, err := x509.ParsePKIXPublicKey(req.SPKI)
	if err != nil || hex.EncodeToString(sum[:]) != string(req.Node.ID) {
		return joinResponse{Error: "the identity key is not the node's"}
	}
	if _, err := d.service.Join(ctx, req.TokenID, req.Node, req.Proof, remote); err != nil {
		if errors.Is(err, ledger.ErrNotLeader) {
			leader := d.node.Leadership().Leader
			if addr, ok := d.node.AddressOf(leader); ok {
				resp := joinResponse{Leader: addr}
				if n := d.node.View().Node(leader); n != nil && n.Voter && !n.Distrusted() { // as in a new token
					resp.LeaderPin = wire.CAFingerprint(n.CACert)
				}
				return resp
			}
			return joinResponse{Error: "no leader is known: try again in a few seconds", Retry: true}
		}
		d.log.Warn("a node was not let in", "node", req.Node.Name, "err", err)
		return joinResponse{Error: err.Error(), Retry: transport.Failure(err).Retryable}
	}
	bundle, err := d.issuer.Bundle()
	if err != nil {
		return joinResponse{Error: err.Error()}
	}
	v := d.service.View()
	gossip, err := d.ring.Share(v, req.Node.ID)
	if err != nil {
		return joinResponse{Error: err.Error()}
	}
	d.log.Info("a node joined", "node", req.Node.Name)
	now := v.Node(req.Node.ID)
	lineage, err := d.files.member.Lineage.Extend(d.files.key.Signer(), d.files.member.ClusterID, now.ID, now.Joined.At)
	if err != nil {
		return joinResponse{Error: err.Error()}
	}
	welcome := Welcome{now.Signer, now.Vote}
	if now.Voter { // it has replaced a voter, and Raft's configuration follows
		welcome.Vote = lifecycle.VoteSoon
	}
	return joinResponse{Welcome: welcome, ClusterName: d.files.member.ClusterName, Bundle: bundle.PEM(), Seeds: d.node.Members(), GossipKeys: gossip, Lineage: lineage}
}
