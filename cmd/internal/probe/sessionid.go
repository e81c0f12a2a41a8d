package probe

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"time"

	"golang.org/x/crypto/cryptobyte"
)

// crypto/tls resumes a TLS 1.2 session only with a ticket, but nginx, Apache and HAProxy also resume one by
// its ID. The two handshakes differ only in the ClientHello. This file therefore reads the ID and the master
// secret of a full handshake, and later makes crypto/tls send that ID beside an empty ticket.

const (
	// sessionIDBytes is the length of the ID in a ClientHello of crypto/tls, and of those of common servers.
	sessionIDBytes = 32
	// maxHelloBytes is the largest TLS record, with its header.
	maxHelloBytes = 5 + 1<<14

	recordTypeHandshake           = 22
	handshakeTypeServerHello      = 2
	extensionExtendedMasterSecret = 23
	sessionStateTypeClient        = 2
)

var errSessionID = errors.New("cannot test the resumption of TLS 1.2 sessions: the server's session ID cannot be read, or does not have 32 bytes")

// A sessionIDConn records what is needed to resume its TLS 1.2 session by ID.
type sessionIDConn struct {
	net.Conn
	unsentID []byte       // the ID that the ClientHello must have
	received []byte       // the first bytes from the server
	keyLog   bytes.Buffer // has the master secret after a full handshake
}

// useSessionID changes the configuration of a connection, so that it resumes the session in cache by its ID.
// If cache has none, it makes the server issue an ID instead of a ticket.
func useSessionID(conn net.Conn, config *tls.Config, cache *sessionCache) *sessionIDConn {
	c := &sessionIDConn{Conn: conn}
	config.KeyLogWriter = &c.keyLog
	if cache.state == nil {
		config.SessionTicketsDisabled = true
		return c
	}
	config.Rand = &helloRandom{sessionID: cache.ticket}
	c.unsentID, cache.ticket = cache.ticket, nil
	return c
}

// Write fails if crypto/tls has ignored helloRandom, because the server would then seem to refuse the session.
func (c *sessionIDConn) Write(b []byte) (int, error) {
	if !bytes.Contains(b, c.unsentID) {
		return 0, errors.New("cannot test the resumption of TLS 1.2 sessions: crypto/tls has not sent the session ID")
	}
	c.unsentID = nil
	return c.Conn.Write(b)
}

func (c *sessionIDConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.received = append(c.received, b[:min(n, maxHelloBytes-len(c.received))]...)
	return n, err
}

// helloRandom is a source of randomness for one handshake. crypto/tls reads the ClientHello's random value
// first, and then its session ID. Only that second value is replaced, so no secret is affected.
type helloRandom struct {
	sessionID []byte
	reads     int
}

func (r *helloRandom) Read(b []byte) (int, error) {
	r.reads++
	if r.reads == 2 && len(b) == len(r.sessionID) {
		return copy(b, r.sessionID), nil
	}
	return rand.Read(b)
}

// session returns the session of a full handshake. It returns nil after a resumed one, and if the server has
// issued no ID.
func (c *sessionIDConn) session(state tls.ConnectionState) (*session, error) {
	if state.DidResume {
		return nil, nil
	}
	hello, ok := parseServerHello(c.received)
	if ok && len(hello.sessionID) == 0 {
		return nil, nil
	}
	if !ok || len(hello.sessionID) != sessionIDBytes {
		return nil, errSessionID
	}
	// The only line is "CLIENT_RANDOM", the client's random value, and the master secret.
	fields := bytes.Fields(c.keyLog.Bytes())
	if len(fields) != 3 {
		return nil, errors.New("cannot test the resumption of TLS 1.2 sessions: crypto/tls has not logged the master secret")
	}
	secret, err := hex.DecodeString(string(fields[2]))
	if err != nil {
		return nil, err
	}
	encoded, err := encodeSessionState(state, secret, hello.hasExtendedMasterSecret)
	if err == nil {
		_, err = tls.ParseSessionState(encoded)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot test the resumption of TLS 1.2 sessions: %w", err)
	}
	return &session{Handle: bytes.Clone(hello.sessionID), State: encoded}, nil
}

type serverHello struct {
	sessionID               []byte
	hasExtendedMasterSecret bool
}

// parseServerHello reads the first message of the first record (RFC 5246, section 7.4.1.3).
func parseServerHello(received cryptobyte.String) (hello serverHello, ok bool) {
	const versionBytes, lengthBytes, randomBytes, suiteAndCompressionBytes = 2, 2, 32, 3
	var recordType, messageType uint8
	var message, sessionID, extensions cryptobyte.String
	ok = received.ReadUint8(&recordType) && recordType == recordTypeHandshake &&
		received.Skip(versionBytes+lengthBytes) &&
		received.ReadUint8(&messageType) && messageType == handshakeTypeServerHello &&
		received.ReadUint24LengthPrefixed(&message) &&
		message.Skip(versionBytes+randomBytes) &&
		message.ReadUint8LengthPrefixed(&sessionID) &&
		message.Skip(suiteAndCompressionBytes)
	if !ok || (!message.Empty() && !message.ReadUint16LengthPrefixed(&extensions)) {
		return hello, false
	}
	hello.sessionID = sessionID
	for !extensions.Empty() {
		var extensionType uint16
		var data cryptobyte.String
		if !extensions.ReadUint16(&extensionType) || !extensions.ReadUint16LengthPrefixed(&data) {
			return hello, false
		}
		if extensionType == extensionExtendedMasterSecret {
			hello.hasExtendedMasterSecret = true
		}
	}
	return hello, true
}

// encodeSessionState returns the input of tls.ParseSessionState for a client's TLS 1.2 session. The source
// of tls.SessionState specifies the encoding, which only grows at its end.
func encodeSessionState(state tls.ConnectionState, masterSecret []byte, isExtended bool) ([]byte, error) {
	addCertificate := func(b *cryptobyte.Builder, c *x509.Certificate) {
		b.AddUint24LengthPrefixed(func(b *cryptobyte.Builder) { b.AddBytes(c.Raw) })
	}
	var b cryptobyte.Builder
	b.AddUint16(state.Version)
	b.AddUint8(sessionStateTypeClient)
	b.AddUint16(state.CipherSuite)
	b.AddUint64(uint64(time.Now().Unix()))
	b.AddUint8LengthPrefixed(func(b *cryptobyte.Builder) { b.AddBytes(masterSecret) })
	b.AddUint24(0) // no extra data
	if isExtended {
		b.AddUint8(1)
	} else {
		b.AddUint8(0)
	}
	b.AddUint8(0) // no early data
	b.AddUint24LengthPrefixed(func(b *cryptobyte.Builder) {
		for _, c := range state.PeerCertificates {
			addCertificate(b, c)
			b.AddUint16(0) // no extensions
		}
	})
	b.AddUint24LengthPrefixed(func(b *cryptobyte.Builder) {
		for _, chain := range state.VerifiedChains {
			b.AddUint24LengthPrefixed(func(b *cryptobyte.Builder) {
				for _, c := range chain[1:] {
					addCertificate(b, c)
				}
			})
		}
	})
	b.AddUint16(uint16(state.CurveID))
	return b.Bytes()
}
