//go:build linux

package daemon

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
	sshagent "golang.org/x/crypto/ssh/agent"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/agent"
	"github.com/chancery-project/chancery/cmd/agent/p11kit"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// The agent has no permissions of its own. Each caller runs one with its own token, and the
// directory of the sockets keeps other local users out.

// connectAgent starts an agent in a directory with the given mode and connects to a socket.
func connectAgent(t *testing.T, surface agent.Surface, socket string, mode os.FileMode) (net.Conn, error) {
	dir := must(os.MkdirTemp("", "agent"))(t) // t.TempDir is too long for a socket
	noError(t, os.Chmod(dir, mode))
	r, w := io.Pipe()
	var running sync.WaitGroup
	running.Go(func() { w.CloseWithError(agent.Run(t.Context(), dir, w, surface)) })
	t.Cleanup(func() {
		running.Wait()
		noError(t, os.RemoveAll(dir))
	})
	if _, err := r.Read(make([]byte, 4096)); err != nil { // it prints its variables once it listens
		return nil, err
	}
	conn := must(net.Dial("unix", filepath.Join(dir, socket)))(t)
	t.Cleanup(func() { noError(t, conn.Close()) })
	return conn, conn.SetDeadline(time.Now().Add(authzTimeout))
}

func (f *tenantFixture) agentClient(t *testing.T, c callerSet) *client.Client {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(f.n1.cert.Bundle().PEM())
	return must(client.New(client.Config{Addrs: []string{f.n1.config.Advertise.API}, CA: roots, Token: f.credential(c).token, Dial: f.dialer().DialContext,
		Timeout: authzTimeout, AttemptTimeout: authzTimeout, SignDeadline: authzTimeout}))(t)
}

func agentStartFailure(err error) response {
	if strings.Contains(err.Error(), "chmod 700") {
		return response{"shared directory", err.Error()}
	}
	return response{outcome(wire.CodeOf(err)), err.Error()}
}

func (f *tenantFixture) sshAgentMatrix() matrix {
	type request func(t *testing.T, a sshagent.ExtendedAgent, key ssh.PublicKey) error
	in := func(mode os.FileMode, send request) sendFunc {
		return func(t *testing.T, c callerSet) response {
			sdk, o := f.agentClient(t, c), f.target(c)
			conn, err := connectAgent(t, &agent.SSH{Log: f.n1.log, Certify: func(_ context.Context, key ssh.PublicKey) (*ssh.Certificate, error) {
				issued, err := sdk.SignSSH(t.Context(), o.name+"-ssh", wire.SignSSH{PublicKey: string(ssh.MarshalAuthorizedKey(key)), Logins: []string{o.name}})
				if err != nil {
					return nil, err
				}
				return userinput.SSHCertificate("response", []byte(issued.Certificate))
			}}, "ssh", mode)
			if err != nil {
				return agentStartFailure(err)
			}
			a := sshagent.NewClient(conn)
			if err := send(t, a, must(a.List())(t)[0]); err != nil {
				return response{"agent failure", err.Error()}
			}
			return response{outcome: allowed}
		}
	}
	type keyring = sshagent.ExtendedAgent
	row := func(name string, owner outcome, send request) matrixRow {
		return matrixRow{name, allTenants | asSession, expect{owner: asOwner}, in(0o700, send)}
	}
	list := func(_ *testing.T, a keyring, _ ssh.PublicKey) error { return errorOf(a.List()) }
	m := matrix{rejections: expect{unauthenticated: noCredential}, rows: []matrixRow{
		row("List", allowed, list),
		{"List: directory open to other users", asOwner, expect{"shared directory": asOwner}, in(0o711, list)},
		row("Signers", allowed, func(_ *testing.T, a keyring, _ ssh.PublicKey) error { return errorOf(a.Signers()) }),
		row("Sign", allowed, func(_ *testing.T, a keyring, k ssh.PublicKey) error { return errorOf(a.Sign(k, nil)) }),
		row("Sign: another key", "agent failure", func(t *testing.T, a keyring, _ ssh.PublicKey) error {
			return errorOf(a.Sign(newSSHKey(t).PublicKey(), nil))
		}),
		row("SignWithFlags", allowed, func(_ *testing.T, a keyring, k ssh.PublicKey) error { return errorOf(a.SignWithFlags(k, nil, 0)) }),
		row("Add", "agent failure", func(t *testing.T, a keyring, _ ssh.PublicKey) error {
			return a.Add(sshagent.AddedKey{PrivateKey: pkitest.Key(t)})
		}),
		row("Remove", "agent failure", func(_ *testing.T, a keyring, k ssh.PublicKey) error { return a.Remove(k) }),
		row("RemoveAll", "agent failure", func(_ *testing.T, a keyring, _ ssh.PublicKey) error { return a.RemoveAll() }),
		row("Lock", "agent failure", func(_ *testing.T, a keyring, _ ssh.PublicKey) error { return a.Lock([]byte("test")) }),
		row("Unlock", "agent failure", func(_ *testing.T, a keyring, _ ssh.PublicKey) error { return a.Unlock([]byte("test")) }),
		row("Extension", "agent failure", func(_ *testing.T, a keyring, _ ssh.PublicKey) error { return errorOf(a.Extension("query", nil)) }),
	}}
	for method := range reflect.TypeFor[keyring]().Methods() {
		m.entryPoints = append(m.entryPoints, method.Name)
	}
	return m
}

func errorOf[T any](_ T, err error) error { return err }

// p11Call is a request of p11-kit's RPC protocol.
type p11Call struct {
	number    uint32
	signature string
	args      [][]byte
}

