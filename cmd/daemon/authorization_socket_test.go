//go:build linux

package daemon

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/cluster/disk"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func (f *tenantFixture) adminSocketMatrix() matrix {
	const processes = asRoot | asNodeUser | asOtherUser | asAnonymous
	want := expect{allowed: asRoot | asNodeUser}
	return matrix{entryPoints: slices.Sorted(maps.Keys(f.n1.adminRoutes())), rows: []matrixRow{
		{"/v1/seal", processes, want, func(t *testing.T, c callerSet) response {
			return f.callAdminSocket(t, c, "/v1/seal", `{"key":"bob-revoked","reason":"test"}`)
		}},
		{"/v1/rescue", processes, want, func(t *testing.T, c callerSet) response {
			return f.callAdminSocket(t, c, "/v1/rescue", toJSON(t, rescueRequest{Name: f.uniqueName(), Public: spkiOf(t, pkitest.Key(t))}))
		}},
		{"/v1/backup", processes, want, func(t *testing.T, c callerSet) response {
			recipient := authorizedKey(must(ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(sha256Of([]byte(rand.Text())))))(t))
			f.changeSettings(t, func(s *lifecycle.Settings) { s.Backup = &lifecycle.Backup{Recipients: []string{recipient}} })
			return f.callAdminSocket(t, c, "/v1/backup", `{}`)
		}},
	}}
}

// callAdminSocket uses the real socket for the node's user. Switching users needs root, so for
// the others it calls the socket's handler with the credentials that the kernel would report.
func (f *tenantFixture) callAdminSocket(t *testing.T, c callerSet, path, body string) response {
	testenv.NeedLinux(t, "the admin socket")
	ctx := t.Context()
	switch c {
	case asNodeUser:
		dial := func(ctx context.Context) (net.Conn, error) { return disk.DialSocket(ctx, AdminSocket(f.n1.config)) }
		return readResponse(t, must(sendOver(ctx, dial, http.MethodPost, path, json.RawMessage(body)))(t))
	case asRoot:
		ctx = context.WithValue(ctx, socketPeerKey{}, socketPeer{uid: 0})
	case asOtherUser:
		ctx = context.WithValue(ctx, socketPeerKey{}, socketPeer{uid: uint32(os.Geteuid()) + 1})
	}
	w := httptest.NewRecorder()
	f.n1.admin.Handler.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, path, strings.NewReader(body)))
	return readResponse(t, w.Result())
}
