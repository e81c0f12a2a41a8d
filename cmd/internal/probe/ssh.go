package probe

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"golang.org/x/crypto/ssh"
)

// authFailPenalty is the default of OpenSSH 9.8 and later. It adds up the penalties of an address, and
// from 15 seconds on refuses all its connections, including those of real users.
const authFailPenalty = 5 * time.Second

// chooseLogins gives each sample the account of its control, unless the URL specifies one.
func (r *round) chooseLogins() {
	for _, it := range slices.Concat(r.controls, r.samples) {
		it.login = cmp.Or(r.url.User.Username(), it.cert.SSH.ValidPrincipals[0])
	}
	for _, sample := range r.samples {
		if n := slices.IndexFunc(r.controls, func(c *item) bool { return c.cert.Controls(sample.cert) }); n >= 0 {
			sample.login = r.controls[n].login
		}
	}
}

// sshQueries is the protocol for ssh URLs. It asks whether the server would accept a certificate
// (RFC 4252, section 7), which needs no private key. Each connection has one query, to stay below
// MaxAuthTries. The host key is not verified, because the agent has no record of it.
func (p *Prober) sshQueries(_ context.Context, it *item) (offer, error) {
	return func(ctx context.Context) (verdict, error) {
		p.sleep(ctx, p.pause)
		raw, done, err := p.dial(ctx)
		if err != nil {
			return verdict{}, err
		}
		defer done()
		conn := &versionConn{Conn: raw}
		var v verdict
		// The client requests a signature after an acceptance, and the next signer's key after a rejection.
		signers := []ssh.Signer{
			&querySigner{key: it.cert.SSH, onSign: func() { v = verdict{outcome: accepted} }},
			&querySigner{key: it.cert.SSH, onPublicKey: func() {
				v = verdict{failed, "the login is denied"}
				done()
			}},
		}
		_, _, _, err = ssh.NewClientConn(conn, p.address, &ssh.ClientConfig{User: it.login, Auth: []ssh.AuthMethod{ssh.PublicKeys(signers...)},
			HostKeyCallback: ssh.InsecureIgnoreHostKey(), ClientVersion: "SSH-2.0-chancery-probe"})
		if conn.penalizes() {
			p.pause = authFailPenalty
		}
		switch {
		case err == nil:
			return verdict{}, errors.New("the server lets anyone log in without a key")
		case v.outcome == unclear:
			return verdict{}, fmt.Errorf("sshd must allow public keys, MaxAuthTries 2 and this address (PerSourcePenaltyExemptList): %w", err)
		}
		return v, nil
	}, nil
}

// querySigner has no private key. It implements ssh.AlgorithmSigner, or an RSA certificate would be
// offered with SHA-1, which servers reject.
type querySigner struct {
	key                 ssh.PublicKey
	onPublicKey, onSign func()
}

func (s *querySigner) PublicKey() ssh.PublicKey {
	if s.onPublicKey != nil {
		s.onPublicKey()
	}
	return s.key
}

func (s *querySigner) Sign(random io.Reader, data []byte) (*ssh.Signature, error) {
	return s.SignWithAlgorithm(random, data, "")
}

func (s *querySigner) SignWithAlgorithm(io.Reader, []byte, string) (*ssh.Signature, error) {
	if s.onSign != nil {
		s.onSign()
	}
	return nil, errors.ErrUnsupported
}

// versionConn records the server's first line, which package ssh only reveals after a login.
type versionConn struct {
	net.Conn
	line []byte // not written after its newline, which precedes the client's goroutines
}

func (c *versionConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if !bytes.Contains(c.line, []byte("\n")) {
		c.line = append(c.line, b[:n]...)
	}
	return n, err
}

func (c *versionConn) penalizes() bool {
	var major, minor int
	_, err := fmt.Sscanf(string(c.line), "SSH-2.0-OpenSSH_%d.%d", &major, &minor)
	return err == nil && (major > 9 || major == 9 && minor >= 8)
}
