package api

import (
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
		Logins: in.Logins, Hosts: in.Hosts, TTL: in.TTL, Profile: in.Profile})
	if err != nil {
		return nil, err
	}
	facts, err := lifecycle.ReadSSHCertificate(is.DER)
	if err != nil {
		return nil, err
	}
	c.markReplay(is.Replayed)
	v := c.Service.View()
	c.snap.View, c.recorded = v, is.Index
	w := wire.SSHCertificate{Serial: is.Serial.String(), Key: c.name(), Node: nodeName(v, is.Node), Profile: is.Profile, Logins: facts.Names, Index: is.Index, RequestID: c.requestID,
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
