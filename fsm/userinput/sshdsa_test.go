package userinput

import (
	"bytes"
	_ "embed"
	"testing"

	"golang.org/x/crypto/ssh"
)

// Created with ssh-keygen -t dsa, and ssh-keygen -s CA -I legacy -n deploy -z 7.
var (
	//go:embed testdata/dsa.pub
	dsaKeyFile []byte
	//go:embed testdata/dsa-cert.pub
	dsaCertFile []byte
)

func TestDSACertificate(t *testing.T) {
	cert, err := SSHCertificate("dsa-cert.pub", dsaCertFile)
	if err != nil {
		t.Fatal(err)
	}
	if cert.Serial != 7 || cert.KeyId != "legacy" {
		t.Errorf("got serial %d and key ID %q", cert.Serial, cert.KeyId)
	}
	if got := ssh.MarshalAuthorizedKey(EncodableSSHKey(cert)); !bytes.Equal(got, dsaCertFile) {
		t.Errorf("the certificate is encoded as %s", got)
	}
	key, err := ParseSSHKey(cert.Key.Marshal())
	if err != nil {
		t.Fatal(err)
	}
	if got := ssh.MarshalAuthorizedKey(key); !bytes.Equal(got, dsaKeyFile) {
		t.Errorf("the key is encoded as %s", got)
	}
}

func FuzzParseSSHKey(f *testing.F) {
	cert, err := SSHCertificate("dsa-cert.pub", dsaCertFile)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(EncodableSSHKey(cert).Marshal())
	f.Add(cert.Key.Marshal())
	f.Fuzz(func(t *testing.T, blob []byte) {
		key, err := ParseSSHKey(blob)
		if err != nil {
			return
		}
		if _, err := ParseSSHKey(EncodableSSHKey(key).Marshal()); err != nil {
			t.Errorf("cannot parse the encoded key: %v", err)
		}
	})
}
