//go:build linux

package daemon

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestImportedKeySurvivesItsHolder(t *testing.T) {
	f, key, ctx := newAuthzCluster(t), pkitest.Key(t), t.Context()
	n2 := f.join(t, "n2")
	f.setup(t, "/v1/nodes/n2/promote?wait=committed", `{"signer":true}`)
	f.extendSigningDeadlines(t)
	in := client.Import{Name: "rel", PublicKey: spkiOf(t, key),
		Wrap: func(recipient []byte) ([]byte, error) { return envelope.Seal(recipient, key) },
		Create: func(opts ...client.Option) (*wire.Operation, error) {
			return f.admin.CreateKey(ctx, wire.CreateKey{Name: "rel", Purpose: lifecycle.ForArtifact, Owner: "me", BusinessReason: "test",
				Sharing: &wire.Sharing{PublicKey: spkiOf(t, key), Nodes: []string{"n2"}}}, opts...)
		}}

	// A client does not complete an import with another escrow key than its own.
	created, other := must(in.Create(client.Wait(wire.Committed, 0)))(t), in
	other.EscrowKey = []byte("another")
	if _, err := f.admin.ImportKey(ctx, other); err == nil || !strings.Contains(err.Error(), "another escrow key") {
		t.Fatalf("got %v, want an error about the escrow key", err)
	}
	if op := must(f.admin.WaitFor(ctx, created.RequestID, wire.Activated, nil))(t); op.Error == nil || f.view().Key("rel") != nil {
		t.Fatalf("the cancelled import reports %+v, or has left its key", op)
	}

	// An interrupted import is cancelled, and blames no node.
	interrupted, interrupt := context.WithCancel(ctx)
	defer interrupt()
	other = in
	other.Create = func(opts ...client.Option) (*wire.Operation, error) {
		defer interrupt()
		return in.Create(opts...)
	}
	if _, err := f.admin.ImportKey(interrupted, other); !errors.Is(err, context.Canceled) || f.view().Key("rel") != nil {
		t.Fatalf("the interrupted import reports %v, or has left its key", err)
	}

	if op := must(f.admin.ImportKey(ctx, in, client.Wait(wire.Activated, authzTimeout)))(t); !op.Has(wire.Activated) {
		t.Fatalf("the import is not active: %+v", op)
	}
	must(f.admin.ShareKey(ctx, "rel", wire.ShareKey{Node: "n1"}))(t)
	request := must(f.admin.AwaitTransportKey(ctx, "rel", 0, "n1"))(t)
	must(f.admin.DeliverEnvelopes(ctx, "rel", wire.Envelopes{Version: 1, KID: request.KID,
		Envelopes: []wire.Envelope{{Transfer: request.ID, Node: "n1", Data: must(in.Wrap(request.TransportKey))(t)}}}))(t)
	noError(t, f.admin.AwaitHolder(ctx, "rel", 0, "n1"))
	if _, err := f.admin.AwaitTransportKey(ctx, "rel", 0, "n1"); !errors.Is(err, client.ErrAlreadyHolder) {
		t.Errorf("got %v, want ErrAlreadyHolder", err)
	}

	roots := x509.NewCertPool()
	for _, der := range f.view().NodeCAs(0) {
		roots.AddCert(must(x509.ParseCertificate(der))(t))
	}
	both := must(client.New(client.Config{Addrs: []string{n2.config.Advertise.API, f.n1.config.Advertise.API}, CA: roots,
		Certificate: &f.adminCert, Timeout: authzTimeout, AttemptTimeout: authzTimeout}))(t)
	defer both.Close()
	signer, digest := must(both.Signer(ctx, "rel", "n2"))(t), sha256Of(nil)
	sign := func() {
		if !ecdsa.VerifyASN1(&key.PublicKey, digest, must(signer.Sign(nil, digest, crypto.SHA256))(t)) {
			t.Error("the signature does not verify with the imported key")
		}
	}
	sign()
	for _, n := range []authzNode{f.n1, n2} {
		must(both.Sign(ctx, "rel", wire.SignRequest{Message: digest}, client.At(n.config.Advertise.API)))(t)
	}
	pollUntil(t, "both holders have reported their signatures", func() bool { return len(f.view().Tallies("rel")) == 2 })
	n2.shutdown()
	sign()

	// A holder that is down rejects a new shared key, and leaves its name free.
	pollUntil(t, "n2 is unreachable", func() bool { return slices.Contains(f.n1.unavailableNodes(ctx), n2.id()) })
	next := wire.CreateKey{Name: "next", Purpose: lifecycle.ForArtifact, Owner: "me", BusinessReason: "test", Sharing: &wire.Sharing{NoEscrow: true}}
	_, keyErr := f.admin.CreateKey(ctx, next)
	_, issuerErr := f.admin.CreateIssuer(ctx, wire.CreateIssuer{Name: "next", Kind: lifecycle.RootIssuer, Owner: "me", Reason: "test", Sharing: next.Sharing})
	if wire.CodeOf(keyErr) != wire.NotReady || wire.CodeOf(issuerErr) != wire.NotReady {
		t.Errorf("got %v and %v, want not_ready", keyErr, issuerErr)
	}
	next.Sharing.Nodes = []string{"n1"}
	must(f.admin.CreateKey(ctx, next, client.Wait(wire.Committed, 0)))(t)

	f.setup(t, "/v1/consumers", `{"name":"app","owner":"me","keys":["rel"]}`)
	if c := must(f.n1.consumers.Challenge(ctx, f.view(), f.view().Consumer("app"), "rel", "host"))(t); len(c.KIDs) != 1 || len(c.Missing) != 0 {
		t.Errorf("got canaries for %d kids and %+v missing, want one kid", len(c.KIDs), c.Missing)
	}
}
