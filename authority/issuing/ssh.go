package issuing

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/signing"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// SSHOrder is a caller's request for an SSH certificate, for people (Logins) or for a host
// (Hosts). The CA is the key itself.
type SSHOrder struct {
	Caller     authority.Caller
	RequestID  string        // UUIDv7; a repeat gets the same certificate
	ReceivedAt time.Duration // reading of Config.Elapsed when the request arrived
	Key        string        // of purpose ssh
	PublicKey  ssh.PublicKey // of the subject
	Profile    string        // "" = ssh-login or ssh-host
	Logins     []string
	Hosts      []string
	TTL        lifecycle.Milliseconds // 0 = the profile's default
	Extensions map[string]string      // see pki.SSHOrder
}

func (o *SSHOrder) digest() [sha256.Size]byte {
	h := sha256.New()
	for _, s := range []string{"ssh", o.Key, fmt.Sprint(o.TTL), fmt.Sprintf("%q", o.Logins), fmt.Sprintf("%q", o.Hosts), string(o.PublicKey.Marshal())} {
		fmt.Fprintf(h, "%d:%s", len(s), s)
	}
	h.Write([]byte(o.Profile))
	if o.Extensions != nil {
		fmt.Fprintf(h, "\x00%q", o.Extensions) // fmt sorts the keys
	}
	return [sha256.Size]byte(h.Sum(nil))
}

// IssueSSH issues an SSH certificate. As with other certificates, it is announced, signed and
// recorded, and the release check follows.
func (s *Service) IssueSSH(ctx context.Context, o SSHOrder) (is *Issued, err error) {
	profile := lifecycle.ProfileSSHLogin
	if len(o.Hosts) > 0 {
		profile = lifecycle.ProfileSSHHost
	}
	profile = cmp.Or(o.Profile, profile)
	defer func() { s.count(o.Key, profile, is, err) }()
	order := Order{Caller: o.Caller, RequestID: o.RequestID, ReceivedAt: o.ReceivedAt, Issuer: o.Key, Profile: profile, TTL: o.TTL}
	digest := o.digest()
	if done, err := s.replay(ctx, &order, digest, "ssh.sign"); done != nil || err != nil {
		return done, err
	}
	return s.retryAfterRotation(ctx, &order, digest, "ssh.sign", func(uint64) (*Issued, error) {
		return s.issue(ctx, &issuance{Order: order, digest: digest[:], verb: "ssh.sign", ssh: &o})
	})
}

// draftSSH decides the content of an SSH certificate and returns its to-be-signed bytes.
func (s *Service) draftSSH(m signing.Authorization, j *issuance) ([]byte, error) {
	profile, err := Profile(m.View, j.Profile)
	if err != nil {
		return nil, err
	}
	if err := checkSSHKey(m.View, j.ssh.PublicKey); err != nil {
		return nil, err
	}
	j.item = s.newItem(j, profile.Name)
	serial := j.item.Serial
	now := serial.At() // a renewal reads the lifetime from it
	j.draft, err = pki.DraftSSH(pki.SSHOrder{Key: j.ssh.PublicKey, Logins: j.ssh.Logins, Hosts: j.ssh.Hosts, Requester: authority.Requester(m.View, m.Key.ID, j.Caller),
		Profile: j.lifetime.apply(profile), Serial: serial, Now: now, TTL: j.TTL, MaxTTL: m.Key.Policy.MaxTTL, CA: m.Instance.SPKI, Extensions: j.ssh.Extensions})
	if err != nil {
		return nil, authority.Refuse(state.CertificateRefused, "chancery profile show "+j.Profile, "%v: nothing was signed", err)
	}
	j.completeItem(m, profile)
	return j.draft.TBS, nil
}

// checkSSHKey refuses a public key that is known to be compromised from its X.509
// certificates. Apply itself compares it with SSH certificates.
func checkSSHKey(v *state.View, key ssh.PublicKey) error {
	k, ok := key.(ssh.CryptoPublicKey)
	if !ok {
		return nil // the key is in a security token, so no X.509 certificate has it
	}
	spki, err := x509.MarshalPKIXPublicKey(k.CryptoPublicKey())
	if err != nil {
		return nil //nolint:nilerr // a key that X.509 does not know has no certificate there
	}
	sum := sha256.Sum256(spki)
	because, err := v.Compromised(sum[:])
	if err == nil && because != "" {
		return authority.Refuse(state.KeyCompromised, "ssh-keygen -t ed25519 makes a new key pair", "%s: nothing was signed", because)
	}
	return err
}
