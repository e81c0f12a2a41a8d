package daemon

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chancery-project/chancery/authority/archiver"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/peer"
)

const (
	verbWriteArchive  = "write-archive"
	verbReadArchive   = "read-archive"
	verbBackUpArchive = "back-up-archive"
)

func (d *Daemon) startArchiver(ctx context.Context) {
	s := archiver.New(archiver.Config{Ledger: &audited{d.node, d.journal}, Key: d.files.key.Signer(), Dir: d.archive, Peers: archivePeers{d.client},
		BackUp: d.backUpArchive, Full: d.full.Load, Clock: time.Now, Log: d.log})
	d.archiver.Store(s)
	d.background(func() { s.Run(ctx) })
	d.metrics.MustRegister(
		archiveGauge("chancery_archive_files", "Number of archive files that this node should have.", s, func(s archiver.Status) int64 { return int64(s.Files) }),
		archiveGauge("chancery_archive_unavailable_files", "Number of archive files that are missing or damaged on this node.", s, func(s archiver.Status) int64 { return int64(s.Unavailable) }),
		archiveGauge("chancery_archive_size_bytes", "Size of this node's archive files.", s, func(s archiver.Status) int64 { return s.Bytes }))
}

func archiveGauge(name, help string, s *archiver.Service, value func(archiver.Status) int64) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(value(s.Status())) })
}

func (d *Daemon) backUpArchive(ctx context.Context, a *lifecycle.Archive) error {
	s := d.backups.Load()
	if s == nil {
		return errors.New("it has no backup directory")
	}
	return s.BackUpArchive(ctx, a)
}

func serveArchive(s *peer.Server, a *archiver.Service) {
	peer.Handle(s, verbWriteArchive, func(ctx context.Context, _ peer.From, req archiver.WriteRequest) (archiver.WriteResponse, error) {
		return a.ServeWrite(ctx, req)
	})
	peer.Handle(s, verbReadArchive, func(_ context.Context, _ peer.From, req archiver.ReadRequest) (archiver.ReadResponse, error) {
		return a.ServeRead(req)
	})
	peer.Handle(s, verbBackUpArchive, func(ctx context.Context, _ peer.From, file archiver.FileRef) (empty, error) {
		return empty{}, a.ServeBackUp(ctx, file)
	})
}

// archivePeers implements archiver.Peers.
type archivePeers struct{ client *peer.Client }

func (p archivePeers) Write(ctx context.Context, node lifecycle.NodeID, req archiver.WriteRequest) (archiver.WriteResponse, error) {
	return peer.Call[archiver.WriteRequest, archiver.WriteResponse](ctx, p.client, node, verbWriteArchive, req)
}

func (p archivePeers) Read(ctx context.Context, node lifecycle.NodeID, req archiver.ReadRequest) (archiver.ReadResponse, error) {
	return peer.Call[archiver.ReadRequest, archiver.ReadResponse](ctx, p.client, node, verbReadArchive, req)
}

func (p archivePeers) BackUp(ctx context.Context, node lifecycle.NodeID, file archiver.FileRef) error {
	_, err := peer.Call[archiver.FileRef, empty](ctx, p.client, node, verbBackUpArchive, file)
	return err
}
