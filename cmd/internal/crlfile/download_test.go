package crlfile

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"math/big"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/chancery-project/chancery/transport/wire"
)

// A fleet is a verifier and its servers, without a network. The root signs the only CRL.
type fleet struct {
	t         *testing.T
	root      *testCA
	versions  [4][]byte // by CRL number
	servers   []http.HandlerFunc
	cachePath string
	installed [][]byte

	mu   sync.Mutex
	sent map[string]int // responses by kind
}

func runFleet(t *testing.T, name string, test func(*testing.T, *fleet)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := &fleet{t: t, root: newCA(t, "root", nil), cachePath: filepath.Join(t.TempDir(), "cache"), sent: map[string]int{}}
			for n := range int64(len(f.versions)) {
				f.versions[n] = f.root.crl(n, func(l *x509.RevocationList) {
					for serial := range 100 + n {
						l.RevokedCertificateEntries = append(l.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: big.NewInt(serial), RevocationTime: start})
					}
				})
			}
			test(t, f)
		})
	})
}

func (f *fleet) RoundTrip(r *http.Request) (*http.Response, error) {
	w, n := httptest.NewRecorder(), r.URL.Host[0]-'a'
	time.Sleep(time.Duration(n+1) * time.Millisecond) // the first server gets the first turn
	f.servers[n](w, r)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return w.Result(), nil
}

func (f *fleet) count(kind string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sent[kind]++
}

func (f *fleet) connect(servers ...http.HandlerFunc) (d *Downloader, urls []*url.URL) {
	f.servers = servers
	for n := range servers {
		urls = append(urls, &url.URL{Scheme: "http", Host: fmt.Sprintf("%c.test", 'a'+n), Path: "/crl/tls.pem"})
	}
	lookup := func(_ context.Context, host string) ([]string, error) { return []string{host}, nil }
	return &Downloader{LookupHost: lookup, Cache: OpenCache(f.cachePath, f.installed), transport: f}, urls
}

func (f *fleet) install(d *Downloader, responses []*Response) {
	if result, err := Merge(f.installed, responses, []*x509.Certificate{f.root.cert}, start); err == nil {
		f.installed = [][]byte{result.CRLs[0].Raw}
	}
	if err := d.Cache.Save(responses, f.installed); err != nil {
		f.t.Error(err)
	}
}

// poll runs like one command, and checks the installed CRL and what was downloaded.
func (f *fleet) poll(wantNumber int, wantSent string, servers ...http.HandlerFunc) {
	f.t.Helper()
	clear(f.sent)
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Minute)
	defer cancel()
	d, urls := f.connect(servers...)
	f.install(d, d.Download(ctx, urls))
	if len(f.installed) == 0 || !bytes.Equal(f.installed[0], f.versions[wantNumber]) {
		f.t.Errorf("CRL %d is not installed", wantNumber)
	}
	if got := fmt.Sprint(f.sent); got != "map["+wantSent+"]" {
		f.t.Errorf("downloaded %s, want %s", got, wantSent)
	}
}

func (f *fleet) index(number int) []byte {
	der := f.versions[number]
	body, _ := json.Marshal(wire.CRLIndex{CRLs: []wire.IndexedCRL{{Series: "root", SHA256: digestOf(der), SizeBytes: int64(len(der))}}})
	return body
}

func (f *fleet) send(w http.ResponseWriter, r *http.Request, kind string, body []byte) {
	etag := wire.CRLIndexETag(body)
	if w.Header().Set("Etag", etag); r.Header.Get("If-None-Match") == etag {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	f.count(kind)
	_, _ = w.Write(body)
}

// node serves a CRL with an index, and a patch against the previous number.
func (f *fleet) node(number int) http.HandlerFunc {
	return f.nodeWithPatch(number, makePatch(f.versions[number-1], f.versions[number]))
}

func (f *fleet) nodeWithPatch(number int, patch []byte) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("Accept") == acceptIndex:
			w.Header().Set("Content-Type", wire.TypeCRLIndex)
			f.send(w, r, "index", f.index(number))
		case r.Header.Get("Available-Dictionary") != "":
			w.Header().Set("Content-Encoding", "dcz")
			f.send(w, r, "patch", patch)
		default:
			f.send(w, r, "whole", f.versions[number])
		}
	}
}

func (f *fleet) webServer(number int) http.HandlerFunc {
	return except(".json", http.NotFound, func(w http.ResponseWriter, r *http.Request) { f.send(w, r, "whole", f.versions[number]) })
}

func except(suffix string, special, usual http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, suffix) {
			special(w, r)
		} else {
			usual(w, r)
		}
	}
}

func status(code int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<html>", code) }
}

