package daemon

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/cluster/identity"
	"github.com/chancery-project/chancery/fsm/ledger"
	"github.com/chancery-project/chancery/transport/peer"
	"github.com/chancery-project/chancery/transport/wire"
)

// A rescue begins on the admin socket of a machine, which only root can use, and its node
// forwards it to the leader. The request can be repeated, which is how the first machine
// learns of the result.

const (
	adminPathRescue = "/v1/rescue"
	rescueEvery     = 2 * time.Second
)

// rescueRequest is sent by the command line to its node.
type rescueRequest struct {
	Code   string `json:"code,omitempty"` // of a rescue to confirm; "" = begin a new one
	Name   string `json:"name,omitempty"`
	Public []byte `json:"public,omitempty"` // DER SubjectPublicKeyInfo of the new admin's key
}

type rescueAnswer struct {
	Code string `json:"code"`
	authority.RescueState
	Certificate []byte `json:"certificate,omitempty"` // DER, once the rescue is complete
	Bundle      []byte `json:"bundle,omitempty"`      // PEM
}

func (d *Daemon) rescue(ctx context.Context, _ socketPeer, req rescueRequest) (out rescueAnswer, err error) {
	ask := authority.RescueAsk{Code: req.Code, Name: req.Name}
	c := d.node.View().Cluster()
	if c == nil {
		return out, ledger.ErrNotLeader
	}
	var public any
	if req.Code == "" {
		if public, err = x509.ParsePKIXPublicKey(req.Public); err != nil {
			return out, wire.Errorf(wire.Invalid, "this is no public key: %v", err)
		}
		if ask.Cert, err = identity.SPKIHash(public); err != nil {
			return out, err
		}
		ask.Code = authority.RescueCode(c.ID, ask.Name, ask.Cert)
	}
	out.Code = ask.Code
	if out.RescueState, err = d.confirmRescue(ctx, ask); err != nil || !out.Done || public == nil {
		return out, err
	}
	cert, err := d.certify(req.Name, public)
	if err != nil {
		return out, err
	}
	out.Certificate, out.Bundle = cert.Raw, d.cert.Bundle().PEM()
	return out, nil
}

// confirmRescue sends root's request or confirmation to the leader, and signs it if the leader asks.
func (d *Daemon) confirmRescue(ctx context.Context, ask authority.RescueAsk) (authority.RescueState, error) {
	s, err := d.reporter.rescue(ctx, ask)
	if err == nil && s.Unsigned != nil && !s.Done {
		if ask.Signature, err = authority.SignRescue(d.files.key.Signer(), d.node.View(), ask.Code, *s.Unsigned, d.service.Now()); err == nil {
			s, err = d.reporter.rescue(ctx, ask)
		}
		if err == nil && s.Unsigned != nil && !s.Done {
			err = ledger.ErrNotLeader // the rescue started again in between, so the caller retries
		}
	}
	// Another node's refusal arrives as plain text, which would be reported as an internal error.
	if refusal, ok := errors.AsType[*peer.Error](err); ok && refusal.Unwrap() == nil {
		err = wire.Errorf(wire.Invalid, "%s", refusal.Message)
	}
	s.Unsigned = nil
	return s, err
}

// Rescue asks the cluster for a new admin over the socket of this machine's node. It calls
// tell with a code, and waits until root has confirmed the code on enough other voters. Then
// it writes the credential to dir, like Init.
func Rescue(ctx context.Context, socket, dir, name string, tell func(code string, s authority.RescueState)) error {
	if err := checkAdminOut(dir); err != nil {
		return err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return fmt.Errorf("make the admin's key: %w", err)
	}
	spki, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return fmt.Errorf("encode the admin's key: %w", err)
	}
	for said := -1; ; {
		var a rescueAnswer
		err := askSocket(ctx, socket, adminPathRescue, rescueRequest{Name: name, Public: spki}, &a)
		switch {
		case err != nil && wire.CodeOf(err) != wire.NotLeader:
			return err
		case err == nil && a.Done:
			return writeRescued(dir, &a, key)
		case err == nil && len(a.By) != said:
			said = len(a.By)
			tell(a.Code, a.RescueState)
		}
		select {
		case <-ctx.Done():
			return wire.Errorf(wire.NotAvailable, "too few machines have confirmed it in time: nobody was made an admin").WithHint("run it again, and confirm the new code on the others")
		case <-time.After(rescueEvery):
		}
	}
}

func writeRescued(dir string, a *rescueAnswer, key *ecdsa.PrivateKey) error {
	cert, err := x509.ParseCertificate(a.Certificate)
	if err != nil {
		return fmt.Errorf("read the admin's certificate: %w", err)
	}
	bundle, err := identity.ParseBundle(a.Bundle)
	if err != nil {
		return fmt.Errorf("read the CA bundle: %w", err)
	}
	return writeAdmin(dir, bundle, cert, key)
}

// confirmWithin is how long a confirmation waits for a leader.
const confirmWithin = 20 * time.Second

// ConfirmRescue confirms a rescue that was begun on another machine. It waits out an election.
func ConfirmRescue(ctx context.Context, socket, code string) (authority.RescueState, error) {
	for end := time.Now().Add(confirmWithin); ; {
		var a rescueAnswer
		err := askSocket(ctx, socket, adminPathRescue, rescueRequest{Code: code}, &a)
		if wire.CodeOf(err) != wire.NotLeader || time.Now().After(end) {
			return a.RescueState, err
		}
		select {
		case <-ctx.Done():
			return a.RescueState, err
		case <-time.After(rescueEvery):
		}
	}
}
