package api

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"mime"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/chancery-project/chancery/transport/wire"
)

// contract is the OpenAPI description, held against every answer that a test of this package
// gets: an unknown field, one that is missing or a wrong type fails the test.
var contract = sync.OnceValue(func() *checker {
	k := newChecker(describe(routes()))
	for _, r := range routes() {
		k.mux.HandleFunc(r.method+" "+r.pattern, func(http.ResponseWriter, *http.Request) {})
	}
	return k
})

func newChecker(doc object) *checker {
	k := &checker{mux: http.NewServeMux(), compiled: map[string]*jsonschema.Schema{}, seen: map[string]map[bool]bool{}}
	b, err := json.Marshal(doc)
	if err != nil {
		panic(err)
	}
	if k.doc, err = jsonschema.UnmarshalJSON(bytes.NewReader(b)); err != nil {
		panic(err)
	}
	for _, s := range k.at("components", "schemas").(map[string]any) {
		if s := s.(map[string]any); s["properties"] != nil {
			s["additionalProperties"] = false // of clients nobody asks that much: answers grow
		}
	}
	k.compiler = jsonschema.NewCompiler()
	k.compiler.DefaultDraft(jsonschema.Draft2020)
	k.compiler.AssertFormat()
	if err := k.compiler.AddResource(documentURL, k.doc); err != nil {
		panic(err)
	}
	return k
}

const documentURL = "https://chancery.test/openapi.json"

type checker struct {
	mux      *http.ServeMux
	doc      any
	mu       sync.Mutex
	compiler *jsonschema.Compiler
	compiled map[string]*jsonschema.Schema
	seen     map[string]map[bool]bool // by operation: whether a success, and a refusal, was held against it
}

// at walks into the document, nil where it ends.
func (k *checker) at(path ...string) any {
	v := k.doc
	for _, p := range path {
		m, _ := v.(map[string]any)
		if v = m[p]; v == nil {
			return nil
		}
		if ref, ok := v.(map[string]any)["$ref"].(string); ok {
			v = k.at(strings.Split(strings.TrimPrefix(ref, "#/"), "/")...)
		}
	}
	return v
}

// check reports how an answer breaks the description.
func (k *checker) check(r *http.Request, got reply) error {
	asked := *r
	at := *r.URL
	at.Path = strings.TrimSuffix(at.Path, "/")
	asked.URL = &at
	_, pattern := k.mux.Handler(&asked)
	method, path, ok := strings.Cut(pattern, " ")
	if !ok {
		return nil // no path of the table
	}
	return k.hold(method, path, got)
}

// hold holds an answer against what is said of one path.
func (k *checker) hold(method, path string, got reply) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	operation := k.at("paths", path, strings.ToLower(method))
	id := operation.(map[string]any)["operationId"].(string)
	where := []string{"paths", path, strings.ToLower(method), "responses", strconv.Itoa(got.status)}
	if k.at(where...) == nil {
		return fmt.Errorf("%s: the status %d is not described: %s", id, got.status, got.body)
	}
	for name := range got.header {
		if strings.HasPrefix(name, "Chancery-") && k.at("components", "headers", name) == nil {
			return fmt.Errorf("%s: the header %s is not described", id, name)
		}
	}
	if got.status/100 == 3 {
		return nil
	}
	if k.seen[id] == nil {
		k.seen[id] = map[bool]bool{}
	}
	k.seen[id][got.status < 300] = true
	if got.status == http.StatusSwitchingProtocols {
		return nil
	}
	content, _ := k.at(append(where, "content")...).(map[string]any)
	media := got.header.Get("Content-Type")
	entry, ok := content[media]
	if !ok {
		return fmt.Errorf("%s: the media type %q is not described for %d", id, media, got.status)
	}
	if plain, _, _ := mime.ParseMediaType(media); !strings.HasSuffix(plain, "json") {
		return nil
	}
	value, err := jsonschema.UnmarshalJSON(bytes.NewReader(got.body))
	if err != nil {
		return fmt.Errorf("%s: %w in %s", id, err, got.body)
	}
	schema, err := k.schema(id+strconv.Itoa(got.status)+media, entry.(map[string]any)["schema"])
	if err != nil {
		return err
	}
	if err := schema.Validate(value); err != nil {
		return fmt.Errorf("%s breaks its description: %w\nin %s", id, err, got.body)
	}
	return nil
}

// schema compiles the schema of one answer, with references into the document.
func (k *checker) schema(name string, s any) (*jsonschema.Schema, error) {
	if c := k.compiled[name]; c != nil {
		return c, nil
	}
	b, err := json.Marshal(s)
	if err != nil {
		return nil, err
	}
	absolute, err := jsonschema.UnmarshalJSON(bytes.NewReader(bytes.ReplaceAll(b, []byte(`"#/`), []byte(`"`+documentURL+`#/`))))
	if err != nil {
		return nil, err
	}
	url := "https://chancery.test/" + name
	if err := k.compiler.AddResource(url, absolute); err != nil {
		return nil, err
	}
	c, err := k.compiler.Compile(url)
	k.compiled[name] = c
	return c, err
}

// TestMain looks, after all tests, whether each route was held against its description, in
// a success and in a refusal.
func TestMain(m *testing.M) {
	flag.Parse()
	code := m.Run()
	if whole := flag.Lookup("test.run").Value.String() == "" && flag.Lookup("test.list").Value.String() == "" && flag.Lookup("test.skip").Value.String() == ""; whole && code == 0 {
		var missing []string
		for _, r := range routes() {
			seen := contract().seen[r.name]
			if !seen[true] && r.name != "node.rebuild" { // which is refused always
				missing = append(missing, r.name+": no success")
			}
			if !seen[false] && r.kind != open && r.kind != probe {
				missing = append(missing, r.name+": no refusal")
			}
		}
		if slices.Sort(missing); len(missing) > 0 {
			fmt.Printf("FAIL: not held against the description:\n%s\n", strings.Join(missing, "\n"))
			code = 1
		}
	}
	os.Exit(code)
}

// TestDescriptionNamesItsServer: a generated client can be pointed at the file alone.
func TestDescriptionNamesItsServer(t *testing.T) {
	n := start(t)
	doc := get[struct {
		Servers                           []struct{ URL, Description string }
		OpenAPI                           string
		Info, Paths, Components, Security json.RawMessage
	}](t, n.ask("", "GET", wire.PathOpenAPI, nil))
	if len(doc.Servers) != 1 || doc.Servers[0].URL != n.server.URL {
		t.Errorf("servers = %+v, asked at %s", doc.Servers, n.server.URL)
	}
}