func stall(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func makePatch(base, target []byte) []byte {
	sum := sha256.Sum256(base)
	encoder, _ := zstd.NewWriter(nil, zstd.WithEncoderDictRaw(0, base), zstd.WithEncoderConcurrency(1))
	return encoder.EncodeAll(target, append([]byte(wire.PatchMagic), sum[:]...))
}

func TestOnlyChangesAreDownloaded(t *testing.T) {
	runFleet(t, "nodes", func(t *testing.T, f *fleet) {
		f.poll(1, "index:3 whole:1", f.node(1), f.node(1), f.node(1))
		f.poll(1, "", f.node(1), f.node(1), f.node(1))
		f.poll(2, "index:2 patch:1", f.node(1), f.node(2), f.node(2))
		f.poll(2, "", f.node(1), f.node(2), f.node(2))
		f.poll(2, "", status(503), status(503), status(503))
		f.poll(3, "index:3 patch:1", f.node(3), f.node(3), f.node(3))
		if err := os.WriteFile(f.cachePath, []byte("{damaged"), 0o600); err != nil {
			t.Fatal(err)
		}
		f.poll(3, "index:1", f.node(3))
		f.installed = nil
		f.poll(3, "index:1 whole:1", f.node(3))
	})
	runFleet(t, "web server", func(_ *testing.T, f *fleet) {
		f.poll(1, "whole:1", f.webServer(1))
		f.poll(1, "", f.webServer(1))
		f.poll(2, "whole:1", f.webServer(2))
		time.Sleep(maxETagAge)
		f.poll(2, "whole:1", f.webServer(2))
	})
	runFleet(t, "proxy forwards only the bundle", func(_ *testing.T, f *fleet) {
		proxy := except(".der", status(403), f.node(1))
		f.poll(1, "index:2 whole:1", proxy, proxy)
		f.poll(1, "", proxy, proxy)
	})
}

func TestNoServerHidesACRL(t *testing.T) {
	for name, liar := range map[string]http.HandlerFunc{"stalls": stall, "fails": status(503)} {
		runFleet(t, name, func(_ *testing.T, f *fleet) {
			f.poll(1, "index:3 whole:1", except(".der", liar, f.node(1)), f.node(1), f.node(1))
		})
	}
	runFleet(t, "old index with the current tag", func(_ *testing.T, f *fleet) {
		f.poll(1, "whole:1", except(".der", f.node(1), func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Etag", wire.CRLIndexETag(f.index(2)))
			w.Header().Set("Content-Type", wire.TypeCRLIndex)
			_, _ = w.Write(f.index(1))
		}))
		f.poll(2, "index:1 patch:1", f.node(2))
	})
	runFleet(t, "two files in one second", func(_ *testing.T, f *fleet) {
		for number := 1; number <= 2; number++ {
			f.poll(number, "", func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Etag", `"time-size"`)
				w.Header().Set("Date", start.Format(http.TimeFormat))
				http.ServeContent(w, r, "", start, bytes.NewReader(f.versions[number]))
			})
		}
	})
}

func TestBadPatch(t *testing.T) {
	for name, bad := range map[string]func(v [4][]byte) []byte{
		"wrong base":   func(v [4][]byte) []byte { return makePatch(v[0], v[2]) },
		"wrong result": func(v [4][]byte) []byte { return makePatch(v[1], v[3]) },
		"truncated":    func(v [4][]byte) []byte { return makePatch(v[1], v[2])[:60] },
		"oversized":    func(v [4][]byte) []byte { return append(makePatch(v[1], v[2]), make([]byte, 1<<20)...) },
		"bomb":         func(v [4][]byte) []byte { return makePatch(v[1], make([]byte, 9<<20)) },
	} {
		runFleet(t, name, func(_ *testing.T, f *fleet) {
			f.poll(1, "index:1 whole:1", f.node(1))
			node := f.nodeWithPatch(2, bad(f.versions))
			f.poll(1, "index:1 patch:3", func(w http.ResponseWriter, r *http.Request) {
				r.Header.Set("Available-Dictionary", "so that the fallbacks fail too")
				node(w, r)
			})
			f.poll(2, "index:1 patch:1 whole:1", node)
		})
	}
}

func TestRootCRLNeedsNoSigners(t *testing.T) {
	for _, code := range []int{200, 400, 401, 403, 404, 500} {
		runFleet(t, http.StatusText(code), func(_ *testing.T, f *fleet) {
			f.poll(1, "whole:1", except(".json", status(code), f.webServer(1)))
		})
	}
}

func TestCachedSignersSurviveOutage(t *testing.T) {
	runFleet(t, "web server", func(t *testing.T, f *fleet) {
		signers := func(w http.ResponseWriter, _ *http.Request) {
			if err := json.NewEncoder(w).Encode(wire.CRLSigners{Signers: []wire.CRLSigner{{Certificate: f.root.cert.Raw}}}); err != nil {
				t.Error(err)
			}
		}
		for _, step := range []struct {
			name    string
			servers []http.HandlerFunc
		}{
			{"a download", []http.HandlerFunc{except("signers.json", signers, f.webServer(1))}},
			{"a failed download of the signers", []http.HandlerFunc{except("signers.json", status(http.StatusInternalServerError), f.webServer(2))}},
			{"a run that found no server", nil},
		} {
			d, urls := f.connect(step.servers...)
			f.install(d, d.Download(t.Context(), urls))
			if got := OpenCache(f.cachePath, f.installed).Signers(); len(got) != 1 || !bytes.Equal(got[0].Certificate, f.root.cert.Raw) {
				t.Errorf("after %s, the cache has %d signers, want the root", step.name, len(got))
			}
		}
	})
}

func FuzzApplyPatch(f *testing.F) {
	base := bytes.Repeat([]byte("entry "), 50)
	f.Add(makePatch(base, base[3:]))
	f.Add(makePatch(base, make([]byte, 9<<20)))
	f.Fuzz(func(t *testing.T, patch []byte) {
		if der, err := applyPatch(base, patch); err == nil && len(der) > 8<<20 {
			t.Errorf("a patch yields %d bytes", len(der))
		}
	})
}

func FuzzParseIndex(f *testing.F) {
	f.Add([]byte(`{"crls":[{"series":"a","sha256":"` + digestOf(nil) + `","size_bytes":1}]}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		l, err := parseIndex(body)
		for _, entry := range l.CRLs {
			if err == nil && (entry.SizeBytes <= 0 || entry.SizeBytes > MaxFile || strings.ContainsAny(entry.SHA256, "/.")) {
				t.Errorf("accepted %+v", entry)
			}
		}
	})
}
