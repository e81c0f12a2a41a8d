package public

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/authority/publish/crl"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/osfile"
	"github.com/chancery-project/chancery/transport/wire"
)

// emptyCRLStore returns a listener whose store replaces files as a node's does, and its directory.
func emptyCRLStore(t *testing.T) (*quarter, string) {
	q, dir := settle(t), t.TempDir()
	store, err := crl.OpenStore(dir, osfile.AtomicWriter{Perm: 0o600}.WriteFile)
	if err != nil {
		t.Fatal(err)
	}
	q.public.CRLs = store
	return q, dir
}

// storeCRL publishes a CRL with random-looking serials. Further entries come first and shift the others.
func (q *quarter) storeCRL(entries int) []byte {
	q.t.Helper()
	ca, now := q.Corp[0], q.Ledger.Clock().At()
	list := &crl.List{Issuer: crl.Issuer{Subject: ca.Cert.RawSubject, KeyID: ca.Cert.SubjectKeyId, Alg: lifecycle.ES256},
		Number: uint64(entries), ThisUpdate: now, NextUpdate: now.Add(lifecycle.Day)}
	d, err := list.Draft(0, func(yield func([]byte, error) bool) {
		for i := entries; i > 0; i-- {
			random := sha256.Sum256(fmt.Append(nil, i))
			if !yield(lifecycle.EncodeCRLEntry(lifecycle.NewSerial(now, [13]byte(random[:])), now, lifecycle.Superseded, 0), nil) {
				return
			}
		}
	})
	if err != nil {
		q.t.Fatal(err)
	}
	der := d.Finish(ca.SignMessage(q.t, d.TBS()))
	facts, err := crl.Read(der)
	if err == nil {
		err = q.public.CRLs.Put(ca.KID, 0, facts, der)
	}
	if err != nil {
		q.t.Fatal(err)
	}
	return der
}

// Both CRLs are from the same second. curl -z discards even a 200 if its Last-Modified is not later.
func TestNoDateHidesACRL(t *testing.T) {
	q, _ := emptyCRLStore(t)
	for entries := 1; entries <= 2; entries++ {
		q.storeCRL(entries)
		for _, path := range []string{crl.Path(pkitest.CorpName, q.Corp[0].KID, 0), "/crl/corp.pem"} {
			for _, offset := range []time.Duration{-time.Hour, 0, time.Hour} {
				w := q.ask(http.MethodGet, path, "If-Modified-Since", q.public.Clock().Add(offset).UTC().Format(http.TimeFormat))
				if w.Code != http.StatusOK || w.Header().Get("Last-Modified") != "" {
					t.Errorf("%s, downloaded at %v: %d %v", path, offset, w.Code, w.Header())
				}
			}
		}
	}
}

func TestLargeBundle(t *testing.T) {
	q, dir := emptyCRLStore(t)
	check := func(der []byte) {
		t.Helper()
		for range 2 {
			if w := q.ask(http.MethodGet, "/crl/corp.pem"); !bytes.Equal(w.Body.Bytes(), pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der})) {
				t.Errorf("got %d with %d bytes, want the current CRL", w.Code, w.Body.Len())
			}
		}
	}
	check(q.storeCRL(5000))
	if files, err := os.ReadDir(dir); err != nil || len(files) != 1 {
		t.Errorf("the store contains %v, %v; want only the CRL", files, err)
	}

	replaced := q.storeCRL(5001)
	check(replaced)
	q.public.crlCache.diskFree = func() uint64 { return 0 }
	check(q.storeCRL(5002))
	q.refused(q.ask(http.MethodGet, fmt.Sprintf("/crl/corp/%x.der", sha256.Sum256(replaced))), wire.NotFound)
	q.public.crlCache.diskFree = nil

	// Without the directory, no file can be created.
	der := q.storeCRL(5003)
	q.ask(http.MethodHead, crl.Path(pkitest.CorpName, q.Corp[0].KID, 0))
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	check(der)
}

func TestWaitForCRL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, _ := emptyCRLStore(t)
		q.storeCRL(1)
		var waiting sync.WaitGroup
		for accept, path := range map[string]string{wire.TypeCRLIndex: "/crl/corp.pem", wire.TypePEM: "/crl/corp.pem", wire.TypeCRL: crl.Path(pkitest.CorpName, q.Corp[0].KID, 0)} {
			etag := q.ask(http.MethodHead, path, "Accept", accept).Header().Get("Etag")
			done := q.startLongPoll(path, "Accept", accept, "If-None-Match", etag)
			waiting.Go(func() {
				began := time.Now()
				w := <-done
				if w.Code != http.StatusOK || time.Since(began) < time.Second || time.Since(began) > 2*time.Second {
					t.Errorf("%s: %d after %v", accept, w.Code, time.Since(began))
				}
			})
		}
		time.Sleep(time.Second)
		q.storeCRL(2)
		waiting.Wait()
	})
}

