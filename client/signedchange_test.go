package client

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestSetClusterSignsOnlyWhatWasRead(t *testing.T) {
	stored := lifecycle.DefaultSettings()
	falsified := stored
	falsified.BreakGlass = []string{"intruder"}
	for name, test := range map[string]struct {
		reported lifecycle.Settings
		cluster  string
		want     string // in the error; "" = the change is signed
	}{
		"honest node":      {stored, "c1", ""},
		"falsified values": {falsified, "c1", "differs from what this client last read"},
		"another cluster":  {stored, "c2", "asked for a signature for cluster"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				signed := false
				node := startNode(t, func(w http.ResponseWriter, r *http.Request) {
					switch {
					case r.Method == http.MethodGet:
						answer(w, 1, 9, wire.Cluster{Revision: 8, Settings: test.reported})
					case r.Header.Get(wire.HeaderSignature) != wire.SignatureOffer:
						signed = true
						answer(w, 1, 10, wire.Operation{Complete: true})
					default:
						e := wire.Errorf(wire.SignatureRequired, "sign it")
						e.Signing = &wire.SigningInputs{Cluster: test.cluster, Epoch: 1, Actor: "ops", BaseRevision: 7, Base: command.Marshal(stored),
							Kind: uint16(command.KindSetSettings), Plan: command.Marshal(&command.SetSettings{})}
						w.WriteHeader(e.HTTPStatus())
						if err := json.NewEncoder(w).Encode(e); err != nil {
							t.Error(err)
						}
					}
				})
				c := newClient(t, Config{Addrs: []string{node.URL}, Cluster: "c1", SignAs: func() (ssh.Signer, error) {
					return ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
				}})
				read, err := c.Cluster(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				read.Settings.MaxTokenTTL = lifecycle.Day
				_, err = c.SetCluster(t.Context(), wire.SetCluster{Settings: read.Settings}, IfMatch(7))
				if signed != (test.want == "") || (err == nil) != signed || err != nil && !strings.Contains(err.Error(), test.want) {
					t.Errorf("signed %t with error %v, want error %q", signed, err, test.want)
				}
			})
		})
	}
}

func TestRotationIsSignedAgainOnlyForAnotherVersion(t *testing.T) {
	for name, test := range map[string]struct {
		planned        []uint64 // the version in each request for a signature; then the node accepts
		wantSignatures int
		wantCode       wire.Code
	}{
		"concurrent rotation": {[]uint64{2, 3}, 2, ""},
		"rejected key":        {[]uint64{2, 2}, 1, wire.SignatureRequired},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				planned, signatures := test.planned, 0
				node := startNode(t, func(w http.ResponseWriter, _ *http.Request) {
					if len(planned) == 0 {
						answer(w, 1, 10, wire.Operation{Complete: true})
						return
					}
					e := wire.Errorf(wire.SignatureRequired, "sign it")
					e.Signing = &wire.SigningInputs{Cluster: "c1", Epoch: 1, Actor: "ops",
						Kind: uint16(command.KindPrepareVersion), Plan: command.Marshal(&command.PrepareVersion{Key: "ci", Version: planned[0]})}
					planned = planned[1:]
					w.WriteHeader(e.HTTPStatus())
					if err := json.NewEncoder(w).Encode(e); err != nil {
						t.Error(err)
					}
				})
				c := newClient(t, Config{Addrs: []string{node.URL}, Cluster: "c1", SignAs: func() (ssh.Signer, error) {
					signatures++
					return ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
				}})
				_, err := c.Rotate(t.Context(), "ci", wire.Rotate{})
				if signatures != test.wantSignatures || (err == nil) != (test.wantCode == "") || (err != nil && wire.CodeOf(err) != test.wantCode) {
					t.Errorf("got %d signatures and error %v, want %d and code %q", signatures, err, test.wantSignatures, test.wantCode)
				}
			})
		})
	}
}

func TestRefusedSharedCAIsNotSentUnsigned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := startNode(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get(wire.HeaderSignature) != wire.SignatureOffer { // signatures are optional
				answer(w, 1, 10, wire.Operation{Complete: true})
				return
			}
			sharing := &command.Sharing{Sharing: lifecycle.Sharing{EscrowKey: []byte("the kit's key")}}
			shared := &command.CreateIssuer{Of: lifecycle.RootIssuer, Key: command.CreateKey{Name: "corp", Custody: lifecycle.Shared, Sharing: sharing}}
			e := wire.Errorf(wire.SignatureRequired, "sign it")
			e.Signing = &wire.SigningInputs{Cluster: "c1", Epoch: 1, Actor: "ops", Kind: uint16(command.KindCreateIssuer), Plan: command.Marshal(shared)}
			w.WriteHeader(e.HTTPStatus())
			if err := json.NewEncoder(w).Encode(e); err != nil {
				t.Error(err)
			}
		})
		t.Setenv("SSH_AUTH_SOCK", filepath.Join(t.TempDir(), "agent")) // the client offers to sign, unasked
		c := newClient(t, Config{Addrs: []string{node.URL}, Cluster: "c1"})
		_, err := c.CreateIssuer(t.Context(), wire.CreateIssuer{Name: "corp", Kind: lifecycle.RootIssuer}, RefuseSharedCA())
		if !errors.Is(err, errUnwantedSharing) {
			t.Errorf("got error %v, want %v", err, errUnwantedSharing)
		}
	})
}

func TestProviderKeysFromReadNeedBase(t *testing.T) {
	stored := command.AddIDP{Name: "ci", Issuer: "https://ci.test", Source: lifecycle.FixedKeys}
	change := &command.Change{Body: &stored, Base: command.Base{Content: command.Marshal(stored)}}
	read := wire.IDP{Name: "ci", Issuer: "https://ci.test", Source: lifecycle.FixedKeys}
	if err := new(Client).checkRead(newCall("", "", []Option{BasedOn(&read)}), change); err != nil {
		t.Errorf("with the caller's own keys: %v", err)
	}
	read.Keys = []wire.IDPKey{{KID: "a", PublicKey: "AA=="}}
	if err := new(Client).checkRead(newCall("", "", []Option{BasedOn(&read)}), change); wire.CodeOf(err) != wire.PreconditionFailed {
		t.Errorf("with keys from the read: got %v, want precondition_failed", err)
	}
}