func (p p11Call) send(t *testing.T, conn net.Conn) response {
	body := slices.Concat(be32(p.number), lengthPrefixed([]byte(p.signature)), slices.Concat(p.args...))
	must(conn.Write(slices.Concat(be32(1), be32(0), lengthPrefixed(body))))(t)
	var header [3]uint32
	noError(t, binary.Read(conn, binary.BigEndian, &header))
	reply := make([]byte, header[2])
	must(io.ReadFull(conn, reply))(t)
	if binary.BigEndian.Uint32(reply) == p.number {
		return response{outcome: allowed}
	}
	return response{outcome: outcome(fmt.Sprintf("CKR %#x", binary.BigEndian.Uint64(reply[len(reply)-8:])))}
}

func (f *tenantFixture) p11kitMatrix() matrix {
	const (
		functionFailed outcome = "CKR 0x6"
		callers                = allTenants | asSession | asAuditor
		readers                = asOwner | asSession | asAuditor
	)
	call := func(number uint32, signature string, args ...[]byte) p11Call { return p11Call{number, signature, args} }
	array := func(b []byte) []byte { return append([]byte{1}, lengthPrefixed(b)...) }
	slot, session, privateKey, room, digest := be64(0), be64(1), be64(1), be32(128), array(sha256Of(nil))
	const ecdsaMechanism = 0x1041
	initialize, open := call(1, "ayyay", array(nil), []byte{0}, array(nil)), call(10, "uu", slot, be64(4))
	signInit, update := call(42, "uMu", session, be32(ecdsaMechanism), be32(0), privateKey), call(44, "uay", session, digest)
	sign, final := call(43, "uayfy", session, digest, room), call(45, "ufy", session, room)

	// row tests the last of its calls. If loadedBy is set, that caller loads the key, as if the
	// agent had done so before its principal lost access.
	row := func(name string, want expect, loadedBy callerSet, calls ...p11Call) matrixRow {
		last := len(calls) - 1
		return matrixRow{fmt.Sprintf("%d: %s", calls[last].number, name), callers, want, func(t *testing.T, c callerSet) response {
			surface := pkcs11Surface(f.agentClient(t, cmp.Or(loadedBy, c)), f.agentClient(t, c), f.target(c).name+"-key")
			conn, err := connectAgent(t, surface, "pkcs11", 0o700)
			if err != nil {
				return agentStartFailure(err)
			}
			version := []byte{0}
			must(conn.Write(version))(t)
			must(io.ReadFull(conn, version))(t)
			for _, p := range append([]p11Call{initialize, open}, calls[:last]...) {
				if r := p.send(t, conn); r.outcome != allowed {
					t.Fatalf("call %d: %s", p.number, r.outcome)
				}
			}
			return calls[last].send(t, conn)
		}}
	}
	read := func(name string, calls ...p11Call) matrixRow { return row(name, expect{allowed: readers}, 0, calls...) }
	onlyOwnerSigns := expect{allowed: asOwner, functionFailed: callers &^ asOwner}
	m := matrix{rejections: expect{unauthenticated: noCredential}, rows: []matrixRow{
		read("C_Initialize", initialize),
		read("C_Finalize", call(2, "")),
		read("C_GetInfo", call(3, "")),
		read("C_GetSlotList", call(4, "yfu", []byte{1}, room)),
		read("C_GetSlotInfo", call(5, "u", slot)),
		read("C_GetTokenInfo", call(6, "u", slot)),
		read("C_GetMechanismList", call(7, "ufu", slot, room)),
		read("C_GetMechanismInfo", call(8, "uu", slot, be64(ecdsaMechanism))),
		read("C_OpenSession", open),
		read("C_CloseSession", call(11, "u", session)),
		read("C_CloseAllSessions", call(12, "u", slot)),
		read("C_GetSessionInfo", call(13, "u", session)),
		read("C_Login", call(18, "uuay", session, be64(1), array(nil))),
		read("C_Logout", call(19, "u", session)),
		read("C_GetAttributeValue", call(24, "uufA", session, privateKey, be32(1), be32(0), room)),
		read("C_FindObjectsInit", call(26, "uaA", session, be32(0))),
		read("C_FindObjects", call(27, "ufu", session, room)),
		read("C_FindObjectsFinal", call(28, "u", session)),
		read("C_SignInit", signInit),
		read("C_SignUpdate", signInit, update),
		row("C_Sign", onlyOwnerSigns, asAuditor, signInit, sign),
		row("C_SignFinal", onlyOwnerSigns, asAuditor, signInit, update, final),
	}}
	for _, number := range p11kit.Calls() {
		m.entryPoints = append(m.entryPoints, fmt.Sprint(number))
	}
	return m
}

// pkcs11Surface sends the same API requests as chancery agent --pkcs11.
func pkcs11Surface(reader, signer *client.Client, name string) agent.Surface {
	sign := func(ctx context.Context, h lifecycle.Hash, digest []byte) ([]byte, error) {
		s, err := signer.Sign(ctx, name, wire.SignRequest{Digest: digest, Hash: h, Format: wire.FormatRaw})
		if err != nil {
			return nil, err
		}
		return s.Signature, nil
	}
	return &agent.PKCS11{Log: slog.New(slog.DiscardHandler), Load: func(ctx context.Context) (*p11kit.Token, error) {
		k, err := reader.Key(ctx, name)
		if err != nil {
			return nil, err
		}
		key, err := userinput.PublicKey("response", []byte(k.Versions[0].Instances[0].PEM))
		return &p11kit.Token{Label: name, Public: key, Sign: sign}, err
	}}
}
