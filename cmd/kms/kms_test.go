package kms

import (
	"bytes"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

func TestReference(t *testing.T) {
	for _, s := range []string{"ci", "ci@3", "ci?node=n1", "ci@3?node=n1"} {
		if r, err := parseReference(s); err != nil || r.String() != s {
			t.Errorf("%s is read as %s, %v", s, r, err)
		}
	}
	for _, s := range []string{"", "@1", "ci@", "ci@0", "ci@x", "ci?nod=n1", "ci?node=", "ci?node", "ci/../x", "ci?%"} {
		if _, err := parseReference(s); err == nil || !strings.Contains(err.Error(), "chancery://KEY") {
			t.Errorf("%q: %v", s, err)
		}
	}
}

// TestFind: one key pair for all starts, that of the node which answers.
func TestFind(t *testing.T) {
	k := &wire.Key{Name: "ci", Alg: lifecycle.ES256, ActiveVersion: 2, Versions: []wire.Version{
		{Version: 2, Instances: []wire.Instance{{KID: "a2", Node: "n1", MaySign: true, PEM: "a"}, {KID: "b2", Node: "n2", MaySign: true, PEM: "b"}, {KID: "c2", Node: "n3", PEM: "c"}}},
		{Version: 1, Instances: []wire.Instance{{KID: "a1", Node: "n1", PEM: "a"}}}}}
	for _, c := range []struct{ ref, answered, want string }{{"ci", "n2", "b2"}, {"ci", "n3", "a2"}, {"ci", "", "a2"}, {"ci?node=n1", "n2", "a2"}, {"ci@1", "n2", "a1"}, {"ci?node=n3", "", ""}, {"ci@3", "", ""}} {
		ref, err := parseReference(c.ref)
		if err != nil {
			t.Fatal(err)
		}
		if i, err := find(k, ref, c.answered); c.want == "" && err == nil || c.want != "" && (err != nil || i.KID != c.want) {
			t.Errorf("%s at %s: %+v, %v; want %q", c.ref, c.answered, i, err, c.want)
		}
	}
}

// TestFindRevoked: cosign shows only this text, so it names the reason.
func TestFindRevoked(t *testing.T) {
	k := &wire.Key{Name: "ci", Versions: []wire.Version{{Version: 1, State: lifecycle.Deactivated}, {Version: 2, State: lifecycle.Compromised}}}
	if _, err := find(k, reference{key: "ci"}, "n1"); err == nil || !strings.Contains(err.Error(), "version 2 is compromised") {
		t.Error(err)
	}
}

// TestMemory: later starts of one cosign process use what the first one chose.
func TestMemory(t *testing.T) {
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	a, b := reference{key: "a"}, reference{key: "b"}
	remember(a, &instance{KID: "x", Alg: lifecycle.ES256})
	if i := recall(a); i == nil || i.KID != "x" || recall(b) != nil {
		t.Errorf("remembered %+v, and of another key %+v", i, recall(b))
	}
}

// TestBadRequests are answered in the protocol, because cosign shows nothing else.
func TestBadRequests(t *testing.T) {
	for says, args := range map[string][]string{
		"started by cosign":    {Name},
		"read the request":     {Name, "v1", "{"},
		"chancery://KEY":       {Name, "v1", `{"initOptions":{"keyResourceID":""},"methodName":"publicKey"}`},
		"chancery key create ": {Name, "v1", `{"initOptions":{"keyResourceID":"ci"},"methodName":"createKey"}`},
	} {
		var out bytes.Buffer
		code := Run(args, nil, &out)
		var a answer
		if err := json.Unmarshal(out.Bytes(), &a); err != nil || code != 1 || !strings.Contains(a.Error, says) {
			t.Errorf("%v: exit %d, %s", args, code, out.String())
		}
	}
}

func TestFindUsesAlgorithmOfVersion(t *testing.T) {
	instances := []wire.Instance{{KID: "a", Node: "n1", MaySign: true, PEM: "a"}}
	k := &wire.Key{Name: "ci", Alg: lifecycle.MLDSA65, ActiveVersion: 2, Versions: []wire.Version{
		{Version: 2, Instances: instances}, {Version: 1, Alg: lifecycle.ES256, Instances: instances}}}
	if i, err := find(k, reference{key: "ci", version: 1}, ""); err != nil || i.Alg != lifecycle.ES256 {
		t.Errorf("version 1: got %+v and error %v, want ES256", i, err)
	}
	if _, err := find(k, reference{key: "ci"}, ""); err == nil || !strings.Contains(err.Error(), "ML-DSA-65, which cosign cannot verify") {
		t.Errorf("the active version: %v", err)
	}
}

// A node would accept the first bytes of the message if an ML-DSA version of the key has signed them.
func TestLongMessageIsNotTruncated(t *testing.T) {
	if message, _, _, err := input(lifecycle.EdDSA, nil, bytes.NewReader(make([]byte, wire.MaxMessageBytes))); err != nil || len(message) != wire.MaxMessageBytes {
		t.Errorf("the longest message: got %d bytes and error %v", len(message), err)
	}
	if message, _, _, err := input(lifecycle.EdDSA, nil, bytes.NewReader(make([]byte, 2*wire.MaxMessageBytes))); err == nil {
		t.Errorf("a longer message: got %d bytes and no error", len(message))
	}
}

func TestVerifyRequestsCoverEarlierAlgorithms(t *testing.T) {
	k := &wire.Key{Name: "ci", Alg: lifecycle.MLDSA65, ActiveVersion: 5, Versions: []wire.Version{{Version: 5},
		{Version: 4, Alg: lifecycle.EdDSA}, {Version: 3, Alg: lifecycle.ES384}, {Version: 2, Alg: lifecycle.RS256}, {Version: 1, Alg: lifecycle.ES256}}}
	requestsFor := func(message []byte) []wire.VerifyRequest {
		short, long := sha256.Sum256(message), sha512.Sum384(message)
		return []wire.VerifyRequest{{Message: message}, {Digest: long[:], Hash: lifecycle.SHA384}, {Digest: short[:], Hash: lifecycle.SHA256}}
	}
	blob, large := []byte("blob"), make([]byte, 2*wire.MaxMessageBytes)
	all := requestsFor(blob)
	for name, c := range map[string]struct {
		version         uint64
		message, digest []byte
		want            []wire.VerifyRequest
	}{
		"message":         {message: blob, want: all},
		"large message":   {message: large, want: requestsFor(large)[1:]},
		"digest":          {digest: all[2].Digest, want: all[2:]},
		"one version":     {version: 3, message: blob, want: all[1:2]},
		"ML-DSA version":  {version: 5, message: blob},
		"unknown version": {version: 6, message: blob},
	} {
		got, err := verifyRequests(k, reference{key: "ci", version: c.version}, c.digest, bytes.NewReader(c.message))
		if !reflect.DeepEqual(got, c.want) || (err != nil) != (c.want == nil) {
			t.Errorf("%s: got %d requests and error %v, want %d", name, len(got), err, len(c.want))
		}
	}
}
