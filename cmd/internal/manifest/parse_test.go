package manifest

import (
	"io/fs"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func readTestFile(name string) ([]byte, error) {
	switch name {
	case "dana.pub":
		return []byte(sshKey(1) + " dana@laptop\r\n"), nil
	case "dana":
		return []byte("-----BEGIN OPENSSH PRIVATE KEY-----\nc2VjcmV0\n-----END OPENSSH PRIVATE KEY-----\n"), nil
	}
	return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
}

func mustParse(t testing.TB, text string) *File {
	t.Helper()
	f, err := Parse("f.toml", []byte(text), readTestFile)
	if err != nil {
		t.Fatalf("Parse: %v\n%s", err, text)
	}
	return f
}

func TestParseErrors(t *testing.T) {
	for _, tt := range []struct{ name, text, want string }{
		{"empty", " \n", "f.toml is empty"},
		{"syntax", "\n\n[keys.web\n", "invalid TOML"},
		{"duplicate table", "[keys.a]\n[keys.a]", "f.toml:2: invalid TOML"},
		{"unknown table", "[key.web]", "f.toml: key: unknown table; did you mean keys?"},
		{"unknown field", "\n[keys.web]\nowner = 'a'\npurpos = 'token'", "f.toml:4: keys.web.purpos: unknown field; did you mean purpose?"},
		{"empty forced command", "profiles.p.critical_options.force_command = ''", "profiles.p.critical_options.force_command: must not be empty"},
		{"empty signed_changes", "settings.signed_changes = ''", "settings.signed_changes: must not be empty"},
		{"empty parent", "issuers.c.parent = ' '", "issuers.c.parent: must not be empty"},
		{"empty list item", "issuers.c.permit_dns = ['']", "issuers.c.permit_dns[0]: must not be empty"},
		{"capital letter", "[keys.web]\nOwner = 'a'", "did you mean owner?"},
		{"API name", "[keys.web]\nbusiness_reason = 'a'", "did you mean reason?"},
		{"singular", "[principals.a]\nrole = ['admin']", "did you mean roles?"},
		{"no suggestion", "[idps.a]\nzzz = 1", "expected one of audience, ca, client_secret, issuer, jwks, person_claim, scopes, sso"},
		{"array of tables", "[profiles.a]\n[[profiles.a.names]]\n[[profiles.a.names]]\ndsn = []", "f.toml:1: profiles.a.names[1].dsn: unknown field; did you mean dns?"},
		{"field without object", "[keys]\npurpose = 'token'", "f.toml:2: keys.purpose: must be a table"},
		{"string for list", "[principals.a]\nroles = 'admin'", "must be a list"},
		{"number for duration", "[settings]\nlease = 3", "settings.lease: must be a duration"},
		{"bad duration", "[settings]\nlease = 'soon'", "f.toml:2: settings.lease: "},
		{"string for Boolean", "[issuers.a]\nroot = 'true'", "must be true or false"},
		{"fraction", "[issuers.a]\npath_len = 1.5", "must be a whole number"},
		{"bad word", "[keys.a]\npurpose = 'certificate'", "must be one of artifact"},
		{"bad role", "[principals.a]\nroles = ['admin', 'root']", "f.toml:2: principals.a.roles[1]: "},
		{"bad name", `[keys."A B"]`, `keys."A B": `},
		{"key and issuer", "[keys.a]\n[issuers.a]", "an issuer in this file has the same name"},
		{"missing file", "[principals.a]\nssh_keys = ['a.pub']", "open a.pub"},
		{"private key file", "[principals.a]\nssh_keys = ['dana']", "dana is a private key"},
		{"private key", "[keys.a]\nescrow = '-----BEGIN PRIVATE KEY-----c2VjcmV0'", "contains a private key"},
		{"secret JWK", `idps.a.jwks = '{"keys":[{"kty":"oct","k":"c2VjcmV0"}]}'`, "not a public key"},
		{"plain HTTP", "idps.a.jwks = 'http://127.0.0.1/keys'", "must be an https URL"},
		{"JSON null", `{"principals": {"a": {"roles": null}}}`, "f.toml: principals.a.roles: must be a list"},
		{"JSON duplicate", `{"keys": {}, "keys": {}}`, "second time"},
		{"too large", strings.Repeat("#", MaxSize+1), "larger than 8 MiB"},
		{"too deep", "\na = " + strings.Repeat("[", 1<<20), "f.toml:2: lists and tables must be nested at most 8 deep"},
		{"dotted key", strings.Repeat("a.", 1<<20) + "a = 1", "a key must have at most"},
		{"dotted header", "  [" + strings.Repeat("a.", 1<<20) + "a]", "a key must have at most"},
		{"long header", "[['" + strings.Repeat("a", 1<<20) + "']]", "a key must have at most"},
		{"many problems", "settings.break_glass = [" + strings.Repeat("1,", 100) + "]", "and 80 more"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := Parse("f.toml", []byte(tt.text), readTestFile)
			if err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "c2VjcmV0") {
				t.Errorf("got error %v, want %q", err, tt.want)
			}
		})
	}
}

