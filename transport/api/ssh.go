package api

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	declare(posting("ssh.sign", wire.PathSSH, "Issue an SSH certificate, for people or for a host", (*call).signSSH).ofKind(sign, wire.MaxSignBytes).answers(of[wire.SSHCertificate]()))
	declare(posting("ssh.renew", wire.PathRenewSSH, "Renew an SSH host certificate with its own key", (*call).renewSSH).ofKind(open, wire.MaxSignBytes).answers(of[wire.SSHCertificate]()))
}

func (c *call) signSSH(in *wire.SignSSH) (any, error) {
	service, err := c.issuing()
	if err != nil {
		return nil, err
	}
	key, err := userinput.SSHPublicKey("public_key", []byte(in.PublicKey))
	if err != nil {
		return nil, wire.Errorf(wire.Invalid, "%v", err)
	}
	c.signsWith.key = lifecycle.KeyID(c.name())
	is, err := service.IssueSSH(c.r.Context(), issuing.SSHOrder{Caller: c.caller, RequestID: c.requestID, ReceivedAt: c.receivedAt, Key: c.name(), PublicKey: key,
		Logins: in.Logins, Hosts: in.Hosts, TTL: in.TTL, Profile: in.Profile, Extensions: in.Extensions})
	if err != nil {
		return nil, err
	}
	return c.issuedSSH(c.name(), is)
}

func (c *call) renewSSH(in *wire.RenewSSH) (any, error) {
	if err := c.takeRequestID(); err != nil {
		return nil, err
	}
	service, err := c.issuing()
	if err != nil {
		return nil, err
	}
	serial, err := lifecycle.ParseSerial(c.name())
	if err != nil {
		return nil, wire.Errorf(wire.Invalid, "%v", err)
	}
	c.signsWith.unknown = true
	is, err := service.RenewSSH(c.r.Context(), issuing.SSHRenewal{Serial: serial, Proof: in.Proof, At: in.At.Instant(), RequestID: c.requestID, TTL: in.TTL,
		ReceivedAt: service.Elapsed(), Remote: c.r.RemoteAddr, Authenticate: c.identifyRenewer})
	if err != nil {
		return nil, c.limitFailedProofs(err)
	}
	old, err := c.Service.View().Certificate(serial)
	if err != nil || old == nil {
		return nil, cmp.Or[error](err, wire.Errorf(wire.CertificateNotFound, "certificate %s is no longer recorded", serial))
	}
	return c.issuedSSH(string(old.Issuer), is)
}

// issuedSSH encodes a certificate of the CA key for the caller who requested it.
func (c *call) issuedSSH(key string, is *issuing.Issued) (any, error) {
	facts, err := lifecycle.ReadSSHCertificate(is.DER)
	if err != nil {
		return nil, err
	}
	c.markReplay(is.Replayed)
	v := c.Service.View()
	c.snap.View, c.recorded = v, is.Index
	w := wire.SSHCertificate{Serial: is.Serial.String(), Key: key, Node: nodeName(v, is.Node), Profile: is.Profile, Logins: facts.Names, Index: is.Index, RequestID: c.requestID,
		NotBefore: wire.Time(facts.NotBefore), NotAfter: wire.Time(facts.NotAfter), Position: transport.Position(v.Position())}
	if facts.Host {
		w.Logins, w.Hosts = nil, facts.Names
	}
	if w.Certificate, err = sshLine(is.DER); err != nil {
		return nil, err
	}
	w.Unstored = is.Unstored
	return w, c.boundRelease(is)
}

// sshLine returns an SSH certificate in its file format, followed by the name that sshd logs.
func sshLine(blob []byte) (string, error) {
	facts, err := lifecycle.ReadSSHCertificate(blob)
	if err != nil {
		return "", err
	}
	keyType := blob[4:][:binary.BigEndian.Uint32(blob)] // the first field, which was just read
	return string(keyType) + " " + base64.StdEncoding.EncodeToString(blob) + " " + facts.ID + "\n", nil
}
