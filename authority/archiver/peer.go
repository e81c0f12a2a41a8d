package archiver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"

	"github.com/chancery-project/chancery/authority/background"
	"github.com/chancery-project/chancery/fsm/archive"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/sshsig"
	"github.com/chancery-project/chancery/fsm/sshsign"
)

// Peers sends requests to the archivers of other nodes.
type Peers interface {
	Write(ctx context.Context, node lifecycle.NodeID, req WriteRequest) (WriteResponse, error)
	BackUp(ctx context.Context, node lifecycle.NodeID, file FileRef) error
	Read(ctx context.Context, node lifecycle.NodeID, req ReadRequest) (ReadResponse, error)
}

// FileRef identifies an archive file in a request.
type FileRef struct {
	ID   lifecycle.ArchiveID `json:"id"`
	Hash []byte              `json:"hash"`
}

// WriteRequest asks a node to write a sealed file, and to verify and sync it.
type WriteRequest struct {
	FileRef
	Index uint64 `json:"index"` // the entry that sealed it
}

// WriteResponse proves that a node has the file.
type WriteResponse struct {
	Signature []byte `json:"signature,omitempty"` // over command.ArchiveStatement
}

// ReadRequest asks a node for a part of its copy of a file.
type ReadRequest struct {
	FileRef
	Offset int64 `json:"offset"`
}

// ReadResponse has chunkBytes of a file, or fewer at its end.
type ReadResponse struct {
	Data []byte `json:"data"`
}

// chunkBytes fits into a peer message after base64 encoding.
const chunkBytes = 180 << 10

func (s *Service) find(ref FileRef) (*lifecycle.Archive, error) {
	a, err := s.Ledger.View().Archive(ref.ID)
	if err == nil && (a == nil || a.Stage == lifecycle.ArchiveOpen || !bytes.Equal(a.Hash, ref.Hash)) {
		err = fmt.Errorf("this node's state has no archive file %.60s with that hash", ref.ID.String())
	}
	return a, err
}

// ServeWrite handles a WriteRequest.
func (s *Service) ServeWrite(ctx context.Context, req WriteRequest) (resp WriteResponse, err error) {
	for index := s.Ledger.View().Position().Index; index < req.Index; index = s.Ledger.View().Position().Index {
		if !background.Wait(ctx, pollInterval, s.Ledger.Changed(index)) {
			return resp, errors.New("this node is catching up")
		}
	}
	a, err := s.find(req.FileRef)
	if err != nil {
		return resp, err
	}
	if err := s.writeSealed(a); err != nil {
		return resp, err
	}
	resp.Signature, err = sshsign.SignWith(s.Key, command.NodeNamespace, command.ArchiveStatement(s.Ledger.View().Cluster(), a))
	return resp, err
}

// ServeBackUp backs up a file that is about to be deleted. This node's clock must agree that the
// file is past retention.
func (s *Service) ServeBackUp(ctx context.Context, file FileRef) error {
	a, err := s.find(file)
	if err != nil {
		return err
	}
	if !s.Ledger.View().PastRetention(a, s.now()) {
		return fmt.Errorf("%s is not past retention on this node", a.FileName())
	}
	return s.BackUp(ctx, a)
}

// ServeRead handles a ReadRequest.
func (s *Service) ServeRead(req ReadRequest) (ReadResponse, error) {
	a, err := s.find(req.FileRef)
	if err != nil {
		return ReadResponse{}, err
	}
	f, err := os.Open(s.Dir.Path(a))
	if err != nil {
		return ReadResponse{}, err
	}
	defer f.Close()
	data := make([]byte, chunkBytes)
	n, err := f.ReadAt(data, req.Offset)
	if err == io.EOF {
		err = nil
	}
	return ReadResponse{Data: data[:n]}, err
}

func (s *Service) members() []*lifecycle.Node {
	return slices.DeleteFunc(s.Ledger.View().Nodes(), func(n *lifecycle.Node) bool { return n.Status == lifecycle.Removed })
}

type reply struct {
	WriteResponse
	node *lifecycle.Node
	err  error
}

// signed reports whether the reply has its node's signature over statement.
func (r *reply) signed(statement []byte) bool {
	key, err := sshsig.Signer(command.NodeNamespace, statement, r.Signature)
	return err == nil && lifecycle.NodeID(key.SPKIHash()) == r.node.ID
}

// requestWrites sends a WriteRequest to every member, including this node.
func (s *Service) requestWrites(ctx context.Context, a *lifecycle.Archive) []reply {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	members, req := s.members(), WriteRequest{FileRef{a.ID, a.Hash}, a.Rev}
	replies := make([]reply, len(members))
	var wg sync.WaitGroup
	for i, n := range members {
		wg.Go(func() {
			r := &replies[i]
			if r.node = n; n.ID == s.Ledger.NodeID() {
				r.WriteResponse, r.err = s.ServeWrite(ctx, req)
			} else {
				r.WriteResponse, r.err = s.Peers.Write(ctx, n.ID, req)
			}
		})
	}
	wg.Wait()
	return replies
}

// requestBackup asks the members in turn to back up a file, and returns the first that has.
func (s *Service) requestBackup(ctx context.Context, a *lifecycle.Archive) (lifecycle.NodeID, error) {
	ctx, cancel := context.WithTimeout(ctx, backupTimeout)
	defer cancel()
	var failures []error
	for _, n := range s.members() {
		var err error
		switch file := (FileRef{a.ID, a.Hash}); {
		case n.Distrusted():
			err = errors.New("quarantined")
		case n.ID == s.Ledger.NodeID():
			err = s.ServeBackUp(ctx, file)
		default:
			err = s.Peers.BackUp(ctx, n.ID, file)
		}
		if err == nil {
			return n.ID, nil
		}
		failures = append(failures, fmt.Errorf("%s: %w", n.Name, err))
	}
	return "", errors.Join(failures...)
}

// fetch copies a file from the first member that has a valid copy. It tries the previous source
// first, so that an unreachable node does not delay every file.
func (s *Service) fetch(ctx context.Context, a *lifecycle.Archive) error {
	members := s.members()
	if i := slices.IndexFunc(members, func(n *lifecycle.Node) bool { return n.ID == s.source }); i > 0 {
		members[0], members[i] = members[i], members[0]
	}
	err := errors.New("the cluster has no other node")
	for _, n := range members {
		if n.ID == s.Ledger.NodeID() {
			continue
		}
		if err = s.Dir.Receive(a, func(w io.Writer) error { return s.download(ctx, w, n.ID, a) }); err == nil {
			s.source = n.ID
			return nil
		}
		err = fmt.Errorf("copy it from %s: %w", n.Name, err)
	}
	return err
}

func (s *Service) download(ctx context.Context, w io.Writer, from lifecycle.NodeID, a *lifecycle.Archive) error {
	for req := (ReadRequest{FileRef: FileRef{a.ID, a.Hash}}); req.Offset <= archive.MaxFileBytes(a); req.Offset += chunkBytes {
		ctx, cancel := context.WithTimeout(ctx, peerTimeout)
		resp, err := s.Peers.Read(ctx, from, req)
		cancel()
		if err != nil {
			return err
		}
		if _, err := w.Write(resp.Data); err != nil || len(resp.Data) < chunkBytes {
			return err
		}
	}
	return archive.ErrAltered
}
