package output

import (
	"slices"
	"strings"

	"github.com/rivo/uniseg"
)

// programs are the words that start a command in a message.
var programs = []string{"chancery", "sudo", "systemctl", "journalctl", "ssh-keygen", "openssl", "keytool", "curl"}

// commandEnders are the words with which a sentence continues after a command.
var commandEnders = strings.Fields(`again and does first for if instead is lets lists needs on once or requires shows
	then there to will with`)

// sentenceOpeners are the words that a message may start with and that are safe to capitalize.
// Any other first word may be a name, whose letter case matters.
var sentenceOpeners = strings.Fields(`a add after all also an another any ask assume at based before by cannot certificate
	certificates check connect consumer could create each every exporting for from if increase invalid issuer it its key keys later log make
	more no node nobody none nothing once one only pass principal profile proposal retry run see set showing signed skipped some
	specify start stopped the there these they this timed to try unexpected unknown until use verifiers version wait waiting when
	with without you your`)

// splitWords splits text at spaces, but keeps each command in one piece, so that it can be copied.
func splitWords(text string) []string {
	var words []string
	for text = strings.TrimSpace(text); text != ""; text = strings.TrimLeft(text, " ") {
		end := strings.IndexByte(text, ' ')
		switch {
		case end < 0:
			end = len(text)
		case strings.HasPrefix(text, "for n in ") && strings.HasSuffix(text, "; done"): // a shell loop
			end = len(text)
		case slices.Contains(programs, strings.TrimPrefix(text[:end], "(")):
			end = commandEnd(text)
		}
		words = append(words, text[:end])
		text = text[end:]
	}
	return words
}

// commandEnd returns the length of the command at the start of text, with the punctuation that ends it.
func commandEnd(text string) int {
	quote := byte(0)
	for i := 0; i < len(text)-1; i++ {
		switch c := text[i]; {
		case c == quote:
			quote = 0
		case quote != 0:
		case (c == '\'' || c == '"') && strings.IndexByte(text[i+1:], c) >= 0:
			quote = c
		case strings.IndexByte(",;.:)", c) >= 0 && text[i+1] == ' ' && text[i-1] != ' ':
			return i + 1
		case c == ' ':
			next, _, _ := strings.Cut(text[i+1:], " ")
			if slices.Contains(commandEnders, strings.TrimRight(next, ",;.:")) {
				return i
			}
		}
	}
	return len(text)
}

// wrap breaks text into lines of at most width columns. A longer word or command gets its own line.
// With a width of 0, it breaks nothing.
func wrap(text string, width int) []string {
	if width == 0 || displayWidth(text) <= width {
		return []string{text}
	}
	var lines []string
	var line strings.Builder
	used := 0
	for _, word := range splitWords(text) {
		size := displayWidth(word)
		if used > 0 && used+1+size > width {
			lines = append(lines, line.String())
			line.Reset()
			used = 0
		}
		if line.Len() > 0 {
			line.WriteByte(' ')
			used++
		}
		line.WriteString(word)
		used += size
	}
	return append(lines, line.String())
}

// capitalize starts a message with a capital letter, unless its first word may be a name.
func capitalize(text string) string {
	words := strings.SplitN(text, " ", 3)
	if len(words) < 2 {
		return text
	}
	// A word before an article is a verb, as in "read the file".
	isVerb := words[0] != "" && strings.Trim(words[0], "abcdefghijklmnopqrstuvwxyz") == "" && slices.Contains([]string{"a", "an", "the", "only"}, words[1])
	if !isVerb && !slices.Contains(sentenceOpeners, words[0]) {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

// oneLine makes text safe for a line whose width is measured.
func oneLine(text string) string {
	return strings.NewReplacer("\n", " ", "\t", " ").Replace(Sanitize(text))
}

func displayWidth(text string) int { return uniseg.StringWidth(text) }

// truncate cuts text to at most width columns.
func truncate(text string, width int) string {
	rest, state := text, -1
	for rest != "" {
		_, after, size, next := uniseg.FirstGraphemeClusterInString(rest, state)
		if width -= size; width < 0 {
			break
		}
		rest, state = after, next
	}
	return text[:len(text)-len(rest)]
}

func padding(text string, width int) string {
	return strings.Repeat(" ", max(0, width-displayWidth(text)))
}
