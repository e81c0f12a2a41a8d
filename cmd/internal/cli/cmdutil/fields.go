package cmdutil

import (
	"encoding/json"
	"errors"
	"path/filepath"
	"strings"

	"github.com/BurntSushi/toml"
	"go.yaml.in/yaml/v3"

	"github.com/chancery-project/chancery/fsm/userinput"
)

// Document is the content of a JSON, TOML or YAML file.
type Document struct {
	name   string
	json   []byte
	inJSON bool   // the file is JSON, so errors can name its lines
	yaml   string // the text, if the file is YAML
}

// ReadDocument reads a file, or stdin for "-", of at most limit bytes.
func (s *Session) ReadDocument(file string, limit int64) (Document, error) {
	b, err := s.ReadFile(file, limit)
	if err != nil {
		return Document{}, err
	}
	text, err := userinput.Text(file, b)
	if err != nil {
		return Document{}, err
	}
	text = strings.TrimSpace(strings.ReplaceAll(strings.ReplaceAll(text, "\r\n", "\n"), "\r", "\n"))
	ending := strings.ToLower(filepath.Ext(file))
	switch {
	case text == "":
		return Document{}, &userinput.Error{Name: file, Cause: "is empty"}
	case text[0] == '{' || ending == ".json":
		return Document{name: file, json: b, inJSON: true}, nil
	}
	f := Document{name: file}
	var content map[string]any
	tomlErr := toml.Unmarshal([]byte(text), &content)
	if tomlErr != nil || ending == ".yaml" || ending == ".yml" {
		content, f.yaml = nil, text
		if err := yaml.Unmarshal([]byte(text), &content); err != nil || len(content) == 0 {
			return Document{}, notFields(file, ending, tomlErr, err)
		}
	}
	f.json, err = json.Marshal(content)
	if err != nil {
		return Document{}, &userinput.Error{Name: file, Cause: "has field names that are not strings"}
	}
	return f, nil
}

// notFields explains why a file is neither TOML nor YAML. The file's extension decides which
// parser's error is shown.
func notFields(file, ending string, tomlErr, yamlErr error) error {
	e := &userinput.Error{Name: file, Cause: "is neither JSON nor TOML", Remedy: `write fields like rotate_every = "30d"`}
	var at toml.ParseError
	var typ *yaml.TypeError
	switch {
	case ending == ".yaml" || ending == ".yml":
		e.Cause, e.Remedy = "is not a YAML mapping", "write fields like rotate_every: 30d"
		if yamlErr != nil && !errors.As(yamlErr, &typ) {
			e.Cause, e.Remedy = "is not YAML", strings.TrimPrefix(yamlErr.Error(), "yaml: ")
		}
	case errors.As(tomlErr, &at):
		e.Line, e.Remedy = at.Position.Line, at.Message
		if e.Remedy == "" {
			e.Remedy = strings.TrimPrefix(tomlErr.Error(), "toml: ")
		}
	}
	return e
}

// Decode stores the fields in a struct, and refuses unknown ones.
func (f Document) Decode(v any) error {
	err := userinput.JSON(f.name, f.json, v)
	if wrong, ok := errors.AsType[*userinput.Error](err); ok && !f.inJSON {
		wrong.Line = 0
	}
	return err
}

// Object returns a field that is an object, nil if there is none. Printed answers contain the
// editable object beside other fields.
func (f Document) Object(name string) json.RawMessage {
	var all map[string]json.RawMessage
	if f.Decode(&all) != nil || len(all[name]) == 0 || all[name][0] != '{' {
		return nil
	}
	return all[name]
}

// AsUsageError reports a mistake in a file as a usage error that names the file. An error of the
// operating system stays as it is.
func AsUsageError(err error) error {
	if wrong, ok := errors.AsType[*userinput.Error](err); ok && (errors.Unwrap(wrong) == nil || errors.Is(wrong, userinput.ErrEmpty)) {
		return Usagef("%v", err)
	}
	return err
}
