package root

import (
	"slices"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

const (
	maxSuggestions  = 3
	maxCommandWords = 6
)

// A suggestion is a command that the user may have meant.
type suggestion struct {
	name    string // such as "key create"
	command *cmdutil.Command
	flag    string // the flag that its example should have, or ""
	typed   string // other words that its example should have
}

// A commandName is a set of words that leads to a command: its path, or one of the phrases.
type commandName struct {
	words  []string
	target suggestion
	phrase bool
}

// A commandIndex finds commands by words in any order.
type commandIndex struct {
	root  *cmdutil.Command
	names []commandName
}

func newCommandIndex(root *cmdutil.Command) *commandIndex {
	x := &commandIndex{root: root}
	x.addSubcommands("", root)
	for _, p := range phrases {
		for _, to := range splitList(p.to) {
			target, ok := x.lookup(to)
			if !ok { // some builds have no server commands
				continue
			}
			for _, from := range splitList(p.from) {
				x.names = append(x.names, commandName{words: splitWords(from), target: target, phrase: true})
			}
		}
	}
	return x
}

func (x *commandIndex) addSubcommands(prefix string, parent *cmdutil.Command) {
	for _, c := range parent.Subcommands {
		if c.Hidden {
			continue
		}
		name := prefix + c.Name
		x.names = append(x.names, commandName{words: splitWords(name), target: suggestion{name: name, command: c}})
		x.addSubcommands(name+" ", c)
	}
}

// lookup resolves an exact path, which may be followed by one flag.
func (x *commandIndex) lookup(line string) (suggestion, bool) {
	s := suggestion{command: x.root}
	s.name, s.flag, _ = strings.Cut(line, " --")
	for word := range strings.FieldsSeq(s.name) {
		if s.command = s.command.Subcommand(word); s.command == nil {
			return suggestion{}, false
		}
	}
	return s, true
}

// A typedWord is a word from the command line.
type typedWord struct {
	text     string
	synonyms []string
	known    bool // it is in our vocabulary, so it is not a misspelling
}

func (w typedWord) like(word string) likeness {
	switch {
	case sameWord(w.text, word):
		return identical
	case slices.Contains(w.synonyms, word):
		return synonymous
	case !w.known && isMisspelling(w.text, word):
		return misspelled
	}
	return unlike
}

func (x *commandIndex) parse(line string) []typedWord {
	var words []typedWord
	texts := splitWords(line)
	for _, text := range texts[:min(len(texts), maxCommandWords)] {
		w := typedWord{text: text, synonyms: translate(wordSynonyms, text)}
		w.known = len(w.synonyms) > 0 || slices.ContainsFunc(x.names, func(n commandName) bool {
			return slices.ContainsFunc(n.words, func(word string) bool { return sameWord(word, text) })
		})
		words = append(words, w)
	}
	return words
}

// search returns the commands that best match the start of line, or nil if there is no clear answer.
func (x *commandIndex) search(line string) []suggestion {
	typed := x.parse(line)
	var found []suggestion
	var best []int
	for _, name := range x.names {
		rank := name.rank(typed)
		if rank == nil {
			continue
		}
		if slices.Compare(rank, best) > 0 {
			best, found = rank, nil
		}
		target := x.preferList(name.target, typed[len(typed)-1])
		if slices.Equal(rank, best) && !slices.Contains(found, target) {
			found = append(found, target)
		}
	}
	if len(found) == 0 && len(typed) > 0 {
		found = x.searchVerb(typed[0])
	}
	if len(found) > maxSuggestions {
		return nil
	}
	return found
}

// rank returns nil unless all of the name's words were typed. A greater rank is a better match.
func (n commandName) rank(typed []typedWord) []int {
	matched := make([]bool, len(typed))
	total, last := 0, 0
	for _, word := range n.words {
		at, best := 0, unlike
		for i, w := range typed {
			if l := w.like(word); !matched[i] && l > best {
				at, best = i, l
			}
		}
		// A misspelling of another tool's word is too weak a reason on its own.
		weak := best == misspelled && n.phrase && len(n.words) == 1
		if best == unlike || weak {
			return nil
		}
		matched[at] = true
		// A synonym within a phrase is a translation of a translation, and adds no weight.
		if best == identical || !n.phrase {
			total += int(best)
		}
		last = max(last, at)
	}
	for i, w := range typed[:last] {
		isArgument := i > 0 && matched[i-1] && !w.known // as in "key ci show"
		if !matched[i] && !isArgument && !listed(qualifiers, w.text) {
			return nil
		}
	}
	if len(n.words) == 1 { // in "get health" and "list roots", the later word is the subject
		return []int{1, last, total}
	}
	return []int{len(n.words), total, -last}
}

// preferList turns "keys" and "get keys" into "key list".
func (x *commandIndex) preferList(s suggestion, last typedWord) suggestion {
	group := strings.TrimSuffix(s.name, " show")
	if list, ok := x.lookup(group + " list"); ok && s.flag == "" {
		if strings.HasSuffix(last.text, "s") && last.like(group) >= synonymous {
			return list
		}
	}
	return s
}

// searchVerb finds the commands for a verb without a noun. If many have it, it assumes keys
// or certificates.
func (x *commandIndex) searchVerb(verb typedWord) []suggestion {
	var exact, common, similar []suggestion
	for _, n := range x.names {
		if n.phrase || len(n.words) != 2 {
			continue
		}
		isCommon := n.words[0] == "key" || n.words[0] == "cert"
		switch l := verb.like(n.words[1]); {
		case l == identical && isCommon:
			common = append(common, n.target)
		case l == identical:
			exact = append(exact, n.target)
		case l == synonymous && isCommon:
			similar = append(similar, n.target)
		}
	}
	if len(common) > 0 {
		return common
	}
	return append(exact, similar...)
}
