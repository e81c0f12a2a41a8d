package manifest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/transport/wire"
)

// Document is a cluster's configuration in the format that Parse reads.
type Document struct{ sections []section }

type section struct {
	at      path
	comment string
	fields  object
}

// Export converts the objects that the caller can read. For a caller whose roles are limited to
// some keys, it omits the settings and profiles, which belong to the whole cluster.
func Export(s *State) *Document {
	d := &Document{}
	if slices.ContainsFunc(grants(s.Caller.Roles), func(g lifecycle.Grant) bool { return g.Keys == "*" }) {
		d.add(Settings, "", s.settings.WithoutSlackURLs(), "")
		for _, name := range sortedKeys(s.idps) {
			d.add(IDPs, name, s.idps[name], "")
		}
		for _, name := range sortedKeys(s.profiles) {
			if p := s.profiles[name]; !p.Builtin {
				d.add(Profiles, name, comparableProfile(name, compose.ExplicitProfile(p.Terms)), "")
			}
		}
		for _, name := range sortedKeys(s.principals) {
			d.add(Principals, name, s.principals[name], "")
		}
	}
	for _, name := range sortedKeys(s.issuers) {
		if k, ok := s.keys[name]; ok {
			is := s.issuers[name]
			material, comment := s.exportMaterial(k)
			d.add(Issuers, name, Issuer{is.Hierarchy, material, is.Terms, k.Metadata}, comment)
		}
	}
	for _, name := range sortedKeys(s.keys) {
		if k := s.keys[name]; k.Purpose != lifecycle.ForCertificate && k.Purpose != lifecycle.ForStatus {
			material, comment := s.exportMaterial(k)
			d.add(Keys, name, Key{k.Usage, material, k.Metadata}, comment)
		}
	}
	return d
}

// ExportWarnings reports what the caller's roles hide from Export.
func ExportWarnings(s *State) []string {
	switch {
	case !s.seesCluster():
		return []string{"your roles may hide parts of the configuration: a complete export needs the admin role for all keys"}
	case !s.decide(permission.ClusterEdit, "").Allowed:
		return []string{"your roles may hide the URLs of webhooks: a complete export needs the admin role for all keys"}
	}
	return nil
}

// AddConsumers adds the consumers whose keys the caller can all read, except retired ones.
func (d *Document) AddConsumers(s *State) {
	for _, name := range sortedKeys(s.consumers) {
		read := s.consumers[name]
		r := registrationOf(&read)
		switch {
		case read.RetiredAt != 0, read.HiddenKeys > 0, slices.ContainsFunc(r.Keys, func(key string) bool { return !s.keyNames[key] }):
		case s.seesCluster():
			d.add(Consumers, name, Consumer{r, s.loginOf(name)}, "")
		default: // an empty list would remove the JWT rules that the caller cannot read
			d.add(Consumers, name, r, "")
		}
	}
}

func (s *State) exportMaterial(k keyState) (m Material, comment string) {
	m = k.Material
	lacksKey := func(n wire.NodeStatus) bool { return !slices.Contains(m.Nodes, n.Node) }
	if m.Custody == lifecycle.Shared && !slices.ContainsFunc(s.signers, lacksKey) {
		m.Nodes = nil
	}
	switch {
	case k.retired:
		m.Create, comment = new(false), "Every version of this key was revoked or deactivated, so apply does not recreate it."
	case k.imported:
		m.Create, comment = new(false), "This key was imported or adopted, so apply cannot recreate it."
	}
	return m, comment
}

func (d *Document) add(table Table, name string, spec any, comment string) {
	d.sections = append(d.sections, section{pathOf(table, name), comment, plainOf(spec).(object)})
}

// Tables returns the header of each table, such as keys.web.
func (d *Document) Tables() (names []string) {
	for _, s := range d.sections {
		names = append(names, s.at.String())
	}
	return names
}

// MarshalJSON implements json.Marshaler.
func (d *Document) MarshalJSON() ([]byte, error) {
	var tables object
	for _, s := range d.sections {
		if len(s.at) == 1 {
			tables = append(tables, member{s.at[0], s.fields})
			continue
		}
		if len(tables) == 0 || tables[len(tables)-1].name != s.at[0] {
			tables = append(tables, member{s.at[0], object{}})
		}
		last := &tables[len(tables)-1]
		last.value = append(last.value.(object), member{s.at[1], s.fields})
	}
	return tables.MarshalJSON()
}

// TOML returns the document as a TOML file.
func (d *Document) TOML() string {
	var b strings.Builder
	b.WriteString("# Apply this file with: chancery apply -f FILE\n")
	for _, s := range d.sections {
		b.WriteString("\n")
		if s.comment != "" {
			fmt.Fprintf(&b, "# %s\n", s.comment)
		}
		fmt.Fprintf(&b, "[%s]\n", s.at)
		writeFields(&b, s.at, s.fields)
	}
	return b.String()
}

func writeFields(b *strings.Builder, at path, fields object) {
	var subtables strings.Builder
	for _, m := range fields {
		sub := at.with(m.name)
		if o, ok := m.value.(object); ok && m.name == "policy" {
			fmt.Fprintf(&subtables, "\n[%s]\n", sub)
			writeFields(&subtables, sub, o)
		} else if list, ok := m.value.([]any); ok && len(list) > 0 && isObject(list[0]) {
			for _, e := range list {
				fmt.Fprintf(&subtables, "\n[[%s]]\n", sub)
				writeFields(&subtables, sub, e.(object))
			}
		} else if text, ok := m.value.(string); ok && isPEM(text) {
			fmt.Fprintf(b, "%s = '''\n%s'''\n", m.name, text)
		} else {
			fmt.Fprintf(b, "%s = %s\n", m.name, inline(m.value))
		}
	}
	b.WriteString(subtables.String())
}

func isObject(value any) bool {
	_, ok := value.(object)
	return ok
}

// isPEM reports whether text is PEM that a multi-line literal string can hold unchanged.
func isPEM(text string) bool {
	unsafe := func(r rune) bool { return r != '\n' && (r < ' ' || r > '~' || r == '\'') }
	return strings.HasPrefix(text, "-----BEGIN ") && !strings.ContainsFunc(text, unsafe)
}