func dictionaryHeader(der []byte) string {
	sum := sha256.Sum256(der)
	return ":" + base64.StdEncoding.EncodeToString(sum[:]) + ":"
}

func TestCRLIndexAndPatch(t *testing.T) {
	q, _ := emptyCRLStore(t)
	var etag string
	indexedPath := func() string {
		w := q.ask(http.MethodGet, "/crl/corp.pem", "Accept", wire.TypeCRLIndex, "If-None-Match", etag)
		var index wire.CRLIndex
		if err := json.Unmarshal(w.Body.Bytes(), &index); err != nil || len(index.CRLs) != 1 || len(index.Signers) == 0 || w.Header().Get("Cache-Control") != "no-store" {
			t.Fatalf("index: %d %v %s", w.Code, w.Header(), w.Body)
		}
		etag = wire.CRLIndexETag(w.Body.Bytes())
		if w := q.ask(http.MethodGet, "/crl/corp.pem", "Accept", wire.TypeCRLIndex, "If-None-Match", etag); w.Code != http.StatusNotModified {
			t.Errorf("unchanged index: %d", w.Code)
		}
		return "/crl/corp/" + index.CRLs[0].SHA256 + ".der"
	}
	const entries = 100_000
	old, oldPath := q.storeCRL(entries), indexedPath()
	der, path := q.storeCRL(entries+1), indexedPath()

	w := q.ask(http.MethodGet, path, "Accept-Encoding", "gzip, dcz", "Available-Dictionary", dictionaryHeader(old))
	if w.Header().Get("Content-Encoding") != "dcz" || w.Body.Len() > 20_000 || !strings.Contains(w.Header().Get("Vary"), "Accept-Encoding, Available-Dictionary") {
		t.Fatalf("patch: %d %v", w.Code, w.Header())
	}
	t.Logf("the patch has %d bytes, and the CRL %d", w.Body.Len(), len(der))
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderDictRaw(0, old))
	if err != nil {
		t.Fatal(err)
	}
	defer decoder.Close()
	if got, err := decoder.DecodeAll(w.Body.Bytes(), nil); err != nil || !bytes.Equal(got, der) {
		t.Errorf("the patch does not yield the CRL: %v", err)
	}
	for encoding, base := range map[string][]byte{"gzip": old, "dcz;q=0": old, "dcz": []byte("unknown")} {
		if w := q.ask(http.MethodGet, path, "Accept-Encoding", encoding, "Available-Dictionary", dictionaryHeader(base)); !bytes.Equal(w.Body.Bytes(), der) {
			t.Errorf("%s: got %d %v, want the whole CRL", encoding, w.Code, w.Header())
		}
	}
	if w := q.ask(http.MethodGet, oldPath); !bytes.Equal(w.Body.Bytes(), old) {
		t.Errorf("the replaced CRL: %d", w.Code)
	}
	for _, path := range []string{"/crl/corp/00.der", "/crl/corp/" + strings.Repeat("0", 64) + ".der", strings.Replace(path, "corp", "root", 1)} {
		q.refused(q.ask(http.MethodGet, path), wire.NotFound)
	}
}

func TestPatchesAreBuiltOnlyForTheCurrentCRL(t *testing.T) {
	q, _ := emptyCRLStore(t)
	publish := func(entries int) []byte {
		der := q.storeCRL(entries)
		q.ask(http.MethodHead, "/crl/corp.pem") // caches it
		return der
	}
	check := func(name string, base, target []byte, want string) {
		t.Helper()
		w := q.ask(http.MethodGet, fmt.Sprintf("/crl/corp/%x.der", sha256.Sum256(target)), "Accept-Encoding", "dcz", "Available-Dictionary", dictionaryHeader(base))
		if got := w.Header().Get("Content-Encoding"); w.Code != http.StatusOK || got != want {
			t.Errorf("%s: %d with encoding %q, want %q", name, w.Code, got, want)
		}
	}
	first, second, third := publish(200), publish(201), publish(202)
	check("current", second, third, "dcz")
	check("replaced", first, second, "")
	check("backward", third, first, "")
	publish(203)
	check("replaced after the build", second, third, "dcz")
}

func FuzzAvailableDictionary(f *testing.F) {
	f.Add("gzip, dcz;q=0.5", dictionaryHeader(nil))
	f.Fuzz(func(t *testing.T, encoding, dictionary string) {
		_, ok := availableDictionary(http.Header{"Accept-Encoding": {encoding}, "Available-Dictionary": {dictionary}})
		if ok && !strings.Contains(strings.ToLower(encoding), "dcz") {
			t.Errorf("%q accepts a patch", encoding)
		}
	})
}