func TestParseRejectsSecondYAMLDocument(t *testing.T) {
	for _, second := range []string{"keys: {}", "keys: [", "\tkeys: {}"} {
		if _, err := Parse("f.yaml", []byte("principals: {}\n---\n"+second+"\n"), readTestFile); err == nil {
			t.Errorf("the second document %q was ignored", second)
		}
	}
}

func TestParseIgnoresSyntaxInStringsAndComments(t *testing.T) {
	noise := strings.Repeat("[{a.", 100) + "="
	mustParse(t, "# it's "+noise+"\n[keys.a] # "+noise+"\nowner = \"\\\""+noise+"\"\nreason = '''\n'"+noise+"''''\npolicy.audiences = ['"+noise+"']")
}

func TestParseEncodingsAndFormats(t *testing.T) {
	const text = "[principals.a]\nroles = ['signer']\n"
	wide := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(text)) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	want := mustParse(t, text).principals
	for name, data := range map[string]string{
		"bom.toml":  "\ufeff" + text,
		"crlf.toml": strings.ReplaceAll(text, "\n", "\r\n"),
		"wide.toml": string(wide),
		"-":         `{"principals": {"a": {"roles": ["signer"]}}}`,
		"F.YAML":    "principals:\n  a:\n    roles: [signer]\n",
	} {
		if f, err := Parse(name, []byte(data), readTestFile); err != nil || !reflect.DeepEqual(f.principals, want) {
			t.Errorf("%s: got %+v, %v", name, f, err)
		}
	}
}

// A field that Terms lacks would be reset by every update of an issuer.
func TestTermsCoverEveryStoredField(t *testing.T) {
	var stored lifecycle.IssuerTerms
	fill(reflect.ValueOf(&stored).Elem())
	if got := termsOf(stored).stored(); !reflect.DeepEqual(got, stored) {
		t.Errorf("got %+v, want %+v", got, stored)
	}
	if got := termsOf(stored).request(Terms{}).Over(lifecycle.IssuerTerms{}); !reflect.DeepEqual(got, stored) {
		t.Errorf("the request sets %+v, want %+v", got, stored)
	}
}

func TestEveryStoredFieldCanBeExportedAndParsed(t *testing.T) {
	for _, spec := range []any{new(lifecycle.Settings), new(lifecycle.Policy), new(lifecycle.ProfileTerms), new(Terms)} {
		want := reflect.ValueOf(spec).Elem()
		fill(want)
		var text strings.Builder
		text.WriteString("[x]\n")
		writeFields(&text, path{"x"}, plainOf(spec).(object))
		f := &File{name: "f.toml"}
		tree, err := f.parseSyntax([]byte(text.String()))
		if err != nil {
			t.Fatalf("%v\n%s", err, &text)
		}
		d, got := &decoder{problems: problems{file: f}}, reflect.New(want.Type()).Elem()
		if d.decode(path{"x"}, tree["x"], got); d.err() != nil || !reflect.DeepEqual(got.Interface(), want.Interface()) {
			t.Errorf("got %+v, %v; want %+v", got, d.err(), want)
		}
	}
}

// fill gives every field a value other than zero.
func fill(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			fill(v.Field(i))
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("a \"b\"\\\n\x1b\u202e é")
	default:
		v.SetInt(90_001)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(cluster)
	f.Add(`{"keys": {"a": {"purpose": "token", "owner": "o", "reason": "r"}}}`)
	f.Add("[issuers.a]\nparent = 'b'\nowner = 'o'\nreason = 'r'\n[issuers.b]\nparent = 'a'\ncustody = 'shared'\nno_escrow = true")
	state := stateOf(f, cluster, "admin")
	f.Fuzz(func(t *testing.T, text string) {
		file, err := Parse("f.toml", []byte(text), readTestFile)
		if err != nil {
			return
		}
		plan, err := NewPlan(file, state, Options{Prune: true, SigningKey: signingKey(2)})
		if err != nil {
			return
		}
		for _, c := range plan.Changes {
			if c.Action == Delete && c.Table != Profiles && c.Table != IDPs {
				t.Errorf("the plan deletes %s", c.Object())
			}
			for _, first := range c.after {
				if first.Status == Planned {
					t.Errorf("%s comes before %s", c.Object(), first.Object())
				}
			}
			c.Status = Applied
		}
	})
}
