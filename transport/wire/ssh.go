package wire

import "github.com/chancery-project/chancery/fsm/lifecycle"

// SignSSH asks for an SSH certificate for a person (logins) or a host (hosts). OpenSSH calls
// a login a principal.
type SignSSH struct {
	PublicKey string                 `json:"public_key"` // in the format of OpenSSH
	Logins    []string               `json:"logins,omitempty"`
	Hosts     []string               `json:"hosts,omitempty"`
	TTL       lifecycle.Milliseconds `json:"ttl,omitempty"`     // 0 = as the profile says, otherwise 8h for people and 30d for hosts
	Profile   string                 `json:"profile,omitempty"` // "" = ssh-login or ssh-host

	// Extensions limits a user certificate to these of the profile's extensions, such as
	// {"permit-pty": ""}. If it is absent, the certificate has all of them. It always has the profile's
	// vendor extensions.
	Extensions map[string]string `json:"extensions,omitzero"`
}

// PathRenewSSH takes a RenewSSH and returns an SSHCertificate. The name is the serial number that
// follows the slash in the certificate's key ID.
const PathRenewSSH = "/v1/certificates/{name}/renew-ssh"

// RenewSSH requests the successor of an SSH host certificate. The proof replaces any other
// credential. It is an SSH signature (RFC 4253 section 6.6, but not ssh-rsa) with the certificate's
// key over these lines, each with its line break:
//
//	chancery-ssh-renewal/1
//	certificate-sha256: HEX of the certificate, in the SSH wire format
//	request: REQUEST_ID, as in the header Chancery-Request-Id
//	at: AT, as below
type RenewSSH struct {
	At    Time                   `json:"at"`
	Proof []byte                 `json:"proof"`         // base64
	TTL   lifecycle.Milliseconds `json:"ttl,omitempty"` // 0 = the old certificate's lifetime
}

// SSHCertificate is an SSH certificate that was issued.
type SSHCertificate struct {
	Serial      string   `json:"serial"`
	Certificate string   `json:"certificate"` // one line: the content of id_ed25519-cert.pub
	Key         string   `json:"key"`         // the key that signed it
	Node        string   `json:"node"`
	Profile     string   `json:"profile"`
	Logins      []string `json:"logins,omitempty"`
	Hosts       []string `json:"hosts,omitempty"`
	NotBefore   Time     `json:"not_before"`
	NotAfter    Time     `json:"not_after"`
	Index       uint64   `json:"index"`
	RequestID   string   `json:"request_id"`
	Position    Position `json:"position"`
	Unstored    bool     `json:"unstored,omitempty"` // the cluster has no record of it, and index is 0
}
