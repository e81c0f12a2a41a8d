package pki

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

const example = `
usage            = ["digitalSignature", "keyEncipherment"]
extended_usage   = ["serverAuth", "1.3.6.1.5.5.7.3.17"]
keys             = ["P-256", "RSA-3072"]
default_validity = "24h"
max_validity     = "168h"
backdate         = "5m"
common_name      = "first"

[[names]]
requester = "web-*"
dns       = ["*.web.corp.test"]
ips       = ["10.0.0.0/8"]

[[names]]
requester = "role:operator"
dns       = ["**"]
`

// parse reads a profile as the command line does.
func parse(text []byte) (t lifecycle.ProfileTerms, err error) {
	if err := toml.Unmarshal(text, &t); err != nil {
		return t, err
	}
	return t, CheckProfile(&t)
}

func TestCheckProfile(t *testing.T) {
	p, err := parse([]byte(example))
	if err != nil {
		t.Fatal(err)
	}
	if p.DefaultValidity != lifecycle.Day || len(p.Names) != 2 || p.Names[1].DNS[0] != "**" {
		t.Errorf("%+v", p)
	}
	var b bytes.Buffer
	if err := toml.NewEncoder(&b).Encode(p); err != nil {
		t.Fatal(err)
	}
	again, err := parse(b.Bytes())
	if err != nil || NewProfile("x", 1, again).Hash != NewProfile("x", 1, p).Hash {
		t.Errorf("written and read again it differs: %v\n%s", err, b.String())
	}
	for name, change := range map[string]struct{ old, new, says string }{
		"usage":               {"digitalSignature", "keyCertSign", "choose from"},
		"any purpose":         {"1.3.6.1.5.5.7.3.17", "2.5.29.37.0", "no object identifier of one purpose"},
		"any among others":    {"1.3.6.1.5.5.7.3.17", "any", "cannot be combined"},
		"extended usage":      {"serverAuth", "server", "choose from"},
		"key":                 {"RSA-3072", "RSA-1024", "RSA-1024"},
		"default beyond most": {`"24h"`, `"240h"`, "default_validity"},
		"dns pattern":         {"*.web.corp.test", "a.**.test", "dns pattern"},
		"ip range":            {"10.0.0.0/8", "10.0.0.1/8", "address range"},
		"role":                {"role:operator", "role:god", "unknown role"},
		"common name":         {`"first"`, `"any"`, "common_name"},
	} {
		if _, err := parse([]byte(strings.Replace(example, change.old, change.new, 1))); !errors.Is(err, ErrProfile) || !strings.Contains(err.Error(), change.says) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestBuiltins(t *testing.T) {
	for _, name := range append(Builtins(), lifecycle.ProfileOCSP) {
		if err := CheckProfile(&Builtin(name).Terms); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if len(Builtins()) != 7 {
		t.Errorf("built-in profiles: %v", Builtins())
	}
}

// TestSSHProfiles: a profile is for SSH or for X.509, and has nothing of the other.
func TestSSHProfiles(t *testing.T) {
	const ssh = "keys = ['Ed25519']\ndefault_validity = '8h'\nmax_validity = '1d'\n"
	for text, why := range map[string]string{
		"usage = ['ssh-login']\nextended_usage = ['permit-pty']\n[[names]]\nrequester = '*'\nlogins = ['deploy', 'app-*']": "",
		"usage = ['ssh-host']\n[[names]]\nrequester = '*'\ndns = ['**.example.com']":                                       "",
		"usage = ['ssh-login', 'digitalSignature']":                                                                        "stand alone",
		"usage = ['ssh-login']\nextended_usage = ['clientAuth']":                                                           "clientAuth",
		"usage = ['ssh-host']\nextended_usage = ['permit-pty']":                                                            "a host's certificate has none",
		"usage = ['ssh-login']\nnames_optional = true":                                                                     "for X.509",
		"usage = ['ssh-login']\n[[names]]\nrequester = '*'\nlogins = ['a b']":                                              "login pattern",
	} {
		if _, err := parse([]byte(ssh + text)); (err == nil) != (why == "") || err != nil && !strings.Contains(err.Error(), why) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// FuzzCheckProfile: what the check accepts can be used.
func FuzzCheckProfile(f *testing.F) {
	f.Add([]byte(example))
	f.Fuzz(func(t *testing.T, in []byte) {
		p, err := parse(in)
		if err != nil {
			return
		}
		var b bytes.Buffer
		if err := toml.NewEncoder(&b).Encode(p); err != nil {
			t.Fatal(err)
		}
		if again, err := parse(b.Bytes()); err != nil || NewProfile("x", 1, again).Hash != NewProfile("x", 1, p).Hash {
			t.Errorf("written and read again it differs: %v", err)
		}
	})
}
