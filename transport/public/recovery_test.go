package public

import (
	"crypto/x509"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/authority/publish/krl"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func (s *site) wantStatus(status int, paths ...string) {
	s.t.Helper()
	for _, path := range paths {
		if w := s.ask(http.MethodGet, path); w.Code != status {
			s.t.Errorf("%s: got %d %.200q, want %d", path, w.Code, w.Body, status)
		}
	}
}

func TestHeldKeysAreNotServed(t *testing.T) {
	s := start(t)
	held := s.create("web", lifecycle.ForToken, func(p *lifecycle.Policy) { p.Publish, p.Issuer = true, "https://example.com" })
	s.create("fast", lifecycle.ForToken, func(p *lifecycle.Policy) { p.Publish, p.AfterRecovery = true, lifecycle.SignAfterRecovery })
	s.create("hosts", lifecycle.ForSSH, nil)
	paths := []string{wire.PathWellKnownJWKS, wire.Path(wire.PathKeyJWKS, "web"), "/keys/web/" + held.KID + ".pem", "/keys/hosts/krl",
		"/.well-known/openid-configuration", "/issuers/web/spiffe.json", "/issuers/fast/spiffe.json?jwt=web"}
	s.wantStatus(http.StatusOK, paths...)
	s.ledger.Must(t, &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Held: true})
	s.wantStatus(http.StatusServiceUnavailable, paths...)
	s.refused(s.ask(http.MethodGet, wire.Path(wire.PathTrustSet, "web")), wire.RecoveryUnconfirmed)
	s.wantStatus(http.StatusOK, wire.Path(wire.PathKeyJWKS, "fast"), "/issuers/fast/spiffe.json")
	s.ledger.Must(t, &command.ConfirmRecovery{Epoch: 2, Comment: "checked"})
	s.wantStatus(http.StatusOK, paths...)
	if list, err := krl.Parse(s.ask(http.MethodGet, "/keys/hosts/krl").Body.Bytes()); err != nil || list.Version < 1<<40 {
		t.Errorf("the KRL's version must exceed any lost log index: %+v, %v", list, err)
	}
}

func TestCRLFromBeforeRecoveryIsReplaced(t *testing.T) {
	q := settle(t)
	lists := []string{crl.Path(pkitest.CorpName, q.Corp[0].KID, 0), "/crl/corp.pem"}
	anchors := []string{"/roots.pem", "/issuers/corp/chain.pem", "/issuers/corp/spiffe.json"}
	q.Ledger.Pass(t, time.Minute)
	q.Ledger.Must(t, &command.BeginEpoch{Epoch: 2, Incarnation: "0011223344556677", Held: true})
	q.maker.RunDue(t.Context())
	q.wantStatus(http.StatusServiceUnavailable, append(lists, anchors...)...)
	q.Ledger.Must(t, &command.ConfirmRecovery{Epoch: 2, Comment: "checked"})
	q.wantStatus(http.StatusServiceUnavailable, lists...)
	q.maker.RunDue(t.Context())
	q.wantStatus(http.StatusOK, append(lists, anchors...)...)
	if list, err := x509.ParseRevocationList(q.ask(http.MethodGet, lists[0]).Body.Bytes()); err != nil || list.Number.BitLen() < 40 {
		t.Errorf("the CRL's number must exceed any lost one: %+v, %v", list, err)
	}
}

func TestTileRevalidationDetectsOtherHistory(t *testing.T) {
	lost, restored := start(t), start(t)
	lost.create("a", lifecycle.ForToken, nil)
	restored.create("b", lifecycle.ForToken, nil)
	path := fmt.Sprint("/log/tile/0/000.p/", lost.ledger.View().Position().LogSize)
	etag := lost.ask(http.MethodGet, path).Header().Get("Etag")
	for s, want := range map[*site]int{lost: http.StatusNotModified, restored: http.StatusOK} {
		if w := s.ask(http.MethodGet, path, "If-None-Match", etag); w.Code != want {
			t.Errorf("got %d, want %d", w.Code, want)
		}
	}
}
