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

// chooseLogins gives each sample the account of its control, unless the URL specifies one. Test certificates
// come first, and always use the test identity.
func (r *round) chooseLogins() {
	r.controls = slices.DeleteFunc(slices.Clone(r.controls), r.isNeedlessControl)
	r.samples, r.controls = testsFirst(r.samples), testsFirst(r.controls)
	for _, it := range slices.Concat(r.controls, r.samples) {
		it.login = it.cert.SSH.ValidPrincipals[0]
		if !it.Test {
			it.login = cmp.Or(r.url.User.Username(), it.login)
		}
	}
	for _, sample := range r.samples {
		if n := slices.IndexFunc(r.controls, func(c *item) bool { return c.cert.Controls(sample.cert) }); n >= 0 && !sample.Test {
			sample.login = r.controls[n].login
		}
	}
}

func testsFirst(items []*item) []*item {
	var tests, others []*item
	for _, it := range items {
		if it.Test {
			tests = append(tests, it)
		} else {
			others = append(others, it)
		}
	}
	return append(tests, others...)
}

// isNeedlessControl reports whether test certificates show everything that a person's certificate could.
// That person may have no account here, and each failed login adds to the penalty of this address.
func (r *round) isNeedlessControl(control *item) bool {
	hasTest := func(items []*item, kid string) bool {
		return slices.ContainsFunc(items, func(it *item) bool { return it.Test && it.KID == kid })
	}
	if control.Test || !hasTest(r.controls, control.KID) {
		return false
	}
	return !slices.ContainsFunc(r.samples, func(sample *item) bool {
		return control.cert.Controls(sample.cert) && !hasTest(r.controls, sample.KID) && !hasTest(r.samples, sample.KID)
	})
}

// sshRepeats is 1 for a sample without a control, because only its acceptance can show something.
func (r *round) sshRepeats(sample *item) int {
	switch {
	case !slices.ContainsFunc(r.controls, func(c *item) bool { return c.controls(sample) }):
		return 1
	case r.identity != "":
		return sshTestRepeats
	}
	return repeats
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
			return verdict{}, forgeryError("the server lets anyone log in without a key")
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
