package api

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"math/big"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/public"
	"github.com/chancery-project/chancery/transport/wire"
)

// TestPublicDescription: what the public listener answers is what its description says, in
// successes and refusals.
func TestPublicDescription(t *testing.T) {
	n := start(t)
	n.create(createCI)
	n.create(wire.CreateKey{Name: "people", Purpose: lifecycle.ForSSH, Alg: lifecycle.ES256, Owner: "o", BusinessReason: "r"})
	ca, _ := n.rootOn("n1")
	serial := n.certify(ca, 1)[0]
	store, err := crl.OpenStore(t.TempDir(), func(path string, b []byte) error { return os.WriteFile(path, b, 0o600) })
	if err != nil {
		t.Fatal(err)
	}
	list := storeEmptyCRL(t, store, ca.KID)
	site := public.New(public.Config{Node: "n1", Ledger: n.ledger, CRLs: store, Clock: n.clock.Now, PublicURL: "https://n1.test:7601"})
	k := newChecker(describePublic())
	kid := n.ledger.View().Instance("ci", 1, n.ledger.NodeID()).KID
	fill := func(pattern, name, kid, serial string) string {
		return strings.NewReplacer("{name}", name, "{kid}", kid, "{serial}", serial, "{issuer}", strings.Repeat("0", 64), "{sha256}", fmt.Sprintf("%x", sha256.Sum256(list)), "{tile}", "0/000.p/1").Replace(pattern)
	}
	ask := func(r *route, path string) int {
		t.Helper()
		q := httptest.NewRequest(r.method, path, nil)
		q.TLS = &tls.ConnectionState{}
		w := httptest.NewRecorder()
		site.ServeHTTP(w, q)
		if err := k.hold(r.method, r.pattern, reply{w.Code, w.Header(), w.Body.Bytes()}); err != nil {
			t.Error(err)
		}
		return w.Code
	}
	for _, r := range publicRoutes() {
		name, of := "ci", kid
		if strings.HasPrefix(r.name, "issuer.") {
			name, of = "root", ca.KID
		}
		if r.name == "key.krl" {
			name = "people"
		}
		if status := ask(r, fill(r.pattern, name, of, serial)); status != 200 && r.name != "key.trust-set" && r.name != "log.tile" { // which need a status key and a full log
			t.Errorf("%s answers %d", r.name, status)
		}
		ask(r, fill(r.pattern, "nothing", strings.Repeat("A", 43), "01"))
	}
	var described struct {
		Servers []struct{ URL string }
		Paths   map[string]any
	}
	if err := json.Unmarshal(n.ask("", "GET", pathOpenAPIPublic, nil).body, &described); err != nil {
		t.Fatal(err)
	}
	if len(described.Servers) != 1 || described.Paths[wire.PathKeyJWKS] == nil || described.Paths[wire.PathOCSP] == nil {
		t.Errorf("the public listener is described by %+v", described)
	}
}

func storeEmptyCRL(t *testing.T, store *crl.Store, kid string) []byte {
	ca := pkitest.Root(t, "root")
	der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: ca.Cert.NotBefore, NextUpdate: ca.Cert.NotAfter}, ca.Cert, ca.Key)
	if err != nil {
		t.Fatal(err)
	}
	facts, err := crl.Read(der)
	if err == nil {
		err = store.Put(kid, 0, facts, der)
	}
	if err != nil {
		t.Fatal(err)
	}
	return der
}
