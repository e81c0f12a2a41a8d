// Package output formats results as text for people, or as tables, JSON, YAML, TOML or CSV. It escapes text that a
// terminal or a spreadsheet would interpret.
package output
