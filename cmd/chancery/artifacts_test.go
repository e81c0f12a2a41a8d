//go:build extended && !clientonly && !windows

package main

import (
	"archive/zip"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// TestArtifactSigners has programs that know nothing of Chancery sign, ask for timestamps and get
// certificates: at each node in turn, and through a proxy that spreads requests while a node is
// dead. Each is told why it gets nothing, and what it got is counted where a revocation is planned.
func TestArtifactSigners(t *testing.T) {
	t.Parallel()
	s := startACME(t)
	fails := func(says, script string) {
		t.Helper()
		if out, err := s.try(script); err == nil || !strings.Contains(out, says) {
			t.Fatalf("%s\n%v, wanted %q\n%s", script, err, says, out)
		}
	}
	var publics []string
	for _, node := range s.nodes {
		publics = append(publics, "http://"+node)
	}
	// osslsigncode tries only the first CRL address, which would otherwise be that of the node that
	// happened to certify a key pair.
	proxy := balance(t, publics)
	s.run("chancery cluster set public_url=" + proxy)
	s.run(`chancery key create tsa --purpose timestamp --issuer corp --owner o --reason r
chancery key create app --purpose code --alg RS256 --timeout 10m --issuer corp --owner o --reason r
curl -sS "${CHANCERY_PUBLIC%%,*}/issuers/corp/chain.pem" -o chain.pem
printf 'name = chancery\nlibrary = %s\n' /usr/lib/*/pkcs11/p11-kit-client.so > java.cfg`)
	writeSamples(t, s.dir)

	// Each agent signs with the key pair of the node that it is given.
	agent := func(name, api string) {
		t.Helper()
		s.run("chancery agent --pkcs11 app --addr " + api + " > " + name)
		t.Cleanup(func() { s.run(". ./" + name + "; kill $P11_KIT_SERVER_PID") })
	}
	openssl := func(at string) string {
		return `openssl ts -query -data a.txt -cert -out q 2> log; curl -sS -H 'Content-Type: application/timestamp-query' --data-binary @q ` + at + `/tsa/tsa -o r
openssl ts -verify -queryfile q -in r -CAfile root.pem`
	}
	windows := func(agent, at string) string {
		return `. ./` + agent + `; rm -f b.exe; osslsigncode sign -pkcs11module /usr/lib/*/pkcs11/p11-kit-client.so \
  -pkcs11cert 'pkcs11:object=app;type=cert' -key 'pkcs11:object=app;type=private' -ac chain.pem -h sha256 -ts ` + at + `/tsa/tsa -in a.exe -out b.exe 2>&1
osslsigncode verify -CAfile root.pem -TSA-CAfile root.pem -in b.exe`
	}
	java := func(agent, at string) string {
		return `. ./` + agent + `; cp a.jar b.jar
jarsigner -keystore NONE -storetype PKCS11 -storepass '' -addprovider SunPKCS11 -providerArg java.cfg -tsa ` + at + `/tsa/tsa b.jar app`
	}
	for i, node := range s.nodes {
		at, name := publics[i], fmt.Sprintf("agent%d", i+1)
		agent(name, fmt.Sprintf("$N%d", i+1))
		s.run(openssl(at))
		s.run(windows(name, at))
		s.run(java(name, at) + " | grep 'jar signed'")
		s.lego(node, fmt.Sprintf("lego%d", i+1))
	}
	fails("does not give web-01 the DNS name www.example.com", ". ./eab; lego --path lego1 --server https://"+s.nodes[0]+
		"/acme/corp/directory --accept-tos --email web@example.com --eab --kid $ACME_EAB_KID --hmac $ACME_EAB_HMAC_KEY --http --domains www.example.com run")
	s.run(counted("corp", "web-01"))
	// Nine timestamps: by each of three programs at each node.
	s.run(`chancery report signatures tsa -o json | jq -e '.released == 9 and .callers[0].caller == "anonymous"'
until chancery key revoke tsa --reason keyCompromise --plan -o json | jq -e '.blast_radius | .complete and .signatures_since == 9'; do sleep 0.2; done
until chancery report dependents tsa -o json | jq -e '[.items[] | select(.kind == "timestamp").count] | add == 9'; do sleep 0.2; done`)

	fails("the instance of tsa version 1", `chancery cert revoke --all --yes --issuer corp --profile timestamp --reason certificateHold
for at in `+strings.Join(publics, " ")+`; do `+openssl("$at")+` && exit 0; done; exit 1`)
	s.run(`chancery cert release $(chancery cert list --issuer corp --profile timestamp -o csv | sed 1d | cut -d, -f1)`)
	agent("spread", spreadAPI(t, s.env))
	s.run(`chancery dev kill 2 --dir "$DEV"`)
	for range publics {
		s.run(openssl(proxy))
	}
	s.run(java("spread", proxy) + " | grep 'jar signed'")
	s.run(windows("spread", proxy))

	s.run("chancery key revoke tsa --reason keyCompromise --comment drill")
	fails("tsa version 1 was revoked (keyCompromise)", windows("spread", publics[0]))
	fails("timestamp request was rejected", java("spread", publics[0]))
	s.run("chancery key revoke app --reason superseded")
	fails("", windows("spread", proxy)) // its reason is in the agent's log
	s.run(`. ./spread; grep 'app signs no more: its version 1 is' "$(dirname "${P11_KIT_SERVER_ADDRESS#unix:path=}")/log"`)
}

// balance is a proxy that sends each request to the next node, and on to another one if that
// does not answer.
func balance(t *testing.T, nodes []string) string {
	var turn atomic.Uint64
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		first := turn.Add(1)
		for i := range uint64(len(nodes)) {
			request, err := http.NewRequestWithContext(r.Context(), r.Method, nodes[(first+i)%uint64(len(nodes))]+r.URL.Path, bytes.NewReader(body))
			if err != nil {
				t.Error(err)
				break
			}
			request.Header.Set("Content-Type", r.Header.Get("Content-Type"))
			answer, err := http.DefaultClient.Do(request)
			if err != nil {
				continue
			}
			defer answer.Body.Close()
			if answer.StatusCode == http.StatusServiceUnavailable {
				continue
			}
			w.Header().Set("Content-Type", answer.Header.Get("Content-Type"))
			w.WriteHeader(answer.StatusCode)
			_, _ = io.Copy(w, answer.Body) // the client checks what arrives
			return
		}
		w.WriteHeader(http.StatusBadGateway)
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// writeSamples writes a text, a jar file and the shortest Windows program that can be signed.
func writeSamples(t *testing.T, dir string) {
	t.Helper()
	var jar bytes.Buffer
	z := zip.NewWriter(&jar)
	f, err := z.Create("a.txt")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Write([]byte("hello\n")); err != nil || z.Close() != nil {
		t.Fatal(err)
	}
	exe := make([]byte, 1024)
	copy(exe, "MZ")
	exe[60] = 64 // where the PE header is
	copy(exe[64:], "PE\x00\x00\x64\x86")
	binary.LittleEndian.PutUint16(exe[84:], 240)    // length of the optional header
	binary.LittleEndian.PutUint16(exe[86:], 0x22)   // an executable
	binary.LittleEndian.PutUint16(exe[88:], 0x20b)  // PE32+
	binary.LittleEndian.PutUint32(exe[120:], 4096)  // alignment in memory
	binary.LittleEndian.PutUint32(exe[124:], 512)   // and in the file
	binary.LittleEndian.PutUint32(exe[144:], 4096)  // length in memory
	binary.LittleEndian.PutUint32(exe[148:], 512)   // length of the headers
	binary.LittleEndian.PutUint16(exe[156:], 3)     // a console program
	binary.LittleEndian.PutUint32(exe[88+108:], 16) // data directories
	for name, b := range map[string][]byte{"a.txt": []byte("hello\n"), "a.jar": jar.Bytes(), "a.exe": exe} {
		if err := os.WriteFile(filepath.Join(dir, name), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}
