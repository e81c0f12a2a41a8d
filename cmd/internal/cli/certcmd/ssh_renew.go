package certcmd

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/shell"
	"github.com/chancery-project/chancery/fsm/sshsign"
	"github.com/chancery-project/chancery/transport/wire"
)

func newCmdSSHRenew() *cmdutil.Command {
	return &cmdutil.Command{
		Name:    "renew",
		Args:    "FILE",
		Summary: "renew an SSH host certificate",
		Description: `
			The host's private key authenticates the request, so no other credential is needed unless
			the names depend on the claims of a JWT, a person requested the certificate with single
			sign-on, or it was derived from a compromised credential or node. The new certificate has
			the same key, names and profile. The file keeps its owner and its permissions.

			With --renew-at or --daemon, the command renews early if the CA key that signed the
			certificate has left the trust set. It fails if that key has been revoked.

			You cannot renew a user certificate, or one that the cluster has no record of. Issue a new
			one with 'chancery ssh sign'.

			The --exec command receives the certificate's path in the
			environment variable CHANCERY_CERT_FILE. If the --exec command fails, the next 'chancery
			ssh renew' runs it again. With --daemon, the --exec command also runs at startup.`,
		Examples: []string{
			"chancery ssh renew /etc/ssh/ssh_host_ed25519_key-cert.pub",
			"chancery ssh renew ssh_host_ed25519_key-cert.pub --daemon --exec 'systemctl reload ssh'",
		},
		Flags: []cmdutil.Flag{
			cmdutil.InputFile("key-file", "read the host's private key from `FILE`; a public key selects a key in ssh-agent").
				DefaultText("the certificate's file name without -cert.pub"),
			ttlFlag().DefaultText("the old certificate's lifetime"),
			renewAtFlag().DefaultText("immediately, or 2/3 with --daemon"),
			cmdutil.Bool("daemon", "keep running and renew the certificate whenever it is due"),
			execFlag().AllowEmpty(),
			execTimeoutFlag(),
		},
		Mutates:  true,
		Sentence: "Renewed the SSH certificate for {name}",
		Run:      renewSSH,
	}
}

// refuseSSHCertificate refers a caller of cert renew to ssh renew. The exit codes are those of any
// other file without an X.509 certificate.
func refuseSSHCertificate(s *cmdutil.Session, file string) error {
	if sshCertificateIn(s, file) == nil {
		return nil
	}
	err := fmt.Errorf("%s is an SSH certificate: run chancery ssh renew %s", file, shell.Quote(file))
	if s.String("key-file") == "" {
		return cmdutil.Usagef("%v", err)
	}
	return err
}

// hostFiles reads and writes the files of ssh renew. It reads them for each renewal, because they
// may be replaced while the daemon runs.
type hostFiles struct {
	s         *cmdutil.Session
	cert, key string
	ttl       lifecycle.Milliseconds
}

func renewSSH(s *cmdutil.Session) error {
	f := hostFiles{s: s, cert: s.Arg(0), key: s.String("key-file")}
	if f.cert == "-" || f.key == "-" && s.Bool("daemon") {
		return cmdutil.Usagef("cannot read from stdin: specify a file")
	}
	r, err := newRenewalLoop(s, f.cert)
	if err != nil {
		return err
	}
	if f.ttl, err = s.Milliseconds("ttl"); err != nil {
		return err
	}
	cert, _, err := f.certificate()
	if err != nil {
		return err
	}
	if f.key == "" {
		var ok bool
		if f.key, ok = strings.CutSuffix(f.cert, "-cert.pub"); !ok {
			return cmdutil.Usagef("--key-file is required, because the name %s does not end in -cert.pub", f.cert)
		}
	}
	if s.Bool("daemon") {
		if err := f.checkAtStartup(cert); err != nil {
			return err
		}
	}
	c, err := s.Client()
	if err != nil {
		return err
	}
	r.load = func() (*renewable, error) { return f.load(c) }
	r.describe = func(issued *renewed) output.View { return sshView(s, issued.ssh, f.cert) }
	r.info = func(ctx context.Context, cert *renewable) (*wire.RenewalInfo, error) {
		return fetchRenewalInfo(ctx, c, cert)
	}
	return r.start(s)
}

