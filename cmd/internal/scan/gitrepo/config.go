package gitrepo

import (
	"errors"
	"strings"
)

// A setting is a variable of git's configuration. section and key are in lower case.
type setting struct {
	section, subsection, key, value string
}

var errBadConfig = errors.New("invalid configuration")

// parseConfig reads the syntax of git-config(1).
func parseConfig(text string) (settings []setting, err error) {
	text = strings.ReplaceAll(strings.TrimPrefix(text, "\ufeff"), "\r\n", "\n")
	var current setting
	for {
		switch text = strings.TrimLeft(text, " \t\r\n"); {
		case text == "":
			return settings, nil
		case text[0] == '#' || text[0] == ';':
			_, text, _ = strings.Cut(text, "\n")
		case text[0] == '[':
			current.section, current.subsection, text, err = cutSection(text[1:])
		default:
			current.key, current.value, text, err = cutVariable(text)
			settings = append(settings, current)
		}
		if err != nil {
			return nil, err
		}
		if len(settings) > maxSettings {
			return nil, errBadConfig
		}
	}
}

func cutName(text string) (name, rest string) {
	rest = strings.TrimLeftFunc(text, func(r rune) bool {
		return ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z') || ('0' <= r && r <= '9') || r == '-' || r == '.'
	})
	return strings.ToLower(text[:len(text)-len(rest)]), rest
}

// cutSection reads a section's header, after its opening bracket.
func cutSection(text string) (section, subsection, rest string, err error) {
	section, text = cutName(text)
	if rest, ok := strings.CutPrefix(text, "]"); ok {
		section, subsection, _ = strings.Cut(section, ".")
		return section, subsection, rest, nil
	}
	text, ok := strings.CutPrefix(strings.TrimLeft(text, " \t"), `"`)
	var name []byte
	for i := 0; ok && i+1 < len(text) && text[i] != '\n'; i++ {
		if strings.HasPrefix(text[i:], `"]`) {
			return section, string(name), text[i+2:], nil
		}
		if text[i] == '\\' {
			i++
		}
		name = append(name, text[i])
	}
	return "", "", "", errBadConfig
}

var escapes = map[byte]string{'\n': "", 'n': "\n", 't': "\t", 'b': "\b", '"': `"`, '\\': `\`}

// cutVariable reads a key and its value, which may continue on further lines.
func cutVariable(text string) (key, value, rest string, err error) {
	key, text = cutName(text)
	if key == "" {
		return "", "", "", errBadConfig
	}
	text, ok := strings.CutPrefix(strings.TrimLeft(text, " \t"), "=")
	if !ok {
		return key, "true", text, nil
	}
	text = strings.TrimLeft(text, " \t")
	var b []byte
	length, quoted := 0, false // length excludes trailing spaces
	for ; text != "" && text[0] != '\n'; text = text[1:] {
		c := text[0]
		if !quoted && (c == '#' || c == ';') {
			break
		}
		switch {
		case c == '"':
			quoted = !quoted
		case c == '\\' && len(text) > 1:
			text = text[1:]
			escaped, ok := escapes[text[0]]
			if !ok {
				return "", "", "", errBadConfig
			}
			b = append(b, escaped...)
		default:
			b = append(b, c)
		}
		if c != ' ' && c != '\t' {
			length = len(b)
		}
	}
	if quoted {
		return "", "", "", errBadConfig
	}
	return key, string(b[:length]), text, nil
}