// checkAtStartup reports what would make the daemon's first renewal fail weeks later. It leaves a
// full disk to the daemon's retries.
func (f hostFiles) checkAtStartup(cert *ssh.Certificate) error {
	key, err := f.openKey(cert)
	if err != nil {
		return err
	}
	key.Close()
	if err := cmdutil.CheckReplaceable(f.cert); !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EDQUOT) {
		return err
	}
	return nil
}

// certificate returns the host certificate, and the serial number in its key ID.
func (f hostFiles) certificate() (*ssh.Certificate, lifecycle.Serial, error) {
	cert, err := readSSHCertificate(f.s, f.cert)
	if err != nil {
		return nil, lifecycle.Serial{}, err
	}
	serial, err := pki.ParseSSHKeyID(cert.KeyId)
	switch {
	case cert.CertType != ssh.HostCert:
		return nil, serial, wire.Errorf(wire.CertificateRefused, "%s is a user certificate, and only a host certificate can be renewed with its key", f.cert).
			WithHint("issue a new one: chancery ssh sign")
	case err != nil || serial.SSH() != cert.Serial:
		return nil, serial, wire.Errorf(wire.CertificateNotFound, "%s was not issued by Chancery, so its key cannot renew it", f.cert).
			WithHint("issue a new one: chancery ssh sign")
	}
	return cert, serial, nil
}

func (f hostFiles) openKey(cert *ssh.Certificate) (*sshsign.Key, error) {
	key, err := f.s.OpenSSHKey(f.key)
	if err != nil {
		return nil, err
	}
	if !bytes.Equal(key.PublicKey().Marshal(), cert.Key.Marshal()) {
		key.Close()
		return nil, cmdutil.Usagef("%s is not the key of %s: pass its key with --key-file, or certify this one with chancery ssh sign", f.key, f.cert)
	}
	return key, nil
}

func (f hostFiles) load(c *client.Client) (*renewable, error) {
	cert, serial, err := f.certificate()
	if err != nil {
		return nil, err
	}
	renew := func(ctx context.Context, id string) (*renewed, error) {
		if err := cmdutil.CheckReplaceable(f.cert); err != nil {
			return nil, err
		}
		in, err := f.request(cert, id)
		if err != nil {
			return nil, err
		}
		issued, err := c.RenewSSH(ctx, serial.String(), in, client.WithRequestID(id))
		if err != nil {
			return nil, err
		}
		if err := replace(f.s, f.cert, []byte(issued.Certificate)); err != nil {
			return nil, unwrittenCertificate(issued.Serial, err)
		}
		return &renewed{serial: issued.Serial, node: issued.Node, notAfter: issued.NotAfter, ssh: issued}, nil
	}
	return &renewable{serial: serial[:], notBefore: time.Unix(int64(cert.ValidAfter), 0), notAfter: time.Unix(int64(cert.ValidBefore), 0),
		issueCommand: "chancery ssh sign", renew: renew}, nil
}

// request signs a request for the successor of cert with the host's key.
func (f hostFiles) request(cert *ssh.Certificate, id string) (wire.RenewSSH, error) {
	key, err := f.openKey(cert)
	if err != nil {
		return wire.RenewSSH{}, err
	}
	defer key.Close()
	at := lifecycle.Instant(time.Now().UnixMilli())
	statement := issuing.SSHRenewalStatement(cert.Marshal(), id, at)
	var proof *ssh.Signature
	if rsa, ok := key.Signer.(ssh.AlgorithmSigner); ok && cert.Key.Type() == ssh.KeyAlgoRSA {
		proof, err = rsa.SignWithAlgorithm(rand.Reader, statement, ssh.KeyAlgoRSASHA256) // Sign would use SHA-1
	} else {
		proof, err = key.Sign(rand.Reader, statement)
	}
	if err != nil {
		return wire.RenewSSH{}, fmt.Errorf("sign the request with %s: %w", f.key, err)
	}
	return wire.RenewSSH{At: wire.Time(at), Proof: ssh.Marshal(proof), TTL: f.ttl}, nil
}
